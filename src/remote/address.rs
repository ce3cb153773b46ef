use std::str::FromStr;

use thiserror::Error;

use crate::types::address::AddressParts;
use crate::types::{PathError, ZnodePath};

/// The default for an address without a port: ZooKeeper's client port.
const DEFAULT_PORT: u16 = 2181;

/// A parsed connection string: the server addresses and the chroot.
///
/// ```
/// use quorate::remote::Servers;
///
/// let servers: Servers = "zk1:2181,zk2,[::1]:2182/app".parse()?;
/// assert_eq!(servers.addresses, ["zk1:2181", "zk2:2181", "[::1]:2182"]);
/// assert_eq!(servers.root.as_str(), "/app");
/// # Ok::<(), quorate::remote::InvalidServers>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Servers {
    /// The addresses, each with a port. Names are resolved at every attempt to connect.
    pub addresses: Vec<String>,
    /// The chroot. The client sees only this subtree, and its paths omit this prefix.
    pub root: ZnodePath,
}

/// Why a connection string is invalid.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum InvalidServers {
    /// An address is not of the form `host:port`.
    #[error(
        "{0:?} is not an address of the form host:port with a port from 1 to 65535; separate several addresses by commas"
    )]
    Address(String),
    /// The path after the addresses is invalid.
    #[error("the path after the servers is invalid: {0}")]
    Root(#[from] PathError),
}

impl FromStr for Servers {
    type Err = InvalidServers;

    /// Parses text of the form `host:port,host:port/path`. Port and path are optional.
    fn from_str(text: &str) -> Result<Self, InvalidServers> {
        let (addresses, root) = text.split_at(text.find('/').unwrap_or(text.len()));
        let root = if root.is_empty() { ZnodePath::root() } else { ZnodePath::parse(root)? };
        let addresses =
            addresses.split(',').map(|address| with_port(address.trim())).collect::<Result<_, _>>()?;
        Ok(Self { addresses, root })
    }
}

fn with_port(address: &str) -> Result<String, InvalidServers> {
    let invalid = || InvalidServers::Address(address.to_owned());
    let parts @ AddressParts { host, port } = AddressParts::of(address);
    let is_bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || (!is_bracketed && host.contains([':', '[', ']', ' '])) {
        return Err(invalid());
    }
    match port {
        None => Ok(format!("{host}:{DEFAULT_PORT}")),
        Some(_) if parts.port_number().is_some() => Ok(address.to_owned()),
        Some(_) => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn malformed_addresses_are_refused_by_name() {
        for text in ["", "a:1,", "a:x", "a:0", ":2181", "::1", "a b:1", "a:1,,b:2", "[::1"] {
            assert_matches!(text.parse::<Servers>(), Err(InvalidServers::Address(_)), "{text}");
        }
        assert_matches!("a:1/b//c".parse::<Servers>(), Err(InvalidServers::Root(_)));
    }
}
