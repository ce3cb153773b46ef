//! Draws the optional settings of servers, and the clients and faults that test them.
//!
//! All of it comes from separate random streams, so it does not change what a seed draws for the rest of its world.

use std::time::Duration;

use quorate::types::{SeededRng, ServerId, Time};

use super::planning::servers;
use crate::checks::ServerSettings;
use crate::{Case, Fault, Mode, Topology};

/// How long an [ambush](Fault::Ambush) usually injects faults.
const AMBUSH_TIME: Duration = Duration::from_millis(1_600);

/// The time for two ambushes before the random faults begin. Amid those, few elections end within a tick, so few clients are kept.
const CALM_OPENING: Duration = Duration::from_millis(3_600);

/// The settings that a seed gives to the servers of its world. By default, all servers have the library's defaults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DrawnSettings {
    disconnect_clients: Servers,
    answer_before_local_sync: Servers,
    /// The number of the server with a slow disk, and how much longer its syncs take.
    slow_disk: Option<(u64, Duration)>,
}

/// A set of servers: a bit mask with bit `n` for the server with number `n`, which repeats after 64 servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Servers(u64);

impl DrawnSettings {
    /// Returns the settings of this seed. Two seeds in five have none.
    pub(crate) fn of(seed: u64) -> Option<Self> {
        let mut rng = SeededRng::seed_from_u64(seed ^ 0x5365_7474_696e_6773);
        if rng.chance(2, 5) {
            return None;
        }
        // A server keeps its clients only if the old and the new leader have the setting too.
        let disconnect_clients = Servers(!Servers::draw(&mut rng, 5).0);
        let mut answer_before_local_sync = Servers::draw(&mut rng, 3);
        let slow_disk = rng
            .chance(2, 5)
            .then(|| (1 + rng.below(3), Duration::from_millis(100 + (rng.below(400) >> rng.below(4)))));
        if let Some((slow, _)) = slow_disk
            && rng.chance(1, 2)
        {
            answer_before_local_sync.0 |= 1 << slow;
        }
        Some(Self { disconnect_clients, answer_before_local_sync, slow_disk })
    }

    pub(crate) fn of_server(self, number: u64) -> ServerSettings {
        ServerSettings {
            keeps_clients: !self.disconnect_clients.contains(number),
            answers_before_local_sync: self.answer_before_local_sync.contains(number),
        }
    }

    /// Returns how much longer than usual a server's syncs take, if it has the slow disk.
    pub(crate) fn sync_delay(self, number: u64) -> Option<Duration> {
        self.slow_disk.filter(|(slow, _)| *slow == number).map(|(_, delay)| delay)
    }

    /// Gives the servers of `case` their settings, before any other fault.
    pub(crate) fn configure(self, case: &mut Case) {
        let mut faults = Vec::new();
        for server in servers(&Topology::of(&case.config, case.clients)) {
            let settings = self.of_server(server.number());
            faults.extend((!settings.keeps_clients).then_some(Fault::DisconnectClients(server)));
            faults.extend(settings.answers_before_local_sync.then_some(Fault::AnswerBeforeLocalSync(server)));
        }
        case.plan.faults.splice(..0, faults.into_iter().map(|fault| (Time::ZERO, fault)));
    }
}

impl Servers {
    /// Draws all servers in `eighths` of eight cases, no server in one case, and a random half otherwise.
    fn draw(rng: &mut SeededRng, eighths: u64) -> Self {
        Self(match rng.below(8) {
            0 => 0,
            drawn if drawn <= eighths => u64::MAX,
            _ => rng.next_u64(),
        })
    }

    const fn contains(self, number: u64) -> bool {
        self.0 >> (number % 64) & 1 == 1
    }
}

