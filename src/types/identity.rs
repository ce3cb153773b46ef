use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::network::Network;

/// An identity within an authentication scheme: `world:anyone`, `digest:user:hash`, `ip:10.0.0.0/8`, `super:`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The authentication scheme.
    pub scheme: Arc<str>,
    /// The name within the scheme.
    pub id: Arc<str>,
}

impl Identity {
    /// Creates the identity `id` of `scheme`.
    #[must_use]
    pub fn new(scheme: &str, id: &str) -> Self {
        Self { scheme: scheme.into(), id: id.into() }
    }

    /// Returns the identity that includes everyone, `world:anyone`.
    #[must_use]
    pub fn anyone() -> Self {
        Self::new("world", "anyone")
    }

    /// Returns the identity of clients that connect from this address.
    #[must_use]
    pub fn ip(address: IpAddr) -> Self {
        Self::new("ip", &address.to_string())
    }

    /// Returns whether this is the superuser, who may do everything regardless of ACLs.
    #[must_use]
    pub fn is_super(&self) -> bool {
        &*self.scheme == "super"
    }

    /// Returns whether this is `sasl:super`. As in ZooKeeper's `SASLAuthenticationProvider`, every entry of the scheme `sasl`
    /// applies to that user.
    pub(super) fn is_sasl_super(&self) -> bool {
        &*self.scheme == "sasl" && &*self.id == "super"
    }

    /// Returns whether this is `world:anyone`.
    #[must_use]
    pub(crate) fn is_anyone(&self) -> bool {
        &*self.scheme == "world" && &*self.id == "anyone"
    }

    /// Returns whether an ACL entry for `self` applies to a caller with the identity `caller`.
    #[must_use]
    pub(crate) fn covers(&self, caller: &Self) -> bool {
        match &*self.scheme {
            "world" => self.is_anyone(),
            "ip" => &*caller.scheme == "ip" && network_contains(&self.id, &caller.id),
            "sasl" if caller.is_sasl_super() => true,
            _ => self == caller,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.scheme, self.id)
    }
}

/// Prints the user of a digest but not the hash, so that logs cannot be used for offline password guessing.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.scheme {
            "digest" | "super" => write!(f, "{}:{}:x", self.scheme, self.id.split(':').next().unwrap_or("")),
            _ => fmt::Display::fmt(self, f),
        }
    }
}

fn network_contains(network: &str, address: &str) -> bool {
    Network::parse(network)
        .is_some_and(|network| address.parse().is_ok_and(|address| network.contains(Network::of(address))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_compared_by_their_prefix() {
        let covers = |network: &str, address: &str| {
            Identity::new("ip", network).covers(&Identity::ip(address.parse().unwrap()))
        };
        assert!(covers("10.1.0.0/16", "10.1.2.3"));
        assert!(!covers("10.1.0.0/16", "10.2.2.3"));
        assert!(covers("10.1.2.3", "10.1.2.3"));
        assert!(!covers("10.1.2.3", "10.1.2.4"));
        assert!(covers("0.0.0.0/0", "1.2.3.4"));
        assert!(covers("fd00::/8", "fd12::1"));
        assert!(!covers("10.0.0.0/33", "10.0.0.0"));
        assert!(!covers("10.0.0.0/8", "::1"));
    }

    #[test]
    fn debug_output_hides_the_hash() {
        let shown = format!("{:?}", Identity::new("digest", "ann:c2VjcmV0"));
        assert!(!shown.contains("c2VjcmV0"), "{shown}");
    }
}
