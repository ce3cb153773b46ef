use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::properties::parse_flag;
use super::{Entry, InvalidConfig, Place, Problem, Properties, Warning, keys};

/// How many settings a file may have.
pub(super) const MAX_SETTINGS: usize = 4_096;

/// How many problems are listed, and how many warnings.
const MAX_MESSAGES: usize = 100;

/// The value with which ZooKeeper takes a switch for on.
#[derive(Clone, Copy, Debug)]
pub(super) enum Spelling {
    Exactly(&'static str),
    AnyCase(&'static str),
}

/// The settings of a file while they are parsed. Reading a setting marks it as used; [`finish`](Self::finish) checks the unused ones.
#[derive(Debug)]
pub(super) struct Settings {
    file: Arc<str>,
    /// The last entry of each key. It overrides earlier ones.
    entries: BTreeMap<String, Entry>,
    /// The keys that were read.
    used: BTreeSet<String>,
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
}

impl Settings {
    pub(super) fn new(file: &str, properties: &Properties) -> Self {
        let mut warnings = Vec::new();
        let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
        for entry in properties.entries().iter().take(MAX_SETTINGS) {
            if let Some(earlier) = entries.insert(entry.key.clone(), entry.clone()) {
                let text =
                    format!("`{}` is set twice; this line overrides line {}", entry.key, earlier.place.line);
                warnings.push(Warning { place: Some(entry.place.clone()), text });
            }
        }
        let excess = properties.entries().get(MAX_SETTINGS).map(|entry| {
            Problem::at(
                entry,
                format!("the file has more than the limit of {MAX_SETTINGS} settings"),
                "is it the right file?",
            )
        });
        if excess.is_some() {
            entries.clear();
        }
        Self { file: file.into(), entries, used: BTreeSet::new(), problems: Vec::from_iter(excess), warnings }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    /// Adds a setting that is not in the file.
    pub(super) fn add(&mut self, entry: Entry) {
        self.entries.insert(entry.key.clone(), entry);
    }

    /// Returns the settings as lines, without their secrets. An unknown one may be a mistyped secret, and is left out.
    pub(super) fn lines(&self) -> String {
        let known = self.entries.values().filter(|entry| keys::is_known(&entry.key));
        known.map(|entry| format!("{}\n", entry.shown())).collect()
    }

    pub(super) fn file(&self) -> &Arc<str> {
        &self.file
    }

    /// Refuses an entry whose meaning depends on a guess of the file's encoding.
    pub(super) fn check_encoding(&mut self, entry: &Entry) {
        if entry.is_undecodable() {
            self.problem(Problem::at(
                entry,
                "this line is not valid UTF-8, or has a stray byte order mark",
                "save the file as UTF-8",
            ));
        }
    }

    pub(super) fn problem(&mut self, problem: Problem) {
        if !self.problems.contains(&problem) && self.problems.len() < MAX_MESSAGES {
            self.problems.push(problem);
        }
    }

    /// Returns the problems so far, without checking the unused settings.
    pub(super) fn problems(&self) -> Result<(), InvalidConfig> {
        if self.problems.is_empty() { Ok(()) } else { Err(InvalidConfig(self.problems.clone())) }
    }

    pub(super) fn warn(&mut self, entry: &Entry, text: impl Into<String>) {
        self.warn_at(&entry.place, text);
    }

    pub(super) fn warn_at(&mut self, place: &Place, text: impl Into<String>) {
        self.warnings.push(Warning { place: Some(place.clone()), text: text.into() });
    }

    /// Adds a warning about the file as a whole.
    pub(super) fn warn_file(&mut self, text: impl Into<String>) {
        self.warnings.push(Warning { place: None, text: text.into() });
    }

    /// Returns the setting, if it is present and not empty.
    pub(super) fn entry(&mut self, key: &str) -> Option<Entry> {
        let entry = self.entries.get(key)?;
        self.used.insert(key.to_owned());
        (!entry.value.is_empty()).then(|| entry.clone())
    }

    /// Returns the setting, if it is present but empty.
    pub(super) fn empty(&self, key: &str) -> Option<Entry> {
        self.entries.get(key).filter(|entry| entry.value.is_empty()).cloned()
    }

    pub(super) fn text(&mut self, key: &str) -> Option<String> {
        self.entry(key).map(|entry| entry.value)
    }

    /// Returns the items of a list with commas.
    pub(super) fn list(&mut self, key: &str) -> Vec<String> {
        let text = self.text(key).unwrap_or_default();
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// Returns the setting if it is a flag, and true.
    pub(super) fn enabled(&mut self, key: &str) -> Option<Entry> {
        self.flag(key).filter(|is_on| *is_on).and_then(|_| self.entry(key))
    }

    /// Like [`enabled`](Self::enabled), for a switch that removes a protection. ZooKeeper takes such a switch for on only with
    /// one `spelling`, and so does this.
    pub(super) fn relaxed(&mut self, key: &str, spelling: Spelling) -> Option<Entry> {
        let entry = self.enabled(key)?;
        let (word, is_on) = match spelling {
            Spelling::Exactly(word) => (word, entry.value == word),
            Spelling::AnyCase(word) => (word, entry.value.eq_ignore_ascii_case(word)),
        };
        if !is_on {
            let value = &entry.value;
            self.warn(
                &entry,
                format!("as in ZooKeeper, `{value}` leaves this off; to switch it on, write {key}={word}"),
            );
        }
        is_on.then_some(entry)
    }

    /// Returns all settings whose keys have the form `<prefix>.<suffix>`, each paired with its suffix.
    pub(super) fn family(&mut self, prefix: &str) -> Vec<(String, Entry)> {
        let rest = |key: &String| key.strip_prefix(prefix)?.strip_prefix('.').map(str::to_owned);
        let found: Vec<_> =
            self.entries.iter().filter_map(|(key, entry)| Some((rest(key)?, entry.clone()))).collect();
        self.used.extend(found.iter().map(|(_, entry)| entry.key.clone()));
        found
    }

    /// Returns an integer within `range`. For an invalid value, records a problem that names `unit`, and returns
    /// `None`.
    pub(super) fn number(
        &mut self,
        key: &str,
        unit: &str,
        range: RangeInclusive<i64>,
    ) -> Option<(i64, Entry)> {
        let entry = self.entry(key)?;
        let min = *range.start();
        let max = *range.end();
        // Java reads its properties in hexadecimal too.
        let hex = if keys::is_property(key) { entry.value.strip_prefix("0x") } else { None };
        match hex.map_or_else(|| entry.value.parse(), |digits| i64::from_str_radix(digits, 16)) {
            Ok(number) if range.contains(&number) => Some((number, entry)),
            Ok(_) => {
                let fix = format!("write {unit} from {min} to {max}");
                self.problem(Problem::at(&entry, "out of range", fix));
                None
            }
            Err(_) => {
                let fix = format!("write {unit}, such as {key}={}", keys::example(key).unwrap_or("1"));
                self.problem(Problem::at(&entry, "not a whole number", fix));
                None
            }
        }
    }

    /// Like [`number`](Self::number), for values that cannot be negative.
    pub(super) fn count(&mut self, key: &str, unit: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let (number, _) = self.number(key, unit, (*range.start()).into()..=(*range.end()).into())?;
        u32::try_from(number).ok()
    }

    pub(super) fn port(&mut self, key: &str) -> Option<u16> {
        let (number, _) = self.number(key, "a port", 0..=65_535)?;
        u16::try_from(number).ok()
    }

    pub(super) fn flag(&mut self, key: &str) -> Option<bool> {
        let entry = self.entry(key)?;
        match parse_flag(&entry.value) {
            Some(flag) => Some(flag),
            None => {
                self.problem(Problem::at(
                    &entry,
                    "neither true nor false",
                    format!("write {key}=true or {key}=false"),
                ));
                None
            }
        }
    }

    /// Adds the problems and warnings of another file.
    pub(super) fn include(&mut self, other: Self) {
        let (problems, warnings) = other.finish();
        self.problems.extend(problems);
        self.warnings.extend(warnings);
    }

    /// Checks the unused settings. Returns all problems and warnings in the order of the lines.
    pub(super) fn finish(mut self) -> (Vec<Problem>, Vec<Warning>) {
        for (key, entry) in &self.entries {
            if self.used.contains(key) || self.problems.len() >= MAX_MESSAGES {
                continue;
            }
            match keys::check_unused(key, &entry.value) {
                keys::KeyCheck::Warn(text) => {
                    self.warnings.push(Warning { place: Some(entry.place.clone()), text });
                }
                keys::KeyCheck::Refuse { error, fix } => {
                    self.problems.push(Problem::at(entry, error, fix));
                }
            }
        }
        // Missing settings come last.
        self.problems.sort_by_key(|problem| (problem.line.is_none(), problem.line));
        self.warnings.sort_by_key(|warning| warning.place.as_ref().map(|place| place.line));
        self.warnings.truncate(MAX_MESSAGES);
        (self.problems, self.warnings)
    }
}
