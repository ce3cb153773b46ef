//! Finds the flags that ZooKeeper's JVM gets: in variables such as `JVMFLAGS`, and in scripts such as `java.env`.
//!
//! A script is never run. Its assignments are followed, and the files that it sources are read. A flag is *certain* if it reaches
//! the JVM whichever way the script takes. Every other flag that a script mentions is reported too, as uncertain.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::script::{self, Command, Part};
use super::{Place, Problem, Secret};

/// A flag that keeps the server from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct JavaRestriction {
    /// If the flag names a security file, it restricts nothing unless that file disables algorithms.
    pub(crate) security_file: Option<PathBuf>,
    pub(crate) problem: Problem,
}

/// The variables that the JVM and `zkServer.sh` use. A later one overrides an earlier one.
const VARIABLES: [&str; 5] =
    ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"];
const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// The variables of Debian's service and of Kafka's scripts. Those read none of [`SCRIPTS`].
const OTHER_VARIABLES: [&str; 6] = [
    "JAVA_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];

/// How many scripts are read, and how many characters all their words may have after expansion.
const MAX_SCRIPTS: usize = 64;
const MAX_EXPANDED: usize = 4 << 20;

/// What to do about a line that cannot be read with certainty.
const WRITE_IT_OUT: &str = "a security setting could be missed as a result. Write the flags literally, or move zoo.cfg to a \
                            directory without this script and put the settings in zoo.cfg";

/// The variables and files of the machine.
pub(crate) trait Surroundings {
    fn variable(&self, name: &str) -> Option<String>;
    /// Returns the text of a file, `None` if there is no such file, or why it cannot be read.
    fn read(&self, file: &Path) -> Result<Option<String>, String>;
}

/// The Java properties of a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct JavaFlags {
    /// The uncertain flags, and then the certain ones in the order in which they override each other.
    pub(super) flags: Vec<Flag>,
    pub(super) problems: Vec<Problem>,
    /// The variables and scripts that were read.
    pub(crate) read: Vec<String>,
    /// Those that were seen and could not be read.
    pub(crate) unread: BTreeSet<String>,
}

/// `-Dname=value`.
#[derive(Clone, Debug)]
pub(super) struct Flag {
    pub(super) name: String,
    pub(super) value: Secret,
    pub(super) place: Place,
    pub(super) is_certain: bool,
    /// Whether only a shell knows the value.
    pub(super) is_computed: bool,
}

/// A character of a variable's value, and where it was written.
#[derive(Clone, Debug)]
struct Cell {
    character: char,
    place: Place,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Kind {
    Certain,
    /// It was assigned under a condition.
    Conditional,
    /// It has replaced another value under a condition.
    Alternative,
    /// It stands for a variable that is not set here.
    Unset,
    /// It stands for text that only a shell can compute.
    Computed,
}

impl JavaFlags {
    /// Reads the variables, and the scripts in `dir`, which is the absolute directory of `zoo.cfg`.
    pub(crate) fn find(dir: &Path, surroundings: &dyn Surroundings) -> Self {
        let mut shell = Shell {
            surroundings,
            variables: BTreeMap::new(),
            found: Self::default(),
            mentioned: BTreeMap::new(),
            expanded: 0,
        };
        shell.variables.insert("ZOOCFGDIR".to_owned(), cells("ZOOCFGDIR", &dir.to_string_lossy()));
        for name in OTHER_VARIABLES.into_iter().chain(VARIABLES) {
            let Some(value) = shell.value(name) else { continue };
            shell.found.read.push(name.to_owned());
            shell.mention(&value, true);
        }
        shell.run_if_exists(&dir.join("environment"));
        if dir.starts_with("/etc/zookeeper") {
            shell.run_if_exists(Path::new("/etc/default/zookeeper"));
        }
        let mut certain = shell.certain_flags(&OTHER_VARIABLES);
        for name in SCRIPTS.iter() {
            shell.run_if_exists(&dir.join(name));
        }
        certain.extend(shell.certain_flags(&VARIABLES));
        for flag in &certain {
            shell.mentioned.remove(&flag.identity());
        }
        let uncertain = shell.mentioned.into_values().map(|flag| Flag { is_certain: false, ..flag });
        Self { flags: uncertain.chain(certain).collect(), ..shell.found }
    }

