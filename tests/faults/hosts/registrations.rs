//! A registration in the session of a service.

use std::assert_matches;
use std::future::{pending, ready};

use futures::FutureExt as _;
use quorate::client::SessionState;
use quorate::recipes::{RecipeError, Registration, RegistrationDriver, across_sessions};
use quorate::service::ServiceHandle;
use quorate::{Client, Server};
use quorate_sim::{Host, World};
use tokio_util::sync::CancellationToken;

use super::support::{check, seconds};

const PATH: &str = "/api/1";

struct App {
    host: Host,
    service: ServiceHandle<()>,
    shutdown: CancellationToken,
}

impl App {
    fn start(world: &World, number: u32, voters: usize) -> Self {
        let (service, shutdown) = (ServiceHandle::new(), CancellationToken::new());
        let (own, signal) = (service.clone(), shutdown.clone());
        let host = world.host(&format!("app-{number}.app"), move |ip| {
            let builder = Server::builder("data").address(format!("{ip}:7100")).seeds(["app:7100"]);
            let builder = builder.voters(voters).secret([7; 32]).session_timeout(seconds(3));
            let (service, signal) = (own.clone(), signal.clone());
            async move { service.run(builder, signal.cancelled(), |_| ready(Ok(()))).await }
        });
        Self { host, service, shutdown }
    }

    async fn alone(world: &World) -> (Self, Client) {
        let app = Self::start(world, 0, 1);
        world.sleep(seconds(2)).await;
        let client = app.service.client().unwrap();
        (app, client)
    }

    fn register(&self, data: &str) -> (Registration, RegistrationDriver) {
        let service = self.service.clone();
        Registration::new(move || ready(service.client()), PATH, data).unwrap()
    }
}

async fn registered_data(client: &Client) -> Option<String> {
    let node = client.get(PATH).linearizable().await.ok()?;
    Some(node.text().unwrap().to_owned())
}

#[test]
fn withdrawal_at_any_moment_deletes_the_node_and_leaves_the_session_open() {
    check(0..1, async |world: World| {
        let (app, client) = App::alone(&world).await;
        for polls in 0..8 {
            let (registration, mut driver) = app.register("a");
            let mut polled = 0;
            let starts = std::future::poll_fn(|context| {
                polled += 1;
                if polled > polls { std::task::Poll::Ready(Ok(())) } else { driver.poll_unpin(context) }
            });
            world.timeout(seconds(1), starts).await;
            assert_eq!(futures::join!(registration.remove(), driver).1, Ok(()));
            assert_eq!(registered_data(&client).await, None, "after {polls} polls");
            assert_eq!(client.state(), SessionState::Connected);
        }
    });
}

#[test]
fn dropping_the_driver_deletes_the_node() {
    check(0..1, async |world: World| {
        let (app, client) = App::alone(&world).await;
        let (registration, driver) = app.register("a");
        drop(futures::future::select(driver, Box::pin(registration.registered())).await);
        world.sleep(seconds(1)).await;
        assert_eq!(registered_data(&client).await, None);
    });
}

#[test]
fn newer_registration_replaces_an_older_one_in_the_same_session() {
    check(0..1, async |world: World| {
        let (app, client) = App::alone(&world).await;
        let ((old, old_driver), (new, new_driver)) = (app.register("old"), app.register("new"));
        let old_driver = world.spawn(old_driver);
        old.registered().await.unwrap();
        world.spawn(new_driver);
        new.registered().await.unwrap();
        assert_matches!(old_driver.await.unwrap(), Err(RecipeError::Taken(_)));
        assert_eq!(registered_data(&client).await.as_deref(), Some("new"));
    });
}

#[test]
fn registration_waits_for_each_session_until_the_service_has_ended() {
    check(0..1, async |world: World| {
        let [app, other, _third] = [0, 1, 2].map(|number| App::start(&world, number, 3));
        let (registration, driver) = app.register("a");
        // This host starts the driver before the service has its first session.
        let (driver, ended) = driver.remote_handle();
        let once = parking_lot::Mutex::new(Some(driver));
        world.host("driver", move |_| once.lock().take().unwrap().then(|()| pending::<Result<(), String>>()));
        registration.registered().await.unwrap();

        app.host.isolate();
        world.sleep(seconds(7)).await;
        assert_eq!(registered_data(&other.service.client().unwrap()).await, None);
        app.host.rejoin();
        world.sleep(seconds(7)).await;
        assert_eq!(registered_data(&other.service.client().unwrap()).await.as_deref(), Some("a"));

        app.shutdown.cancel();
        let has_exited = world.timeout(seconds(2), app.host.exited()).await.is_some();
        assert!(has_exited, "the drain waits for the registration's client");
        assert_matches!(ended.await, Err(RecipeError::NoClient(_)));
    });
}

#[test]
fn across_sessions_leaves_the_session_of_a_service_open() {
    check(0..1, async |world: World| {
        let (app, client) = App::alone(&world).await;
        across_sessions(|| ready(app.service.client()), |client| client.sync()).await.unwrap().unwrap();
        assert_eq!(client.state(), SessionState::Connected);
    });
}
