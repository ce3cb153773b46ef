//! A real host for `Peer`, with the standard library's threads, sockets and files, and without tokio.
//!
//! | file | what it is |
//! |---|---|
//! | `server.rs` | the loop around the peer; start here |
//! | `network.rs` | messages over TCP |
//! | `journal.rs` | a `Storage` on a `Catalog`, which also works with `Node` and `Server` |
//! | `connector.rs` | what gives the users of this process a `Client` |
//! | `service.rs` | puts these together, and increments a counter under a `Lock` |
//!
//! Without arguments, this starts three processes, kills one, and adds a fourth. To run a server yourself:
//!
//! ```sh
//! peer_host data 1 server.1=127.0.0.1:7001:7001,server.2=127.0.0.1:7002:7002,server.3=127.0.0.1:7003:7003
//! ```

mod connector;
mod journal;
mod network;
mod processes;
mod server;
mod service;

use std::env;
use std::process::Command;

use quorate::ServerId;

use processes::Processes;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Result<()> {
    match &Vec::from_iter(env::args().skip(1))[..] {
        [] => demonstrate(),
        [dir, id, members] => {
            let Err(error) = service::run(dir.as_ref(), ServerId::new(id.parse()?), members.parse()?);
            Err(error.to_string().into())
        }
        _ => Err("usage: peer_host [DIRECTORY ID MEMBERS]".into()),
    }
}

fn demonstrate() -> Result<()> {
    let mut all = Processes::start_three(|arguments| {
        let mut command = Command::new(env::current_exe()?);
        command.args(arguments);
        Ok(command)
    })?;
    println!(
        "three processes have counted to {}, with their data in {}",
        all.await_counting()?,
        all.dir.display()
    );

    all.kill(3)?;
    println!("server 3 was killed, and the others have counted to {}", all.await_counting()?);
    all.start(3)?;
    println!("it has restarted, and all have counted to {}", all.await_counting()?);

    let line = all.choose_address(4)?;
    all.start(4)?;
    all.tell(1, &line)?;
    all.await_line(1, "the ensemble has 4 members")?;
    println!(
        "server 4 was added, and all have counted to {}; no value was counted twice",
        all.await_counting()?
    );
    Ok(())
}
