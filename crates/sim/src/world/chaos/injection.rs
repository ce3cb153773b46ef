//! Injects one fault, describes it in the timeline, and heals it.

use std::time::Duration;

use quorate::types::{SessionId, Time};

use super::state::POLL;
use super::strike::{Effect, Moment, Strike};
use super::victim::Victim;
use crate::env::report::timeline::EntryKind;
use crate::{Actor, World};

/// How long a host may run after SIGTERM before it is killed. It is the default of Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

impl World {
    /// Injects a fault into its victim, if that runs, and starts the task that heals it.
    pub(super) fn inject(&self, began: Time, mut strike: Strike, call: &str) {
        let chaos = self.inner().chaos.clone();
        let timeline = self.inner().timeline.clone();
        let Some(actor) = strike.victim else { return };
        let Some(victim) = Victim::of(self, actor) else {
            chaos.lock().victims.remove(&actor);
            return;
        };
        let sessions = self.sessions_of(actor);
        // In a later run, the fault must be waiting when its call comes.
        let lead = Duration::from_millis((strike.moment != Moment::AtOnce).into());
        strike = victim.closest(strike);
        strike.after = self.now().since(began).saturating_sub(lead);
        strike.expires &= !sessions.is_empty() && chaos.lock().spared.is_none();
        if strike.expires {
            chaos.lock().spared = Some(self.running_servers().into_keys().collect());
        }
        if self.running_servers().contains_key(&actor) {
            chaos.lock().with_server.insert(actor);
        }
        chaos.lock().victims.insert(actor);
        chaos.lock().paused.extend((strike.effect == Effect::Pause).then_some(actor));
        if strike.effect == Effect::Shutdown {
            chaos.lock().stopping.insert(actor);
        }
        chaos.lock().struck.push(strike.clone());
        self.count_fault(if strike.moment == Moment::AtOnce { "chaos" } else { "chaos_at_call" });
        #[cfg(feature = "tokio-no-provider")]
        if let Effect::Blackout { others, prelude } = strike.effect {
            return self.inject_blackout(actor, strike, (others, prelude), call);
        }
        let text = self.describe_strike(actor, &strike, call);
        let entry = timeline.begin(actor, EntryKind::Fault, || text);
        let affected =
            if strike.effect == Effect::Outage { self.claim_servers(actor) } else { vec![(actor, victim)] };
        for (_, victim) in &affected {
            timeline.without_entries(|| victim.inject(self, strike.effect));
        }
        let world = self.clone();
        self.spawn(async move {
            if strike.effect == Effect::Shutdown {
                world.await_exit(actor).await;
            }
            if strike.effect == Effect::Outage {
                world.sleep(world.longest_timeout()).await;
            }
            if strike.expires {
                world.await_expiry(&sessions).await;
            }
            world.sleep(strike.length).await;
            for (actor, victim) in affected {
                timeline.without_entries(|| victim.heal(&world, strike.effect));
                chaos.lock().release(actor);
            }
            timeline.end(entry, |_| ());
            chaos.lock().release(actor);
        });
    }

    pub(super) fn sessions_of(&self, process: Actor) -> Vec<SessionId> {
        let timeline = self.inner().timeline.lock();
        timeline
            .sessions
            .iter()
            .filter(|(_, session)| session.process == process)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Waits until these sessions have expired, and then stops sparing the servers.
    pub(super) async fn await_expiry(&self, sessions: &[SessionId]) {
        let timeline = &self.inner().timeline;
        self.await_sessions(|| sessions.iter().all(|id| !timeline.lock().sessions.contains_key(id))).await;
        self.inner().chaos.lock().spared = None;
    }

    /// Makes all that run a server the victims of an outage that has struck at `origin`, unless they have a different fault.
    fn claim_servers(&self, origin: Actor) -> Vec<(Actor, Victim)> {
        let mut claimed = Vec::new();
        for actor in self.running_servers().into_keys() {
            if let Some(victim) = Victim::of(self, actor)
                && (actor == origin || self.inner().chaos.lock().claim(actor))
            {
                claimed.push((actor, victim));
            }
        }
        claimed
    }

    /// Waits until a host has shut down. Kills it at the end of the grace period.
    async fn await_exit(&self, host: Actor) {
        let deadline = self.now() + GRACE_PERIOD;
        while let Some(victim) = Victim::of(self, host) {
            // The test itself may have started the next process.
            if !self.inner().chaos.lock().stopping.contains(&host) {
                return;
            }
            if self.now() >= deadline {
                return victim.inject(self, Effect::Crash);
            }
            self.inner().chaos.lock().overtime += POLL;
            self.sleep(POLL).await;
        }
    }

    #[cfg_attr(
        not(feature = "tokio-no-provider"),
        expect(unused_variables, reason = "only a host has peers")
    )]
    pub(super) fn describe_strike(&self, victim: Actor, strike: &Strike, call: &str) -> String {
        let effect = match strike.effect {
            Effect::Crash => "is killed",
            Effect::PowerLoss | Effect::Blackout { .. } => "loses power",
            Effect::SlowSync => "finishes no more syncs",
            #[cfg(feature = "tokio-no-provider")]
            Effect::CutFromPeers(way, traffic) => &self.describe_cut(victim, way, traffic),
            #[cfg(not(feature = "tokio-no-provider"))]
            Effect::CutFromPeers(..) => "is cut off",
            Effect::Pause => "is paused",
            Effect::Isolation => "is cut off",
            Effect::Lag => "lags behind the other servers",
            Effect::Shutdown => "gets SIGTERM",
            Effect::Outage => "loses the quorum (an outage of all servers)",
            #[cfg(feature = "tokio-no-provider")]
            Effect::Partition(other) => {
                &format!("is cut off from {}", self.inner().timeline.lock().name(other))
            }
        };
        match strike.moment {
            Moment::AtOnce => effect.to_owned(),
            Moment::Waiting => format!("{effect} {call}"),
            Moment::BeforeCall => format!("{effect} just before it sends `{call}`"),
            Moment::AfterCall => {
                format!("{effect} after `{call}` was executed, before its code sees the result")
            }
            Moment::LostReply => {
                format!("{effect} just as a reply arrives, while it awaits `{call}`; the write was executed")
            }
        }
    }
}
