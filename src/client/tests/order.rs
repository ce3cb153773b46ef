//! Which calls wait for each other. Independent clients stand for separate tasks.

use std::future::IntoFuture as _;

use futures::FutureExt as _;

use super::world::{ServerLink, TIMEOUT, World, set, stat};
use crate::client::{Client, ClientOptions, OwnedNode};
use crate::peer::{Answer, CloseReason, ReadLevel, Request};
use crate::types::{CreateMode, WriteResult, ZnodePath};

/// Returns the level of each request that has arrived, or `None` for a write.
fn levels(link: &mut ServerLink) -> Vec<Option<ReadLevel>> {
    let level = |(_, request)| if let Request::Read { level, .. } = request { Some(level) } else { None };
    link.requests().into_iter().map(level).collect()
}

fn connected() -> (World, ServerLink, [Client; 2]) {
    let mut world = World::new();
    let link = world.attach();
    let clients = [world.client.independent(), world.client.independent()];
    (world, link, clients)
}

fn own(world: &mut World, link: &mut ServerLink) -> OwnedNode {
    let owned = world.issue(world.client.multi().create("/lock", "", CreateMode::EPHEMERAL).own());
    let created = WriteResult::Created { path: ZnodePath::parse("/lock").unwrap(), stat: stat() };
    let tag = link.requests()[0].0;
    link.answer(tag, Answer::Written(WriteResult::Multi(vec![created])));
    world.run();
    owned.take().unwrap().unwrap()
}

#[test]
fn write_waits_only_for_a_read_of_its_own_caller() {
    let (mut world, mut link, [one, other]) = connected();
    let _calls = (world.issue(one.get("/a")), world.issue(other.set("/a", "")));
    assert_eq!(levels(&mut link), [Some(ReadLevel::Session), None]);
    let _held = world.issue(one.set("/a", ""));
    assert_eq!(levels(&mut link), []);
}

#[test]
fn read_passes_only_the_writes_of_other_callers() {
    let (mut world, mut link, [one, other]) = connected();
    let _calls = (world.issue(one.set("/a", "")), world.issue(other.get("/a")), world.issue(one.get("/a")));
    assert_eq!(levels(&mut link), [None, Some(ReadLevel::Local), Some(ReadLevel::Session)]);
}

#[test]
fn all_callers_read_behind_a_cancelled_write_until_it_is_answered() {
    let (mut world, mut link, [one, other]) = connected();
    let _unanswered = world.issue(world.client.set("/b", ""));
    assert!(one.set("/a", "").into_future().now_or_never().is_none());
    world.run();
    let cancelled = link.requests()[1].0;
    let _read = world.issue(other.get("/a"));
    assert_eq!(levels(&mut link), [Some(ReadLevel::Session)]);
    link.answer(cancelled, set());
    world.run();
    let _read = world.issue(one.get("/a"));
    assert_eq!(levels(&mut link), [Some(ReadLevel::Local)]);
}

#[test]
fn cancelled_read_holds_up_no_write() {
    let (mut world, mut link, [one, _]) = connected();
    let _unanswered = world.issue(one.set("/b", ""));
    assert!(one.get("/a").into_future().now_or_never().is_none());
    let _write = world.issue(one.set("/a", ""));
    assert_eq!(levels(&mut link), [None, Some(ReadLevel::Session), None]);
}

#[test]
fn all_callers_read_behind_a_release() {
    let (mut world, mut link, [one, _]) = connected();
    drop(own(&mut world, &mut link));
    let _read = world.issue(one.get("/lock"));
    assert_eq!(levels(&mut link), [None, Some(ReadLevel::Session)]);
}

#[test]
fn release_waits_for_the_reads_of_its_task_also_after_a_reconnect() {
    let (mut world, mut link, _) = connected();
    let owned = own(&mut world, &mut link);
    let _read = world.issue(world.client.get("/result"));
    drop(owned);
    world.run();
    assert_eq!(levels(&mut link), [Some(ReadLevel::Session)]);

    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let mut link = world.attach();
    let [(tag, _)] = link.requests()[..] else { panic!("only the read may be sent again") };
    link.refuse(tag, crate::ErrorCode::NoNode);
    world.run();
    assert_eq!(levels(&mut link), [None]);
}

#[test]
fn read_in_the_same_poll_as_a_release_follows_it() {
    let (mut world, mut link, [one, _]) = connected();
    let owned = own(&mut world, &mut link);
    let _read = world.issue(async move {
        drop(owned);
        one.get("/lock").await
    });
    assert_eq!(levels(&mut link), [None, Some(ReadLevel::Session)]);
}

#[test]
fn release_waits_for_a_read_of_its_task_that_waits_for_the_window() {
    let options = ClientOptions { session_timeout: TIMEOUT, window: 1, ..ClientOptions::new([7; 32]) };
    let mut world = World::with(1, options);
    let mut link = world.attach();
    let owned = own(&mut world, &mut link);
    let _calls = (world.issue(world.client.set("/a", "")), world.issue(world.client.get("/result")));
    drop(owned);
    world.run();
    let [(write, _)] = link.requests()[..] else { panic!("only the write may be sent") };
    link.answer(write, set());
    world.run();
    let [(read, Request::Read { .. })] = link.requests()[..] else { panic!("only the read may be sent") };
    link.refuse(read, crate::ErrorCode::NoNode);
    world.run();
    assert_eq!(levels(&mut link), [None]);
}

#[test]
fn pipelined_write_does_not_wait_for_the_read_of_another_caller() {
    let (mut world, mut link, [one, other]) = connected();
    let _read = world.issue(other.get("/a"));
    let _writes = (world.issue(one.set("/b", "")), world.issue(one.set("/a", "")));
    assert_eq!(levels(&mut link), [Some(ReadLevel::Session), None, None]);
}

#[cfg(feature = "tokio-no-provider")]
#[tokio::test]
async fn tokio_tasks_are_separate_callers() {
    let (mut world, mut link, _) = connected();
    let write = tokio::spawn(world.client.set("/a", "").into_future());
    tokio::task::yield_now().await;
    let read = tokio::spawn(world.client.get("/a").into_future());
    tokio::task::yield_now().await;
    world.run();
    assert_eq!(levels(&mut link), [None, Some(ReadLevel::Local)]);
    assert!(!write.is_finished() && !read.is_finished());
}
