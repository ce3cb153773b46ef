//! Uses one recipe at one path, for `tests/interop/shared_paths.py`: `contender SERVERS PATH RECIPE`.
//!
//! Each line of the input is a command, and is answered with a line. `scripts/build-release.sh` builds this program with the last
//! release too, so it uses only what both have.

use std::any::Any;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::{self, UnboundedReceiver};
use quorate::Client;
use quorate::recipes::{Leadership, Lock, Queue, RwLock};
use quorate::service::BoxError;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, servers, path, recipe] = arguments.as_slice() else {
        return Err("usage: contender SERVERS PATH lock|read|write|lead|queue".into());
    };
    let client = Client::connect(servers).await?.with_persistent_parents();
    let (sender, mut commands) = mpsc::unbounded();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.unbounded_send(line))
    });
    if recipe == "queue" {
        use_queue(&Queue::new(&client, path)?, &mut commands).await?;
    }
    // The commands are `acquire` and `release`, in turn.
    while commands.next().await.is_some() {
        let held: Box<dyn Any> = match recipe.as_str() {
            "lock" => Box::new(Lock::new(&client, path)?.acquire().await?),
            "read" => Box::new(RwLock::new(&client, path)?.read().await?),
            "write" => Box::new(RwLock::new(&client, path)?.write().await?),
            _ => {
                let commands = futures::lock::Mutex::new(&mut commands);
                Leadership::new(&client, path)?
                    .lead(|_| async { hold(*commands.lock().await).await })
                    .await?;
                println!("true");
                continue;
            }
        };
        hold(&mut commands).await;
        drop(held);
        client.sync().await?;
        println!("true");
    }
    Ok(client.close().await?)
}

async fn hold(commands: &mut UnboundedReceiver<String>) {
    println!("true");
    commands.next().await;
}

/// Runs `put DATA SECONDS`, `take` and `done`.
async fn use_queue(queue: &Queue, commands: &mut UnboundedReceiver<String>) -> Result<(), BoxError> {
    let (mut consumer, mut taken) = (queue.consumer(), None);
    while let Some(command) = commands.next().await {
        match *Vec::from_iter(command.split(' ')) {
            ["put", data, delay] => queue.with_delay(Duration::from_secs(delay.parse()?)).put(data).await?,
            ["take"] => {
                println!("{}", std::str::from_utf8(taken.insert(consumer.take().await?).data())?);
                continue;
            }
            ["done"] => taken.take().ok_or("there is no item")?.done().await?,
            _ => return Err(format!("unknown command {command:?}").into()),
        }
        println!("true");
    }
    Ok(())
}
