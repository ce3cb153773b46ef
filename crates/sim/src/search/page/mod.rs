//! Shows one run as one page: messages, leaders, faults and violations over time.

mod faults;
mod story;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde_json::{Value, json};

use quorate::types::Time;

use crate::env::report::timeline::{Entry, EntryKind};
use crate::{Actor, Case, Failure, SwarmReport, TraceEvent, World};

use story::{Mark, Story};

const TEMPLATE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const WORDS: &str = include_str!("words.js");

/// The largest number of trace events that a page shows by default.
const MAX_EVENTS: usize = 200_000;

/// The entries that a page shows as marks on their lanes.
const MARKED: [EntryKind; 6] = [
    EntryKind::Session,
    EntryKind::Notice,
    EntryKind::Log,
    EntryKind::Socket,
    EntryKind::File,
    EntryKind::Loss,
];

/// Returns the name of the running test. The test harness names each thread after its test, and `simulate` appends the seed.
fn test_name() -> Option<String> {
    let thread = std::thread::current();
    let test = thread.name()?.split(',').next()?;
    (test != "main").then(|| test.to_owned())
}

/// One run as a self-contained HTML page: a lane for each server and client, calls as bars, messages as arrows, roles and epochs as colours, faults, commits and
/// violations. [`Display`](fmt::Display) produces the HTML.
///
/// ```
/// use quorate_sim::{KeptEvents, Page, World, WorldConfig};
///
/// let world = World::with(7, WorldConfig { keep: KeptEvents::All, ..WorldConfig::default() });
/// let outcome = world.run(async { drop(world.client().create("/a", "").await) });
/// let page = Page::of(&world, outcome.err().as_ref()).to_string();
/// assert!(page.starts_with("<!doctype html>"));
/// ```
#[derive(Clone, Debug)]
pub struct Page {
    title: String,
    /// Facts about the run, by name.
    facts: Vec<(&'static str, String)>,
    failure: Option<Failure>,
    replay: String,
    case: Option<String>,
    servers: (u64, u64),
    events: Vec<TraceEvent>,
    entries: Vec<Entry>,
    names: BTreeMap<Actor, Arc<str>>,
    /// The number of events of the whole run.
    total: u64,
    ended: Time,
    from: Time,
    until: Time,
    max_events: usize,
}

impl Page {
    /// Creates the page of a world from the events kept in its trace and from its failure, if any.
    #[must_use]
    pub fn of(world: &World, failure: Option<&Failure>) -> Self {
        let servers = (world.inner().config.voters, world.inner().config.observers);
        let facts = vec![
            ("virtual time", world.now().to_string()),
            ("trace hash", format!("{:016x}", world.trace_hash())),
        ];
        let seed = world.seed();
        let timeline = world.inner().timeline.lock();
        Self {
            title: format!("seed {seed}"),
            facts,
            failure: failure.cloned(),
            replay: match test_name() {
                Some(test) => format!("QUORATE_SEED={seed} cargo test -- --exact {test}"),
                None => format!("QUORATE_SEED={seed} cargo test"),
            },
            case: None,
            servers,
            events: world.trace().events(),
            entries: timeline.entries(),
            names: timeline.names.clone(),
            total: world.trace().count(),
            ended: world.now(),
            from: Time::ZERO,
            until: Time::from_micros(u64::MAX),
            max_events: MAX_EVENTS,
        }
    }

    /// Creates the page of a case that was run. `replay` is the command that runs it again.
    #[doc(hidden)]
    #[must_use]
    pub fn of_case(case: &Case, report: &SwarmReport, replay: &str) -> Self {
        let kinds: Vec<_> = report.kinds.iter().map(|kind| format!("{kind:?}")).collect();
        let mut facts = vec![
            ("virtual time", (Time::ZERO + report.virtual_time).to_string()),
            ("committed", format!("{} transactions", report.counters.committed)),
            ("checked", format!("{} reads", report.counters.oracle.reads)),
            ("trace hash", format!("{:016x}", report.hash)),
        ];
        if !kinds.is_empty() {
            facts.push(("faults drawn", kinds.join(", ")));
        }
        Self {
            title: format!("seed {}", report.seed),
            facts,
            failure: report.failure.clone(),
            replay: replay.to_owned(),
            case: Some(case.to_string()),
            servers: report.servers,
            events: report.events.clone(),
            entries: Vec::new(),
            names: BTreeMap::new(),
            total: report.counters.events,
            ended: Time::ZERO + report.virtual_time,
            from: Time::ZERO,
            until: Time::from_micros(u64::MAX),
            max_events: MAX_EVENTS,
        }
    }

    /// Shows only the events between two points in virtual time.
    #[must_use]
    pub fn between(mut self, from: Time, until: Time) -> Self {
        self.from = from;
        self.until = until;
        self
    }

    /// Shows at most `events` events: the last ones if the run failed, otherwise the first ones.
    #[must_use]
    pub fn at_most(mut self, events: usize) -> Self {
        self.max_events = events;
        self
    }

