//! What faults do to the sockets and files of a user's code.

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate_sim::fs::{self, File};
use quorate_sim::net::{TcpListener, TcpStream};
use quorate_sim::{Host, LinkFaults, World, WorldConfig, check_with};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

fn check(seeds: u64, test: impl AsyncFn(World)) {
    check_with(0..seeds, &WorldConfig::without_servers(), |world| test(world));
}

/// Writes two sectors, and syncs them while it writes two more.
async fn write_during_a_sync() -> io::Result<()> {
    let mut file = File::create("log").await?;
    File::open(".").await?.sync_all().await?;
    file.write_all(&[1; 1024]).await?;
    let mut appender = File::options().append(true).open("log").await?;
    tokio::try_join!(biased; file.sync_data(), appender.write_all(&[2; 1024])).map(drop)
}

#[test]
fn power_cut_loses_or_tears_only_what_no_sync_has_covered() {
    check(30, async |world| {
        let host = world.host("host", |_| write_during_a_sync());
        host.exited().await;
        let contents = || host.disk(".").contents("log").unwrap();
        host.crash();
        assert_eq!(contents().len(), 2048);
        host.power_loss();
        assert_eq!(contents()[..1024], [1; 1024]);
        world.sometimes("the rest is lost", contents().len() == 1024);
        world.sometimes("the rest is torn", contents().contains(&0) && contents().contains(&2));
    });
}

#[test]
fn name_is_durable_only_after_a_sync_of_its_directory() {
    check(20, async |world| {
        let host = world.host("host", async |_| File::create("log").await?.sync_all().await);
        host.exited().await;
        host.power_loss();
        world.sometimes("the file is gone", host.disk("").files().is_empty());
    });
}

#[test]
fn sync_takes_virtual_time() {
    check(3, async |world| {
        let host = world.host("host", async |_| {
            let file = File::create("log").await?;
            assert!(file.sync_data().now_or_never().is_none());
            io::Result::Ok(())
        });
        host.exited().await;
    });
}

#[test]
fn calls_outside_a_host_fail_and_say_why() {
    let dir = tempfile::tempdir().unwrap();
    let errors = [
        fs::write(dir.path().join("real"), "").now_or_never().unwrap().unwrap_err(),
        TcpListener::bind("127.0.0.1:0").now_or_never().unwrap().unwrap_err(),
    ];
    assert!(errors.iter().all(|error| error.to_string().contains("only on a host")), "{errors:?}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn handle_fails_outside_the_process_that_has_opened_it() {
    check(1, async |world| {
        let slot = Arc::new(Mutex::new(None));
        let shared = Arc::clone(&slot);
        let main = move |_| {
            let slot = Arc::clone(&shared);
            async move {
                let earlier = slot.lock().take();
                if let Some(earlier) = earlier {
                    let error = File::sync_all(&earlier).await.unwrap_err();
                    assert!(error.to_string().contains("only on its own host"), "{error}");
                }
                File::create("log").await.map(|file| *slot.lock() = Some(file))
            }
        };
        world.host("one", main.clone()).exited().await;
        world.host("other", main).exited().await;
        let mut file = slot.lock().take().unwrap();
        assert!(file.write_u8(1).await.unwrap_err().to_string().contains("only on a host"));
    });
}

#[test]
fn calls_that_are_not_modelled_fail() {
    check(1, async |world| {
        let host = world.host("host", async |_| {
            fs::create_dir("other").await?;
            let file = File::create("log").await?;
            assert_eq!(fs::rename("log", "other/log").await.unwrap_err().kind(), io::ErrorKind::Unsupported);
            assert_eq!(fs::rename("other", "new").await.unwrap_err().kind(), io::ErrorKind::Unsupported);
            assert_eq!(file.set_len(1 << 40).await.unwrap_err().kind(), io::ErrorKind::FileTooLarge);
            io::Result::Ok(())
        });
        host.exited().await;
    });
}

#[test]
fn other_hosts_cannot_reach_a_loopback_address() {
    check(1, async |world| {
        world.host("server", async |_| {
            let _listener = TcpListener::bind("localhost:80").await?;
            pending::<io::Result<()>>().await
        });
        let client = world.host("client", async |_| {
            assert_eq!(
                TcpStream::connect("server:80").await.unwrap_err().kind(),
                io::ErrorKind::ConnectionRefused
            );
            assert_eq!(
                TcpListener::bind("server:81").await.unwrap_err().kind(),
                io::ErrorKind::AddrNotAvailable
            );
            io::Result::Ok(())
        });
        client.exited().await;
    });
}

/// Starts two hosts that each send `len` bytes every 10 ms. Returns them, each with a function that counts what it has received.
fn talkers(world: &World, len: usize) -> [(Host, impl Fn() -> usize + use<>); 2] {
    ["server", "client"].map(|name| {
        let received = Arc::new(Mutex::new(0));
        let shared = Arc::clone(&received);
        let host = world.host(name, move |_| {
            let received = Arc::clone(&shared);
            async move {
                let stream = match name {
                    "server" => TcpListener::bind("0.0.0.0:80").await?.accept().await?.0,
                    _ => TcpStream::connect("server:80").await?,
                };
                let (mut reader, mut writer) = stream.into_split();
                tokio::spawn(async move {
                    while writer.write_all(&vec![0; len]).await.is_ok() {
                        sleep(Duration::from_millis(10)).await;
                    }
                });
                while let len @ 1.. = reader.read(&mut [0; 4096]).await? {
                    *received.lock() += len;
                }
                io::Result::Ok(())
            }
        });
        (host, move || std::mem::take(&mut *received.lock()))
    })
}

#[test]
fn one_way_partition_holds_up_one_direction_until_it_heals() {
    check(2, async |world| {
        let [(server, at_server), (client, at_client)] = talkers(&world, 1);
        world.sleep(Duration::from_millis(100)).await;
        server.partition_oneway(&client);
        assert!(at_server() > 0 && at_client() > 0);
        world.sleep(Duration::from_secs(1)).await;
        assert!(at_server() > 70 && at_client() == 0);
        server.rejoin();
        world.sleep(Duration::from_millis(100)).await;
        assert!(at_client() > 70);
    });
}

#[test]
fn connections_have_the_bandwidth_of_the_world() {
    let links = LinkFaults { bytes_per_milli: 20, ..LinkFaults::default() };
    check_with(0..1, &WorldConfig { links, ..WorldConfig::without_servers() }, async |world: World| {
        let [(_, at_server), _] = talkers(&world, 1_000);
        world.sleep(Duration::from_secs(1)).await;
        assert!((18_000..=20_000).contains(&at_server()));
    });
}
