//! The earlier names of public items.

use crate::Host;

#[doc(hidden)]
impl Host {
    /// The earlier name of [`crash`](Self::crash).
    #[deprecated(since = "0.1.3", note = "use `crash`")]
    pub fn kill(&self) {
        self.crash();
    }

    /// The earlier name of [`power_loss`](Self::power_loss).
    #[deprecated(since = "0.1.3", note = "use `power_loss`")]
    pub fn lose_power(&self) {
        self.power_loss();
    }

    /// The earlier name of [`wipe_disk`](Self::wipe_disk).
    #[deprecated(since = "0.1.3", note = "use `wipe_disk`")]
    pub fn wipe(&self) {
        self.wipe_disk();
    }

    /// The earlier name of [`isolate`](Self::isolate).
    #[deprecated(since = "0.1.3", note = "use `isolate`")]
    pub fn cut_off(&self) {
        self.isolate();
    }

    /// The earlier name of [`partition`](Self::partition).
    #[deprecated(since = "0.1.3", note = "use `partition`")]
    pub fn cut_off_from(&self, other: &Self) {
        self.partition(other);
    }

    /// The earlier name of [`rejoin`](Self::rejoin).
    #[deprecated(since = "0.1.3", note = "use `rejoin`")]
    pub fn reconnect(&self) {
        self.rejoin();
    }
}
