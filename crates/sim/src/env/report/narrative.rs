//! The text of a failed run: its faults and sessions, the calls around them, and what each process awaits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::types::Time;

use super::digest::digest;
use super::timeline::{Entry, EntryKind, TimelineState, is_of_recipe};
use crate::Actor;
use crate::env::wording::calls::shape_of;

/// How many entries of each process are shown on either side of a fault, and at the end.
const AROUND: usize = 4;
const LAST: usize = 8;

/// The same for the routine of a bystander: a process that is not the victim of the fault, or not the last to act.
const OF_BYSTANDER: usize = 2;

/// The same for the routine of recipes, in any process.
const OF_RECIPES: usize = 2;

/// Entries are routine if this many of them differ only in their numbers.
const ROUTINE: usize = 8;

/// How many of the latest faults, and of the latest entries about sessions, are shown.
const MILESTONES: usize = 16;

/// How many lines say what the processes await.
const MAX_WAITS: usize = 5;

/// A call that takes this long is shown with its end.
const LONG: Duration = Duration::from_millis(20);

pub(crate) fn narrate(timeline: &TimelineState) -> String {
    let mut entries = timeline.entries();
    let routine = routine(&entries);
    entries.retain(|entry| !is_bookkeeping(entry, &routine));
    let chosen = choose(&entries, &routine);
    let mut lines = Vec::new();
    let mut omitted = 0;
    let digest = digest(&entries, &chosen);
    let shown = digest.as_ref().unwrap_or(&chosen);
    let width =
        entries.iter().map(|entry| timeline.name(entry.actor).chars().count()).max().unwrap_or(0).min(40);
    if let Some((host, how)) = timeline.thread_use {
        lines.push(format!("{} {how}", timeline.name(host)));
    }
    for entry in &entries {
        if !shown.contains(&entry.number) {
            omitted += 1;
            continue;
        }
        if omitted > 0 && digest.is_none() {
            lines.push(format!("{:>10}  ({omitted} more)", "…"));
        }
        omitted = 0;
        lines.push(format!(
            "{:>10}  {:width$}  {}",
            seconds(entry.began),
            timeline.name(entry.actor),
            describe(entry)
        ));
    }
    if digest.is_some() {
        lines.push(format!(
            "{:>10}  ({} entries between these are left out)",
            "…",
            entries.len() - shown.len()
        ));
    }
    // A panic has kept this from being reset.
    lines.extend(timeline.running.map(|process| format!("{} has panicked", timeline.name(process))));
    let mut waits = Vec::from_iter(awaited(timeline));
    if waits.len() > MAX_WAITS {
        waits
            .splice(MAX_WAITS - 1.., [format!("{} more processes are waiting", waits.len() - MAX_WAITS + 1)]);
    }
    lines.extend(waits);
    lines.iter().map(|line| without_controls(line) + "\n").collect()
}

/// Returns the numbers of the calls and notices that are repeated throughout the run.
fn routine(entries: &[Entry]) -> BTreeSet<u64> {
    let mut by_shape = BTreeMap::<String, Vec<u64>>::new();
    for entry in entries {
        if matches!(
            entry.kind,
            EntryKind::Call | EntryKind::FailedCall | EntryKind::Notice | EntryKind::Socket | EntryKind::File
        ) {
            by_shape.entry(shape_of(&entry.text)).or_default().push(entry.number);
        }
    }
    by_shape.into_values().filter(|alike| alike.len() >= ROUTINE).flatten().collect()
}

/// Returns whether an entry would only displace the user's calls: a routine notice, or a step in the line of a recipe's contenders.
fn is_bookkeeping(entry: &Entry, routine: &BTreeSet<u64>) -> bool {
    let is_about_line = entry.text.contains(" /zookeeper/turns");
    match entry.kind {
        EntryKind::Call | EntryKind::FailedCall => is_about_line,
        EntryKind::Notice => is_about_line || routine.contains(&entry.number),
        _ => false,
    }
}

