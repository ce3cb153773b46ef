//! Uses the store of `store.rs` on one server. `tests.rs` runs it on three, under faults.

mod store;

use std::net::TcpListener;
use std::{env, fs, process};

use quorate::Server;
use quorate::service::BoxError;

use store::{Range, Store, Transaction, Write, commit, read};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let dir = env::temp_dir().join(format!("quorate-key-value-{}", process::id()));
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let builder = Server::builder(&dir).address(&address).seeds([&address]).voters(1);
    let server = builder.machine::<Store>(store::NAME).start().await?;

    let writes = (1..=5).map(|number| Write::Put(format!("jobs/{number}").into(), "open".into())).collect();
    let created = commit(&server, Transaction { conditions: vec![], writes }).await?;

    // Of two callers that have seen the same revision, only the first takes the job.
    let take = |worker: &'static str| Transaction {
        conditions: vec![("jobs/3".into(), created)],
        writes: vec![Write::Put("jobs/3".into(), worker.into())],
    };
    assert!(commit(&server, take("first")).await?.is_some());
    assert!(commit(&server, take("second")).await?.is_none());

    let mut rest = Some(Range::prefix(b"jobs/"));
    while let Some(range) = rest {
        let page = read(&server, range, 2).await?;
        println!("a page at revision {}:", page.revision);
        for (key, entry) in page.entries {
            println!("  {} = {}", key.escape_ascii(), entry.value.escape_ascii());
        }
        rest = page.rest;
    }

    let writes = vec![Write::Delete(Range::prefix(b"jobs/"))];
    commit(&server, Transaction { conditions: vec![], writes }).await?;
    assert!(read(&server, Range::key(b"jobs/3"), 1).await?.entries.is_empty());
    println!("one transaction has deleted all jobs");

    server.stop().await;
    Ok(fs::remove_dir_all(dir)?)
}
