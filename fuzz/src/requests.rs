//! Valid requests of the native protocol, for seeds.

use std::time::Duration;

use quorate::peer::{MemberChange, ReadLevel, Request, WatchRequest};
use quorate::types::{
    AclEntry, Credentials, Lifetime, NumberedRequest, Permissions, Read, RequestId, RequestPath, Ttl,
    WatchMode, WatchTarget, Write, digest_identity,
};
use quorate::{Acl, CreateMode, ExpectedVersion, Zxid};

/// Returns groups of requests. Each group can be the first of a new server.
pub(crate) fn groups() -> Vec<Vec<Request>> {
    let path = RequestPath::from;
    let node = |name, data: &'static str, lifetime, sequential| Write::Create {
        path: path(name),
        data: Some(data.into()),
        acl: Acl::open(),
        mode: CreateMode { lifetime, sequential },
    };
    let create = |name| node(name, "data", Lifetime::Persistent, false);
    let write = |write| Request::Write { write, number: None };
    let read = |read| Request::Read { read, level: ReadLevel::Linearizable, watch: true };
    let expected = ExpectedVersion::Any;
    let set = || Write::SetData { path: path("/a"), data: None, expected };
    let ttl = Lifetime::Ttl(Ttl::new(Duration::from_millis(50)).expect("the time is valid"));
    let number = Some(NumberedRequest { id: RequestId::new(1), acknowledged_below: RequestId::new(1) });
    let acl =
        Acl::new([AclEntry { permissions: Permissions::ALL, identity: digest_identity("user:secret") }]);
    let members = "server.1=a:1:2;3\nserver.2=b:1:2:observer".parse().expect("the lines are valid");
    let mode = WatchMode::PersistentRecursive;
    let since = Zxid::ZERO;
    let paths = || vec![path("/a"), path("/b")];
    let groups = [
        vec![
            write(node("/a/e-", "", Lifetime::Ephemeral, true)),
            write(node("/a/t", "", ttl, false)),
            write(node("/a/c", "", Lifetime::Container, false)),
            Request::Write { write: set(), number },
            Request::Write { write: set(), number },
        ],
        vec![
            write(Write::Multi(vec![create("/a/b"), set(), Write::Check { path: path("/a"), expected }])),
            write(Write::Delete { path: path("/a/b"), expected }),
            write(Write::DeleteTree { path: path("/a"), limit: 9 }),
            Request::CloseSession,
        ],
        vec![
            Request::Authenticate(Credentials::new("user:secret")),
            write(Write::SetAcl { path: path("/a"), acl, expected }),
            read(Read::Acl { path: path("/a") }),
            Request::WhoAmI,
        ],
        vec![
            write(create("/zookeeper/quota/a")),
            write(node(
                "/zookeeper/quota/a/zookeeper_limits",
                "count=2,bytes=-1;countHardLimit=2",
                Lifetime::Persistent,
                false,
            )),
            write(create("/zookeeper/quota/a/zookeeper_stats")),
            write(create("/a/b")),
            write(create("/a/c")),
        ],
        vec![
            read(Read::Get { path: path("/a") }),
            read(Read::Exists { path: path("/b") }),
            read(Read::ChildrenPage { path: path("/"), after: None, limit: 1 }),
            read(Read::Ephemerals { prefix: path("/") }),
            read(Read::CountDescendants { path: path("/") }),
            read(Read::Multi(vec![Read::Get { path: path("/a") }, Read::Children { path: path("/") }])),
            write(set()),
        ],
        vec![
            Request::Watch(WatchRequest::Add { path: path("/"), mode }),
            Request::Watch(WatchRequest::Resume { path: path("/a"), mode, since }),
            Request::Watch(WatchRequest::Restore {
                since,
                data: paths(),
                exist: paths(),
                child: paths(),
                persistent: paths(),
                recursive: paths(),
            }),
            write(set()),
            Request::Watch(WatchRequest::Check { path: path("/a"), target: WatchTarget::Any }),
            Request::Watch(WatchRequest::Remove { path: path("/"), target: WatchTarget::Any }),
        ],
        vec![
            Request::Sync,
            Request::Ping,
            Request::Heartbeat,
            Request::ChangeMembers(MemberChange::add(members)),
        ],
    ];
    groups.map(|group| [vec![write(create("/a"))], group].concat()).into()
}
