//! A server with `members` that keeps writing, for `tests/interop/upgrade_members.py`: `fixed_list DIR ID ID=ADDRESS…`.
//!
//! It prints `acknowledged NAME` for each write. It answers each line of its input with `answer TEXT`, and stops at the end of the
//! input. `scripts/build-release.sh` builds this file with earlier releases too, so it uses only what 0.1.3 has.
//!
//! | command | answer |
//! |---|---|
//! | `status` | `leads`, `serves` or `waits`, and the ids of the voters |
//! | `writes` | the names of all writes |
//! | `add LINE`, `remove ID…` | `done`, or the error |

use std::time::Duration;
use std::{env, io, process, thread};

use futures::StreamExt as _;
use futures::channel::mpsc;
use quorate::client::{Client, ClientOptions};
use quorate::node::entropy;
use quorate::peer::{MemberChange, Role};
use quorate::service::BoxError;
use quorate::{Identity, Server, ServerId};

const WRITES: &str = "/writes";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [dir, id, list @ ..] = &arguments[..] else {
        return Err("usage: fixed_list DIR ID ID=ADDRESS…".into());
    };
    let parse = |entry: &String| {
        let (id, address) = entry.split_once('=')?;
        Some((id.parse().ok()?, address.to_owned()))
    };
    let members: Vec<_> =
        list.iter().map(parse).collect::<Option<_>>().ok_or("a member is not ID=ADDRESS")?;
    let server = Server::builder(dir).members(id.parse()?, members).start().await?;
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
        match client.create(format!("{WRITES}/{name}"), "").with_parents().await {
            Ok(_) => println!("acknowledged {name}"),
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
            return Ok(client.children(WRITES).await?.names.iter().map(|name| format!(" {name}")).collect());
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
