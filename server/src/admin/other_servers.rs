use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use quorate::peer::Ensemble;
use quorate::{ServerId, Time};
use quorate_admin::parts::OtherServer;
use tokio::sync::Mutex;

use crate::config::HostPort;
use crate::four_letter_words::send_four_letter_word;

/// How long the other servers' replies to `srvr` are cached.
const CACHE_DURATION: Duration = Duration::from_millis(1_500);
/// How long a server may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_millis(800);

/// The status of the other servers, from the four-letter word `srvr`, which is on the whitelist by default.
#[derive(Debug)]
pub(super) struct OtherServers {
    me: ServerId,
    /// The client port of this server.
    port: Option<u16>,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    updated: Option<Time>,
    replies: BTreeMap<ServerId, OtherServer>,
}

impl OtherServers {
    pub(super) fn new(me: ServerId, port: Option<u16>) -> Self {
        Self { me, port, cache: Mutex::default() }
    }

    /// Finds the client address of each other server. If a `server.N` line has no client port, the local server's client port
    /// is assumed. That assumption fails when several members share a host, so such a server is left out unless its line has a
    /// client port.
    fn addresses(&self, members: &Ensemble) -> BTreeMap<ServerId, HostPort> {
        let lines: Vec<_> =
            members.members().filter_map(|(server, _)| Some((server, members.address(server)?))).collect();
        let has_own_host =
            |host: &str| lines.iter().filter(|(_, other)| other.quorum.host == host).count() == 1;
        let others = lines.iter().filter(|(server, _)| *server != self.me);
        let addresses = others.filter_map(|(server, line)| {
            let host = &line.quorum.host;
            let client = match &line.client {
                Some(client) => {
                    let own = client.host.as_ref().filter(|host| *host != "0.0.0.0" && *host != "::");
                    HostPort { host: own.unwrap_or(host).clone(), port: client.port }
                }
                None if has_own_host(host) => HostPort { host: host.clone(), port: self.port? },
                None => return None,
            };
            Some((*server, client))
        });
        addresses.collect()
    }

    /// Returns the replies of those servers that serve clients at a known port, and allow `srvr`.
    pub(super) async fn replies(&self, now: Time, members: &Ensemble) -> BTreeMap<ServerId, OtherServer> {
        let mut cache = self.cache.lock().await;
        if cache.updated.is_none_or(|updated| now.since(updated) > CACHE_DURATION) {
            let requests = self.addresses(members).into_iter().map(|(id, address)| async move {
                let text =
                    send_four_letter_word(&address.host, address.port, "srvr", REPLY_TIMEOUT).await.ok();
                Some((id, parse_reply(&text?)?))
            });
            *cache = Cache {
                updated: Some(now),
                replies: join_all(requests).await.into_iter().flatten().collect(),
            };
        }
        cache.replies.clone()
    }
}

fn parse_reply(text: &str) -> Option<OtherServer> {
    let line = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.map(str::trim).map(str::to_owned)
    };
    let mut reply = OtherServer::default();
    reply.mode = line("Mode")?;
    reply.zxid = line("Zxid")?;
    reply.connections = line("Connections").and_then(|count| count.parse().ok()).unwrap_or_default();
    Some(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(members: &str) -> Vec<String> {
        let servers = OtherServers::new(ServerId::new(1), Some(2181));
        servers.addresses(&members.parse().unwrap()).values().map(ToString::to_string).collect()
    }

    #[test]
    fn client_port_is_from_the_server_line_or_the_same_on_every_machine() {
        let own_hosts = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2;0.0.0.0:99";
        assert_eq!(addresses(own_hosts), ["b:2181", "c:99"]);
        assert_eq!(addresses("server.1=a:1:2\nserver.2=a:3:4\nserver.3=a:5:6"), Vec::<String>::new());
    }

    #[test]
    fn srvr_reply_is_parsed() {
        let text = "Zookeeper version: 3.8\nLatency min/avg/max: 0/0.5/7\nReceived: 3\nConnections: 2\nZxid: 0x100000003\n\
                    Mode: follower\nNode count: 5\n";
        let reply = parse_reply(text).unwrap();
        assert_eq!((reply.mode.as_str(), reply.zxid.as_str()), ("follower", "0x100000003"));
        assert_eq!(reply.connections, 2);
        assert_eq!(parse_reply("This ZooKeeper instance is not currently serving requests\n"), None);
    }
}
