//! Rolls out releases to three processes, each of which sends the commands of its own release all the time.

#[path = "../machines/place.rs"]
mod place;

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Lines};
use std::marker::PhantomData;
use std::path::Path;
use std::process::{self, Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use std::{env, thread};

use futures::channel::oneshot;
use futures::future::join_all;
use quorate::machine::{Context, Machine};
use quorate::{ErrorCode, ServerBuilder};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use place::{Place, builder};

const NAME: &str = "rollouts::rollouts_under_load_lose_no_command_and_stop_no_server";

/// Set only for a child: its release, its id, the directory and the addresses, each on a line.
const CHILD: &str = "QUORATE_RELEASE";

/// The releases in their order: the first, a new variant, a new field, a corrected text, a version that is held back, and the
/// one before again.
const RELEASES: [u8; 6] = [1, 2, 3, 4, 5, 4];

/// How many commands of a restarted process are acknowledged before the next one restarts.
const COMMANDS: usize = 40;

#[derive(Serialize, Deserialize)]
enum First {
    Set { key: u64 },
}

#[derive(Serialize, Deserialize)]
enum WithVariant {
    Set { key: u64 },
    Double { key: u64 },
}

#[derive(Serialize, Deserialize)]
enum WithField {
    Set {
        key: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<u64>,
    },
    Double {
        key: u64,
    },
}

trait Commands: Serialize + DeserializeOwned + Send + Sync + 'static {
    fn of(key: u64) -> Self;

    /// Returns the key, and the value that it gets.
    fn effect(&self) -> (u64, u64);
}

impl Commands for First {
    fn of(key: u64) -> Self {
        Self::Set { key }
    }

    fn effect(&self) -> (u64, u64) {
        let Self::Set { key } = self;
        (*key, 1)
    }
}

impl Commands for WithVariant {
    fn of(key: u64) -> Self {
        if key.is_multiple_of(2) { Self::Double { key } } else { Self::Set { key } }
    }

    fn effect(&self) -> (u64, u64) {
        match *self {
            Self::Set { key } => (key, 1),
            Self::Double { key } => (key, 2),
        }
    }
}

impl Commands for WithField {
    fn of(key: u64) -> Self {
        if key.is_multiple_of(3) {
            Self::Double { key }
        } else {
            Self::Set { key, value: (key % 3 == 1).then_some(3) }
        }
    }

