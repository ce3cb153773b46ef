use std::net::IpAddr;

/// An IPv4 or IPv6 network: a CIDR block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Network {
    is_ipv4: bool,
    /// The network prefix, left-aligned. All other bits are zero.
    prefix: u128,
    bits: u32,
}

impl Network {
    /// Returns the network that has only this address.
    pub(super) fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => {
                Self { is_ipv4: true, prefix: u128::from(u32::from(address)) << 96, bits: 32 }
            }
            IpAddr::V6(address) => Self { is_ipv4: false, prefix: address.into(), bits: 128 },
        }
    }

    /// Parses `address` or `address/bits`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.split_once('/') {
            Some((address, bits)) => Self::of(address.parse().ok()?).widened(bits.parse().ok()?),
            None => text.parse().ok().map(Self::of),
        }
    }

    /// Returns the enclosing network with a prefix of `bits` bits, or `None` if this network's prefix is shorter than
    /// that.
    fn widened(self, bits: u32) -> Option<Self> {
        let mask = u128::MAX.checked_shl(128_u32.saturating_sub(bits)).unwrap_or(0);
        (bits <= self.bits).then_some(Self { prefix: self.prefix & mask, bits, ..self })
    }

    pub(super) fn contains(self, inner: Self) -> bool {
        inner.widened(self.bits) == Some(self)
    }
}
