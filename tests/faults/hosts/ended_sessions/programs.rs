//! The loops that users write around each recipe. None of them expects its session to end.

use std::future::pending;
use std::time::Duration;

use quorate::recipes::{
    Barrier, Config, Counter, DoubleBarrier, Group, Leadership, Lock, Mirror, MultiLock, Queue, Registry,
    Route, RwLock, Semaphore, Shards, SharedValue,
};
use quorate::service::BoxError;

use super::meter::Program;

/// A program that repeats `$attempt`, and only logs its errors.
macro_rules! retrying {
    ($name:literal, |$client:ident, $path:pat_param, $meter:pat_param| $attempt:expr) => {
        ($name, |$client, meter| {
            Box::pin(async move {
                let path = meter.path();
                loop {
                    let attempt = async {
                        let ($path, $meter) = (path.as_str(), &meter);
                        drop($attempt);
                        Ok::<(), BoxError>(())
                    };
                    if attempt.await.is_ok() { meter.step().await } else { meter.ignore_error()? }
                }
            })
        })
    };
}

/// A program that works while it holds what `$acquire` returns, and acquires it again after a loss or an error.
macro_rules! holding {
    ($name:literal, |$client:ident, $path:ident| $acquire:expr) => {
        retrying!($name, |$client, $path, meter| {
            let guard = $acquire;
            tokio::select! {
                biased;
                loss = guard.lost() => Some(loss),
                () = meter.step_forever() => None,
            }
        })
    };
}

/// A program that reads the stream `$open`, and causes its next item. `$at_end` runs whenever the stream returns `None`.
macro_rules! reading {
    ($name:literal, |$client:ident, $path:ident, $meter:ident| $open:expr, $at_end:expr) => {
        ($name, |$client, $meter| {
            Box::pin(async move {
                let $path = $meter.path();
                let mut stream = $open;
                $client.put(&$path, "1").await?;
                loop {
                    if stream.next().await.is_none() {
                        $at_end;
                    } else if $client.put(&$path, "1").await.is_ok() {
                        $meter.step().await;
                    }
                }
            })
        })
    };
}

#[expect(dropping_copy_types, dropping_references, reason = "the macro discards every kind of result")]
pub fn all() -> Vec<Program> {
    vec![
        retrying!("put", |client, path, _| client.put(path, "").await?),
        retrying!("connected", |client, _, _| client.connected().await?),
        retrying!("two-calls", |client, _, _| futures::try_join!(client.sync(), client.who_am_i())?),
        retrying!("new-subtree", |client, path, _| client.subtree(path).next().await.transpose()?),
        holding!("lock", |client, path| Lock::new(&client, path)?.acquire().await?),
        holding!("reader", |client, path| RwLock::new(&client, path)?.read().await?),
        holding!("writer", |client, path| RwLock::new(&client, path)?.write().await?),
        holding!("semaphore", |client, path| Semaphore::new(&client, path, 1)?.acquire().await?),
        holding!("multi-lock", |client, path| MultiLock::new(&client, [path])?.acquire().await?),
        holding!("member", |client, path| Group::new(&client, path)?.join(&1).await?),
        retrying!("try-lock", |client, path, _| Lock::new(&client, path)?.try_acquire().await?),
        retrying!("leadership", |client, path, meter| {
            Leadership::new(&client, path)?.lead(|_| meter.step_forever()).await?
        }),
        retrying!("leaders", |client, path, _| Leadership::new(&client, path)?.leaders().next().await?),
        retrying!("shards", |client, path, meter| {
            Shards::new(&client, path, 1)?.serve("here", |_| meter.step_forever()).await?
        }),
        retrying!("shards-in-tasks", |client, path, meter| {
            let meter = meter.clone();
            let work = move |_| {
                let meter = meter.clone();
                async move {
                    meter.step_forever().await;
                    Ok(())
                }
            };
            Shards::new(&client, path, 1)?.serve_in_tasks("here", pending(), work).await?
        }),
        retrying!("queue", |client, path, _| {
            let queue = Queue::new(&client, path)?;
            queue.put("").await?;
            queue.consumer().take().await?.done().await?
        }),
        retrying!("bounded-queue", |client, path, _| Queue::new(&client, path)?
            .with_bound(10_000)
            .put("")
            .await?),
        retrying!("barrier", |client, path, _| Barrier::new(&client, path)?.wait().await?),
        retrying!("double-barrier", |client, path, _| DoubleBarrier::new(&client, path, 1)?
            .enter()
            .await?
            .leave()
            .await?),
        retrying!("counter", |client, path, _| Counter::new(&client, path)?.add(1).await?),
        retrying!("value", |client, path, _| SharedValue::new(&client, path)?.update(|_| Some("1")).await?),
        retrying!("members", |client, path, _| Group::new(&client, path)?.members().current().await?),
        retrying!("registry", |client, path, _| Registry::new(&client, path)?
            .instances("mail")?
            .round_robin()
            .await?),
        retrying!("followed-config", |client, path, _| Config::follow(&client, path, 1).await?),
        retrying!("router", |client, path, meter| {
            let router = Shards::new(&client, path, 1)?.router().await?;
            while let Route::Nobody = router.route_within("key", Duration::from_millis(1)).await {
                if client.state().is_final() { meter.ignore_error()? } else { meter.step().await }
            }
        }),
        reading!("watch", |client, path, meter| client.watch(&path).await?, return Ok(())),
        reading!("subtree", |client, path, meter| client.subtree(&path), return Ok(())),
        reading!("mirror", |client, path, meter| Mirror::of_tree(&client, &path).await?.1, return Ok(())),
        reading!("config", |client, path, meter| Config::open(&client, &path, 1).await?.1, return Ok(())),
        reading!("endless-watch", |client, path, meter| client.watch(&path).await?, meter.ignore_error()?),
        reading!("endless-subtree", |client, path, meter| client.subtree(&path), meter.ignore_error()?),
        reading!(
            "endless-config",
            |client, path, meter| Config::open(&client, &path, 1).await?.1,
            meter.ignore_error()?
        ),
    ]
}
