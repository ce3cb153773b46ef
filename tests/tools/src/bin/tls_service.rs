//! A replica with mutual TLS and twelve shards, which save their work when they move: `tls_service DIR LISTEN ADDRESS SEED…`.
//!
//! `test_service_life.py` and `test_alerts.py` in `tests/deployments` run it. It reads `authority.crt`, `own.crt` and `own.key` from the
//! current directory, and answers each line of input with one line:
//!
//! * `shards` returns the number of its shards, if the replica is ready.
//! * `write` writes a node.
//! * `metrics` returns its metrics, as a quoted string.
//! * `renew CHAIN KEY` replaces its certificate with these files.
//! * `work MILLISECONDS` sets how long each shard needs to save.
//! * `saved MILLISECONDS` returns how many shards have saved work of that length.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io};

use quorate::Server;
use quorate::hooks::{WorkEvent, work_events};
use quorate::recipes::{Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::transport::tcp::{Security, TlsConfig};
use quorate_admin::AdminService;
use tokio::runtime::Handle;

static WORK_MILLISECONDS: AtomicU64 = AtomicU64::new(0);

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let arguments: Vec<_> = std::env::args().collect();
    let [_, dir, listen, address, seeds @ ..] = arguments.as_slice() else {
        return Err("usage: tls_service DIR LISTEN ADDRESS SEED…".into());
    };
    let security = Security::MutualTls(certificates("own.crt", "own.key")?);
    let builder =
        Server::builder(dir).listen(listen.parse()?).address(address).seeds(seeds).security(security);
    let admin = AdminService::new();
    let builder = builder.monitor(admin.monitor());
    let (service, runtime) = (ServiceHandle::new(), Handle::current());
    let handle = service.clone();
    std::thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            match runtime.block_on(answer(&handle, &admin, &line)) {
                Ok(answer) => println!("{answer}"),
                Err(error) => println!("error: {error}"),
            }
        }
    });
    let set_up = |session: SessionScope| async move {
        session.client().create("/saved", "").if_absent().await?;
        let shards = Shards::new(session.client(), "/shards", 12)?.grace(Duration::from_secs(10));
        Ok(session.serve_shards(shards, address, save_before_moving).await?)
    };
    Ok(service.run(builder, shutdown_signal()?, set_up).await?)
}

fn certificates(chain: &str, key: &str) -> io::Result<TlsConfig> {
    let authorities = fs::read("authority.crt")?.into();
    Ok(TlsConfig { authorities, chain: fs::read(chain)?.into(), key: fs::read(key)?.into() })
}

async fn save_before_moving(shard: Shard) -> Result<(), BoxError> {
    shard.moving().await;
    let work = WORK_MILLISECONDS.load(Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(work)).await;
    shard.write(|multi| multi.put(format!("/saved/{work}-{}", shard.number()), "")).await?;
    Ok(())
}

async fn answer(
    service: &ServiceHandle<Router>,
    admin: &AdminService,
    line: &str,
) -> Result<String, BoxError> {
    match line.split(' ').collect::<Vec<_>>().as_slice() {
        ["shards"] => return Ok(count_shards(service).await?.to_string()),
        ["metrics"] => return Ok(format!("{:?}", admin.metrics().await?)),
        ["write"] => _ = service.client()?.put("/written", "").await?,
        ["renew", chain, key] => service.replace_certificates(&certificates(chain, key)?)?,
        ["work", work] => WORK_MILLISECONDS.store(work.parse()?, Ordering::Relaxed),
        ["saved", work] => return Ok(count_saved(service, work).await?.to_string()),
        _ => return Err("unknown command".into()),
    }
    Ok("ok".into())
}

async fn count_shards(service: &ServiceHandle<Router>) -> Result<u64, BoxError> {
    let node = service.node()?;
    if !node.is_ready().await? {
        return Err("not ready".into());
    }
    let ended = work_events(&node, WorkEvent::Ended);
    Ok(work_events(&node, WorkEvent::Claimed) - ended)
}

async fn count_saved(service: &ServiceHandle<Router>, work: &str) -> Result<usize, BoxError> {
    let saved = service.client()?.children("/saved").await?;
    Ok(saved.names.iter().filter(|name| name.starts_with(&format!("{work}-"))).count())
}
