use std::borrow::Borrow;
use std::io;

/// The resolved address of an HTTP port. It keeps the name, because a proxy may route by that.
///
/// A [`StreamNetwork`](super::links::StreamNetwork) passes resolved addresses as text, and log messages show that text:
/// `app:80 (10.0.0.1:80, 10.0.0.2:80)`. Only this type writes and reads it.
pub(crate) struct HttpAddress<'a> {
    pub(crate) name: &'a str,
    /// Never empty.
    pub(crate) found: Vec<&'a str>,
}

impl<'a> HttpAddress<'a> {
    /// Returns the text for the addresses of `name`, or an error if there are none.
    pub(super) fn join(name: &str, found: &[impl Borrow<str>]) -> io::Result<String> {
        match found {
            [] => Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address")),
            [only] if only.borrow() == name => Ok(name.to_owned()),
            _ => Ok(format!("{name} ({})", found.join(", "))),
        }
    }

    /// Reads a resolved address of any network. One without a list is both the name and its only address.
    pub(crate) fn parse(resolved: &'a str) -> Self {
        match resolved.split_once(" (") {
            Some((name, list)) => Self { name, found: list.trim_end_matches(')').split(", ").collect() },
            None => Self { name: resolved, found: vec![resolved] },
        }
    }

    /// Returns one text for each address, for a caller that chooses among them.
    pub(crate) fn split(self) -> Vec<String> {
        self.found.chunks(1).flat_map(|one| Self::join(self.name, one)).collect()
    }
}