    /// Returns the properties by their names, for `${name}` in a JAAS file.
    pub(super) fn properties(&self) -> BTreeMap<String, Secret> {
        let known = self.flags.iter().filter(|flag| flag.is_certain);
        known.map(|flag| (flag.name.clone(), flag.value.clone())).collect()
    }

    /// Returns the last flag with this name, even if it is uncertain.
    pub(super) fn last(&self, name: &str) -> Option<&Flag> {
        self.flags.iter().rfind(|flag| flag.name == name)
    }
}

/// Returns the file in the value of a security property, which may begin with a second `=`, and may be a URL.
pub(super) fn java_file(value: &str) -> PathBuf {
    value.trim_start_matches('=').trim_start_matches("file:").into()
}

impl Flag {
    fn parse(word: &[Cell]) -> Option<Self> {
        let first = word.first()?;
        let written = text(word);
        // The JVM would get these quotes as a part of the value, but they are rarely meant that way.
        let plain = written.replace(['"', '\''], "");
        let property = plain.strip_prefix("-D")?;
        let (name, value) = property.split_once('=').unwrap_or((property, ""));
        let has_other_values = |cell: &Cell| cell.kind >= Kind::Alternative && cell.kind != first.kind;
        Some(Self {
            name: name.to_owned(),
            value: Secret(value.to_owned()),
            place: first.place.clone(),
            is_certain: plain == written && word.iter().all(|cell| cell.kind == Kind::Certain),
            is_computed: word.iter().any(has_other_values),
        })
    }

    fn identity(&self) -> (Place, String, String) {
        (self.place.clone(), self.name.clone(), self.value.0.clone())
    }
}

/// The state of a shell that would run the scripts.
struct Shell<'a> {
    surroundings: &'a dyn Surroundings,
    variables: BTreeMap<String, Vec<Cell>>,
    found: JavaFlags,
    /// All flags so far, whether or not they reach the JVM.
    mentioned: BTreeMap<(Place, String, String), Flag>,
    expanded: usize,
}

