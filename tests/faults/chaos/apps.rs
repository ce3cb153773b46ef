//! Small applications, each with a classic bug that `has_bug` turns on. Their assertions name only the symptom.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use quorate::client::{ClientError, NodeData};
use quorate::recipes::{Leadership, Lock};
use quorate::service::shutdown_signal;
use quorate::{Client, ErrorCode, ExpectedVersion, Zxid};

use super::stage::{Outcome, Stage, TOTAL};

fn number(node: &NodeData) -> u64 {
    str::from_utf8(&node.bytes()).unwrap().parse().unwrap()
}

pub(super) async fn nothing(_: Stage, _: Client) -> Outcome {
    Ok(())
}

/// One instance changes a value twice whenever the other's cache has caught up.
pub(super) async fn watch_after_read(stage: Stage, index: usize, client: Client) -> Outcome {
    while index == 0 && stage.has_work().await {
        let [cached, written, _] = stage.outside().numbers;
        for _ in (0..2).filter(|_| cached >= written) {
            stage.outside().numbers[2] += 1;
            let next = stage.outside().numbers[2];
            client.set("/n", next.to_string()).await?;
            stage.outside().numbers[1] = next;
            stage.sleep_up_to(20).await;
        }
    }
    if index == 0 {
        return Ok(());
    }
    loop {
        let (node, change) = if stage.has_bug {
            (client.get("/n").await?, client.exists("/n").watch().await?.watch)
        } else {
            client.get("/n").watch().await.map(|read| (read.value, read.watch))?
        };
        stage.outside().numbers[0] = number(&node);
        change.await?;
    }
}

pub(super) async fn cache_is_current(stage: Stage, client: Client) -> Outcome {
    let value = number(&client.get("/n").await?);
    assert_eq!(stage.outside().numbers[0], value, "the cache differs");
    Ok(())
}