/// Returns the numbers of the entries to show.
fn choose(entries: &[Entry], routine: &BTreeSet<u64>) -> BTreeSet<u64> {
    let latest = |is: fn(&&Entry) -> bool| entries.iter().rev().filter(is).take(MILESTONES);
    let faults = latest(|entry| matches!(entry.kind, EntryKind::Fault | EntryKind::TracedFault));
    let sessions = latest(|entry| entry.kind == EntryKind::Session);
    let mut shown: BTreeSet<_> = faults.clone().chain(sessions).map(|entry| entry.number).collect();
    let mut by_process = BTreeMap::<Actor, Vec<&Entry>>::new();
    for entry in entries.iter().filter(|entry| !shown.contains(&entry.number)) {
        by_process.entry(entry.actor).or_default().push(entry);
    }
    let last_actor = entries.iter().rfind(|entry| !is_of_recipe(entry)).or(entries.last()).map(|it| it.actor);
    for (process, own) in &by_process {
        for fault in faults.clone().take(3) {
            let is_victim = fault.actor == *process;
            for moment in [Some(fault.began), fault.ended].into_iter().flatten() {
                let (before, after) = own.split_at(own.partition_point(|entry| entry.began <= moment));
                let (earlier, later) = if is_victim { (AROUND, AROUND) } else { (0, OF_BYSTANDER) };
                shown.extend(nearest(before.iter().rev().copied(), AROUND, earlier, routine));
                shown.extend(nearest(after.iter().copied(), AROUND, later, routine));
            }
        }
        let with_routine = if last_actor == Some(*process) { LAST } else { OF_BYSTANDER };
        shown.extend(nearest(own.iter().rev().copied(), LAST, with_routine, routine));
    }
    shown
}

/// Returns the numbers of the entries to show among the first `count`, of which only the first `with_routine` may be routine.
///
/// The entries of recipes are folded first: they do not displace the user's, and none is shown beyond a folded entry of the user.
fn nearest<'a>(
    entries: impl Iterator<Item = &'a Entry> + Clone,
    count: usize,
    with_routine: usize,
    routine: &BTreeSet<u64>,
) -> Vec<u64> {
    let is_shown = |distance, entry: &Entry, limit| distance < limit || !routine.contains(&entry.number);
    let of_user = entries.clone().filter(|entry| !is_of_recipe(entry)).take(count).enumerate();
    let mut shown: Vec<_> = of_user
        .filter(|(distance, entry)| is_shown(*distance, entry, with_routine))
        .map(|(_, it)| it.number)
        .collect();
    for (distance, entry) in entries.take(count).enumerate() {
        if is_of_recipe(entry) {
            shown.extend(is_shown(distance, entry, with_routine.min(OF_RECIPES)).then_some(entry.number));
        } else if !shown.contains(&entry.number) {
            break;
        }
    }
    shown
}

fn describe(Entry { kind, began, ended, text, .. }: &Entry) -> String {
    match (kind, ended) {
        (EntryKind::Fault | EntryKind::TracedFault, Some(ended)) if ended > began => {
            format!("FAULT: {text} (until {})", seconds(*ended))
        }
        (EntryKind::Fault | EntryKind::TracedFault, _) => format!("FAULT: {text}"),
        (_, None) => format!("{text} -> no answer yet"),
        (_, Some(ended)) if ended.since(*began) >= LONG => format!("{text} (at {})", seconds(*ended)),
        _ => text.clone(),
    }
}

/// Returns a line for each process that awaits something of the quorum.
fn awaited(timeline: &TimelineState) -> impl Iterator<Item = String> {
    let mut waits = BTreeMap::<Actor, Vec<String>>::new();
    for client in timeline.clients.values() {
        let own = waits.entry(client.process).or_default();
        own.extend((!client.is_connected).then(|| "a connection".to_owned()));
        own.extend(client.watches.iter().map(|(path, _)| format!("a change of {path}")));
    }
    for call in timeline.open.values().filter(|entry| entry.kind == EntryKind::Call) {
        waits.entry(call.actor).or_default().push(format!("the answer to `{}`", call.text));
    }
    waits.into_iter().filter(|(_, own)| !own.is_empty()).map(|(process, mut own)| {
        if own.len() > LAST {
            own.splice(LAST.., [format!("{} more", own.len() - LAST)]);
        }
        format!("{} awaits {}", timeline.name(process), own.join(", "))
    })
}

fn seconds(time: Time) -> String {
    format!("{:.4}s", time.since(Time::ZERO).as_secs_f64())
}

/// Keeps names and log lines from breaking a line, or from steering the terminal.
fn without_controls(line: &str) -> String {
    line.chars()
        .map(|it| if it.is_control() { it.escape_debug().to_string() } else { it.to_string() })
        .collect()
}
