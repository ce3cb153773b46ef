mod handshake;
mod link;
mod peers;
mod tls;

use std::assert_matches;
use std::net::Ipv4Addr;
use std::time::Duration;

use futures::FutureExt as _;

use super::*;
use crate::codec;
use crate::transport::{QueueLimit, conformance};
use crate::types::ClusterId;

const CLUSTER: ClusterId = ClusterId::new(0xab);
const ONE: ServerId = ServerId::new(1);
const TWO: ServerId = ServerId::new(2);
const THREE: ServerId = ServerId::new(3);

/// Longer than any test runs.
const NEVER: Duration = Duration::from_secs(24 * 60 * 60);

/// Free ports of this machine, reserved for the servers of a test.
struct Ports(BTreeMap<ServerId, (std::net::TcpListener, SocketAddr)>);

impl Ports {
    fn of(servers: impl IntoIterator<Item = ServerId>) -> Self {
        let host = own_host();
        let port = |server| {
            let listener = std::net::TcpListener::bind((host, 0)).unwrap();
            let address = listener.local_addr().unwrap();
            (server, (listener, address))
        };
        Self(servers.into_iter().map(port).collect())
    }

    /// Returns a configuration whose timeouts never expire, so that tests do not fail on a busy machine. A test that needs a
    /// timeout shortens only that timeout.
    fn config(&self, server: ServerId, security: Security) -> TcpConfig {
        let peers = self.0.iter().map(|(&peer, (_, address))| (peer, address.to_string())).collect();
        let limits =
            TcpLimits { connect: NEVER, handshake: NEVER, idle_timeout: NEVER, ..TcpLimits::default() };
        TcpConfig { limits, ..TcpConfig::new(CLUSTER, server, self.address(server), peers, security) }
    }

    fn address(&self, server: ServerId) -> SocketAddr {
        self.0[&server].1
    }

    fn listener(&self, server: ServerId) -> std::net::TcpListener {
        self.0[&server].0.try_clone().unwrap()
    }

    /// Starts a server on its port; the port stays taken.
    fn start(&self, server: ServerId) -> TcpTransport {
        self.start_with(self.config(server, Security::LoopbackOnly))
    }

    fn start_with(&self, config: TcpConfig) -> TcpTransport {
        TcpTransport::from_listener(self.listener(config.server), config).unwrap()
    }

    /// Frees the ports, so that the servers can bind them.
    fn release(&mut self) -> BTreeMap<ServerId, SocketAddr> {
        std::mem::take(&mut self.0).into_iter().map(|(server, (_, address))| (server, address)).collect()
    }
}

/// Returns an address of this machine on which no other test listens, so that a freed port stays free.
#[cfg(target_os = "linux")]
pub(crate) fn own_host() -> Ipv4Addr {
    static NEXT: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high | 0x80, low, NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed))
}

/// Returns 127.0.0.1, the only loopback address on systems other than Linux.
#[cfg(not(target_os = "linux"))]
pub(crate) fn own_host() -> Ipv4Addr {
    Ipv4Addr::LOCALHOST
}

fn frame(number: u64) -> Bytes {
    codec::encode_frame(&number).unwrap()
}

/// Returns a frame with `len` bytes of content.
fn large_frame(len: usize) -> Bytes {
    codec::encode_frame(&vec![7_u8; len]).unwrap()
}

async fn next(transport: &TcpTransport) -> (ServerId, u64) {
    let (from, frame) = transport.recv().await.expect("the transport should still be open");
    (from, codec::decode_frame(&frame).unwrap())
}

/// Waits until `condition` holds for both links to `peer`.
async fn wait_for_links(transport: &TcpTransport, peer: ServerId, condition: impl Fn(&LinkStatus) -> bool) {
    wait_until(|| transport.links().iter().filter(|link| link.peer == peer).all(&condition)).await;
}

async fn wait_until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::task::yield_now().await;
    }
}

#[test]
fn network_addresses_need_a_choice_of_peer_security() {
    let peers = |address: &str| BTreeMap::from([(TWO, address.to_owned())]);
    let config = |listen: &str, peer| {
        TcpConfig::new(CLUSTER, ONE, listen.parse().unwrap(), peers(peer), Security::LoopbackOnly)
    };
    for (listen, peer) in [
        ("0.0.0.0:0", "127.0.0.1:1"),
        ("10.1.2.3:0", "127.0.0.1:1"),
        ("[::]:0", "[::1]:1"),
        ("127.0.0.1:0", "10.1.2.3:1"),
        ("127.0.0.1:0", "[::ffff:10.1.2.3]:1"),
    ] {
        let error = config(listen, peer).validate().unwrap_err();
        assert_matches!(error, TransportError::NotLoopback(_), "{listen} {peer}: {error}");
        let open = TcpConfig { security: Security::InsecureTrustedNetwork, ..config(listen, peer) };
        open.validate().unwrap();
    }
    config("127.0.0.1:0", "[::ffff:127.0.0.1]:1").validate().unwrap();
    config("[::1]:0", "localhost:1").validate().unwrap();
}

