//! The audit log: an event with the target `audit` for each change that a client of this server requests, with ZooKeeper's fields.
//! It observes the node, so it covers clients of both protocols.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate::node::Monitor;
use quorate::peer::{Answer, ClientRequest, Delivery, DeliveryBatch, Input, Output, Reply, Request, Status};
use quorate::types::{ClientId, CreateMode, Identity, Lifetime, Write, WriteResult};
use quorate::{Now, SessionId};
use quorate_zookeeper::DigestAlgorithm::{Sha1, Sha256, Sha384, Sha512};

use crate::environment::environment;
use crate::observe::Counters;
use crate::shell::acl_text;

pub(super) const TARGET: &str = crate::log_writer::AUDIT_TARGET;

/// The monitor of a server that has an audit log.
pub(super) struct Audit {
    counters: Arc<Counters>,
    clients: Mutex<HashMap<ClientId, Client>>,
}

struct Client {
    session: SessionId,
    identities: Vec<Identity>,
    /// The requests whose answers are logged or add an identity, by tag.
    open: HashMap<u64, Request>,
}

#[derive(Default)]
struct Operation<'a> {
    name: &'static str,
    znode: Option<&'a str>,
    znode_type: Option<String>,
    acl: Option<String>,
}

/// Logs `serverStart` or `serverStop`.
pub(super) fn log_server(operation: &'static str) {
    let user = environment().into_iter().find(|(name, _)| *name == "user.name");
    tracing::info!(target: TARGET, user = user.map(|(_, name)| name), operation, result = "success");
}

impl Audit {
    pub(super) fn new(counters: Arc<Counters>) -> Self {
        Self { counters, clients: Mutex::default() }
    }

    /// Forgets a client. Its open requests may still be executed.
    fn forget(&self, client: ClientId) {
        let Some(client) = self.clients.lock().remove(&client) else { return };
        for request in client.open.values() {
            client.log(request, None);
        }
    }
}

impl Monitor for Audit {
    fn input(&self, now: Now, input: &Input) {
        self.counters.input(now, input);
        match input {
            Input::Connect(client, request) => {
                let identities = request.identities.clone();
                let open = HashMap::new();
                self.clients.lock().insert(*client, Client { session: SessionId::NONE, identities, open });
            }
            Input::Request(ClientRequest { client, tag, request }) => {
                let is_noted = request.as_write().is_some()
                    || matches!(
                        request,
                        Request::ChangeMembers(_) | Request::AddIdentity(_) | Request::Authenticate(_)
                    );
                if is_noted && let Some(client) = self.clients.lock().get_mut(client) {
                    client.open.insert(*tag, request.clone());
                }
            }
            Input::Disconnect(client) => self.forget(*client),
            _ => {}
        }
    }

    fn output(&self, now: Now, output: &Output) {
        self.counters.output(now, output);
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                self.clients
                    .lock()
                    .entry(connected.client)
                    .and_modify(|client| client.session = connected.session);
            }
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                self.clients.lock().entry(reply.client).and_modify(|client| client.handle(reply));
            }
            Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => self.forget(*client),
            _ => {}
        }
    }

    fn turn(&self, now: Now, status: &Status) {
        self.counters.turn(now, status);
    }
}

impl Client {
    fn handle(&mut self, reply: &Reply) {
        let identity = match self.open.remove(&reply.tag) {
            Some(Request::AddIdentity(identity)) => identity,
            Some(Request::Authenticate(credentials)) => credentials.identity(),
            Some(request) => return self.log(&request, Some(reply)),
            None => return,
        };
        if reply.result.is_ok() && !self.identities.contains(&identity) {
            self.identities.push(identity);
        }
    }

