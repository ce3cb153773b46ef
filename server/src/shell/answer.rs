use std::fmt::{Arguments, Display};
use std::io::{self, Write};

use jiff::tz::TimeZone;
use quorate::{Acl, Stat};
use serde_json::{Map, Value, json};

use super::client::Event;
use super::error::CommandError;
use super::output::{print_acl, print_data, print_list, print_stat};
use crate::json;

/// How the shell prints answers and events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Style {
    /// As zkCli does.
    ZkCli,
    /// Without decoration: a list has one item per line, data is printed raw, and connection events are omitted.
    Quiet,
    /// One JSON document per command and event, each on one line.
    Json,
}

impl Style {
    /// Returns the text for an event. It is empty if the style does not show this event.
    pub(super) fn event(self, event: &Event) -> String {
        match (self, event) {
            (Self::ZkCli, event) => format!("\nWATCHER::\n\n{event}\n"),
            (_, Event::Connection(_)) => String::new(),
            (Self::Quiet, event) => format!("{event}\n"),
            (Self::Json, Event::Watch { kind, path }) => {
                format!("{}\n", json!({"event": kind.to_string(), "path": path.as_str()}))
            }
        }
    }
}

/// The answer of one command.
///
/// With [`Style::Json`], the methods add fields to a document. Any text that the command writes becomes the field `output`.
pub(super) struct Answer<'a> {
    style: Style,
    zone: TimeZone,
    out: &'a mut dyn Write,
    fields: Map<String, Value>,
    /// The text for the field `output`.
    text: Vec<u8>,
}

impl<'a> Answer<'a> {
    /// Creates an answer that is written to `out`, with dates in the time zone `zone`.
    pub(super) fn new(style: Style, zone: TimeZone, out: &'a mut dyn Write) -> Self {
        Self { style, zone, out, fields: Map::new(), text: Vec::new() }
    }

    pub(super) fn style(&self) -> Style {
        self.style
    }

    /// Adds a field to the JSON document. In the other styles, does nothing and returns `false`.
    pub(super) fn add_field(&mut self, key: &str, value: impl FnOnce() -> Value) -> bool {
        let is_json = self.style == Style::Json;
        if is_json {
            self.fields.insert(key.to_owned(), value());
        }
        is_json
    }

    pub(super) fn stat(&mut self, stat: &Stat) -> io::Result<()> {
        if self.add_field("stat", || json::stat(stat)) {
            Ok(())
        } else {
            print_stat(self.out, stat, &self.zone)
        }
    }

    pub(super) fn acl(&mut self, acl: &Acl) -> io::Result<()> {
        if self.add_field("acl", || json::acl(acl)) { Ok(()) } else { print_acl(self.out, acl) }
    }

    /// Sets the JSON field `key`. The other styles print the value as a line.
    pub(super) fn value(&mut self, key: &str, value: impl Into<Value> + Display) -> io::Result<()> {
        if self.style != Style::Json {
            return writeln!(self.out, "{value}");
        }
        self.fields.insert(key.to_owned(), value.into());
        Ok(())
    }

    /// Adds the data of a node. In JSON, data that is not UTF-8 is hex-encoded in the field `hex`.
    pub(super) fn data(&mut self, data: Option<&[u8]>) -> io::Result<()> {
        match self.style {
            Style::ZkCli => print_data(self.out, data),
            Style::Quiet => {
                self.out.write_all(data.unwrap_or_default())?;
                writeln!(self.out)
            }
            Style::Json => {
                match data.map(std::str::from_utf8) {
                    Some(Err(_)) => self.add_field("hex", || data.map(hex::encode).into()),
                    text => self.add_field("data", || text.and_then(Result::ok).into()),
                };
                Ok(())
            }
        }
    }

    pub(super) fn list<T: AsRef<str>>(&mut self, key: &str, items: &[T]) -> io::Result<()> {
        match self.style {
            Style::ZkCli => print_list(self.out, items),
            Style::Quiet => items.iter().try_for_each(|item| writeln!(self.out, "{}", item.as_ref())),
            Style::Json => {
                self.add_field(key, || items.iter().map(AsRef::as_ref).collect());
                Ok(())
            }
        }
    }

