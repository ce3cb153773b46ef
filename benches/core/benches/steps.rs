//! Measures the most expensive step that each kind of client request can cause on a server with a million nodes:
//! `cargo bench --bench steps`.

use core_bench::alone::{SingleServer, Step};
use core_bench::demands;
use quorate::peer::Limits;

fn main() {
    // `cargo test` also runs this bench, without `--bench`, as a short smoke test.
    let (nodes, limits) = if std::env::args().any(|argument| argument == "--bench") {
        (1_000_000, Limits::default())
    } else {
        (10_000, Limits { request_work: 30_000, ..Limits::default() })
    };
    println!("| what | work | ms |\n|---|---:|---:|");
    let report = |what: &str, step: Step| {
        println!("| {what} | {} | {:.1} |", step.work, step.time.as_secs_f64() * 1_000.0);
    };
    demands::all(nodes, limits, report);

    let mut server = SingleServer::with_log();
    let sessions = nodes / 10;
    for _ in 0..sessions {
        server.connect();
    }
    report(
        &format!("a server applies its log and becomes the leader of {sessions} sessions"),
        server.restart().take_largest(),
    );
}
