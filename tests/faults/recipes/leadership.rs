use std::assert_matches;
use std::future::{pending, ready};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::client::{Client, ClientError, ClientOptions, SessionState};
use quorate::peer::Timing;
use quorate::recipes::{Leadership, Lock, RecipeError, Term, contenders};
use quorate::types::Time;
use quorate::{ExpectedVersion, SeededRng, Zxid};
use quorate_sim::{Fault, JoinHandle, Process, SimServer, World, WorldConfig};

use super::support::{
    FEW_SEEDS, SEEDS, TIMEOUT, assert_nothing_left, check, check_with, dropped_after, inject_fault, options,
};

const PATH: &str = "/app/leader";

const SECOND: Duration = Duration::from_secs(1);

/// The terms of all leaders, as intervals of virtual time, in the order in which they began.
#[derive(Clone, Default)]
struct Terms(Arc<Mutex<Vec<Interval>>>);

#[derive(Clone, Debug)]
struct Interval {
    token: Zxid,
    begin: Time,
    end: Option<Time>,
}

/// A drop guard owned by the leader's work future. Records the end of the term.
struct Running {
    world: World,
    terms: Terms,
    number: usize,
}

impl Terms {
    fn begin(&self, world: &World, term: &Term) -> Running {
        let mut terms = self.0.lock().unwrap();
        terms.push(Interval { token: term.token(), begin: world.now(), end: None });
        Running { world: world.clone(), terms: self.clone(), number: terms.len() - 1 }
    }

    fn all(&self) -> Vec<Interval> {
        self.0.lock().unwrap().clone()
    }

    /// Waits until `count` terms have begun, and returns the time at which the last of them began.
    async fn begun(&self, world: &World, count: usize) -> Time {
        while self.all().len() < count {
            world.sleep(Duration::from_millis(1)).await;
        }
        self.all()[count - 1].begin
    }

