//! Plain writes with `shared_client`, and a queue whose items are often put back.

use futures::future::join;

use quorate::Server;
use quorate::client::{Client, ClientError};
use quorate::recipes::{Item, Queue, RecipeError};
use quorate::types::{SeededRng, SessionId};

use super::draws::{millis, pick, seconds, up_to};
use super::service::{Service, State};
use super::setup::Extra;
use crate::CoveragePoint;

/// The number of items up to which the replicas fill the queue.
const BACKLOG: usize = 2;

/// Works until the future is dropped, if the service has handlers.
pub(super) async fn work(service: &Service, index: usize, server: &Server) {
    if service.setup.extra != Some(Extra::Handlers) {
        return;
    }
    let queue = async {
        while let Ok(client) = server.client() {
            let _session_ended = use_queue(service, &client).await;
            service.world.sleep(millis(100)).await;
        }
    };
    join(send_requests(service, index, server), queue).await;
}

/// Demands that each replica writes with `shared_client`, and that the items in the queue get done.
pub(super) async fn demand_progress(service: &Service) {
    let began = service.world.now();
    let items = service.items.waiting();
    let have_written = |state: &State| {
        let mut desired = state.replicas.iter().filter(|replica| replica.is_desired);
        desired.all(|replica| replica.process.shared_write.is_some_and(|(_, at)| at >= began))
    };
    if !service.within(seconds(30), have_written).await {
        service.violated("SessionFollowsHost", "a ready replica cannot write with `shared_client`");
    }
    let are_done = |_: &State| service.items.waiting().iter().all(|item| !items.contains(item));
    if !service.within(seconds(60), are_done).await {
        service.violated("QueueItems", &format!("one of the items {items:?} is lost or stuck"));
    }
}

/// Handles a session that a leader has found to be expired.
pub(super) fn handle_expiry(service: &Service, session: SessionId) {
    let mut state = service.lock();
    state.expired.insert(session);
    let mut hung = state.replicas.iter().filter(|it| it.is_ready() && it.host.clients_runtime.hangs());
    if hung.any(|replica| replica.process.shared_write.is_some_and(|(own, _)| own == session)) {
        service.world.inner().coverage.sometimes(CoveragePoint::HungHostLosesSession);
    }
}

/// Sends one request after the other. Some callers give up almost at once.
async fn send_requests(service: &Service, index: usize, server: &Server) {
    let world = &service.world;
    let mut rng = service.world.fork_rng();
    loop {
        let limit = millis(pick(&mut rng, [2, 500, 10_000, 10_000]));
        let _may_fail = world.timeout(limit, write(service, index, server)).await;
        world.sleep(millis(500 + rng.below(1_500))).await;
    }
}

async fn write(service: &Service, index: usize, server: &Server) -> Result<(), ClientError> {
    let began = service.world.now();
    let client = server.shared_client().await?;
    service.ledger.write(&client, false).await?;
    let Some(session) = client.session_id() else { return Ok(()) };
    let last = service.with(index, |replica| replica.process.shared_write.replace((session, began)));
    if let Some((earlier, _)) = last
        && earlier != session
    {
        service.world.inner().coverage.sometimes(CoveragePoint::SharedSessionReplaced);
    }
    Ok(())
}

/// Puts and takes items until the session ends.
async fn use_queue(service: &Service, client: &Client) -> Result<(), RecipeError> {
    let world = &service.world;
    let items = &service.items;
    let mut rng = service.world.fork_rng();
    let queue = Queue::new(client, "/queue")?;
    let mut consumer = queue.consumer();
    loop {
        if items.waiting().len() < BACKLOG {
            let number = items.new_item();
            queue.put(number.to_be_bytes()).await?;
            items.put(number);
        }
        // An item can arrive late, so only what was known before the call counts.
        let done_before = items.done_count();
        let items_due = service.lock().items_due.clone();
        let Some(item) = world.timeout(seconds(5), consumer.take()).await.transpose()? else { continue };
        let number = <[u8; 8]>::try_from(&**item.data()).map_or(u64::MAX, u64::from_be_bytes);
        if let Err(what) = items.taken(number, done_before) {
            service.violated("QueueItems", &format!("a replica {what}"));
        }
        if let Some(due) = items_due.get(&number) {
            world.inner().coverage.sometimes(CoveragePoint::ItemRetried);
            // The queue counts whole milliseconds.
            if world.now() + millis(1) < *due {
                service.violated("QueueItems", &format!("item {number} is taken, but is due only at {due}"));
            }
        }
        process(service, item, number, &mut rng).await?;
        world.sleep(up_to(&mut rng, seconds(8))).await;
    }
}

/// Works on an item, and then finishes it or puts it back.
async fn process(service: &Service, item: Item, number: u64, rng: &mut SeededRng) -> Result<(), RecipeError> {
    service.world.sleep(millis(rng.below(2_000))).await;
    let was_retried = service.lock().items_due.contains_key(&number);
    if rng.chance(1, if was_retried { 8 } else { 2 }) {
        let delay = millis(pick(rng, [0, 300, 2_000]));
        let due = service.world.now() + delay;
        item.retry_after(delay).await?;
        service.lock().items_due.insert(number, due);
    } else {
        service.items.finishing(number);
        item.done().await?;
        if let Err(what) = service.items.done(number) {
            service.violated("QueueItems", &what);
        }
    }
    Ok(())
}
