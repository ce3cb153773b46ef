//! One set of cases runs on tokio's sockets and files, and on the simulator's. Each must have the same result, and the same kind of error.

use std::path::PathBuf;
use std::sync::mpsc::channel;

use quorate_sim::{World, WorldConfig, check_with};

mod real {
    use tokio::{fs, net};

    include!("cases.rs");
}

mod simulated {
    use quorate_sim::{fs, net};

    include!("cases.rs");
}

fn assert_same<F: Future<Output = std::io::Result<Vec<String>>> + Send + 'static>(
    real: impl Future<Output = std::io::Result<Vec<String>>>,
    simulated: fn() -> F,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let expected = runtime.block_on(real).unwrap();
    assert!(expected.len() >= 20, "{expected:#?}");
    check_with(0..10, &WorldConfig::without_servers(), async |world: World| {
        let (send, results) = channel();
        let host = world.host("host", move |_| {
            let send = send.clone();
            async move { simulated().await.map(|results| send.send(results).unwrap()) }
        });
        host.exited().await;
        let results = results.recv().unwrap();
        let differing: Vec<_> =
            expected.iter().zip(&results).filter(|(real, simulated)| real != simulated).collect();
        assert!(
            differing.is_empty() && results.len() == expected.len(),
            "real and simulated: {differing:#?}"
        );
    });
}

#[test]
#[cfg(target_os = "linux")]
fn files_behave_as_with_tokio() {
    let dir = tempfile::tempdir().unwrap();
    assert_same(real::files(dir.path().join("data")), || simulated::files(PathBuf::from("data")));
}

#[test]
#[cfg(target_os = "linux")]
fn sockets_behave_as_with_tokio() {
    assert_same(real::sockets(), simulated::sockets);
}
