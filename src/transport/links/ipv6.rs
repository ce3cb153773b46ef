//! Moves the port of a server to IPv6 if its name has no IPv4 address.
//!
//! A server with a name listens at every IPv4 address, because the name may resolve only later. It does not listen at IPv6
//! addresses without need: a firewall may cover only IPv4.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::pending;
use futures::stream::once;
use tokio::time::sleep;

use super::{Incoming, StreamNetwork, TransportError};

/// The time between two attempts to resolve the name.
const RETRY: Duration = Duration::from_secs(1);

/// Listens as the server at `address`, first at its [`listen_address`](super::listen_address) `first`. If `address` is a name that
/// turns out to have only IPv6 addresses, moves to every IPv6 address.
pub(crate) fn listen_as(
    address: &str,
    first: SocketAddr,
    network: Arc<dyn StreamNetwork>,
    listen: impl Fn(SocketAddr) -> Result<Incoming, TransportError> + Send + 'static,
) -> Result<Incoming, TransportError> {
    let incoming = listen(first)?;
    if !first.ip().is_unspecified() || address.parse::<SocketAddr>().is_ok() {
        return Ok(incoming);
    }
    let ipv6 = async move {
        loop {
            match listen((Ipv6Addr::UNSPECIFIED, first.port()).into()) {
                Ok(incoming) => return incoming,
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "failed to listen on IPv6, which is required because this server's name resolves only to IPv6 addresses; retrying"
                    )
                }
            }
            sleep(10 * RETRY).await;
        }
    };
    // On most systems a listener for IPv6 covers IPv4 too, so the two cannot be open together.
    Ok(incoming.take_until(until_only_ipv6(address.to_owned(), network)).chain(once(ipv6).flatten()).boxed())
}

/// Waits until `address` resolves. Returns only if all its addresses are IPv6.
async fn until_only_ipv6(address: String, network: Arc<dyn StreamNetwork>) {
    let is_ipv6 = |found: &String| found.parse().is_ok_and(|found: SocketAddr| found.is_ipv6());
    loop {
        match network.resolve(&address).await.unwrap_or_default() {
            found if found.is_empty() => sleep(RETRY).await,
            found if found.iter().all(is_ipv6) => return,
            _ => pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use async_trait::async_trait;
    use futures::{FutureExt as _, stream};
    use parking_lot::Mutex;

    use super::super::frames::Stream;
    use super::super::listen_address;
    use super::*;

    /// A name service that gives every name these addresses.
    struct Names(&'static [&'static str]);

    #[async_trait]
    impl StreamNetwork for Names {
        async fn resolve(&self, _: &str) -> io::Result<Vec<String>> {
            Ok(self.0.iter().map(|address| (*address).to_owned()).collect())
        }

        async fn connect(&self, _: &str) -> io::Result<Box<dyn Stream>> {
            Err(io::ErrorKind::ConnectionRefused.into())
        }
    }

    /// Returns where a server at `address` listens. As in Linux, a port can be bound only once.
    fn listens_at(address: &str, resolved: &'static [&'static str]) -> String {
        let last = Arc::new(Mutex::new(String::new()));
        let port = Arc::new(tokio::sync::Mutex::new(()));
        let shared = Arc::clone(&last);
        let listen = move |at: SocketAddr| {
            let bound = Arc::clone(&port).try_lock_owned().unwrap();
            *shared.lock() = at.to_string();
            Ok(stream::unfold(bound, async |_bound| pending().await).boxed())
        };
        let first = listen_address(address).unwrap();
        let mut incoming = listen_as(address, first, Arc::new(Names(resolved)), listen).unwrap();
        assert!(incoming.next().now_or_never().is_none());
        last.lock().clone()
    }

    #[tokio::test]
    async fn only_a_name_without_ipv4_addresses_moves_the_port() {
        const IPV6: &str = "[2001:db8::1]:7100";
        assert_eq!(listens_at("app:7100", &[IPV6]), "[::]:7100");
        assert_eq!(listens_at("app:7100", &[IPV6, "192.0.2.1:7100"]), "0.0.0.0:7100");
        assert_eq!(listens_at("app:7100", &[]), "0.0.0.0:7100");
        assert_eq!(listens_at("localhost:7100", &[IPV6]), "127.0.0.1:7100");
    }
}