impl Shell<'_> {
    fn value(&self, name: &str) -> Option<Vec<Cell>> {
        self.variables.get(name).cloned().or_else(|| Some(cells(name, &self.surroundings.variable(name)?)))
    }

    fn certain_flags(&self, variables: &[&str]) -> Vec<Flag> {
        let values: Vec<_> = variables.iter().filter_map(|name| self.value(name)).collect();
        let flags = values.iter().flat_map(|value| words(value)).filter_map(Flag::parse);
        flags.filter(|flag| flag.is_certain).collect()
    }

    fn refuse(&mut self, place: &Place, error: impl Into<String>) {
        let file = Arc::clone(&place.file);
        let line = Some(place.line);
        let problem =
            Problem { file, line, setting: None, error: error.into(), fix: WRITE_IT_OUT.to_owned() };
        if self.found.unread.insert(place.to_string()) {
            self.found.problems.push(problem);
        }
    }

    fn run_if_exists(&mut self, file: &Path) {
        match self.surroundings.read(file) {
            Ok(Some(text)) => self.run(file, &text, false),
            Ok(None) => {}
            Err(cause) => {
                let name: Arc<str> = file.to_string_lossy().into();
                self.found.unread.insert(name.to_string());
                self.found.problems.push(Problem::missing(&name, cause, WRITE_IT_OUT));
            }
        }
    }

    fn run(&mut self, file: &Path, text: &str, is_conditional: bool) {
        let name: Arc<str> = file.to_string_lossy().into();
        self.found.read.push(name.to_string());
        let at = |line| Place { file: Arc::clone(&name), line };
        match script::commands(text) {
            Ok(commands) => {
                for command in commands {
                    let place = at(command.line);
                    let is_conditional = is_conditional || command.is_conditional;
                    self.execute(&Command { is_conditional, ..command }, &place);
                    if self.expanded > MAX_EXPANDED {
                        return self
                            .refuse(&place, "the variables of the scripts grow beyond the limit of 4 MiB");
                    }
                }
            }
            Err(line) => self.refuse(&at(line), "a quote or a bracket is not closed"),
        }
    }

    fn execute(&mut self, command: &Command, place: &Place) {
        let words = &command.words[..];
        let first = words.first().map(|word| script::literal(word)).unwrap_or_default();
        let rest = words.get(1..).unwrap_or_default();
        match (&*first, rest) {
            ("." | "source", [file, ..]) => return self.source(file, place, command.is_conditional),
            ("eval", _) => {
                return self.refuse(place, "quorate does not run scripts, so it cannot evaluate `eval`");
            }
            ("unset", names) => {
                for name in names {
                    self.assign(&script::literal(name), &[], place, command.is_conditional);
                }
                return;
            }
            _ => {}
        }
        let is_declaration = ["export", "declare", "readonly", "typeset", "local"].contains(&&*first);
        // An assignment in front of a command applies to that command alone.
        let is_lasting = is_declaration || words.iter().all(|word| assignment(word, place).is_some());
        for word in words {
            match assignment(word, place) {
                Some((name, value)) => {
                    self.assign(&name, &value, place, command.is_conditional || !is_lasting)
                }
                None => {
                    let value = self.expand(word, place, Kind::Conditional, "");
                    self.mention(&value, false);
                }
            }
        }
    }

    fn assign(&mut self, name: &str, parts: &[Part], place: &Place, is_conditional: bool) {
        let old = self.value(name).unwrap_or_default();
        let extends =
            parts.iter().any(|part| matches!(part, Part::Variable { name: used, .. } if used == name));
        let kind = match (is_conditional, extends || old.is_empty()) {
            (false, _) => Kind::Certain,
            (true, true) => Kind::Conditional,
            (true, false) => Kind::Alternative,
        };
        let mut value = self.expand(parts, place, kind, name);
        if kind == Kind::Alternative {
            value.extend(
                old.into_iter()
                    .find(|cell| cell.kind == Kind::Computed)
                    .into_iter()
                    .flat_map(|cell| [Cell { character: ' ', ..cell.clone() }, cell]),
            );
        }
        if !name.contains("CLIENT_JVMFLAGS") {
            self.mention(&value, is_for_jvm(name));
        }
        self.variables.insert(name.to_owned(), value);
    }

    /// Returns the value of a word. All of it is at most as certain as `kind`, apart from the old value of `assigned`.
    fn expand(&mut self, parts: &[Part], place: &Place, kind: Kind, assigned: &str) -> Vec<Cell> {
        let cell = |character, line: &usize, kind| Cell {
            character,
            place: Place { file: Arc::clone(&place.file), line: *line },
            kind,
        };
        let mut cells = Vec::new();
        for part in parts {
            let before = cells.len();
            match part {
                _ if self.expanded > MAX_EXPANDED => break,
                Part::Character(character, line) => cells.push(cell(*character, line, kind)),
                Part::Computed(line) => cells.push(cell('$', line, Kind::Computed)),
                Part::Variable { name, default, line } => match self.value(name) {
                    value if !default.is_empty() && value.as_ref().is_none_or(Vec::is_empty) => {
                        cells.extend(self.expand(default, place, kind, assigned));
                    }
                    Some(value) if name == assigned => cells.extend(value),
                    Some(value) => {
                        cells.extend(value.into_iter().map(|old| Cell { kind: old.kind.max(kind), ..old }));
                    }
                    None if name == assigned || is_for_jvm(name) => {}
                    None => {
                        if is_for_jvm(assigned) {
                            self.found
                                .unread
                                .insert(format!("{name} (it is not set here, and is treated as empty)"));
                        }
                        cells.push(cell('$', line, Kind::Unset));
                    }
                },
            }
            self.expanded += cells.len() - before;
        }
        cells
    }

    /// Records the flags in a value. If the value reaches the JVM, refuses the words that could be any flag.
    fn mention(&mut self, value: &[Cell], reaches_jvm: bool) {
        for word in words(value) {
            let text = text(word);
            let name_len = text.chars().position(|character| character == '=').unwrap_or(word.len());
            let is_open =
                text.starts_with("-D") || word.first().is_some_and(|cell| cell.kind == Kind::Computed);
            let computed = word.iter().take(name_len).find(|cell| is_open && cell.kind == Kind::Computed);
            let is_file =
                ["@", "-XX:Flags=", "-XX:VMOptionsFile="].iter().any(|start| text.starts_with(start));
            match (computed, word.first()) {
                (Some(cell), _) if reaches_jvm => self
                    .refuse(&cell.place, "quorate cannot determine these flags without running the script"),
                (_, Some(cell)) if reaches_jvm && is_file => {
                    self.refuse(&cell.place, "quorate does not read JVM options files");
                }
                _ => self.mentioned.extend(Flag::parse(word).map(|flag| (flag.identity(), flag))),
            }
        }
    }

    fn source(&mut self, word: &[Part], place: &Place, is_conditional: bool) {
        let name = self.expand(word, place, Kind::Certain, "");
        let file = PathBuf::from(text(&name));
        if name.iter().any(|cell| cell.kind >= Kind::Alternative) || file.is_relative() {
            return self.refuse(
                place,
                "quorate cannot determine which file this line sources without running the script",
            );
        }
        match self.surroundings.read(&file) {
            Ok(Some(_)) if self.found.read.len() >= MAX_SCRIPTS => {
                self.refuse(place, format!("more than {MAX_SCRIPTS} scripts are sourced"));
            }
            Ok(Some(text)) => self.run(&file, &text, is_conditional),
            // The condition is usually that the file exists.
            Ok(None) if is_conditional => {}
            Ok(None) => {
                self.refuse(place, format!("this line sources {}, which does not exist", file.display()))
            }
            Err(cause) => self.refuse(place, cause),
        }
    }
}

