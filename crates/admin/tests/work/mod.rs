//! What the metrics and the page say about a service's work.

mod audiences;
mod queues;

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate::recipes::{Config, Leadership, Queue, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Acl, Client};
use quorate_admin::AdminService;
use tokio::time::sleep;

use super::{ask, builder};

async fn start<F>(set_up: impl FnMut(SessionScope) -> F + Send + 'static) -> (AdminService, Client)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let admin = AdminService::new().showing_nodes();
    let service = ServiceHandle::new();
    let builder = builder(&admin, 1);
    let handle = service.clone();
    tokio::spawn(async move { handle.run(builder, pending(), set_up).await });
    until_shown(&admin, "/health/ready", &["ready\n"]).await;
    (admin, service.client().unwrap())
}

/// Waits until the response of a route has all these parts, and returns it.
async fn until_shown(admin: &AdminService, route: &str, parts: &[&str]) -> String {
    let mut polls = 0;
    loop {
        let (_, text) = ask(admin, "GET", route).await;
        let Some(missing) = parts.iter().find(|part| !text.contains(**part)) else { return text };
        polls += 1;
        assert!(polls < 1_500, "{missing} is not in {text}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Starts work of each kind below `/app`, some of it in trouble.
async fn start_work(session: SessionScope, client: Client) -> Result<(), BoxError> {
    client.create("/app/late/next-run", r#"{"due":7000}"#).with_parents().await?;
    let job = |name| Leadership::new(&client, format!("/app/{name}"));
    session.lead(job("late")?, |term| term.every(Duration::from_secs(1), |_| pending()));
    session.lead(job("returned")?, async |_| Ok(()));
    session.lead(job(r#"a"}\b"#)?, |_| pending());
    let queue = Queue::new(&client, "/app/queue")?;
    queue.put("poison").await?;
    session.consume(queue, async |_| Err("confidential".into()));
    let work = async |shard: Shard| if shard.number() == 2 { Err("confidential".into()) } else { Ok(()) };
    session.serve_shards(Shards::new(&client, "/app/shards", 3)?, "here:80", work).await?;
    Ok(())
}

async fn public_work(session: SessionScope) -> Result<(), BoxError> {
    start_work(session.clone(), session.client().clone()).await
}

#[tokio::test]
async fn metrics_name_the_work_and_are_in_the_manual() {
    let (admin, _) = start(public_work).await;
    let samples = [
        r#"work_job_running{path="/app/a\"}\\b"} 1"#,
        r#"work_job_running{path="/app/returned"} 0"#,
        r#"work_job_returned{path="/app/returned"} 1"#,
        r#"work_job_without_holder{path="/app/returned"} 0"#,
        r#"work_job_overdue{path="/app/late"} 1"#,
        r#"work_job_due_time{path="/app/late"} 7"#,
        r#"work_shards_unowned{path="/app/shards"} 0"#,
        r#"work_queue_depth{path="/app/queue"} 1"#,
        "\nproblems 0",
        "\nglobal_sessions 1",
    ];
    let text = until_shown(&admin, "/metrics", &samples).await;
    assert!(admin.is_ready().await && !text.contains("planner"));
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    for (name, help) in text.lines().filter_map(|line| line.strip_prefix("# HELP work_")?.split_once(' ')) {
        assert!(manual.lines().any(|row| row.contains(name) && row.contains(help)), "{name}");
    }
}

#[tokio::test]
async fn work_has_no_holder_while_the_next_set_up_hangs() {
    let has_run = Arc::new(AtomicBool::new(false));
    let set_up = move |session| {
        let hangs = has_run.swap(true, Ordering::Relaxed);
        async move { if hangs { pending().await } else { public_work(session).await } }
    };
    let (admin, client) = start(set_up).await;
    client.close().await.unwrap();
    let samples =
        [r#"work_job_without_holder{path="/app/late"} 1"#, r#"work_shards_unowned{path="/app/shards"} 3"#];
    until_shown(&admin, "/metrics", &samples).await;
}

#[tokio::test]
async fn labels_are_bounded() {
    let (admin, client) = start(async |_| Ok(())).await;
    Leadership::new(&client, "/migration").unwrap().lead(async |_| ()).await.unwrap();
    for len in (1..300).rev() {
        drop(Queue::new(&client, format!("/{}", "q".repeat(len))).unwrap().consumer());
    }
    let text = admin.metrics().await.unwrap();
    assert_eq!(text.matches("work_queue_depth{").count(), 100);
    assert!(!text.contains(&"q".repeat(256)) && !text.contains("/migration"));
}

#[tokio::test]
async fn page_says_which_lists_are_incomplete() {
    let set_up = async |session: SessionScope| {
        for number in 0..101 {
            session.lead(Leadership::new(session.client(), format!("/jobs/{number}"))?, |_| pending());
        }
        Ok(())
    };
    let (admin, client) = start(set_up).await;
    let add_queue = |number| drop(Queue::new(&client, format!("/queues/{number}")).unwrap().consumer());
    for number in 0..100 {
        add_queue(number);
    }
    until_shown(&admin, "/api/work", &[r#""incomplete":{"jobs":true,"queues":false,"shards":false}"#]).await;
    add_queue(100);
    let shards = Shards::new(&client, format!("/{}", "s".repeat(256)), 1).unwrap();
    tokio::spawn(async move { shards.serve("here:80", async |_| ()).await });
    until_shown(&admin, "/api/work", &[r#""incomplete":{"jobs":true,"queues":true,"shards":true}"#]).await;
}

#[tokio::test]
async fn protected_work_is_counted_but_not_named() {
    for protects_only_parent in [true, false] {
        let set_up = move |session: SessionScope| async move {
            let public = session.client().clone();
            public.add_auth("digest", "owner:password").await?;
            let private = public.with_default_acl(Acl::creator_only());
            let (of_parent, of_work) =
                if protects_only_parent { (private, public) } else { (public, private) };
            of_parent.create("/app", "").await?;
            start_work(session, of_work).await
        };
        let (admin, _) = start(set_up).await;
        let samples = [
            r#"overdue{path="(protected)"} 1"#,
            r#"running{path="(protected)"} 2"#,
            r#"returned{path="(protected)"} 1"#,
        ];
        let text = until_shown(&admin, "/metrics", &samples).await;
        assert!(!text.contains("/app") && !text.contains("depth") && !text.contains("due_time"), "{text}");
        let text = until_shown(&admin, "/api/work", &[r#""protected":5"#]).await;
        assert!(!text.contains("/app") && !text.contains("poison"), "{text}");
    }
}

#[tokio::test]
async fn page_shows_the_work_without_its_error_texts() {
    let (admin, _) = start(public_work).await;
    let parts = [
        r#""replica":"server 1","session""#,
        r#""state":"returned""#,
        r#""overdue":true"#,
        r#""owner":"here:80","shards":[0,1,2]"#,
        r#""shard":2"#,
        r#""data":"poison""#,
        r#""replica":"server 1"}]"#,
    ];
    assert!(!until_shown(&admin, "/api/work", &parts).await.contains("confidential"));
}

#[tokio::test]
async fn page_shows_problems_without_values_or_protected_paths() {
    let (admin, client) = start(async |_| Ok(())).await;
    client.add_auth("digest", "owner:password").await.unwrap();
    client.create("/private", "").acl(Acl::creator_only()).await.unwrap();
    let mut configs = Vec::new();
    for path in ["/limit", "/private/key"] {
        client.put(path, r#""confidential""#).await.unwrap();
        configs.push(Config::open_or_initial(&client, path, 0).await.unwrap());
    }
    let text = until_shown(
        &admin,
        "/api/overview",
        &["decoded (the log of server 1 has the cause", "/limit", "(protected)"],
    )
    .await;
    assert!(!text.contains("confidential") && !text.contains("/private"), "{text}");
}

#[tokio::test]
async fn server_without_a_quorum_shows_no_work() {
    let admin = AdminService::new().showing_nodes();
    let _server = builder(&admin, 3).start().await.unwrap();
    assert_eq!(ask(&admin, "GET", "/api/work").await.0, 503);
}
