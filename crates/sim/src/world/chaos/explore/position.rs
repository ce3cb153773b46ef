//! Names the calls and waits of a task.
//!
//! An `await` has no address. So a wait is named by the task's last call, and by the number of waits since then.

use std::time::Duration;

use quorate::hooks::TaskKind;
use quorate::types::Time;

use crate::env::wording::calls::shape_of;

/// A wait of this length usually ends a turn of a loop, so the count begins again after it.
pub(super) const LONG_WAIT: Duration = Duration::from_millis(200);

/// All later waits share the last name, so that a loop has few points.
const ORDINALS: [&str; 8] = [
    "the first",
    "the second",
    "the third",
    "the fourth",
    "the fifth",
    "the sixth",
    "the seventh",
    "a later",
];

/// How far one task has come.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub(super) kind: TaskKind,
    pub(super) origin: Origin,
    /// The last long wait since the origin.
    rest: Option<Duration>,
    /// How many waits have ended since the origin or the rest.
    waits: usize,
    activity: Activity,
}

/// The event from which waits are counted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Origin {
    Start,
    /// The task was already running when the exploration began.
    Unknown,
    Call(String),
}

#[derive(Clone, Copy, Debug)]
enum Activity {
    Running,
    Calling,
    WaitingSince(Time),
    /// A fault has struck in the wait, so its length says nothing about the program.
    Interrupted,
}

impl Position {
    pub(super) fn new(kind: TaskKind) -> Self {
        Self { kind, origin: Origin::Start, rest: None, waits: 0, activity: Activity::Running }
    }

    pub(super) fn begin_call(&mut self) {
        self.activity = Activity::Calling;
    }

    pub(super) fn end_call(&mut self, mut call: String) {
        // The node of a lock has a long random name.
        if let Some((head, tail)) = call.split_once("/_c_") {
            call = format!(
                "{head}/…{}",
                tail.trim_start_matches(|it: char| it.is_alphanumeric() || "-_".contains(it))
            );
        }
        *self = Self { origin: Origin::Call(call), ..Self::new(self.kind) };
    }

    pub(super) fn interrupt(&mut self) {
        self.activity = Activity::Interrupted;
    }

    /// Handles that the task has run and is pending. Returns whether it has begun a new wait.
    pub(super) fn suspend(&mut self, now: Time) -> bool {
        match self.activity {
            Activity::Calling => return false,
            Activity::WaitingSince(began) if began == now => return false,
            Activity::WaitingSince(began) if now.since(began) >= LONG_WAIT => {
                self.rest = Some(now.since(began));
                self.waits = 0;
            }
            Activity::WaitingSince(_) | Activity::Interrupted => self.waits += 1,
            Activity::Running => {}
        }
        self.activity = Activity::WaitingSince(now);
        true
    }

    /// Returns the length of the current wait, unless the task is not in one or a fault has prolonged it.
    pub(super) fn waited(&self, now: Time) -> Option<Duration> {
        match self.activity {
            Activity::WaitingSince(began) if began < now => Some(now.since(began)),
            _ => None,
        }
    }

    /// Returns whether the task runs quorate's code instead of the user's.
    pub(super) fn is_internal(&self) -> bool {
        matches!(self.kind, TaskKind::Recipe | TaskKind::Method(_))
    }

    pub(super) fn has_called(&self) -> bool {
        matches!(self.origin, Origin::Call(_))
    }

    /// Returns whether both have the same [description](Self::describe).
    pub(super) fn is_same_wait(&self, other: &Self) -> bool {
        let ordinal = |position: &Self| position.waits.min(ORDINALS.len() - 1);
        ordinal(self) == ordinal(other) && self.rest == other.rest && self.origin == other.origin
    }

    /// Describes the current wait, as the end of a sentence about its process.
    pub(super) fn describe(&self) -> String {
        let task = match self.kind {
            // Most of these waits belong to the startup of a server or a client, so they share one name.
            TaskKind::Main if !self.has_called() => return "in a wait of its main task".to_owned(),
            TaskKind::Main => "its main task",
            TaskKind::Background => "a task of its session",
            TaskKind::Job => "its job",
            TaskKind::Shard => "a shard's work",
            _ => "its work",
        };
        let ordinal = ORDINALS.get(self.waits).or(ORDINALS.last()).unwrap_or(&"a");
        let origin = match (&self.origin, self.rest) {
            (Origin::Call(call), Some(rest)) => format!(" after `{call}` and a wait of {rest:.0?}"),
            (Origin::Call(call), None) => format!(" after `{call}`"),
            (_, Some(rest)) => format!(" after a wait of {rest:.0?}"),
            (Origin::Unknown, None) => " since `explore` began".to_owned(),
            (Origin::Start, None) => String::new(),
        };
        format!("in {ordinal} wait of {task}{origin}")
    }
}

/// Returns the text of a call or a wait without its values, numbers and ids, which differ between the turns of a loop.
pub(in crate::world::chaos) fn point_name(text: &str) -> String {
    let unescaped = text.replace(r"\\", "").replace("\\\"", "");
    // The strings in the command of a state machine name its variant and its fields.
    let step = if text.contains("send /") || text.contains("query /") { 1 } else { 2 };
    let shape = shape_of(&unescaped.split('"').step_by(step).collect::<String>());
    let is_id = |word: &str| word.len() >= 4 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let words = shape.split(|it: char| !it.is_alphabetic()).filter(|word| !word.is_empty() && !is_id(word));
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_counted_from_the_last_call_or_long_wait() {
        let mut position = Position::new(TaskKind::Job);
        position.begin_call();
        assert!(!position.suspend(Time::ZERO));
        position.end_call("get /a".to_owned());
        let mut at = |millis| position.suspend(Time::from_millis(millis)).then(|| position.describe());
        assert_eq!(at(1).unwrap(), "in the first wait of its job after `get /a`");
        assert_eq!(at(1), None);
        assert_eq!(at(3).unwrap(), "in the second wait of its job after `get /a`");
        assert_eq!(at(503).unwrap(), "in the first wait of its job after `get /a` and a wait of 500ms");
    }

    #[test]
    fn calls_that_differ_only_in_values_and_ids_are_one_point() {
        assert_eq!(point_name(r#"set /jobs/17-beef "{\"to\":\"ann\"}" if version 3"#), "set jobs if version");
        assert_ne!(point_name(r#"send /bank "Open""#), point_name(r#"send /bank "Close""#));
    }
}
