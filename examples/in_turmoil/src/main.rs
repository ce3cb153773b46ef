//! Tests a service in turmoil. Three replicas draw ticket numbers from a machine, while one leader is cut off and the next one
//! crashes. No number may be drawn twice, and each seed must repeat its history.

mod glue;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use quorate::Server;
use quorate::machine::{Context, Machine};
use quorate::storage::MemoryStorage;
use quorate::transport::tcp::Security;
use quorate::types::SeededRng;
use serde::{Deserialize, Serialize};
use turmoil::{Result, Sim};

const REPLICAS: [u64; 3] = [1, 2, 3];
const PORT: u16 = 7100;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(u64);

impl Machine for Counter {
    type Command = ();
    type Reply = u64;
    type Query = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &Context) -> u64 {
        self.0 += 1;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[derive(PartialEq, Debug)]
struct Ticket {
    number: u64,
    replica: u64,
    leader: Option<u64>,
    at: Duration,
}

type History = Rc<RefCell<Vec<Ticket>>>;

fn main() -> Result {
    for seed in 0..20 {
        let tickets = simulate(seed)?;
        let numbers: BTreeSet<_> = tickets.iter().map(|ticket| ticket.number).collect();
        assert_eq!(numbers.len(), tickets.len(), "seed {seed} draws a number twice");
        assert!(simulate(seed)? == tickets, "seed {seed} has two histories");
        println!("seed {seed}: the same {} tickets at the same times, twice", tickets.len());
    }
    Ok(())
}

/// Runs one replica of the service.
async fn serve(replica: u64, storage: MemoryStorage, seed: [u8; 32], history: History) -> Result {
    let server = Server::builder("unused")
        .members(replica, REPLICAS.map(|id| (id, format!("{}:{PORT}", host(id)))))
        .machine::<Counter>("tickets")
        .clock(glue::clock(), seed)
        .streams(glue::streams(PORT).await?)
        .security(Security::InsecureTrustedNetwork)
        .storage(Arc::new(storage))
        .start()
        .await?;
    loop {
        // The session of a replica that is cut off may expire. The next call gets a new one.
        if let Ok(number) = server.shared_client().await?.machine::<Counter>("tickets").send(()).await {
            let leader = server.node().status().await?.leader.map(|id| id.number());
            history.borrow_mut().push(Ticket { number, replica, leader, at: turmoil::elapsed() });
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn simulate(seed: u64) -> Result<Vec<Ticket>> {
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .max_message_latency(Duration::from_millis(10))
        .simulation_duration(Duration::MAX)
        .build();
    let history = History::default();
    let mut rng = SeededRng::seed_from_u64(seed);
    for replica in REPLICAS {
        // These outlive a crash. So each start finds its data, and gets another seed.
        let storage = MemoryStorage::with_lost_data();
        let rng = RefCell::new(rng.fork());
        let history = Rc::clone(&history);
        sim.host(host(replica), move || {
            let mut seed = [0; 32];
            rng.borrow_mut().fill(&mut seed);
            serve(replica, storage.clone(), seed, Rc::clone(&history))
        });
    }

    let leader = run_until_served(&mut sim, &history, &REPLICAS)?;
    for other in all_but(leader) {
        sim.partition(host(leader), host(other));
    }
    run_until_served(&mut sim, &history, &all_but(leader))?;
    for other in all_but(leader) {
        sim.repair(host(leader), host(other));
    }

    let leader = run_until_served(&mut sim, &history, &REPLICAS)?;
    sim.crash(host(leader));
    run_until_served(&mut sim, &history, &all_but(leader))?;
    sim.bounce(host(leader));
    run_until_served(&mut sim, &history, &REPLICAS)?;
    Ok(history.take())
}

/// Runs until each of these replicas has drawn ten more tickets. Returns the leader.
fn run_until_served(sim: &mut Sim<'_>, history: &History, replicas: &[u64]) -> Result<u64> {
    let deadline = sim.elapsed() + Duration::from_secs(60);
    let earlier = history.borrow().len();
    while sim.elapsed() < deadline {
        sim.step()?;
        let tickets = &history.borrow()[earlier..];
        let has_ten = |replica: &u64| tickets.iter().filter(|it| it.replica == *replica).count() >= 10;
        if replicas.iter().all(has_ten)
            && let Some(leader) = tickets.last().and_then(|ticket| ticket.leader)
        {
            return Ok(leader);
        }
    }
    Err(format!("the replicas {replicas:?} do not all serve within a minute").into())
}

fn all_but(replica: u64) -> Vec<u64> {
    REPLICAS.into_iter().filter(|other| *other != replica).collect()
}

fn host(replica: u64) -> String {
    format!("app-{replica}")
}
