//! The faults that involve the peers of a host: a power cut of a group, with its prelude, and the wording of a cut.

use quorate::types::SeededRng;

use super::strike::{Effect, Moment, Prelude, Strike, up_to};
use super::victim::Victim;
use crate::env::fault::{Traffic, Way};
use crate::env::report::timeline::EntryKind;
use crate::{Actor, World};

impl World {
    /// Injects the prelude, and starts the tasks that cut the power and restart each host.
    pub(super) fn inject_blackout(
        &self,
        origin: Actor,
        strike: Strike,
        (others, prelude): (usize, Option<Prelude>),
        call: &str,
    ) {
        let mut rng = SeededRng::seed_from_u64(strike.lot);
        let group = self.claim_group(origin, others, &mut rng);
        let (lead, effect, affected) = match prelude {
            None => return self.black_out(group, &strike, call, rng),
            Some(Prelude::SlowSync(lead)) => (lead, Effect::SlowSync, group.len()),
            Some(Prelude::CutFromPeers(lead, traffic)) => (lead, Effect::CutFromPeers(Way::Both, traffic), 1),
        };
        let timeline = self.inner().timeline.clone();
        let text = self.describe_strike(origin, &Strike { effect, ..strike.clone() }, call)
            + &self.describe_others(&group, affected);
        let entry = timeline.begin(origin, EntryKind::Fault, || text);
        for (_, victim) in group.iter().take(affected) {
            timeline.without_entries(|| victim.inject(self, effect));
        }
        let world = self.clone();
        self.spawn(async move {
            world.sleep(lead).await;
            // No task runs between this and the power cut, so nothing that was held up gets through.
            for (_, victim) in group.iter().take(affected) {
                timeline.without_entries(|| victim.heal(&world, effect));
            }
            timeline.end(entry, |_| ());
            world.black_out(group, &Strike { moment: Moment::AtOnce, ..strike }, "", rng);
        });
    }

    /// Returns `origin`, and then some of the other hosts with own files.
    fn claim_group(&self, origin: Actor, others: usize, rng: &mut SeededRng) -> Vec<(Actor, Victim)> {
        let mut candidates = self.inner().hosts.with_own_files();
        candidates.sort_by_cached_key(|_| rng.next_u64());
        let servers = self.running_servers();
        let mut group = Vec::from_iter(Victim::of(self, origin).map(|victim| (origin, victim)));
        for actor in candidates {
            if group.len() <= others
                && let Some(victim) = Victim::of(self, actor)
                && let mut chaos = self.inner().chaos.lock()
                && chaos.claim(actor)
            {
                chaos.with_server.extend(servers.contains_key(&actor).then_some(actor));
                group.push((actor, victim));
            }
        }
        group
    }

    /// The others restart at different times, and do not wait for an expiry. So any of them can be the first to return.
    fn black_out(&self, group: Vec<(Actor, Victim)>, strike: &Strike, call: &str, mut rng: SeededRng) {
        for (index, (actor, victim)) in group.into_iter().enumerate() {
            let timeline = self.inner().timeline.clone();
            let is_origin = index == 0;
            let text = if is_origin {
                self.describe_strike(actor, strike, call)
            } else {
                "loses power too".to_owned()
            };
            let entry = timeline.begin(actor, EntryKind::Fault, || text);
            let awaited = (is_origin && strike.expires).then(|| self.sessions_of(actor));
            let length = if is_origin { strike.length } else { up_to(&mut rng, 2 * strike.length) };
            timeline.without_entries(|| victim.inject(self, Effect::PowerLoss));
            let world = self.clone();
            self.spawn(async move {
                if let Some(sessions) = awaited {
                    world.await_expiry(&sessions).await;
                }
                world.sleep(length).await;
                timeline.without_entries(|| victim.heal(&world, Effect::PowerLoss));
                timeline.end(entry, |_| ());
                world.inner().chaos.lock().release(actor);
            });
        }
    }

    fn describe_others(&self, group: &[(Actor, Victim)], affected: usize) -> String {
        let timeline = self.inner().timeline.lock();
        let names =
            Vec::from_iter(group.iter().take(affected).skip(1).map(|(actor, _)| timeline.name(*actor)));
        if names.is_empty() {
            String::new()
        } else {
            format!(", and the same holds for {}", names.join(" and "))
        }
    }

    pub(super) fn describe_cut(&self, victim: Actor, way: Way, traffic: Traffic) -> String {
        let peers = self.inner().hosts.find(victim).map(|host| host.peer_names()).unwrap_or_default();
        let verb = match way {
            Way::Both => "is cut off from",
            Way::Out => "is no longer heard by",
            Way::In => "no longer hears",
        };
        let spared = match traffic {
            Traffic::All => "its clients",
            Traffic::Own => "its clients and quorate's links",
        };
        format!(
            "{verb} {} ({spared} are not affected)",
            if peers.is_empty() { "its peers".to_owned() } else { peers.join(" and ") }
        )
    }
}
