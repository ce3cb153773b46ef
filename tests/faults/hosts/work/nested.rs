//! Work that is started inside a job or a shard ends with it.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::recipes::{Item, Leadership, Queue, Shards, contenders};
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;
use tokio::time::sleep;

use super::support::{App, check, seconds, start, until};

/// Checks that items are handled one at a time.
#[derive(Clone, Default)]
struct Desk {
    busy: Arc<tokio::sync::Mutex<()>>,
    begun: Arc<Mutex<Vec<u32>>>,
}

impl Desk {
    fn consume(&self, session: &SessionScope) {
        let desk = self.clone();
        session.consume(Queue::new(session.client(), "/q").unwrap(), move |item| desk.clone().handle(item));
    }

    async fn handle(self, item: Item) -> Result<(), BoxError> {
        // A panic would only count as a failure of the item.
        let alone = self.busy.try_lock();
        self.begun.lock().push(if alone.is_ok() {
            std::str::from_utf8(item.data())?.parse()?
        } else {
            u32::MAX
        });
        sleep(Duration::from_millis(300)).await;
        Ok(())
    }

    async fn in_a_job(world: &World) -> (Self, [App; 3]) {
        let desk = Self::default();
        let shared = desk.clone();
        let set_up = move |session: SessionScope| {
            let (desk, inside) = (shared.clone(), session.clone());
            session.lead(Leadership::new(session.client(), "/job").unwrap(), move |_| {
                desk.consume(&inside);
                ready(Ok(()))
            });
            ready(Ok(()))
        };
        (desk, start(world, set_up).await)
    }
}

async fn fill(app: &App, count: u32) {
    let queue = Queue::new(&app.client(), "/q").unwrap();
    for number in 0..count {
        queue.put(number.to_string()).await.unwrap();
    }
}

async fn roll(world: &World, apps: &[App]) {
    for app in apps {
        world.sleep(seconds(1)).await;
        app.shut_down().await;
        app.host.restart();
        until(world, || app.service.current().is_ok()).await;
    }
}

#[test]
fn consumer_of_a_job_ends_with_each_term() {
    check(0..4, async |world: World| {
        let (desk, apps) = Desk::in_a_job(&world).await;
        fill(&apps[0], 40).await;
        for _ in 0..5 {
            world.sleep(seconds(1)).await;
            let client = apps[0].client();
            client.delete(&contenders(&client, "/job").await.unwrap()[0].path).await.unwrap();
        }
        until(&world, || desk.begun.lock().contains(&39)).await;
        let mut begun = desk.begun.lock().clone();
        // After an operator's deletion, the next leader can be faster than the last one's clean-up.
        begun.retain(|number| *number != u32::MAX);
        assert!(desk.begun.lock().len() - begun.len() <= 5, "{:?}", desk.begun.lock());
        assert!(begun.len() <= 45, "{begun:?}");
    });
}

#[test]
fn consumer_of_a_job_keeps_the_exact_order_through_a_rollout_and_repeats_no_item() {
    check(0..4, async |world: World| {
        let (desk, apps) = Desk::in_a_job(&world).await;
        fill(&apps[0], 60).await;
        roll(&world, &apps).await;
        until(&world, || desk.begun.lock().len() >= 60).await;
        assert_eq!(*desk.begun.lock(), Vec::from_iter(0..60));
    });
}

#[test]
fn consumer_of_a_shard_moves_with_it_between_two_items_also_from_a_nested_job() {
    for has_job in [false, true] {
        check(0..4, async |world: World| {
            let desk = Desk::default();
            let shared = desk.clone();
            let set_up = move |session: SessionScope| {
                let (desk, inside) = (shared.clone(), session.clone());
                let work = move |_| {
                    let (desk, session) = (desk.clone(), inside.clone());
                    let job = move |_| {
                        desk.consume(&session);
                        ready(Ok(()))
                    };
                    if !has_job {
                        return job(None);
                    }
                    inside
                        .lead(Leadership::new(inside.client(), "/job").unwrap(), move |term| job(Some(term)));
                    ready(Ok(()))
                };
                async move {
                    let address = session.client().connected().await?.to_string();
                    Ok(session
                        .serve_shards(Shards::new(session.client(), "/s", 1)?, address, work)
                        .await
                        .map(drop)?)
                }
            };
            let apps: [App; 3] = start(&world, set_up).await;
            fill(&apps[0], 80).await;
            // Each deletion reassigns the shard, which may return later.
            for _ in 0..4 {
                world.sleep(seconds(1)).await;
                let client = apps[0].client();
                for member in client.children("/s/members").await.unwrap().names {
                    drop(client.delete(format!("/s/members/{member}")).await);
                }
            }
            roll(&world, &apps).await;
            until(&world, || desk.begun.lock().len() >= 80).await;
            assert_eq!(*desk.begun.lock(), Vec::from_iter(0..80));
        });
    }
}

#[test]
fn task_of_a_job_runs_once_after_an_outage_has_ended_the_term() {
    check(0..1, async |world: World| {
        let (running, terms) = (Arc::new(()), Arc::<Mutex<u32>>::default());
        let shared = (Arc::downgrade(&running), Arc::clone(&terms));
        let set_up = move |session: SessionScope| {
            let (inside, (running, terms)) = (session.clone(), shared.clone());
            session.lead(Leadership::new(session.client(), "/job").unwrap(), move |_| {
                *terms.lock() += 1;
                let running = running.upgrade();
                inside.spawn(async move {
                    let _running = running;
                    std::future::pending().await
                });
                ready(Ok(()))
            });
            ready(Ok(()))
        };
        let apps: [App; 3] = start(&world, set_up).await;
        until(&world, || *terms.lock() == 1).await;
        for app in &apps {
            app.host.isolate();
        }
        world.sleep(seconds(9)).await;
        assert_eq!(Arc::strong_count(&running) - 1, 0);
        for app in &apps {
            app.host.rejoin();
        }
        until(&world, || *terms.lock() == 2).await;
        assert_eq!(Arc::strong_count(&running) - 1, 1);
    });
}

#[test]
fn task_of_a_job_takes_no_step_after_a_pause_that_has_ended_the_term() {
    check(0..4, async |world: World| {
        let steps = Arc::<Mutex<Vec<_>>>::default();
        let shared = Arc::clone(&steps);
        let set_up = move |session: SessionScope| {
            let (inside, steps) = (session.clone(), Arc::clone(&shared));
            session.lead(Leadership::new(session.client(), "/job").unwrap(), move |term| {
                let steps = Arc::clone(&steps);
                inside.spawn(async move {
                    loop {
                        steps.lock().push(term.token());
                        sleep(Duration::from_millis(100)).await;
                    }
                });
                ready(Ok(()))
            });
            ready(Ok(()))
        };
        let apps: [App; 3] = start(&world, set_up).await;
        for app in &apps {
            app.host.pause();
            world.sleep(seconds(20)).await;
            app.host.resume();
            world.sleep(seconds(5)).await;
        }
        let steps = steps.lock();
        assert!(steps.is_sorted() && steps.first() < steps.last());
    });
}
