//! The age of a queue's oldest item, on a wall clock that only the test moves.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use quorate::node::{Clock, Sleep, SystemClock};
use quorate::recipes::Queue;
use quorate::types::SeededRng;
use quorate::{Acl, Client, Now, Server, Time, WallTime};
use quorate_admin::AdminService;
use serde_json::{Value, json};

use super::{ask, builder, until_shown};

const START: i64 = 1_800_000_000_000;

struct SetWall {
    system: SystemClock,
    millis: AtomicI64,
}

impl Clock for SetWall {
    fn now(&self) -> Now {
        Now { wall: WallTime::from_millis(self.millis.load(Ordering::Relaxed)), ..self.system.now() }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        self.system.sleep_until(deadline)
    }
}

struct Observed {
    admin: AdminService,
    client: Client,
    clock: Arc<SetWall>,
    _server: Server,
}

impl Observed {
    async fn start() -> Self {
        let admin = AdminService::new().showing_nodes();
        let clock = Arc::new(SetWall { system: SystemClock::new().unwrap(), millis: START.into() });
        let server = builder(&admin, 1).clock(clock.clone(), [1; 32]).start().await.unwrap();
        until_shown(&admin, "/health/ready", &["ready\n"]).await;
        Self { admin, client: server.client().unwrap(), clock, _server: server }
    }

    fn queue(&self, path: &str) -> Queue {
        Queue::new(&self.client, path).unwrap()
    }

    /// Moves the wall clock, and returns its new time.
    fn advance(&self, seconds: i64) -> i64 {
        self.clock.millis.fetch_add(seconds * 1_000, Ordering::Relaxed) + seconds * 1_000
    }

    async fn age(&self, path: &str) -> i64 {
        let text = self.admin.metrics().await.unwrap();
        let series = format!("work_queue_oldest_age{{path=\"{path}\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
    }

    async fn first_queue_on_page(&self) -> Value {
        let work: Value = serde_json::from_str(&ask(&self.admin, "GET", "/api/work").await.1).unwrap();
        work.pointer("/queues/0").cloned().unwrap_or_default()
    }
}

#[tokio::test]
async fn age_grows_for_hung_and_forgotten_items_but_not_for_scheduled_ones() {
    let observed = Observed::start().await;
    observed.queue("/hung").put("7").await.unwrap();
    observed.queue("/without-consumer").put("7").await.unwrap();
    observed.queue("/scheduled").with_delay(Duration::from_secs(3_600)).put("7").await.unwrap();
    let claimed_at = observed.advance(100);
    let item = observed.queue("/hung").consumer().take().await.unwrap();
    observed.advance(200);
    assert_eq!(observed.age("/hung").await, 300);
    assert_eq!(observed.age("/without-consumer").await, 300);
    assert_eq!(observed.age("/scheduled").await, 0);

    let hung = observed.first_queue_on_page().await;
    let name = "entry-100-0000000000";
    assert_eq!(hung["oldest_due"], json!({"name": name, "since": START}));
    let claim = &hung["oldest_claim"];
    assert_eq!(
        [&claim["name"], &claim["since"], &claim["replica"]],
        [&json!(name), &json!(claimed_at), &json!("server 1")]
    );

    item.done().await.unwrap();
    observed.advance(3_310);
    assert_eq!(observed.age("/hung").await, 0);
    // The due time includes the real milliseconds that had passed since the client's last write.
    assert!((9..=10).contains(&observed.age("/scheduled").await));
    let idle = observed.first_queue_on_page().await;
    assert!(idle["oldest_due"].is_null() && idle["oldest_claim"].is_null(), "{idle}");
}

#[tokio::test]
async fn age_is_zero_after_the_clock_was_set_back() {
    let observed = Observed::start().await;
    observed.queue("/queue").put("7").await.unwrap();
    observed.advance(-50);
    assert_eq!(observed.age("/queue").await, 0);
}

#[tokio::test]
async fn age_agrees_with_a_scan_of_all_items() {
    let observed = Observed::start().await;
    let mut rng = SeededRng::seed_from_u64(1);
    drop(observed.queue("/queue").consumer());
    observed.client.create("/queue/entries/entry-of-another-program", "").with_parents().await.unwrap();
    // Each item's path, and since when it is due.
    let mut items = Vec::new();
    for number in 0..350 {
        let now = observed.advance(1);
        let due = match rng.below(20) {
            // The later of these items are due earlier, so the search needs several batches.
            _ if number < 250 => Some(START + (1_000 - 3 * number) * 1_000),
            0 => None,
            // A producer's clock can be behind.
            _ => Some(now + (rng.below(1_000) as i64 - 100) * 1_000),
        };
        let delay = due.map_or(String::new(), |due| format!("{due}-"));
        let path = format!("/queue/entries/entry-{:03}-{delay}{number:010}", rng.below(200));
        observed.client.create(&path, "").await.unwrap();
        items.push((path, now.max(due.unwrap_or(0))));
    }
    items.sort_by_key(|(_, since)| *since);
    observed.advance(550);
    for (path, since) in items {
        let now = observed.advance(1);
        assert_eq!(observed.age("/queue").await, (now - since).max(0) / 1_000, "{path}");
        observed.client.delete(&path).await.unwrap();
    }
}

#[tokio::test]
async fn protected_queues_export_only_their_highest_age_in_whole_minutes() {
    let observed = Observed::start().await;
    observed.client.add_auth("digest", "owner:password").await.unwrap();
    let private = observed.client.with_default_acl(Acl::creator_only());
    for path in ["/first", "/second"] {
        Queue::new(&private, path).unwrap().put("7").await.unwrap();
        observed.advance(70);
    }
    assert_eq!(observed.age("(protected)").await, 120);
    assert!(observed.first_queue_on_page().await.is_null());
}