#[test]
fn invalid_settings_are_refused_by_name() {
    let config = TcpConfig::new(
        CLUSTER,
        ONE,
        (Ipv4Addr::LOCALHOST, 0).into(),
        BTreeMap::new(),
        Security::LoopbackOnly,
    );
    for address in ["", "host", "host:", ":1", "host:0", "host:65536", "host:x"] {
        let config = TcpConfig { peers: BTreeMap::from([(TWO, address.to_owned())]), ..config.clone() };
        assert_matches!(config.validate(), Err(TransportError::PeerAddress { peer: TWO, .. }), "{address}");
    }
    let limits = |change: fn(&mut TcpLimits)| {
        let mut config = config.clone();
        change(&mut config.limits);
        config.validate()
    };
    assert_matches!(limits(|it| it.connect = Duration::ZERO), Err(TransportError::ZeroLimit("connect")));
    assert_matches!(limits(|it| it.handshakes = 0), Err(TransportError::ZeroLimit("handshakes")));
    assert_matches!(limits(|it| it.ping = it.idle_timeout), Err(TransportError::Reversed(_)));
    assert_matches!(limits(|it| it.retry_min = it.retry_max * 2), Err(TransportError::Reversed(_)));
    assert_matches!(TcpTransport::bind(config), Err(TransportError::NoRuntime));
}

#[test]
fn a_transport_is_closed_when_its_runtime_ends() {
    let ports = Ports::of([ONE, TWO]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let one = runtime.block_on(async { ports.start(ONE) });
    drop(runtime);
    assert_eq!(one.recv().now_or_never(), Some(None));
}

#[test]
fn a_runtime_without_io_or_time_is_refused() {
    let ports = Ports::of([ONE]);
    let config = || ports.config(ONE, Security::LoopbackOnly);
    let mut no_time = tokio::runtime::Builder::new_current_thread();
    let mut no_io = tokio::runtime::Builder::new_current_thread();
    for builder in [no_time.enable_io(), no_io.enable_time()] {
        let runtime = builder.build().unwrap();
        let refused = runtime.block_on(async { TcpTransport::from_listener(ports.listener(ONE), config()) });
        assert_matches!(refused, Err(TransportError::NoRuntime));
    }
}

#[tokio::test]
async fn a_port_that_is_taken_is_reported() {
    let ports = Ports::of([ONE]);
    let taken = TcpTransport::bind(ports.config(ONE, Security::LoopbackOnly)).unwrap_err();
    assert_matches!(taken, TransportError::Listen { address, .. } if address == ports.address(ONE));
}

#[tokio::test]
async fn name_that_resolves_to_a_network_address_is_not_connected_to() {
    let ports = Ports::of([ONE]);
    let mut config = ports.config(ONE, Security::LoopbackOnly);
    // The validation treats this as a host name, but the resolver parses it as the IP address 10.1.2.3.
    config.peers.insert(TWO, "0x0a010203:1".to_owned());
    config.validate().unwrap();
    let one = ports.start_with(config);
    wait_for_links(&one, TWO, |link| link.error.is_some()).await;
    let expected = LinkError::NotLoopback("10.1.2.3:1".parse().unwrap());
    assert!(one.links().iter().all(|link| link.error == Some(expected.clone())), "{one:?}");
}

/// Servers 1, 2 and 3 on loopback ports, which are bound again at every start.
struct Loopback(BTreeMap<ServerId, TcpConfig>);

#[async_trait]
impl conformance::TestNetwork for Loopback {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        Box::new(TcpTransport::bind(self.0[&server].clone()).unwrap())
    }

    async fn pause(&self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    fn address(&self, server: ServerId) -> String {
        self.0[&server].listen.to_string()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tcp_conforms() {
    let mut ports = Ports::of([ONE, TWO, THREE]);
    let config = |server| (server, ports.config(server, Security::LoopbackOnly));
    let network = Loopback([ONE, TWO, THREE].map(config).into());
    ports.release();
    conformance::check(&network).await.unwrap();
}

/// Limits each queue of a transport to `frames` frames.
fn with_queue_limit(config: TcpConfig, frames: usize) -> TcpConfig {
    let limit = QueueLimit { frames, bytes: 1 << 30 };
    TcpConfig { limits: TcpLimits { urgent: limit, bulk: limit, ..config.limits }, ..config }
}

#[test]
fn server_listens_at_its_own_address_or_everywhere_if_it_is_a_name() {
    for (address, listen) in [
        ("10.0.0.7:7100", Some("10.0.0.7:7100")),
        ("[::1]:7100", Some("[::1]:7100")),
        ("localhost:7100", Some("127.0.0.1:7100")),
        ("zk-0.zk.default.svc:7100", Some("0.0.0.0:7100")),
        ("zk-0:0", None),
        (":7100", None),
        ("::1:7100", None),
        ("zk-0", None),
    ] {
        let peers = BTreeMap::from([(ONE, address.to_owned())]);
        let config = TcpConfig::from_peers(peers, CLUSTER, ONE, Security::InsecureTrustedNetwork);
        let found = match config {
            Ok(config) => Some(config.listen.to_string()),
            Err(TransportError::PeerAddress { peer: ONE, .. }) => None,
            Err(error) => panic!("{address}: {error}"),
        };
        assert_eq!(found.as_deref(), listen, "{address}");
    }
}
