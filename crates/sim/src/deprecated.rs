//! The earlier names of public items.

use crate::Host;

#[doc(hidden)]
impl Host {
    /// The earlier name of [`crash`](Self::crash).
    #[deprecated(note = "use `crash`")]
    pub fn kill(&self) {
        self.crash();
    }

    /// The earlier name of [`power_loss`](Self::power_loss).
    #[deprecated(note = "use `power_loss`")]
    pub fn lose_power(&self) {
        self.power_loss();
    }

    /// The earlier name of [`wipe_disk`](Self::wipe_disk).
    #[deprecated(note = "use `wipe_disk`")]
    pub fn wipe(&self) {
        self.wipe_disk();
    }

    /// The earlier name of [`isolate`](Self::isolate).
    #[deprecated(note = "use `isolate`")]
    pub fn cut_off(&self) {
        self.isolate();
    }

    /// The earlier name of [`partition`](Self::partition).
    #[deprecated(note = "use `partition`")]
    pub fn cut_off_from(&self, other: &Self) {
        self.partition(other);
    }

    /// The earlier name of [`rejoin`](Self::rejoin).
    #[deprecated(note = "use `rejoin`")]
    pub fn reconnect(&self) {
        self.rejoin();
    }
}
