//! An embedded server that keeps writing, for `tests/deployments/test_upgrade_embedded.py`: `writing_server KIND DIR ID ID=ADDRESS…`.
//! The kind is `members`, `custom` for `members` on a custom transport, or `seeds`. Each write goes to the tree and to a machine.
//!
//! It prints `acknowledged NAME` for each write. It answers each line of its input with `answer TEXT`, and stops at the end of the
//! input. `scripts/build-release.sh` builds this program with the last release too, so it uses only what both have.
//!
//! | command | answer |
//! |---|---|
//! | `status` | `leads`, `serves` or `waits`, and the ids of the voters |
//! | `writes` | the names of all writes that both the tree and the machine have |
//! | `add LINE`, `remove ID…` | `done`, or the error |

mod transport;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, process, thread};

use futures::StreamExt as _;
use futures::channel::mpsc;
use quorate::client::{Client, ClientOptions};
use quorate::machine::{Context, Machine};
use quorate::node::entropy;
use quorate::peer::{MemberChange, Role};
use quorate::service::BoxError;
use quorate::{Identity, Server, ServerId};
use serde::{Deserialize, Serialize};

use transport::CustomTransport;

const USAGE: &str = "usage: writing_server members|custom|seeds DIR ID ID=ADDRESS…";
const WRITES: &str = "/writes";
const NAMES: &str = "names";

#[derive(Clone, Default, Serialize, Deserialize)]
struct Names(BTreeSet<String>);

impl Machine for Names {
    type Command = String;
    type Reply = ();
    type Query = ();
    type Answer = BTreeSet<String>;

    fn apply(&mut self, name: String, _: &Context) {
        self.0.insert(name);
    }

    fn query(&self, (): ()) -> BTreeSet<String> {
        self.0.clone()
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [kind, dir, id, list @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let parse = |entry: &String| {
        let (id, address) = entry.split_once('=')?;
        Some((id.parse().ok()?, address.to_owned()))
    };
    let members: Vec<_> =
        list.iter().map(parse).collect::<Option<_>>().ok_or("a member is not ID=ADDRESS")?;
    let id = id.parse()?;
    let builder = Server::builder(dir).machine::<Names>(NAMES);
    let builder = match kind.as_str() {
        "members" => builder.members(id, members),
        "seeds" => {
            let (_, own) = members.iter().find(|(other, _)| *other == id).ok_or("the id is not listed")?;
            builder.address(own).seeds(members.iter().map(|(_, address)| address))
        }
        "custom" => {
            let builder = builder.members(id, members.clone());
            let peers = members.into_iter().map(|(id, address)| (ServerId::new(id), address)).collect();
            builder.transport(Arc::new(CustomTransport::listen(ServerId::new(id), &peers).await?))
        }
        _ => return Err(USAGE.into()),
    };
    let server = builder.start().await?;
    let (sender, mut commands) = mpsc::unbounded();
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.unbounded_send(line))
    });
    let obey = async {
        while let Some(command) = commands.next().await {
            let answer = answer(&server, &command).await;
            println!("answer {}", answer.unwrap_or_else(|error| error.to_string()));
        }
    };
    tokio::select! {
        () = obey => {}
        result = keep_writing(&server) => result?,
        reason = server.stopped() => return Err(reason.into()),
    }
    server.stop().await;
    Ok(())
}

async fn keep_writing(server: &Server) -> Result<(), BoxError> {
    let mut client = server.client()?;
    for number in 0_u64.. {
        let name = format!("{}-{number}", process::id());
        let write = async {
            client.create(format!("{WRITES}/{name}"), "").with_parents().await?;
            client.machine::<Names>(NAMES).send(name.clone()).await
        };
        match write.await {
            Ok(()) => println!("acknowledged {name}"),
            Err(_) => client = server.client()?,
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn answer(server: &Server, command: &str) -> Result<String, BoxError> {
    let change = match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["status"] => {
            let status = server.node().status().await?;
            let state = match (status.serving, status.role) {
                (false, _) => "waits",
                (true, Role::Leading) => "leads",
                (true, _) => "serves",
            };
            let voters = status.members.voters();
            return Ok(voters
                .iter()
                .fold(state.to_owned(), |text, voter| format!("{text} {}", voter.server)));
        }
        ["writes"] => {
            let client = server.client()?;
            client.sync().await?;
            let in_tree = client.children(WRITES).await?.names.iter().map(|name| name.to_string()).collect();
            let in_machine = client.machine::<Names>(NAMES).query(()).await?;
            return Ok(in_machine.intersection(&in_tree).map(|name| format!(" {name}")).collect());
        }
        ["add", line] => MemberChange::add(line.parse()?),
        ["remove", ref ids @ ..] => {
            let ids: Result<Vec<_>, _> = ids.iter().map(|id| id.parse().map(ServerId::new)).collect();
            MemberChange::remove(ids?)
        }
        _ => return Err(format!("unknown command: {command}").into()),
    };
    superuser(server)?.change_members(change).await?;
    Ok("done".to_owned())
}

fn superuser(server: &Server) -> Result<Client, BoxError> {
    let identities = vec![Identity::new("super", "")];
    Ok(server.client_with(ClientOptions { identities, ..ClientOptions::new(entropy()?) })?)
}
