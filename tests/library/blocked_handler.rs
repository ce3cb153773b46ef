//! A queue handler that blocks its thread, which a simulated world cannot show.

use std::net::TcpListener;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use quorate::Server;
use quorate::recipes::Queue;
use quorate::service::{ServiceHandle, SessionScope};
use tokio::runtime::Builder;
use tokio::sync::mpsc::unbounded_channel;

/// Ends a handler that nothing unblocks, so that the test fails instead of hanging.
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn handler_that_blocks_its_thread_holds_up_only_its_item() {
    let directory = tempfile::tempdir().unwrap();
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let builder = Server::builder(directory.path()).address(&address).seeds([&address]).voters(1);
    let (queues, mut queue) = unbounded_channel();
    let (reports, mut report) = unbounded_channel();
    let (unblock, unblocked) = mpsc::channel();
    let unblocked = Arc::new(Mutex::new(unblocked));
    let set_up = move |session: SessionScope| {
        let queue = Queue::new(session.client(), "/q").unwrap();
        for _ in 0..8 {
            let (reports, unblock, unblocked) = (reports.clone(), unblock.clone(), Arc::clone(&unblocked));
            session.consume(queue.clone(), move |item| {
                if item.data() == "block" {
                    reports.send("blocked").unwrap();
                    let waited = unblocked.lock().unwrap().recv_timeout(LIMIT);
                    reports.send(if waited.is_ok() { "unblocked" } else { "timed out" }).unwrap();
                } else {
                    unblock.send(()).unwrap();
                }
                async { Ok(()) }
            });
        }
        queues.send(queue).unwrap();
        async { Ok(()) }
    };
    let test = async move {
        let queue = queue.recv().await.unwrap();
        // Which thread runs a handler is a matter of chance.
        for _ in 0..20 {
            queue.put("block").await.unwrap();
            assert_eq!(report.recv().await, Some("blocked"));
            queue.put("unblock").await.unwrap();
            assert_eq!(report.recv().await, Some("unblocked"));
        }
    };
    let runtime = Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap();
    runtime.block_on(ServiceHandle::new().run(builder, test, set_up)).unwrap();
}
