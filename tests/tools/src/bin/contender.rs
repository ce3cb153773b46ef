//! Uses one recipe at one path, for `tests/deployments/test_shared_paths.py`: `contender SERVERS PATH RECIPE`.
//!
//! Each line of the input is a command, and is answered with a line. `scripts/build-release.sh` builds this program with the last
//! release too, so it uses only what both have.

use std::any::Any;
use std::cell::Cell;
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::{self, UnboundedReceiver};
use futures::future::{try_join_all, try_join5};
use quorate::Client;
use quorate::recipes::{Counter, Leadership, Lock, Queue, RecipeError, RwLock, Semaphore};
use quorate::service::BoxError;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, servers, path, recipe] = arguments.as_slice() else {
        return Err("usage: contender SERVERS PATH lock|read|write|lead|queue|rations".into());
    };
    let client = Client::connect(servers).await?.with_persistent_parents();
    let (sender, mut commands) = mpsc::unbounded();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.unbounded_send(line))
    });
    if recipe == "queue" {
        use_queue(&Queue::new(&client, path)?, &mut commands).await?;
    }
    if recipe == "rations" {
        return use_rations(&client, path, &mut commands).await;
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

/// Uses a semaphore, a counter and a bounded queue with several tasks each, until the input ends. Answers each line with how many permits,
/// additions, puts and items it has had. At the end, prints the number of additions and the sum of their results.
async fn use_rations(
    client: &Client,
    path: &str,
    commands: &mut UnboundedReceiver<String>,
) -> Result<(), BoxError> {
    const PERMITS: usize = 3;
    const BOUND: u32 = 100;
    let semaphore = Semaphore::new(client, format!("{path}/semaphore"), PERMITS)?;
    let (counter, queue) = (
        Counter::new(client, format!("{path}/count"))?,
        Queue::new(client, format!("{path}/queue"))?.with_bound(BOUND),
    );
    let (goes_on, sums, counts) = (Cell::new(true), Cell::new(0), [0; 4].map(Cell::new));
    let [permits, additions, puts, items] = &counts;
    let hold = async |_| {
        while goes_on.get() {
            let permit = semaphore.acquire().await?;
            let mark =
                client.create(format!("{path}/holders/"), "").ephemeral().sequential().with_parents().await?;
            assert!(
                client.children(format!("{path}/holders")).await?.names.len() <= PERMITS,
                "there are too many holders"
            );
            client.delete(&mark.path).await?;
            permit.release().await?;
            permits.update(|count| count + 1);
        }
        Ok::<_, RecipeError>(())
    };
    let add = async |_| {
        while goes_on.get() {
            let sum = counter.add(1).await?;
            sums.update(|sums| sums + sum);
            additions.update(|count| count + 1);
        }
        Ok(())
    };
    let put = async |_| {
        while goes_on.get() {
            match queue.put("").await {
                Err(RecipeError::Full(_)) => tokio::time::sleep(Duration::from_millis(20)).await,
                put => put.map(|()| puts.update(|count| count + 1))?,
            }
            assert!(queue.len().await? <= BOUND as usize, "the bound is exceeded");
        }
        Ok(())
    };
    let take = async {
        let mut consumer = queue.consumer();
        while goes_on.get() {
            let Ok(item) = tokio::time::timeout(Duration::from_secs(5), consumer.take()).await else {
                continue;
            };
            item?.done().await?;
            items.update(|count| count + 1);
        }
        Ok(())
    };
    let report = async {
        while commands.next().await.is_some() {
            println!("{} {} {} {}", permits.get(), additions.get(), puts.get(), items.get());
        }
        goes_on.set(false);
        Ok(())
    };
    try_join5(
        try_join_all((0..3).map(hold)),
        try_join_all((0..3).map(add)),
        try_join_all((0..3).map(put)),
        take,
        report,
    )
    .await?;
    println!("{} {}", additions.get(), sums.get());
    Ok(client.close().await?)
}