impl Case {
    /// Returns the case with the optional settings that its seed draws for each server, clients without request numbers, and faults
    /// that are aimed at both. Only changes cases of [`Mode::Safety`], and of those three in five.
    #[doc(hidden)]
    #[must_use]
    pub fn with_drawn_settings(mut self) -> Self {
        let (Mode::Safety, Some(settings)) = (self.mode, DrawnSettings::of(self.seed)) else {
            return self;
        };
        let rng = &mut SeededRng::seed_from_u64(self.seed ^ 0x526f_616d_6572_7300);
        // Further faults would excuse what servers do after the mistake of an operator.
        let adds_faults = !self.plan.has_mistakes();
        if adds_faults && self.config.voters > 1 && rng.chance(3, 4) {
            postpone_faults(&mut self, CALM_OPENING);
        }
        settings.configure(&mut self);
        // The plan has fixed the numbers of the first client processes, so these start later.
        let start = Time::from_millis(100);
        for _ in 0..=rng.below(2) {
            self.plan.faults.push((start, Fault::Roam(self.until.since(start))));
        }
        if adds_faults {
            add_ambushes(rng, &mut self);
            for server in servers(&Topology::of(&self.config, self.clients)) {
                if let Some(delay) = settings.sync_delay(server.number()) {
                    add_slow_disk(rng, &mut self, server, delay);
                }
            }
        }
        self.plan.faults.sort_by_key(|(at, _)| *at);
        self
    }
}

/// Makes a case longer by `delay`, and postpones all faults except those that set the world up.
fn postpone_faults(case: &mut Case, delay: Duration) {
    for (at, fault) in &mut case.plan.faults {
        if *at > Time::ZERO {
            *at += delay;
        } else if let Fault::Contend(.., duration) = fault {
            *duration += delay;
        }
    }
    case.until += delay;
    case.work_until += delay;
}

/// Adds one ambush after the other.
fn add_ambushes(rng: &mut SeededRng, case: &mut Case) {
    if case.config.voters == 1 {
        return;
    }
    if rng.chance(1, 3) {
        // With such a short log, a server that misses one second needs a SNAP.
        let limits = &mut case.config.limits;
        limits.log_window = limits.log_window.min(4);
        limits.snapshot_every = limits.snapshot_every.min(4);
    }
    let mut at = Time::from_millis(200 + rng.below(200));
    while at + AMBUSH_TIME < case.until {
        case.plan.faults.push((at, Fault::Ambush));
        at += AMBUSH_TIME + Duration::from_millis(rng.below(300));
    }
}

/// Slows the disk of a server until the faults end. Meanwhile the server saves snapshots, is backed up, stops and loses power.
fn add_slow_disk(rng: &mut SeededRng, case: &mut Case, server: ServerId, delay: Duration) {
    let Case { config, plan, until, .. } = case;
    config.limits.snapshot_every = config.limits.snapshot_every.min(16 << rng.below(4));
    let mut at = Time::from_millis(200 + rng.below(1_000)).min(*until);
    plan.faults.push((at, Fault::SlowDisk(server, delay)));
    plan.faults.push((*until, Fault::SlowDisk(server, Duration::ZERO)));
    while at + AMBUSH_TIME / 2 < *until {
        plan.faults.push((at, Fault::AmbushDisk(server)));
        at += Duration::from_millis(200 + rng.below(1_000));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Swarm;

    #[test]
    fn seeds_keep_clients_on_all_some_or_no_servers() {
        let mut worlds = [0; 4];
        for settings in (0..200).map(|seed| DrawnSettings::of(seed).unwrap_or_default()) {
            worlds[(1..=3).filter(|number| settings.of_server(*number).keeps_clients).count()] += 1;
        }
        let [none, one, two, all] = worlds;
        assert!(none > 10 && one + two > 10 && all > 60, "{worlds:?}");
    }

    #[test]
    fn only_seeds_with_settings_change_their_case_and_it_parses_back() {
        for seed in 0..50 {
            let plain = Swarm::default().case(seed);
            let case = plain.clone().with_drawn_settings();
            assert_eq!(case == plain, DrawnSettings::of(seed).is_none(), "seed {seed}");
            assert_eq!(case.to_string().parse::<Case>(), Ok(case));
        }
    }
}
