//! A whole service's periodic job, which fills a queue, and its supervised consumers. Both fail at times.

use std::sync::Arc;

use quorate::client::Multi;
use quorate::recipes::{Item, Leadership, Queue, Run};
use quorate::service::{BoxError, SessionScope};

use super::combined::Combined;
use super::draws::{seconds, up_to};
use super::rations;
use super::service::{RunStage, Service, State};
use crate::CoveragePoint;

pub(super) fn start(service: &Service, index: usize, session: &SessionScope) -> Result<(), BoxError> {
    let queue = Queue::new(session.client(), "/queue")?;
    let for_runs = service.clone();
    for _ in 0..=service.world.fork_rng().below(4) {
        let service = service.clone();
        session.consume(queue.clone(), move |item| handle(service.clone(), item));
    }
    let work = move |run| watch_drain(for_runs.clone(), index, queue.clone(), run);
    session.lead(Leadership::new(session.client(), "/periodic")?, move |term| {
        term.every(seconds(2), work.clone())
    });
    let own = service.clone();
    let report = move |what: &str| violated(&own, "RecipesCombine", what);
    session.spawn(rations::work(service.clone(), session.client().clone(), report.clone()));
    Combined::start(session, service.world.fork_rng(), Arc::clone(&service.combined), report)
}

/// Demands that a further run becomes due, that the items in the queue get done, and that the combined work continues.
pub(super) async fn demand_progress(service: &Service) {
    let last_due = |state: &State| state.last_run.map(|(due, _)| due);
    let combined = *service.combined.lock();
    let before = last_due(&service.lock());
    let items = service.items.waiting();
    if !service.within(seconds(90), |state| last_due(state) > before).await {
        violated(service, "ScheduleIsKept", "the periodic job has stopped");
    }
    let are_done = |_: &State| service.items.waiting().iter().all(|item| !items.contains(item));
    if !service.within(seconds(330), are_done).await {
        violated(service, "QueueItems", &format!("one of the items {items:?} is lost or stuck"));
    }
    if !service.within(seconds(330), |_| service.combined.lock().exceeds_in_all_parts(combined)).await {
        let what = format!("a part has stopped: {combined:?} became {:?}", service.combined.lock());
        violated(service, "RecipesCombine", &what);
    }
}

/// A run that is short enough for a drain. During a planned change, it fails the world if it is dropped before its end.
struct ShortRun<'a> {
    service: &'a Service,
    has_ended: bool,
}

impl Drop for ShortRun<'_> {
    fn drop(&mut self) {
        if !self.has_ended && self.service.lock().requests_must_succeed {
            violated(self.service, "DrainMovesWork", "a planned change cancels a short run");
        }
    }
}

/// Calls [`produce`], and checks how the run meets the shutdown of its replica. Some runs outlast any drain.
async fn watch_drain(service: Service, index: usize, queue: Queue, run: Run) -> Result<(), BoxError> {
    let is_stopping = || service.with(index, |replica| replica.process.signalled_at.is_some());
    if is_stopping() {
        violated(&service, "DrainMovesWork", &format!("replica {index} begins a run after its signal"));
    }
    if service.world.fork_rng().chance(1, 12) {
        service.world.count_fault("slow_run");
        service.world.sleep(seconds(12)).await;
        return produce(&service, queue, run).await;
    }
    let mut short = ShortRun { service: &service, has_ended: false };
    // Otherwise a signal would hardly ever arrive during a run.
    if service.world.fork_rng().chance(2, 3) {
        let is_signalled =
            |state: &State| state.replicas.get(index).is_some_and(|own| own.process.signalled_at.is_some());
        service.within(seconds(8), is_signalled).await;
    }
    let ended = produce(&service, queue, run).await;
    short.has_ended = true;
    if is_stopping() {
        service.world.inner().coverage.sometimes(CoveragePoint::RunDrained);
    }
    ended
}

async fn produce(service: &Service, queue: Queue, run: Run) -> Result<(), BoxError> {
    let due = run.due();
    let last = service.lock().last_run;
    match last {
        Some(last) if last >= (due, RunStage::Completed) => {
            violated(service, "ScheduleIsKept", &format!("the completed run of {due:?} starts again"));
        }
        Some((earlier, RunStage::Begun)) if earlier < due => {
            violated(service, "ScheduleIsKept", &format!("the incomplete run of {earlier:?} is skipped"));
        }
        Some((same, _)) if same == due => {
            service.world.inner().coverage.sometimes(CoveragePoint::RunRepeated)
        }
        _ => {}
    }
    let reach = |stage| {
        let last_run = &mut service.lock().last_run;
        *last_run = Some((due, stage)).max(*last_run);
    };
    reach(RunStage::Begun);
    work(service, "run_fails").await?;
    let number = service.items.new_item();
    queue.put(number.to_be_bytes()).await?;
    service.items.put(number);
    // Items that arrive together are claimed together.
    if service.world.fork_rng().chance(1, 3) {
        let numbers = [(); 5].map(|()| service.items.new_item());
        let add = |multi: Multi, number: &u64| multi.enqueue(&queue, number.to_be_bytes());
        run.term().write(|multi| numbers.iter().fold(multi, add)).await?;
        for number in numbers {
            service.items.put(number);
        }
    }
    reach(RunStage::Completing);
    // The other runs leave their completion to the recipe.
    if number.is_multiple_of(2) {
        run.done_with(|multi| multi.put("/last-run", "")).await?;
        reach(RunStage::Completed);
    }
    Ok(())
}

async fn handle(service: Service, item: Item) -> Result<(), BoxError> {
    let number = u64::from_be_bytes(item.data().as_ref().try_into()?);
    if let Err(what) = service.items.taken(number, service.items.done_count()) {
        violated(&service, "QueueItems", &format!("a replica {what}"));
    }
    work(&service, "item_fails").await?;
    service.items.finishing(number);
    if number.is_multiple_of(2) {
        item.done_with(|multi| multi.put("/last-item", "")).await?;
        service.world.inner().coverage.sometimes(CoveragePoint::ItemConsumed);
        if let Err(what) = service.items.done(number) {
            violated(&service, "QueueItems", &what);
        }
    }
    Ok(())
}

/// Takes some time, and may fail as the fault of this name.
async fn work(service: &Service, fault: &'static str) -> Result<(), BoxError> {
    let mut rng = service.world.fork_rng();
    service.world.sleep(up_to(&mut rng, seconds(1))).await;
    if rng.chance(1, 6) {
        service.world.count_fault(fault);
        return Err("the database is down".into());
    }
    Ok(())
}

/// Fails the world, unless a second ensemble or a cloned replica may have its own queue and schedule.
fn violated(service: &Service, invariant: &'static str, what: &str) {
    let state = service.lock();
    let is_excused = state.has_clone || state.foundings.has_second();
    drop(state);
    if !is_excused {
        service.violated(invariant, what);
    }
}
