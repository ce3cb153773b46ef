//! Which routes show paths and data, and to whom.

use quorate::recipes::Lock;
use quorate_admin::parts::{Audience, routes};

use super::*;

/// Before you add a route, decide whether it may be public.
const DECISIONS: [(&str, Audience); 12] = [
    ("/", Audience::Anyone),
    ("/page.css", Audience::Anyone),
    ("/page.js", Audience::Anyone),
    ("/metrics", Audience::Anyone),
    ("/health/live", Audience::Anyone),
    ("/health/ready", Audience::Anyone),
    ("/api/overview", Audience::Anyone),
    ("/api/facts", Audience::Operators),
    ("/api/work", Audience::Operators),
    ("/api/tree", Audience::Operators),
    ("/api/largest", Audience::Operators),
    ("/api/value", Audience::Operators),
];

#[test]
fn every_route_has_a_decision() {
    assert_eq!(routes().collect::<Vec<_>>(), DECISIONS);
}

#[tokio::test]
async fn by_default_no_route_shows_data_or_a_path_other_than_a_label_of_work() {
    let public = AdminService::new();
    let service = ServiceHandle::new();
    let builder = builder(&public, 1);
    let handle = service.clone();
    let private = public.showing_nodes();
    tokio::spawn(async move { handle.run(builder, pending(), public_work).await });
    until_shown(&public, "/health/ready", &["ready\n"]).await;
    let client = service.client().unwrap();
    let _guard = Lock::new(&client, "/app/lock").unwrap().named("confidential").acquire().await.unwrap();
    client.put("/app/limit", r#""confidential""#).await.unwrap();
    let _invalid = Config::open_or_initial(&client, "/app/limit", 0).await.unwrap();
    until_shown(&private, "/api/work", &["poison"]).await;
    until_shown(&private, "/api/overview", &["/app/limit"]).await;
    until_shown(&public, "/api/overview", &["cannot be decoded"]).await;

    for (route, audience) in routes() {
        for path in ["/app", "/app/limit", "/app/lock"] {
            let (status, text) = ask(&public, "GET", &format!("{route}?path={path}")).await;
            assert_eq!(status, if audience == Audience::Anyone { 200 } else { 403 }, "{route}");
            assert!(status == 200 || text.contains("showing_nodes"), "{route}: {text}");
            assert!(!text.contains("confidential") && !text.contains("poison"), "{route}: {text}");
            for line in text.lines().filter(|line| line.contains("/app")) {
                assert!(line.starts_with("work_") && line.contains("path=\"/app/"), "{route}: {line}");
            }
        }
        assert_eq!(ask(&private, "GET", &format!("{route}?path=/app/lock")).await.0, 200, "{route}");
    }
}