/// Both instances give out ids from one counter.
pub(super) async fn write_without_version(stage: Stage, _: usize, client: Client) -> Outcome {
    while stage.has_work().await {
        let last = client.get("/n").await?;
        let id = number(&last) + 1;
        let mut set = client.set("/n", id.to_string());
        if !stage.has_bug {
            set = set.version(last.stat.version);
        }
        match set.await {
            Ok(_) => assert!(stage.outside().seen.insert(id), "the id {id} exists twice"),
            Err(error) if error.is(ErrorCode::BadVersion) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The holder of a lock raises a balance in a database. It stops if the lock is lost, but its write takes 20 ms to arrive.
pub(super) async fn lock_without_fencing(stage: Stage, _: usize, client: Client) -> Outcome {
    while stage.has_work().await {
        let guard = Lock::new(&client, "/lock")?.acquire().await?;
        let is_admitted = || {
            let newest = &mut stage.outside().newest;
            *newest = guard.token().max(*newest);
            stage.has_bug || *newest == guard.token()
        };
        let balance = stage.outside().numbers[0];
        if !is_admitted()
            || matches!(select(pin!(guard.lost()), pin!(stage.sleep(30))).await, Either::Left(_))
        {
            continue;
        }
        stage.sleep(20).await;
        if is_admitted() {
            let before = std::mem::replace(&mut stage.outside().numbers[0], balance + 1);
            assert_eq!(before, balance, "the balance in the database is wrong");
        }
    }
    Ok(())
}

/// One instance writes, and then notifies the other by another way than the quorum.
pub(super) async fn stale_read(stage: Stage, index: usize, client: Client) -> Outcome {
    while stage.has_work().await {
        let announced = stage.outside().numbers[0];
        if index == 0 {
            // Without the version, a late write of a killed process could lower the value.
            let version = client.get("/n").await?.stat.version;
            if client.set("/n", (version + 1).to_string()).version(version).await.is_ok() {
                stage.outside().numbers[0] = version as u64 + 1;
            }
        } else {
            let node = if stage.has_bug { client.get("/n") } else { client.get("/n").linearizable() }.await?;
            assert!(number(&node) >= announced, "expected at least {announced}");
        }
    }
    Ok(())
}

pub(super) async fn leader_that_ignores_its_loss(stage: Stage, _: usize, client: Client) -> Outcome {
    let stage = &stage;
    let lead = |token: Zxid| async move {
        while stage.has_work().await {
            let before = std::mem::replace(&mut stage.outside().newest, token);
            assert!(before <= token, "the job runs twice");
        }
    };
    if stage.has_bug {
        let guard = Lock::new(&client, "/lock")?.acquire().await?;
        lead(guard.token()).await;
        return Ok(());
    }
    Ok(Leadership::new(&client, "/lock")?.lead(|term| lead(term.token())).await?)
}

/// Each instance submits its next job until it knows that this has worked.
pub(super) async fn retry_that_is_not_idempotent(stage: Stage, index: usize, client: Client) -> Outcome {
    loop {
        let create = client.create(format!("/jobs/{index}.{}-", stage.outside().numbers[index]), "");
        if stage.has_bug { create.sequential().await.map(drop) } else { create.if_absent().await.map(drop) }?;
        stage.outside().numbers[index] += 1;
        if !stage.has_work().await {
            return Ok(());
        }
    }
}

pub(super) async fn jobs_are_unique(_: Stage, client: Client) -> Outcome {
    let (jobs, mut seen) = (client.children("/jobs").await?, BTreeSet::new());
    for job in jobs.names.iter() {
        assert!(seen.insert(job.split('-').next()), "{job} is one job too many");
    }
    Ok(())
}

pub(super) async fn ephemeral_of_the_last_session(stage: Stage, index: usize, client: Client) -> Outcome {
    let path = &*format!("/member-{index}");
    while client.create(path, "").ephemeral().if_absent().await?.is_none() && !stage.has_bug {
        let old = client.exists(path).watch().await?;
        if old.value.is_some() {
            old.watch.await?;
        }
    }
    std::future::pending().await
}

pub(super) async fn both_are_members(_: Stage, client: Client) -> Outcome {
    for path in ["/member-0", "/member-1"] {
        assert!(client.exists(path).await?.is_some(), "{path} is missing");
    }
    Ok(())
}

pub(super) async fn transfer_in_two_steps(stage: Stage, index: usize, client: Client) -> Outcome {
    while index == 0 && stage.has_work().await {
        let (from, to) = (client.get("/a").await?, client.get("/b").await?);
        let (less, more) = ((number(&from) - 1).to_string(), (number(&to) + 1).to_string());
        let transfer = async {
            if stage.has_bug {
                client.set("/a", less).version(from.stat.version).await?;
                return client.set("/b", more).version(to.stat.version).await.map(drop);
            }
            let [from, to] = [from, to].map(|node| ExpectedVersion::Exactly(node.stat.version));
            client.multi().set("/a", less, from).set("/b", more, to).await.map(drop)
        };
        transfer.await.or_else(|error| if error.is(ErrorCode::BadVersion) { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}

pub(super) async fn sum_is_unchanged(_: Stage, client: Client) -> Outcome {
    let (from, to) = (client.get("/a").await?, client.get("/b").await?);
    assert_eq!(number(&from) + number(&to), TOTAL, "the sum has changed");
    Ok(())
}

/// One instance sells tickets. It takes a call that has timed out for one that was not executed.
pub(super) async fn timeout_taken_for_a_refusal(stage: Stage, index: usize, client: Client) -> Outcome {
    while index == 0 && stage.has_work().await {
        stage.outside().numbers[0] += 1;
        let ticket = stage.outside().numbers[0];
        let path = &*format!("/jobs/{ticket}");
        match client.with_timeout(Duration::from_secs(1)).create(path, "").await {
            Err(ClientError::TimedOut) if stage.has_bug || client.exists(path).await?.is_none() => {
                stage.outside().seen.insert(ticket);
            }
            Ok(_) | Err(ClientError::TimedOut) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(super) async fn no_ticket_was_refunded(stage: Stage, client: Client) -> Outcome {
    for ticket in client.children("/jobs").await?.names.iter() {
        assert!(!stage.outside().seen.contains(&ticket.parse()?), "ticket {ticket} was free");
    }
    Ok(())
}

/// One instance works through numbered jobs, and keeps its position in the tree. A job may be done twice.
pub(super) async fn position_saved_before_the_work(stage: Stage, index: usize, client: Client) -> Outcome {
    while index == 0 && stage.has_work().await {
        let job = number(&client.get("/n").await?);
        let save = || client.set("/n", (job + 1).to_string());
        if stage.has_bug {
            save().await?;
        }
        stage.outside().seen.insert(job);
        if !stage.has_bug {
            save().await?;
        }
    }
    Ok(())
}

pub(super) async fn no_job_was_skipped(stage: Stage, client: Client) -> Outcome {
    for job in 0..number(&client.get("/n").await?) {
        assert!(stage.outside().seen.contains(&job), "job {job} is not done");
    }
    Ok(())
}

/// Both instances mark a short task with a node.
pub(super) async fn marker_that_outlives_its_process(stage: Stage, _: usize, client: Client) -> Outcome {
    while stage.has_work().await {
        let mark = client.create("/busy", "");
        let mark = if stage.has_bug { mark } else { mark.ephemeral() };
        if mark.if_absent().await?.is_some() {
            client.delete("/busy").await?;
        }
    }
    Ok(())
}

pub(super) async fn nobody_is_busy(_: Stage, client: Client) -> Outcome {
    assert_eq!(client.exists("/busy").await?, None);
    Ok(())
}

/// One instance changes a value, and the other counts the changes by its watch.
pub(super) async fn one_event_taken_for_one_change(stage: Stage, index: usize, client: Client) -> Outcome {
    if index == 0 {
        while stage.has_work().await {
            client.set("/n", "0").await?;
            stage.sleep(50).await;
        }
        return Ok(());
    }
    let mut read = client.get("/n").watch().await?;
    let mut changes = read.value.stat.version;
    loop {
        stage.outside().numbers[0] = changes as u64;
        read.watch.await?;
        read = client.get("/n").watch().await?;
        changes = if stage.has_bug { changes + 1 } else { read.value.stat.version };
    }
}

pub(super) async fn all_changes_are_counted(stage: Stage, client: Client) -> Outcome {
    let changes = client.get("/n").await?.stat.version as u64;
    assert_eq!(stage.outside().numbers[0], changes, "the count is wrong");
    Ok(())
}

/// A new leader that finds the journal of another one sets that aside. The bug assumes that none was set aside before.
pub(super) async fn takeover_that_works_only_once(stage: Stage, index: usize, client: Client) -> Outcome {
    let guard = Lock::new(&client, "/lock")?.acquire().await?;
    if stage.outside().is_over {
        return Ok(());
    }
    let before = std::mem::replace(&mut stage.outside().numbers[0], index as u64 + 1);
    if before != 0 && before != index as u64 + 1 {
        let name = if stage.has_bug { 0 } else { guard.token().as_u64() };
        assert!(stage.outside().seen.insert(name), "a journal was overwritten");
    }
    while stage.has_work().await {
        client.set("/n", "0").await?;
    }
    Ok(())
}

/// One instance collects jobs, and does them in batches. At a shutdown, it saves its position once more.
pub(super) async fn shutdown_that_drops_its_batch(stage: Stage, index: usize, client: Client) -> Outcome {
    if index != 0 {
        return Ok(());
    }
    let mut signal = pin!(shutdown_signal()?);
    let first = number(&client.get("/n").await?);
    let mut batch = first..first;
    while let Either::Right((true, _)) = select(&mut signal, pin!(stage.has_work())).await {
        batch.end += 1;
        if batch.end - batch.start == 5 {
            stage.outside().seen.extend(&mut batch);
            client.set("/n", batch.end.to_string()).await?;
        }
    }
    let is_over = stage.outside().is_over;
    if is_over || !stage.has_bug {
        stage.outside().seen.extend(&mut batch);
    }
    client.set("/n", batch.end.to_string()).await?;
    Ok(())
}

/// Each instance registers, and then keeps reading the other registrations. One may vanish between the list and the read.
pub(super) async fn listed_member_taken_to_exist(stage: Stage, _: usize, client: Client) -> Outcome {
    client.create("/jobs/member-", "").ephemeral().sequential().await?;
    while stage.has_work().await {
        for name in client.children("/jobs").await?.names.iter() {
            let member = client.exists(format!("/jobs/{name}")).await?;
            assert!(member.is_some() || !stage.has_bug, "{name} has no address");
        }
    }
    // Closing the session would remove the registration without an expiry.
    std::future::pending().await
}
