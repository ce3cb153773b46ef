//! Decides where the client port listens, from `clientPort`, `clientPortAddress` and the server's own `server.` line.
//!
//! Contradictions between them are not refused, because `quorate join` leaves one behind when it moves the port.

use std::net::IpAddr;

use super::ClientAddress;

/// `clientPort` and `clientPortAddress`, if set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClientPort {
    pub(super) host: Option<String>,
    /// 0 closes the port.
    pub(super) port: Option<u16>,
}

/// An address to listen at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listen {
    /// The host, or `None` for every address of the machine.
    pub host: Option<String>,
    /// The port.
    pub port: u16,
}

impl ClientPort {
    /// Returns where a server listens whose own line has the client address `listed`.
    pub(super) fn listen(&self, listed: Option<&ClientAddress>) -> Option<Listen> {
        let port = self.port.or(listed.map(|listed| listed.port)).filter(|port| *port != 0)?;
        Some(self.listen_at(port, listed))
    }

    /// Like [`listen`](Self::listen), for a given port.
    pub(crate) fn listen_at(&self, port: u16, listed: Option<&ClientAddress>) -> Listen {
        let in_line = listed.filter(|listed| listed.port == port).and_then(|listed| listed.host.as_ref());
        let hosts = || self.host.iter().chain(in_line);
        Listen { host: hosts().find(|host| !is_wildcard(host)).or(hosts().next()).cloned(), port }
    }
}

impl Listen {
    /// Returns the host, unless the port is open at every address of the machine.
    pub(crate) fn only_host(&self) -> Option<&str> {
        self.host.as_deref().filter(|host| !is_wildcard(host))
    }
}

fn is_wildcard(host: &str) -> bool {
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_host_wins_over_all_addresses_and_zero_closes_the_port() {
        for (host, port, listed, expected) in [
            (None, Some(2181), None, Some((None, 2181))),
            (None, None, Some((None, 2181)), Some((None, 2181))),
            (None, Some(2181), Some((Some("0.0.0.0"), 2181)), Some((None, 2181))),
            (None, Some(2181), Some((Some("line"), 2181)), Some((Some("line"), 2181))),
            (Some("0.0.0.0"), Some(2181), Some((Some("line"), 2181)), Some((Some("line"), 2181))),
            (Some("key"), Some(2181), Some((Some("line"), 2181)), Some((Some("key"), 2181))),
            (Some("key"), None, Some((None, 2182)), Some((Some("key"), 2182))),
            (None, Some(2181), Some((Some("line"), 2182)), Some((None, 2181))),
            (None, Some(0), Some((None, 2181)), None),
            (Some("key"), None, None, None),
        ] {
            let setting = ClientPort { host: host.map(str::to_owned), port };
            let listed = listed.map(|(host, port)| ClientAddress { host: host.map(str::to_owned), port });
            let listen = setting.listen(listed.as_ref());
            assert_eq!(
                listen.as_ref().map(|it| (it.only_host(), it.port)),
                expected,
                "{setting:?}, {listed:?}"
            );
        }
    }
}
