//! A state that cannot be saved.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use futures::future::join_all;
use quorate::Server;
use quorate::client::ClientError;
use quorate::machine::{Context, Machine};
use quorate::peer::EnsembleProblem;
use serde::{Deserialize, Deserializer, Serialize};

use super::{Place, fill, save_snapshot};

/// A list that cannot be read back once it has a 13, unless it `IS_CORRECT`. Its reply is itself.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct List<const IS_CORRECT: bool> {
    #[serde(deserialize_with = "read::<IS_CORRECT, _>")]
    items: Vec<u8>,
}

fn read<'de, const IS_CORRECT: bool, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let items = Vec::deserialize(from)?;
    if IS_CORRECT || !items.contains(&13) { Ok(items) } else { Err(serde::de::Error::custom("unlucky")) }
}

impl<const IS_CORRECT: bool> Machine for List<IS_CORRECT> {
    type Command = u8;
    type Reply = Self;
    type Query = ();
    type Answer = Vec<u8>;

    fn apply(&mut self, item: u8, _: &Context) -> Self {
        self.items.push(item);
        self.clone()
    }

    fn query(&self, (): ()) -> Vec<u8> {
        self.items.clone()
    }
}

async fn items(server: &Server) -> Vec<u8> {
    server.client().unwrap().machine::<List<true>>("list").query(()).linearizable().await.unwrap()
}

async fn problem(server: &Server) -> Option<EnsembleProblem> {
    server
        .node()
        .problems()
        .await
        .unwrap()
        .into_iter()
        .find(|it| matches!(it, EnsembleProblem::MachineNotSaved { .. }))
}

/// Writes until the server has found that it cannot save the state.
async fn await_problem(server: &Server) -> String {
    let found = async {
        loop {
            match problem(server).await {
                Some(problem) => return problem.to_string(),
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::select! {
        problem = found => problem,
        () = fill(server) => unreachable!(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn emptied_server_catches_up_and_a_backup_restores_until_a_corrected_program_saves_the_state() {
    let place = Place::new("unsaved", 3);
    let start = async |id| place.builder(id).machine::<List<false>>("list").start().await.unwrap();
    let mut servers = join_all([1, 2, 3].map(start)).await;
    let list = servers[0].client().unwrap().machine::<List<false>>("list");
    list.send(1).await.unwrap();
    for _ in 0..2 {
        join_all(servers.iter().map(save_snapshot)).await;
    }
    let reply = list.send(13).await;
    assert_matches!(&reply, Err(ClientError::UndecodableReply(why)) if why.contains("unlucky"));
    let text = await_problem(&servers[0]).await;
    assert!(text.contains("unlucky, in the field \\\"items\\\""), "{text}");
    assert!(text.contains("MiB of the disk are free") || cfg!(windows), "{text}");

    servers.pop().unwrap().stop().await;
    fs::remove_dir_all(place.dir.join("3")).unwrap();
    servers.push(start(3).await);
    assert_eq!(items(&servers[2]).await, [1, 13]);

    let (file, other) = (place.dir.join("backup"), Place::new("restored", 1));
    servers[2].node().backup().await.unwrap().save(&file).await.unwrap();
    let restored = Server::builder(&other.dir).address(&other.addresses[0]).seeds(&other.addresses).voters(1);
    let timing = quorate::peer::Timing { session_max: Duration::from_secs(4), ..Default::default() };
    let restored =
        restored.timing(timing).found_from(file).machine::<List<false>>("list").start().await.unwrap();
    assert_eq!(items(&restored).await, [1, 13]);

    for id in 1..=3 {
        servers.remove(0).stop().await;
        servers.push(place.builder(id).machine::<List<true>>("list").start().await.unwrap());
        assert_eq!(items(&servers[2]).await, [1, 13]);
    }
    join_all(servers.iter().map(save_snapshot)).await;
    assert_eq!(join_all(servers.iter().map(problem)).await, [None, None, None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_clone_is_a_problem_that_a_new_machine_shows_early() {
    #[derive(Default, Serialize, Deserialize)]
    struct Unique(u32);
    impl Clone for Unique {
        fn clone(&self) -> Self {
            panic!("there is only one")
        }
    }
    impl Machine for Unique {
        type Command = ();
        type Reply = u32;
        type Query = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &Context) -> u32 {
            self.0 += 1;
            self.0
        }

        fn query(&self, (): ()) {}
    }
    let place = Place::new("clone", 1);
    let server = place.builder(1).limits(Default::default()).machine::<Unique>("m").start().await.unwrap();
    let machine = server.client().unwrap().machine::<Unique>("m");
    join_all((0..100).map(|_| machine.send(()).into_future())).await;
    while problem(&server).await.is_none() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(problem(&server).await.unwrap().to_string().contains("there is only one"));
    assert_eq!(machine.send(()).await, Ok(101));
}