fn is_for_jvm(variable: &str) -> bool {
    VARIABLES.contains(&variable) || OTHER_VARIABLES.contains(&variable)
}

/// Splits `NAME=value`. `NAME+=value` is the same as `NAME=${NAME}value`.
fn assignment(word: &[Part], place: &Place) -> Option<(String, Vec<Part>)> {
    let literal = script::literal(word);
    let (written, _) = literal.split_once('=')?;
    let name = written.trim_suffix('+');
    if name.is_empty() || !name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_')
    {
        return None;
    }
    let old = Part::Variable { name: name.to_owned(), default: Vec::new(), line: place.line };
    let value = word.iter().skip(written.len() + 1).cloned();
    Some((name.to_owned(), (name != written).then_some(old).into_iter().chain(value).collect()))
}

fn cells(variable: &str, value: &str) -> Vec<Cell> {
    let place = Place { file: variable.into(), line: 1 };
    value.chars().map(|character| Cell { character, place: place.clone(), kind: Kind::Certain }).collect()
}

/// Splits a value as a shell does. A variable that is not set adds no word.
fn words(value: &[Cell]) -> impl Iterator<Item = &[Cell]> {
    let words = value.split(|cell| cell.character.is_whitespace());
    words.filter_map(|word| word.get(word.iter().position(|cell| cell.kind != Kind::Unset)?..))
}

fn text(cells: &[Cell]) -> String {
    cells.iter().map(|cell| cell.character).collect()
}
