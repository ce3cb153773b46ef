use std::future::pending;

use quorate::Client;
use quorate::hooks::{ask_for_work, own_work};
use quorate::recipes::Leadership;
use quorate::service::{BoxError, SessionScope};
use quorate_sim::World;

use super::support::{App, check, seconds, start};

#[test]
fn members_report_their_own_sessions_and_terms_and_one_that_hangs_is_left_out() {
    check(0..1, async |world: World| {
        let set_up = async |session: SessionScope| {
            session.lead(Leadership::new(session.client(), "/job")?, |_| pending());
            Ok(())
        };
        let apps: [App; 3] = start(&world, set_up).await;
        world.host("worker", async |_| {
            let _client = Client::builder("app-1.app:7100").secret([7; 32]).await?;
            pending::<Result<(), BoxError>>().await
        });
        world.sleep(seconds(2)).await;
        let node = apps[0].service.node().unwrap();
        let members = node.members().await.unwrap();
        let ask = async || -> Vec<_> {
            let answers = ask_for_work(&node, &members).unwrap().await;
            answers.into_iter().filter_map(|member| member.report).collect()
        };
        let reports = ask().await.into_iter().chain([own_work(&node)]);
        assert_eq!(reports.filter(|report| report.jobs["/job"].term.is_some()).count(), 1);

        apps[2].host.pause();
        let sessions: Vec<_> = ask().await.into_iter().flat_map(|report| report.sessions).collect();
        assert_eq!(sessions, [apps[1].client().session_id().unwrap()]);
    });
}