    /// Returns the start and end of the period that the page shows, and a note for the reader if the page omits any events.
    fn window(&self) -> (Time, Time, String) {
        if self.events.is_empty() && !self.entries.is_empty() {
            return (
                self.from,
                self.until.min(self.ended),
                "This run has kept no events of the servers.".to_owned(),
            );
        }
        let within: Vec<_> =
            self.events.iter().filter(|event| (self.from..=self.until).contains(&event.at)).collect();
        let many = within.len() > self.max_events;
        let shown = match (many, self.failure.is_some()) {
            (true, true) => within.get(within.len() - self.max_events..).unwrap_or_default(),
            (true, false) => within.get(..self.max_events).unwrap_or_default(),
            (false, _) => &within[..],
        };
        let all = shown.len() as u64 == self.total;
        let from = if all { Time::ZERO } else { shown.first().map_or(self.from, |event| event.at) };
        let reaches_end = shown.last().map(|event| event.number) == Some(self.total);
        let until = if reaches_end { self.ended } else { shown.last().map_or(self.from, |event| event.at) };
        let note = if all {
            String::new()
        } else {
            format!(
                "This page shows {} of the {} events of the run, from {from} to {until} of {}. To see others, use \
                 --from SECONDS and --until SECONDS.",
                shown.len(),
                self.total,
                self.ended,
            )
        };
        (from, until, note)
    }

    fn data(&self) -> Value {
        let (from, until, note) = self.window();
        // Read the events before the window too: they determine the state at the start of the window.
        let before = self.events.partition_point(|event| event.at <= until);
        let mut story =
            Story::read(self.events.get(..before).unwrap_or_default(), &self.names.keys().copied().collect());
        story.marks.extend(self.entries_of(&MARKED).map(|entry| {
            let kind = <&str>::from(entry.kind).to_owned();
            Mark { actor: entry.actor, at: entry.began, kind, text: entry.text.clone(), number: 0 }
        }));
        story.marks.sort_by_key(|mark| mark.at);
        let lanes = self.lanes(&story);
        let lane = |actor: Actor| {
            lanes.iter().position(|known| *known == actor).and_then(|at| i64::try_from(at).ok()).unwrap_or(-1)
        };
        let is_shown = |began, ended: Option<Time>| began <= until && ended.is_none_or(|ended| ended >= from);
        let mut kinds = Strings::default();
        let mut texts = Strings::default();
        let messages = story.messages.iter().filter(|message| is_shown(message.sent, message.ended));
        let messages = messages.map(|message| {
            json!([
                lane(message.from),
                lane(message.to),
                message.sent,
                or_never(message.ended),
                message.fate as u8,
                kinds.number(&message.kind),
                texts.number(&message.summary),
                texts.number(&message.details),
                message.number,
            ])
        });
        let messages: Vec<_> = messages.collect();
        let states = story.states.iter().map(|state| {
            json!([
                lane(Actor::Server(state.server)),
                state.at,
                state.role as u8,
                state.leader.map_or(-1, |leader| lane(Actor::Server(leader))),
                u8::from(state.serving),
                state.epoch,
                state.logged.as_u64(),
                state.committed.as_u64(),
                state.applied.as_u64(),
            ])
        });
        let states: Vec<_> = states.collect();
        let marks = story.marks.iter().filter(|mark| (from..=until).contains(&mark.at));
        let marks = marks.map(|mark| {
            let kind = kinds.number(&mark.kind);
            let text = texts.number(&mark.text);
            json!([lane(mark.actor), mark.at, kind, text, mark.number])
        });
        let marks: Vec<_> = marks.collect();
        let writes = story.disk_writes.iter().filter(|write| is_shown(write.began, write.ended));
        let writes = writes.map(|write| {
            let server = lane(Actor::Server(write.server));
            json!([server, write.began, or_never(write.ended), texts.number(&write.what)])
        });
        let writes: Vec<_> = writes.collect();
        let faults = story.faults.list.iter().filter(|period| is_shown(period.began, period.ended));
        let faults = faults.map(|period| {
            let kind = kinds.number(period.fault.name());
            let text = texts.number(&period.what);
            let head = [json!(period.began), json!(or_never(period.ended)), json!(kind), json!(text)];
            head.into_iter().chain(period.actors().map(|actor| json!(lane(actor)))).collect::<Value>()
        });
        let mut faults: Vec<_> = faults.collect();
        for fault in self.entries_of(&[EntryKind::Fault]).filter(|fault| is_shown(fault.began, fault.ended)) {
            let text = texts.number(&format!("{}: {}", self.name(fault.actor), fault.text));
            faults.push(json!([
                fault.began,
                or_never(fault.ended),
                kinds.number("process"),
                text,
                lane(fault.actor)
            ]));
        }
        faults.sort_by_key(|fault| fault.get(0).and_then(Value::as_u64));
        let calls = self
            .entries_of(&[EntryKind::Call, EntryKind::FailedCall])
            .filter(|call| is_shown(call.began, call.ended));
        let calls = calls.map(|call| {
            json!([
                lane(call.actor),
                call.began,
                or_never(call.ended),
                texts.number(&call.text),
                call.kind == EntryKind::FailedCall
            ])
        });
        let calls: Vec<_> = calls.collect();
        let lane_types = lanes.iter().map(|actor| (self.name(*actor), self.lane_type(*actor)));
        json!({
            "title": self.title,
            "facts": self.facts,
            "replay": self.replay,
            "case": self.case,
            "note": note,
            "from": from,
            "until": until,
            "failure": self.failure.as_ref().map(|failure| self.failure_data(failure, lane)),
            "lanes": lane_types.collect::<Vec<_>>(),
            "messages": messages,
            "states": states,
            "marks": marks,
            "writes": writes,
            "faults": faults,
            "calls": calls,
            "kinds": kinds.list,
            "texts": texts.list,
        })
    }