    fn assert_no_overlap(&self) {
        for pair in self.all().windows(2) {
            assert!(pair[0].end.is_some_and(|end| end <= pair[1].begin), "two terms overlap: {pair:?}");
            assert!(pair[0].token < pair[1].token, "{pair:?}");
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.terms.0.lock().unwrap()[self.number].end = Some(self.world.now());
    }
}

fn leadership(client: &Client) -> Leadership {
    Leadership::new(client, PATH).unwrap()
}

/// Spawns a candidate whose work takes `duration`.
fn candidate(
    world: &World,
    process: &Process,
    client: &Client,
    terms: &Terms,
    duration: Duration,
) -> JoinHandle<Result<(), RecipeError>> {
    let (world, terms) = (world.clone(), terms.clone());
    let leadership = leadership(client).named(format!("p{}", process.number()));
    process.spawn(async move {
        let work = |term: Term| {
            let running = terms.begin(&world, &term);
            async move { running.world.sleep(duration).await }
        };
        leadership.lead(work).await
    })
}

#[test]
fn onlooker_sees_the_candidates_lead_in_the_order_of_arrival() {
    check(SEEDS, async |world: World| {
        let (terms, onlooker) = (Terms::default(), world.client());
        let mut leaders = leadership(&onlooker).leaders();
        assert_eq!(leaders.next().await, Ok(None));
        let processes = [(); 3].map(|()| world.process());
        for (others, process) in processes.iter().enumerate() {
            candidate(&world, process, &process.client(), &terms, SECOND);
            while contenders(&onlooker, PATH).await.unwrap().len() == others {}
        }
        for process in &processes {
            let leader = leaders.next().await.unwrap().unwrap();
            assert_eq!(leader.name, format!("p{}", process.number()));
            terms.begun(&world, 1 + (process.number() - processes[0].number()) as usize).await;
            assert_eq!(leader.joined, terms.all().last().unwrap().token);
        }
        assert_eq!(leaders.next().await, Ok(None));
        drop(leaders);
        terms.assert_no_overlap();
        assert_nothing_left(&world, &onlooker).await;
    });
}

#[test]
fn leader_and_candidate_whose_nodes_are_deleted_become_candidates_again() {
    check(SEEDS, async |world: World| {
        let (process, other, terms) = (world.process(), world.client(), Terms::default());
        let client = process.client();
        let ended = leadership(&client).lead(ready).await.unwrap();
        let runs = [(); 2].map(|()| candidate(&world, &process, &client, &terms, 2 * SECOND));
        world.sleep(SECOND).await;
        // Handle the waiting candidate before the leader, so that the candidate cannot take over in between.
        for contender in contenders(&other, PATH).await.unwrap().iter().rev() {
            other.delete(&contender.path).await.unwrap();
        }
        for run in runs {
            run.await.unwrap().unwrap();
        }
        assert_eq!(terms.all().len(), 3);
        let late = ended.write(|multi| multi.set("/", "late", ExpectedVersion::Any)).await;
        assert_matches!(late, Err(RecipeError::Removed(_)));
        assert_nothing_left(&world, &other).await;
    });
}

#[test]
fn paused_leader_does_no_further_step_after_its_term() {
    check(SEEDS, async |world: World| {
        let (process, other, terms) = (world.process(), world.process(), Terms::default());
        let worked = Arc::new(Mutex::new(Time::ZERO));
        let (leads, clock, last) =
            (leadership(&process.client_with(options())), world.clock(), Arc::clone(&worked));
        let work = async move |_| loop {
            clock.sleep_until(clock.now().time + Duration::from_millis(3)).await;
            *last.lock().unwrap() = clock.now().time;
        };
        let run = process.spawn(async move { leads.lead(|term| work(term)).await });
        world.sleep(SECOND).await;
        let paused = world.now();
        process.pause();
        candidate(&world, &other, &other.client(), &terms, 10 * SECOND);
        terms.begun(&world, 1).await;
        process.resume();
        assert_eq!(run.await.unwrap(), Err::<(), _>(RecipeError::Client(ClientError::SessionExpired)));
        assert!(*worked.lock().unwrap() <= paused);
    });
}

#[test]
fn leader_that_is_cut_off_stops_before_another_leads_although_clocks_drift() {
    check(SEEDS, async |world: World| {
        // The servers' clocks are 10 % fast and the client's is 10 % slow: only the ratio matters.
        for server in world.servers() {
            world.apply(Fault::ClockRate(server.id(), 1_000_000 * 11 / 9));
        }
        let (process, other, terms) = (world.process(), world.process(), Terms::default());
        candidate(&world, &process, &process.client(), &terms, 100 * SECOND);
        terms.begun(&world, 1).await;
        candidate(&world, &other, &other.client(), &terms, SECOND);
        world.sleep(4 * SECOND).await;
        process.cut_off();
        terms.begun(&world, 2).await;
        terms.assert_no_overlap();
    });
}

/// The host of the quorum's leader dies, so its connections are not closed. The timing is that of the sample `zoo.cfg`.
#[test]
fn terms_go_on_when_the_host_of_a_server_dies() {
    let tick = Duration::from_millis(500);
    let timing = Timing { tick, finalize_wait: Duration::from_millis(200), ..Timing::default() };
    check_with(0..4, &WorldConfig { timing, ..WorldConfig::default() }, async |world: World| {
        let (terms, dying) = (Terms::default(), world.leader().await);
        let mut servers: Vec<_> = world.servers().iter().map(SimServer::id).collect();
        // The clients begin at different servers, and send their heartbeats at different times.
        for number in 0..12 {
            servers.rotate_left(1);
            let client = world.process().client_of(&servers, ClientOptions::new([number; 32]));
            let leads = Leadership::new(&client, format!("/leader-{number}")).unwrap();
            let (inner, terms) = (world.clone(), terms.clone());
            world.spawn(async move {
                let work = |term: Term| {
                    let (running, client) = (terms.begin(&inner, &term), client.clone());
                    async move {
                        while client.exists("/").await.is_ok() {
                            running.world.sleep(SECOND / 2).await;
                        }
                    }
                };
                leads.lead(work).await
            });
            world.sleep(SECOND * 10 / 36).await;
        }
        world.sleep(SECOND / 4 * world.seed() as u32).await;
        dying.pause();
        world.sleep(12 * SECOND).await;
        let ended: Vec<_> = terms.all().into_iter().filter(|term| term.end.is_some()).collect();
        assert!(ended.is_empty() && terms.all().len() == 12, "{ended:?}");
        dying.resume();
    });
}

#[test]
fn rcp_06_candidate_behind_one_that_gave_up_waits_for_the_leader() {
    check(SEEDS, async |world: World| {
        let (client, terms) = (world.client(), Terms::default());
        let processes = [(); 2].map(|()| world.process());
        candidate(&world, &processes[0], &processes[0].client(), &terms, 3 * SECOND);
        terms.begun(&world, 1).await;
        let middle = leadership(&client);
        let gives_up = world.timeout(SECOND, middle.lead(|_| pending::<()>()));
        let last = async {
            world.sleep(SECOND / 2).await;
            candidate(&world, &processes[1], &processes[1].client(), &terms, SECOND).await
        };
        let (gave_up, last) = futures::join!(gives_up, last);
        assert_eq!(gave_up, None);
        last.unwrap().unwrap();
        assert_eq!(terms.all().len(), 2);
        terms.assert_no_overlap();
        assert_nothing_left(&world, &client).await;
    });
}

#[test]
fn rcp_08_leader_behind_an_isolated_server_stops_before_another_leads() {
    check(SEEDS, async |world: World| {
        let (process, other, terms) = (world.process(), world.process(), Terms::default());
        let leader = world.leader().await.id();
        let isolated = world.servers().into_iter().find(|server| server.id() != leader).unwrap();
        let client = process.client_of(&[isolated.id()], options());
        let run = candidate(&world, &process, &client, &terms, 100 * SECOND);
        terms.begun(&world, 1).await;
        candidate(&world, &other, &other.client_of(&[leader], options()), &terms, SECOND);
        world.sleep(SECOND).await;
        isolated.isolate();
        terms.begun(&world, 2).await;
        terms.assert_no_overlap();
        isolated.rejoin();
        assert_eq!(run.await.unwrap(), Err(RecipeError::Client(ClientError::SessionExpired)));
    });
}

#[test]
fn rcp_15_candidacy_that_is_dropped_at_any_await_leaves_nothing() {
    check(FEW_SEEDS, async |world: World| {
        let client = world.client();
        for is_held in [false, true] {
            // A lock at the same path keeps the candidate waiting.
            let other = Lock::new(&world.client(), PATH).unwrap();
            let _held = if is_held { Some(other.acquire().await.unwrap()) } else { None };
            for polls in 0..40 {
                let work = |_| world.sleep(Duration::from_millis(1));
                if dropped_after(&world, polls, leadership(&client).lead(work)).await.is_some() {
                    assert!(!is_held && polls > 0);
                    break;
                }
            }
            world.sleep(SECOND).await;
            assert_eq!(contenders(&client, PATH).await.unwrap().len(), usize::from(is_held));
        }
        assert_nothing_left(&world, &client).await;
        assert_eq!(leadership(&client).lead(|_| ready(7)).await, Ok(7));
    });
}

#[test]
fn rcp_16_leadership_is_released_when_the_result_is_returned() {
    check(SEEDS, async |world: World| {
        let (process, other) = (world.process(), world.client());
        let client = process.client();
        let work = |_| {
            process.disconnect();
            ready(7)
        };
        assert_eq!(leadership(&client).lead(work).await, Ok(7));
        assert_eq!(other.children(PATH).linearizable().await.unwrap().names, Vec::<Box<str>>::new());
    });
}

#[test]
fn rcp_21_result_is_returned_before_another_leads_even_if_the_release_is_stuck() {
    check(SEEDS, async |world: World| {
        let (process, other, terms) = (world.process(), world.process(), Terms::default());
        let client = process.client_with(options());
        let work = |_| {
            candidate(&world, &other, &other.client(), &terms, SECOND);
            process.cut_off();
            ready((world.now(), 7))
        };
        let (cut_off, result) = leadership(&client).lead(work).await.unwrap();
        assert_eq!(result, 7);
        let returned = world.now();
        assert!(returned <= cut_off + TIMEOUT);
        assert!(terms.begun(&world, 1).await > returned);
    });
}

#[test]
fn rcp_23_grace_counts_from_the_sending_of_the_last_confirmed_heartbeat() {
    check(SEEDS, async |world: World| {
        let (process, terms) = (world.process(), Terms::default());
        let client = process.client_with(options());
        candidate(&world, &process, &client, &terms, 100 * SECOND);
        world.sleep(SECOND + Duration::from_millis(world.seed() * 77)).await;
        process.cut_off();
        let cut_off = world.now();
        let until = client.valid_until().unwrap();
        assert!(until <= cut_off + TIMEOUT);
        world.sleep(2 * TIMEOUT).await;
        assert_eq!(terms.all()[0].end, Some(until));
    });
}

#[test]
fn rcp_25_leadership_ends_in_time_when_no_server_answers() {
    check(SEEDS, async |world: World| {
        let (process, terms) = (world.process(), Terms::default());
        candidate(&world, &process, &process.client_with(options()), &terms, 100 * SECOND);
        terms.begun(&world, 1).await;
        for server in world.servers().iter() {
            server.crash();
        }
        world.sleep(TIMEOUT).await;
        assert!(terms.all()[0].end.is_some());
    });
}

#[test]
fn rcp_26_candidacy_and_term_end_with_the_session_as_an_error() {
    check(SEEDS, async |world: World| {
        let (processes, terms) = ([(); 2].map(|()| world.process()), Terms::default());
        let mut runs = Vec::new();
        for process in &processes {
            runs.push(candidate(&world, process, &process.client_with(options()), &terms, 100 * SECOND));
            terms.begun(&world, 1).await;
        }
        world.sleep(SECOND).await;
        // Handle the waiting candidate before the leader, so that the candidate cannot take over in between.
        for (process, run) in processes.iter().zip(runs).rev() {
            process.expire_session().await;
            process.reconnect();
            assert_eq!(run.await.unwrap(), Err(RecipeError::Client(ClientError::SessionExpired)));
        }
        assert_eq!(terms.all().len(), 1);
    });
}

#[test]
fn rcp_27_each_term_of_one_session_has_its_own_node_and_token() {
    check(SEEDS, async |world: World| {
        let (process, terms) = (world.process(), Terms::default());
        let client = process.client_with(options());
        candidate(&world, &process, &client, &terms, SECOND / 10).await.unwrap().unwrap();
        let session = client.session_id();
        candidate(&world, &process, &client, &terms, 100 * SECOND);
        terms.begun(&world, 2).await;
        // The outage ends the term, but the session survives because the ensemble's new leader renews it.
        for server in world.servers().iter() {
            server.crash();
        }
        world.sleep(TIMEOUT).await;
        for server in world.servers().iter() {
            server.restart();
        }
        terms.begun(&world, 3).await;
        assert_eq!((client.session_id(), client.state()), (session, SessionState::Connected));
        terms.assert_no_overlap();
        let candidates = contenders(&client, PATH).await.unwrap();
        assert_eq!(candidates.len(), 1);
        assert_eq!(candidates[0].joined, terms.all()[2].token);
    });
}

#[test]
fn rcp_28_term_goes_on_without_renewal_while_leaders_of_the_quorum_change() {
    check(FEW_SEEDS, async |world: World| {
        let (process, terms) = (world.process(), Terms::default());
        let run = candidate(&world, &process, &process.client(), &terms, 40 * SECOND);
        for _ in 0..3 {
            world.sleep(10 * SECOND).await;
            world.leader().await.bounce();
        }
        run.await.unwrap().unwrap();
        assert_eq!(terms.all().len(), 1);
    });
}

#[test]
fn rcp_29_next_term_begins_at_once_after_a_release() {
    check(SEEDS, async |world: World| {
        let (process, terms) = (world.process(), Terms::default());
        let client = process.client();
        for _ in 0..3 {
            candidate(&world, &process, &client, &terms, SECOND).await.unwrap().unwrap();
        }
        for pair in terms.all().windows(2) {
            assert!(pair[1].begin <= pair[0].end.unwrap() + Duration::from_millis(50), "{pair:?}");
        }
    });
}

/// Clients take turns as leader. Meanwhile, they are cut off and lose their sessions, and the ensemble's leader is restarted.
#[test]
fn rcp_30_terms_of_many_candidates_never_overlap() {
    check(FEW_SEEDS, async |world: World| {
        let terms = Terms::default();
        let processes = [(); 4].map(|()| world.process());
        let leader = Arc::new(AtomicU64::new(0));
        for process in &processes {
            let (world, terms, this, leader) =
                (world.clone(), terms.clone(), process.clone(), Arc::clone(&leader));
            let mut rng = SeededRng::seed_from_u64(world.seed() * 10 + process.number());
            process.spawn(async move {
                loop {
                    let client = this.client_with(options());
                    let mut work = |term: Term| {
                        let running = terms.begin(&world, &term);
                        leader.store(this.number(), Relaxed);
                        // Some terms end only when leadership is lost.
                        let is_endless = rng.below(4) == 0;
                        let micros = if is_endless { 100_000_000 } else { rng.below(200_000) };
                        async move { running.world.sleep(Duration::from_micros(micros)).await }
                    };
                    while leadership(&client).lead(&mut work).await.is_ok() {}
                }
            });
        }
        let mut rng = SeededRng::seed_from_u64(world.seed());
        for _ in 0..10 {
            world.sleep(Duration::from_micros(rng.below(1_000_000))).await;
            let hit = if rng.below(2) == 0 { rng.below(4) } else { leader.load(Relaxed) };
            let process = &processes[hit as usize];
            inject_fault(&world, process, &mut rng).await;
        }
        world.sleep(SECOND).await;
        for process in processes.iter() {
            process.kill();
        }
        terms.assert_no_overlap();
        assert!(!terms.all().is_empty());
        world.sleep(2 * TIMEOUT).await;
        assert_nothing_left(&world, &world.client()).await;
    });
}

#[test]
fn rcp_31_term_begins_after_its_node_is_committed() {
    check(0..5, async |world: World| {
        let process = world.process();
        let client = process.client();
        client.connected().await.unwrap();
        let lead = leadership(&client);
        let lead = lead.lead(|term| ready((term.token(), world.counters().last_committed)));
        let disconnect = async {
            world.sleep(Duration::from_micros(world.seed() * 200)).await;
            process.disconnect();
        };
        let (led, ()) = futures::join!(lead, disconnect);
        let (token, committed) = led.unwrap();
        assert!(token <= committed);
    });
}

#[test]
fn rcp_38_leader_that_vanishes_while_it_is_read_is_no_error() {
    check(FEW_SEEDS, async |world: World| {
        let (onlooker, done) = (world.client(), Arc::new(Mutex::new(0)));
        for _ in 0..3 {
            let (leads, done) = (leadership(&world.client()), Arc::clone(&done));
            world.spawn(async move {
                for _ in 0..15 {
                    leads.lead(|_| ready(())).await.unwrap();
                }
                *done.lock().unwrap() += 1;
            });
        }
        let mut leaders = leadership(&onlooker).leaders();
        while *done.lock().unwrap() < 3 {
            contenders(&onlooker, PATH).await.unwrap();
            if let Some(leader) = world.timeout(SECOND / 10, leaders.next()).await {
                leader.unwrap();
            }
        }
        drop(leaders);
        assert_nothing_left(&world, &onlooker).await;
    });
}

#[test]
fn candidate_outlasts_an_outage_that_is_longer_than_the_timeout_of_its_client() {
    check(0..2, async |world: World| {
        let client = world.client().with_timeout(Duration::from_millis(200));
        client.connected().await.unwrap();
        for server in world.servers().iter() {
            server.crash();
        }
        let leadership = Leadership::new(&client, "/job").unwrap();
        let leading = world.spawn(async move { leadership.lead(async |_| 7).await });
        world.sleep(Duration::from_secs(3)).await;
        for server in world.servers().iter() {
            server.restart();
        }
        assert_eq!(leading.await.unwrap(), Ok(7));
    });
}
