//! A service in a program that does not run on tokio: first on smol, and then from a synchronous main loop.
//!
//! Each time, one replica starts, runs its job, and shuts down. A real service passes `shutdown_signal()?` as its shutdown.

use std::future::pending;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use quorate::Server;
use quorate::recipes::Leadership;
use quorate::service::{BoxError, ServiceHandle, SessionScope};

/// The same service as under `#[tokio::main]`. It shuts down once its job has run.
async fn service(dir: PathBuf) -> Result<(), BoxError> {
    let (has_run, shutdown) = smol::channel::unbounded();
    let set_up = |session: SessionScope| {
        let has_run = has_run.clone();
        async move {
            session.lead(Leadership::new(session.client(), "/job")?, move |term| {
                println!("the job runs, with fencing token {}", term.token());
                has_run.close();
                pending()
            });
            Ok(())
        }
    };
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let builder = Server::builder(dir).address(&address).seeds([&address]).voters(1);
    let shutdown = async { shutdown.recv().await.unwrap_or(()) };
    Ok(ServiceHandle::new().run(builder, shutdown, set_up).await?)
}

/// Any other executor works in the same way, such as `futures::executor::block_on`.
fn on_smol(dir: PathBuf) -> Result<(), BoxError> {
    smol::block_on(quorate::with_tokio(service(dir)))?
}

/// The service runs only while the main loop sleeps in `block_on`, so a main loop that hangs loses its job.
fn from_a_main_loop(dir: PathBuf) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let service = runtime.spawn(service(dir));
    while !service.is_finished() {
        // The program's own work goes here. Keep each iteration far below the session timeout.
        runtime.block_on(async { tokio::time::sleep(Duration::from_millis(20)).await });
    }
    runtime.block_on(service)?
}

fn main() -> Result<(), BoxError> {
    let dir = std::env::temp_dir().join(format!("quorate-without-tokio-{}", std::process::id()));
    println!("on smol:");
    on_smol(dir.join("smol"))?;
    println!("from a main loop:");
    from_a_main_loop(dir.join("loop"))?;
    Ok(std::fs::remove_dir_all(dir)?)
}
