use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use super::address::AddressParts;

/// A host with a port, such as `zk1:2888` or `[::1]:2888`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct HostPort {
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Creates the pair. An IPv6 address has no brackets here.
    #[must_use]
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }

    /// Parses `host:port`, if it is written exactly as it would be printed.
    pub(crate) fn parse(address: &str) -> Option<Self> {
        let parts = AddressParts::of(address);
        let host = parts.bare_host();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_name = (1..=253).contains(&host.len()) && host.chars().all(is_plain);
        let parsed = Self::new(host, parts.port_number()?);
        ((is_name || host.parse::<Ipv6Addr>().is_ok()) && parsed.to_string() == address).then_some(parsed)
    }

    /// Returns whether the host stands for every address of a machine. A server can listen there, but nobody can connect to it.
    pub(crate) fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// Returns whether only this machine can reach the host: `localhost` or a loopback address.
    #[doc(hidden)]
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The addresses and the role of a server, as in ZooKeeper's configuration: the text after `server.A=`, of the form
/// `host:quorum port:election port[:role][;[client host:]client port]`.
///
/// ```
/// use quorate::types::ServerLine;
///
/// let line: ServerLine = "zk4.example:2888:3888:observer;2181".parse()?;
/// assert_eq!(line.quorum.port, 2888);
/// assert_eq!(line.to_string(), "zk4.example:2888:3888:observer;0.0.0.0:2181");
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ServerLine {
    /// Where the other servers connect. All traffic between servers goes through this port.
    pub quorum: HostPort,
    /// The election port. quorate does not use it.
    pub election_port: u16,
    /// Whether the server is an observer, which does not vote.
    pub observer: bool,
    /// Where clients connect, if the line has a client address.
    pub client: Option<ClientAddress>,
    /// Whether the line lists more than one address for the other servers, separated by `|`. Only the first is used.
    pub more_addresses: bool,
}

/// The part of a [`ServerLine`] after the semicolon.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ClientAddress {
    /// The host, or `None` for every address of the machine.
    pub host: Option<String>,
    /// The port.
    pub port: u16,
}

impl ServerLine {
    /// Returns the line of a voter that has only this port.
    pub(crate) const fn at(quorum: HostPort) -> Self {
        Self { election_port: quorum.port, quorum, observer: false, client: None, more_addresses: false }
    }
}

impl FromStr for ServerLine {
    type Err = String;

    /// Parses the line. The error describes the first problem found.
    fn from_str(value: &str) -> Result<Self, String> {
        let line = Self::from_stored(value)?;
        match line.client.as_ref().and_then(|client| client.host.as_deref()).filter(|host| !is_host(host)) {
            Some(host) => {
                Err(format!("`{host}` is not a host for clients; separate several servers with commas"))
            }
            None => Ok(line),
        }
    }
}

impl ServerLine {
    /// Like [`from_str`](Self::from_str), but accepts any text as the host for clients, as releases up to 0.1.9 have.
    pub(crate) fn from_stored(value: &str) -> Result<Self, String> {
        let (addresses, client) = match value.split_once(';') {
            Some((addresses, client)) => (addresses, Some(client)),
            None => (value, None),
        };
        let mut addresses = addresses.split('|');
        let (quorum, election_port, mut observer) = address(addresses.next().unwrap_or_default())?;
        let mut more_addresses = false;
        for other in addresses {
            // ZooKeeper prints the role only once, after the last address.
            let (.., is_observer) = address(other)?;
            observer |= is_observer;
            more_addresses = true;
        }
        let client = client.map(client_address).transpose()?;
        Ok(Self { quorum, election_port, observer, client, more_addresses })
    }
}

/// Prints the line as ZooKeeper does: always with the role, and with `0.0.0.0` if the client address has no host.
impl fmt::Display for ServerLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.observer { "observer" } else { "participant" };
        write!(f, "{}:{}:{role}", self.quorum, self.election_port)?;
        match &self.client {
            Some(ClientAddress { host, port }) => {
                write!(f, ";{}", HostPort::new(host.as_deref().unwrap_or("0.0.0.0"), *port))
            }
            None => Ok(()),
        }
    }
}

fn address(text: &str) -> Result<(HostPort, u16, bool), String> {
    let (host, rest) = host(text.trim())?;
    let mut parts = rest.split(':');
    let (Some(quorum), Some(election)) = (parts.next(), parts.next()) else {
        return Err("the election port is missing".to_owned());
    };
    let quorum = port(quorum, "the quorum port")?;
    let election = port(election, "the election port")?;
    let observer = match parts.next().map(str::to_ascii_lowercase).as_deref() {
        None | Some("participant") => false,
        Some("observer") => true,
        Some(other) => return Err(format!("unknown role `{other}`")),
    };
    if let Some(more) = parts.next() {
        return Err(format!("unexpected `{more}` at the end"));
    }
    Ok((HostPort::new(host, quorum), election, observer))
}

/// Splits the text into the host, which may be in brackets, and the part after its colon.
fn host(text: &str) -> Result<(&str, &str), String> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(text) => {
            let (host, rest) = text.split_once(']').ok_or("the bracket is not closed")?;
            host.parse::<Ipv6Addr>().map_err(|_| format!("`{host}` is not an IPv6 address"))?;
            (host, rest.strip_prefix(':').ok_or("the quorum port is missing")?)
        }
        None => text.split_once(':').ok_or("the quorum port is missing")?,
    };
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err("the host is missing".to_owned());
    }
    Ok((host, rest))
}

/// Returns whether the text can be one host, and is not the rest of a list.
fn is_host(text: &str) -> bool {
    let (host, zone) = text.trim().split_once('%').unwrap_or((text.trim(), ""));
    let is_name = |text: &str| !text.contains(|c: char| c.is_whitespace() || ":;=".contains(c));
    (is_name(host) || host.parse::<Ipv6Addr>().is_ok()) && is_name(zone)
}

fn port(text: &str, which: &str) -> Result<u16, String> {
    match text.trim().parse() {
        Ok(0) | Err(_) => Err(format!("{which} `{text}` is not a port")),
        Ok(port) => Ok(port),
    }
}

fn client_address(text: &str) -> Result<ClientAddress, String> {
    let parts = AddressParts::of(text);
    // Without a colon, the text is only the port.
    let (host, port_text) = parts.port.map_or(("", text), |port| (parts.bare_host(), port));
    let host = (!host.is_empty()).then(|| host.to_owned());
    Ok(ClientAddress { host, port: port(port_text, "the client port")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_servers_are_no_host_for_clients_unless_the_line_was_stored() {
        for client in [
            "2181",
            "0.0.0.0:2181",
            "zk-1.example:2181",
            "[::1]:2181",
            "0:0:0:0:0:0:0:0:2181",
            "[fe80::1%eth0]:2181",
        ] {
            assert!(format!("a:1:2;{client}").parse::<ServerLine>().is_ok(), "{client}");
        }
        for separator in [" ", ";", "\t"] {
            let line = format!("a:1:2;a:2181{separator}server.2=b:1:2;b:2181");
            assert!(line.parse::<ServerLine>().unwrap_err().contains("commas"), "{line}");
            assert!(ServerLine::from_stored(&line).is_ok(), "{line}");
        }
    }

    #[test]
    fn role_after_the_last_of_several_addresses_applies_to_the_server() {
        let is_observer = |line: &str| line.parse::<ServerLine>().unwrap().observer;
        assert!(is_observer("a:2888:3888|b:2888:3888:observer;2181"));
        assert!(!is_observer("a:2888:3888|b:2888:3888:participant;2181"));
    }
}
