//! Parses the lists in this folder, such as `scenarios.txt`.

use crate::repository::read;

/// A paragraph of a list: a title, then lines of the form `key: value`, and remarks that begin with `#`.
pub(crate) struct Entry {
    pub(crate) text: String,
}

impl Entry {
    /// Returns the title up to its colon.
    pub(crate) fn name(&self) -> &str {
        self.text.split([':', '\n']).next().unwrap()
    }

    /// Returns the values of all lines with this key.
    pub(crate) fn values(&self, key: &str) -> Vec<&str> {
        self.text.lines().filter_map(|line| line.trim().strip_prefix(key)?.strip_prefix(": ")).collect()
    }
}

pub(crate) fn entries(path: &str) -> Vec<Entry> {
    let text = read(path);
    text.split("\n\n").filter(|text| !text.starts_with('#')).map(|text| Entry { text: text.into() }).collect()
}