    fn log(&self, request: &Request, reply: Option<&Reply>) {
        let result =
            reply.map_or("invoked", |reply| if reply.result.is_ok() { "success" } else { "failure" });
        let written = reply.and_then(|reply| {
            if let Ok(Answer::Written(written)) = &reply.result { Some(written) } else { None }
        });
        let operations = match (request.as_write(), written) {
            (Some(Write::Multi(writes)), Some(WriteResult::Multi(results))) => writes
                .iter()
                .zip(results)
                .filter_map(|(write, result)| Operation::of(write, Some(result)))
                .collect(),
            (Some(write), _) => Vec::from_iter(Operation::of(write, written)),
            _ if matches!(request, Request::ChangeMembers(_)) => {
                vec![Operation { name: "reconfig", znode: Some("/zookeeper/config"), ..Operation::default() }]
            }
            _ => return,
        };
        let named = || self.identities.iter().filter(|identity| !identity.is_super());
        let user = named().map(user_of).collect::<Vec<_>>().join(",");
        // Anyone can claim any name with the scheme `digest`. Such a name has no colon, so it cannot pass for another scheme.
        let identities = named()
            .map(|identity| format!("{}:{}", identity.scheme, user_of(identity)))
            .collect::<Vec<_>>()
            .join(",");
        let ip =
            self.identities.iter().find(|identity| &*identity.scheme == "ip").map(|identity| &*identity.id);
        for Operation { name: operation, znode, znode_type, acl } in operations {
            // Text is logged with quotes and escapes, so a client cannot forge a field or a line.
            tracing::info!(target: TARGET, session = %self.session, user, identities, ip, operation, znode, znode_type, acl, result);
        }
    }
}

impl<'a> Operation<'a> {
    fn of(write: &'a Write, result: Option<&'a WriteResult>) -> Option<Self> {
        let at = |name, path: &'a str| Self { name, znode: Some(path), ..Self::default() };
        Some(match write {
            Write::Create { path, mode, .. } => {
                let path = if let Some(WriteResult::Created { path, .. }) = result {
                    path.as_str()
                } else {
                    path.as_str()
                };
                Self { znode_type: Some(type_of(*mode)), ..at("create", path) }
            }
            Write::Delete { path, .. } | Write::DeleteTree { path, .. } => at("delete", path.as_str()),
            Write::SetData { path, .. } => at("setData", path.as_str()),
            Write::SetAcl { path, acl, .. } => {
                let entries = acl.entries().iter().map(|entry| {
                    let identity = Identity::new(&entry.identity.scheme, user_of(&entry.identity));
                    acl_text::format_entry(&quorate::AclEntry { identity, ..*entry })
                });
                Self { acl: Some(entries.collect::<Vec<_>>().join(",")), ..at("setAcl", path.as_str()) }
            }
            Write::Multi(_) => Self { name: "multiOperation", ..Self::default() },
            Write::Check { .. } => return None,
        })
    }
}

/// Returns an id without the hash of a password.
fn user_of(identity: &Identity) -> &str {
    if &*identity.scheme != "digest" {
        return &identity.id;
    }
    match identity.id.split_once(':') {
        // Credentials without a colon are their own name, and may be a password.
        Some((user, _))
            if [Sha1, Sha256, Sha384, Sha512].iter().any(|hash| hash.identity(user) == *identity) =>
        {
            "…"
        }
        Some((user, _)) => user,
        None => &identity.id,
    }
}

fn type_of(mode: CreateMode) -> String {
    let sequential = if mode.sequential { "_sequential" } else { "" };
    match mode.lifetime {
        Lifetime::Persistent => format!("persistent{sequential}"),
        Lifetime::Ephemeral => format!("ephemeral{sequential}"),
        Lifetime::Container => "container".to_owned(),
        Lifetime::Ttl(_) => format!("persistent{sequential}_with_ttl"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_has_no_part_of_a_password() {
        assert_eq!(user_of(&Sha1.identity("ann:swordfish")), "ann");
        assert_eq!(user_of(&Sha256.identity("swordfish")), "…");
    }
}