    /// Adds an item to the JSON array `key`. The other styles print the item at once, as a line.
    pub(super) fn item(&mut self, key: &str, item: &str) -> io::Result<()> {
        if self.style != Style::Json {
            return writeln!(self.out, "{item}");
        }
        if let Some(list) = self.fields.entry(key).or_insert_with(|| json!([])).as_array_mut() {
            list.push(item.into());
        }
        Ok(())
    }

    /// Writes the JSON document if the style is `Style::Json`.
    pub(super) fn finish(mut self) -> io::Result<()> {
        if self.style != Style::Json {
            return Ok(());
        }
        if !self.text.is_empty() {
            let text = String::from_utf8_lossy(&self.text).trim_end().to_owned();
            self.fields.insert("output".to_owned(), text.into());
        }
        print_document(self.out, &Value::Object(self.fields))
    }
}

impl Write for Answer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.style == Style::Json { self.text.write(bytes) } else { self.out.write(bytes) }
    }

    /// Forwards to `out.write_fmt`. The default method would write the text in several pieces, even if `out` can write
    /// it all at once.
    fn write_fmt(&mut self, text: Arguments<'_>) -> io::Result<()> {
        if self.style == Style::Json { self.text.write_fmt(text) } else { self.out.write_fmt(text) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Prints the document for a command that failed.
pub(super) fn print_error(out: &mut dyn Write, error: &CommandError) -> io::Result<()> {
    let code = if let CommandError::Refused { code, .. } = error { Some(code.0) } else { None };
    print_document(out, &json!({"error": error.to_string(), "code": code}))
}

/// Writes a document with a single call, because another thread may print an event at the same time.
fn print_document(out: &mut dyn Write, document: &Value) -> io::Result<()> {
    out.write_all(format!("{document}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::client::KeeperCode;

    fn printed(style: Style, fill: impl Fn(&mut Answer<'_>) -> io::Result<()>) -> String {
        let mut out = Vec::new();
        let mut answer = Answer::new(style, TimeZone::UTC, &mut out);
        fill(&mut answer).unwrap();
        answer.finish().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn quiet_answer_has_no_decoration() {
        assert_eq!(printed(Style::Quiet, |answer| answer.list("children", &["a b", "c"])), "a b\nc\n");
        assert_eq!(printed(Style::Quiet, |answer| answer.list("children", &[""; 0])), "");
        assert_eq!(printed(Style::Quiet, |answer| answer.data(None)), "\n");
    }

    #[test]
    fn json_answer_is_one_document_even_if_it_is_empty() {
        assert_eq!(printed(Style::Json, |_| Ok(())), "{}\n");
        assert_eq!(printed(Style::Json, |answer| writeln!(answer, "a\nb")), "{\"output\":\"a\\nb\"}\n");
        assert_eq!(printed(Style::Json, |answer| answer.data(Some(b"x\"y"))), "{\"data\":\"x\\\"y\"}\n");
        assert_eq!(printed(Style::Json, |answer| answer.data(None)), "{\"data\":null}\n");
        assert_eq!(printed(Style::Json, |answer| answer.data(Some(&[0xff, 1]))), "{\"hex\":\"ff01\"}\n");
        let paths =
            |answer: &mut Answer<'_>| ["/a", "/b"].iter().try_for_each(|path| answer.item("paths", path));
        assert_eq!(printed(Style::Json, paths), "{\"paths\":[\"/a\",\"/b\"]}\n");
        let mut out = Vec::new();
        let error = CommandError::Refused { code: KeeperCode::NO_NODE, path: Some("/x".to_owned()) };
        print_error(&mut out, &error).unwrap();
        assert_eq!(
            serde_json::from_slice::<Value>(&out).unwrap(),
            json!({"error": "Node does not exist: /x", "code": -101})
        );
    }
}