    fn entries_of(&self, kinds: &'static [EntryKind]) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| kinds.contains(&entry.kind))
    }

    fn name(&self, actor: Actor) -> String {
        match (self.names.get(&actor), actor) {
            (Some(host), Actor::Server(_)) => format!("{actor} on {host}"),
            (Some(host), _) => host.to_string(),
            (None, _) => actor.to_string(),
        }
    }

    fn failure_data(&self, failure: &Failure, lane: impl Fn(Actor) -> i64) -> Value {
        let (name, what) = match failure {
            Failure::Violated { invariant, what, .. } => (*invariant, what.clone()),
            Failure::Stalled { who, .. } => ("Stalled", who.clone()),
            Failure::Leaked { what, .. } => ("Leaked", what.clone()),
            Failure::Deadlocked { what, .. } => ("Deadlocked", (*what).to_owned()),
            Failure::TooSlow { what, .. } => ("TooSlow", what.clone()),
            Failure::Panicked { what, .. } => ("Panicked", what.clone()),
            other => ("Failed", other.to_string()),
        };
        // A description may start with the server or client that caused the failure, as in `S3: …`.
        let at_fault = what.split(':').next().and_then(|word| {
            let number = word.get(1..)?.parse().ok()?;
            match word.get(..1)? {
                "S" => Some(Actor::Server(quorate::types::ServerId::new(number))),
                "C" => Some(Actor::Client(number)),
                _ => None,
            }
        });
        json!({
            "name": name,
            "what": what,
            "text": failure.to_string(),
            "at": failure.at().unwrap_or(self.ended),
            "lane": at_fault.map_or(-1, lane),
        })
    }

    /// Returns all servers, then the processes that did anything.
    fn lanes(&self, story: &Story) -> Vec<Actor> {
        let servers = (1..=self.servers.0 + self.servers.1).map(quorate::types::ServerId::new);
        let on_hosts = story.states.iter().map(|state| state.server);
        let servers: BTreeSet<_> = servers.chain(on_hosts).collect();
        let clients: BTreeSet<_> = story
            .messages
            .iter()
            .flat_map(|message| [message.from, message.to])
            .chain(self.entries.iter().map(|entry| entry.actor))
            .filter(|actor| matches!(actor, Actor::Client(_)))
            .collect();
        servers.into_iter().map(Actor::Server).chain(clients).collect()
    }

    fn lane_type(&self, actor: Actor) -> &'static str {
        match actor {
            Actor::Server(server) if server.number() <= self.servers.0 => "voter",
            Actor::Server(server) if server.number() <= self.servers.0 + self.servers.1 => "observer",
            // The votes of servers on hosts move.
            Actor::Server(_) => "server",
            _ => "client",
        }
    }
}

impl fmt::Display for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Escape `<`, so that no string in the data can close the `<script>` element around it.
        let data = self.data().to_string().replace('<', "\\u003c");
        let parts = [
            ("/*STYLE*/", STYLE),
            ("/*DATA*/", &data),
            ("/*WORDS*/", WORDS),
            ("/*VIEW*/", include_str!("view.js")),
            ("/*DRAWING*/", include_str!("drawing.js")),
            ("/*OVERVIEW*/", include_str!("overview.js")),
            ("/*PANES*/", include_str!("panes.js")),
            ("/*INPUT*/", include_str!("input.js")),
        ];
        let mut rest = TEMPLATE;
        for (placeholder, text) in parts {
            let (before, after) = rest.split_once(placeholder).unwrap_or((rest, ""));
            f.write_str(before)?;
            f.write_str(text)?;
            rest = after;
        }
        f.write_str(rest)
    }
}

/// Returns a time in microseconds, or -1 for `None`.
fn or_never(time: Option<Time>) -> i64 {
    time.and_then(|time| i64::try_from(time.as_micros()).ok()).unwrap_or(-1)
}

/// A table of interned strings, which the page refers to by index.
#[derive(Default)]
struct Strings {
    numbers: BTreeMap<String, usize>,
    list: Vec<String>,
}

impl Strings {
    fn number(&mut self, string: &str) -> usize {
        if let Some(number) = self.numbers.get(string) {
            return *number;
        }
        let number = self.list.len();
        self.numbers.insert(string.to_owned(), number);
        self.list.push(string.to_owned());
        number
    }
}
