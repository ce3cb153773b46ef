//! Puts the replicas at the given addresses under load, for `tests/deployments/test_control_plane.py`.
//!
//! Answers each line of input with its counts. The line `pause` stops the writers, `write` starts them, and `forget` empties the ledger.

mod caller;

use std::time::Duration;

use caller::{Caller, endpoint};

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let replicas = std::env::args().skip(1).map(|address| endpoint(&address).connect_lazy()).collect();
    let caller = Caller { replicas, ledger: Default::default() };
    let mut tasks =
        Vec::from([(); 3].map(|()| tokio::spawn(caller.clone().write(Duration::from_millis(100)))));
    tasks.push(tokio::spawn(caller.clone().watch()));
    for line in std::io::stdin().lines() {
        let (line, mut ledger) = (line?, caller.ledger.lock());
        assert!(!tasks.iter().any(|task| task.is_finished()), "a check has failed");
        match line.as_str() {
            "pause" | "write" => ledger.is_paused = line == "pause",
            "forget" => ledger.acknowledged.clear(),
            _ => {}
        }
        let (acknowledged, missed) = (ledger.acknowledged.len(), ledger.missed());
        println!(
            "acknowledged={acknowledged} missed={missed} gaps={} watching={}",
            ledger.gaps, ledger.watching
        );
    }
    Ok(())
}
