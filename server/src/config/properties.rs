use std::fmt;
use std::sync::Arc;

/// A position in a file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Place {
    /// The path of the file, as the user wrote it.
    pub file: Arc<str>,
    /// The line number, starting at 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// One setting of a file. Key and value are trimmed, as in ZooKeeper.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value. It may be empty.
    pub value: String,
    /// Where the setting begins.
    pub place: Place,
}

impl Entry {
    /// Returns whether the file has bytes here that are not text. A key with NUL or a byte order mark comes from appending text in a
    /// different encoding, and would be ignored as unknown.
    pub(super) fn is_undecodable(&self) -> bool {
        self.key.contains([char::REPLACEMENT_CHARACTER, '\0', '\u{feff}'])
            || self.value.contains(char::REPLACEMENT_CHARACTER)
    }

    /// Returns `key=value` for a message: without a secret, and without characters that could control a terminal.
    pub(super) fn shown(&self) -> String {
        // In UTF-16, a NUL follows each letter.
        let key = self.key.to_ascii_lowercase().replace('\0', "");
        let is_secret = ["password", "superdigest", "admin.users"].iter().any(|word| key.contains(word))
            && !key.ends_with("path");
        printable(&format!("{}={}", self.key, if is_secret { "…" } else { &self.value }))
    }
}

/// Returns the start of a text from a file, with its control characters replaced.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .take(1_000)
        .map(|character| if character.is_control() { '\u{fffd}' } else { character })
        .collect()
}

/// A file of Java properties, the format of a `zoo.cfg` (see `java.util.Properties.load`).
///
/// Comments begin with `#` or `!`. Key and value are separated by `=`, `:` or white space. A line that ends with an odd
/// number of backslashes continues in the next one. `\t \n \r \f \uXXXX` are escapes; any other character after a
/// backslash stands for itself. Any text is a valid properties file, so parsing cannot fail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Properties {
    entries: Vec<Entry>,
}

impl Properties {
    /// Parses the `text` of a file. The name `file` is used in messages.
    #[must_use]
    pub fn parse(file: &str, text: &str) -> Self {
        let file: Arc<str> = file.into();
        let entries = logical_lines(text)
            .filter_map(|(line, text)| {
                let (key, value) = split(&text);
                let key = unescape(key);
                let value = unescape(value);
                let place = Place { file: Arc::clone(&file), line };
                let key = key.trim().to_owned();
                let value = value.trim().to_owned();
                (!key.is_empty()).then_some(Entry { key, value, place })
            })
            .collect();
        Self { entries }
    }

    /// Returns the settings in the order of the file. A key that is written twice appears twice.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }
}

/// Returns the logical lines, each with the number of its first line. Comments and blank lines are left out; continued lines are
/// joined.
fn logical_lines(text: &str) -> impl Iterator<Item = (usize, String)> {
    let mut lines = (1..).zip(
        text.replace("\r\n", "\n").replace('\r', "\n").split('\n').map(str::to_owned).collect::<Vec<_>>(),
    );
    std::iter::from_fn(move || {
        loop {
            let (number, line) = lines.next()?;
            let mut line = line.trim_start_matches(is_blank).to_owned();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            while is_continued(&line) {
                line.pop();
                let Some((_, next)) = lines.next() else { break };
                line.push_str(next.trim_start_matches(is_blank));
            }
            return Some((number, line));
        }
    })
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\x0c')
}

fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into key and value. The key ends at the first `=`, `:` or blank that is not escaped; one `=` or `:` and the blanks
/// around it are the separator.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|character| {
        let ends = !escaped && (is_blank(character) || matches!(character, '=' | ':'));
        escaped = !escaped && character == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    let rest = rest.trim_prefix(['=', ':']);
    (key, rest.trim_start_matches(is_blank))
}

fn unescape(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut units: Vec<u16> = Vec::new();
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        if character != '\\' {
            flush(&mut units, &mut plain);
            plain.push(character);
            continue;
        }
        let Some(escape) = rest.next() else { break };
        if escape == 'u' {
            let digits: String = rest.clone().take(4).collect();
            if let (4, Ok(unit)) = (digits.len(), u16::from_str_radix(&digits, 16)) {
                // Characters outside the Basic Multilingual Plane are written as two UTF-16 code units.
                units.push(unit);
                rest = rest.as_str().get(4..).unwrap_or_default().chars();
                continue;
            }
        }
        flush(&mut units, &mut plain);
        plain.push(match escape {
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'f' => '\x0c',
            other => other,
        });
    }
    flush(&mut units, &mut plain);
    plain
}

fn flush(units: &mut Vec<u16>, plain: &mut String) {
    plain.push_str(&String::from_utf16_lossy(units));
    units.clear();
}

/// Parses `true`, `yes`, `false` or `no`, in upper or lower case. ZooKeeper accepts either `true`/`false` or `yes`/`no`,
/// depending on the key.
pub(super) fn parse_flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "yes" => Some(true),
        "false" | "no" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<(usize, String, String)> {
        let properties = Properties::parse("zoo.cfg", text);
        properties.entries().iter().map(|e| (e.place.line, e.key.clone(), e.value.clone())).collect()
    }

    #[test]
    fn all_notations_are_parsed_as_java_parses_them() {
        for (text, key, value) in [
            ("tickTime=2000", "tickTime", "2000"),
            ("tickTime = 2000  ", "tickTime", "2000"),
            ("  tickTime:2000", "tickTime", "2000"),
            ("tickTime 2000", "tickTime", "2000"),
            ("tickTime\t=\t2000", "tickTime", "2000"),
            ("server.1=a:2888:3888;2181", "server.1", "a:2888:3888;2181"),
            ("server.1:a:2888:3888", "server.1", "a:2888:3888"),
            ("k==v", "k", "=v"),
            ("k =: v", "k", ": v"),
            ("k", "k", ""),
            ("k=", "k", ""),
            ("a\\=b=c", "a=b", "c"),
            ("a\\ b c", "a b", "c"),
            ("dir=C:\\\\data", "dir", "C:\\data"),
            ("dir=C:\\data", "dir", "C:data"),
            ("k=\\u00e4\\ud83d\\ude00", "k", "ä😀"),
            ("k=\\u00", "k", "u00"),
            ("k=a\\\n   b", "k", "ab"),
            ("k=a\\\\", "k", "a\\"),
            ("k=a \\\r\n  b", "k", "a b"),
            ("k=v # no comment", "k", "v # no comment"),
            ("k=a\\", "k", "a"),
        ] {
            assert_eq!(read(text), [(1, key.to_owned(), value.to_owned())], "{text:?}");
        }
    }

    #[test]
    fn comments_and_blank_lines_are_skipped_but_counted() {
        let text = "# one\n\n! three\n  # four\na=1\nb=2\\\n# not a comment\n c=3\n";
        let c = (8, "c".to_owned(), "3".to_owned());
        assert_eq!(
            read(text),
            [(5, "a".to_owned(), "1".to_owned()), (6, "b".to_owned(), "2# not a comment".to_owned()), c]
        );
    }

    #[test]
    fn malformed_text_does_not_panic() {
        for text in ["\\", "\\u", "\\uzzzz", "=\\\n\\", "\\u12ä4", "a\\\n", "\r\r", "ä\\", "=", ":::"] {
            let _ = read(text);
        }
    }
}