    fn effect(&self) -> (u64, u64) {
        match *self {
            Self::Set { key, value } => (key, value.unwrap_or(1)),
            Self::Double { key } => (key, 2),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Values<C, const RELEASE: u8>(BTreeMap<u64, u64>, PhantomData<C>);

impl<C, const RELEASE: u8> Default for Values<C, RELEASE> {
    fn default() -> Self {
        Self(BTreeMap::new(), PhantomData)
    }
}

impl<C, const RELEASE: u8> Clone for Values<C, RELEASE> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<C: Commands, const RELEASE: u8> Machine for Values<C, RELEASE> {
    const VERSION: u16 = if RELEASE == 5 { 2 } else { 1 };
    const OLDEST_VERSION: u16 = 1;
    type Command = C;
    type Reply = Result<(), String>;
    type Query = ();
    type Answer = BTreeMap<u64, u64>;

    fn apply(&mut self, command: C, at: &Context) -> Result<(), String> {
        let (key, value) = command.effect();
        *self.0.entry(key).or_default() += if at.version >= 2 { 10 * value } else { value };
        if key.is_multiple_of(5) {
            Err(if RELEASE < 4 { "to late" } else { "too late" }.to_owned())
        } else {
            Ok(())
        }
    }

    fn query(&self, (): ()) -> BTreeMap<u64, u64> {
        self.0.clone()
    }
}

/// Serves and sends commands until stdin ends. Prints the effect of each acknowledged command.
async fn serve<C: Commands, const RELEASE: u8>(builder: ServerBuilder) {
    let builder = builder.machine::<Values<C, RELEASE>>("m");
    let server = if RELEASE == 5 { builder.hold_machine("m") } else { builder }.start().await.unwrap();
    let (end, ended) = oneshot::channel();
    thread::spawn(|| end.send(io::stdin().lines().count()));
    let machine = server.client().unwrap().machine::<Values<C, RELEASE>>("m");
    let load = join_all((0..4).map(async |sender: u64| {
        for key in (u64::from(process::id()) << 32 | sender << 28).. {
            match machine.send(C::of(key)).await {
                Ok(_) => println!("acknowledged {key} {}", C::of(key).effect().1),
                Err(error) if error.is(ErrorCode::OtherTypes) => println!("refused {key} 0"),
                Err(error) => panic!("{error}"),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }));
    tokio::select! {
        reason = server.stopped() => panic!("{reason}"),
        _ = load => {}
        _ = ended => {}
    }
    server.stop().await;
}

struct Process {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

/// For each key of an answered command, the value that it must have.
type Answered = BTreeMap<u64, u64>;

impl Process {
    fn start(place: &Place, release: u8, id: usize) -> Self {
        let settings = format!("{release}\n{id}\n{}\n{}", place.dir.display(), place.addresses.join("\n"));
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", NAME, "--nocapture"]).env(CHILD, settings);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Self { output: BufReader::new(child.stdout.take().unwrap()).lines(), child }
    }

    /// Reads until this many more commands are acknowledged, or the output ends.
    fn read(&mut self, answered: &mut Answered, mut count: usize) {
        while let Some(line) = (count > 0).then(|| self.output.next()).flatten() {
            if let [.., word @ ("acknowledged" | "refused"), key, value] =
                line.unwrap().split(' ').collect::<Vec<_>>()[..]
            {
                answered.insert(key.parse().unwrap(), value.parse().unwrap());
                count -= usize::from(word == "acknowledged");
            }
        }
    }

    fn stop(mut self, answered: &mut Answered) {
        drop(self.child.stdin.take());
        self.read(answered, usize::MAX);
        assert!(self.child.wait().unwrap().success(), "a server has stopped by itself");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollouts_under_load_lose_no_command_and_stop_no_server() {
    if let Ok(settings) = env::var(CHILD) {
        let settings: Vec<_> = settings.lines().map(str::to_owned).collect();
        let builder = builder(Path::new(&settings[2]), &settings[3..], settings[1].parse().unwrap());
        return match &*settings[0] {
            "1" => serve::<First, 1>(builder).await,
            "2" => serve::<WithVariant, 2>(builder).await,
            "3" => serve::<WithField, 3>(builder).await,
            "4" => serve::<WithField, 4>(builder).await,
            _ => serve::<WithField, 5>(builder).await,
        };
    }
    let (place, mut answered) = (Place::new("processes", 3), Answered::new());
    let mut processes: Vec<_> = (1..=3).map(|id| Process::start(&place, RELEASES[0], id)).collect();
    for process in processes.iter_mut() {
        process.read(&mut answered, COMMANDS);
    }
    for release in &RELEASES[1..] {
        for id in 1..=3 {
            processes.remove(0).stop(&mut answered);
            processes.push(Process::start(&place, *release, id));
            processes[2].read(&mut answered, COMMANDS);
        }
    }
    for process in processes {
        process.stop(&mut answered);
    }

    let start = async |id| place.builder(id).machine::<Values<WithField, 4>>("m").start().await.unwrap();
    for server in join_all([1, 2, 3].map(start)).await.iter() {
        let values = server
            .client()
            .unwrap()
            .machine::<Values<WithField, 4>>("m")
            .query(())
            .linearizable()
            .await
            .unwrap();
        let wrong = answered.iter().find(|(key, value)| values.get(key).unwrap_or(&0) != *value);
        assert_eq!(wrong, None);
    }
    assert!(
        (0..=3).all(|value| answered.values().any(|it| *it == value)),
        "some kind of command never occurred"
    );
}
