use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a string is not a valid znode path. The request is refused with
/// [`BadArguments`](crate::ErrorCode::BadArguments); nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum PathError {
    /// The path is empty.
    #[error("the path is empty; the root is \"/\"")]
    Empty,
    /// The path does not start with `/`.
    #[error("the path does not start with '/'")]
    Relative,
    /// The path ends with `/` and is not the root.
    #[error("the path ends with '/'; remove the last slash")]
    TrailingSlash,
    /// The path contains `//`.
    #[error("the path has an empty element (\"//\") at byte {0}")]
    EmptyElement(usize),
    /// The path has `.` or `..` as an element. There are no relative paths.
    #[error("the path has a '.' or '..' element at byte {0}")]
    RelativeElement(usize),
    /// The path contains a character that ZooKeeper forbids: a control character, a surrogate, a private-use character,
    /// or any character from U+FFF0 on.
    #[error("the character {character:?} at byte {at} is not allowed in a path")]
    ForbiddenCharacter {
        /// The character.
        character: char,
        /// The offset of the character in the path, in bytes.
        at: usize,
    },
}

/// The path of a znode: absolute, valid by ZooKeeper's rules, and cheap to clone.
///
/// ```
/// use quorate::ZnodePath;
///
/// let path = ZnodePath::parse("/locks/n-0000000001")?;
/// assert_eq!(path.name(), "n-0000000001");
/// assert_eq!(path.parent().unwrap().as_str(), "/locks");
/// assert!(ZnodePath::parse("/locks//n").is_err());
/// # Ok::<(), quorate::PathError>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ZnodePath(Arc<str>);

impl ZnodePath {
    /// Returns the root of the tree, `/`.
    #[must_use]
    pub fn root() -> Self {
        Self(Arc::from("/"))
    }

    /// Parses `path`.
    ///
    /// # Errors
    ///
    /// Returns the first of ZooKeeper's rules that the path breaks.
    pub fn parse(path: impl AsRef<str>) -> Result<Self, PathError> {
        let path = path.as_ref();
        validate(path)?;
        Ok(Self(Arc::from(path)))
    }

    /// Returns the path as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is the root, `/`.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.0.len() == 1
    }

    /// Returns the last element, or an empty string for the root.
    #[must_use]
    pub fn name(&self) -> &str {
        self.0.rsplit_once('/').map_or_default(|(_, name)| name)
    }

    /// Returns the path of the parent, or `None` for the root.
    #[must_use]
    pub fn parent(&self) -> Option<Self> {
        self.parent_str().map(|parent| Self(Arc::from(parent)))
    }

    /// Returns the path of the parent as text, or `None` for the root.
    #[doc(hidden)]
    #[must_use]
    pub fn parent_str(&self) -> Option<&str> {
        if self.is_root() { None } else { parent_of(&self.0) }
    }

    /// Appends `name` to this path: one element, or several with slashes between them.
    ///
    /// ```
    /// use quorate::ZnodePath;
    ///
    /// let locks = ZnodePath::root().join("locks")?;
    /// assert_eq!(locks.join("build/n-0000000001")?.as_str(), "/locks/build/n-0000000001");
    /// assert!(locks.join("/n").is_err());
    /// assert!(locks.join("../n").is_err());
    /// # Ok::<(), quorate::PathError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Returns the first of ZooKeeper's rules that the whole path breaks.
    pub fn join(&self, name: &str) -> Result<Self, PathError> {
        let parent = if self.is_root() { "" } else { self.as_str() };
        Self::parse(format!("{parent}/{name}"))
    }

    /// Returns the path of the child `name`, which must be an element of a valid path.
    pub(crate) fn child(&self, name: &str) -> Self {
        let parent = if self.is_root() { "" } else { self.as_str() };
        let path = Self(format!("{parent}/{name}").into());
        debug_assert!(validate(path.as_str()).is_ok(), "{path}");
        path
    }

    /// Returns the elements from the root down. The root itself has none.
    pub fn elements(&self) -> impl Iterator<Item = &str> {
        self.0.split('/').filter(|element| !element.is_empty())
    }

    /// Returns how many levels this path is below `ancestor`.
    pub(crate) fn levels_below(&self, ancestor: &Self) -> usize {
        self.elements().skip(ancestor.elements().count()).count()
    }

    /// Returns whether this path is `ancestor` or a descendant of it.
    #[must_use]
    pub fn is_within(&self, ancestor: &str) -> bool {
        ancestor == "/"
            || self.0.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl fmt::Display for ZnodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ZnodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl AsRef<str> for ZnodePath {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for ZnodePath {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for ZnodePath {
    type Err = PathError;

    fn from_str(path: &str) -> Result<Self, PathError> {
        Self::parse(path)
    }
}

impl Serialize for ZnodePath {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// Validates the decoded path, so that an invalid path from a peer or a file never reaches the tree.
impl<'de> Deserialize<'de> for ZnodePath {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let path = deserializer.deserialize_str(PathVisitor)?;
        validate(&path).map_err(serde::de::Error::custom)?;
        Ok(Self(path))
    }
}

/// Decodes a string with a single allocation.
struct PathVisitor;

impl serde::de::Visitor<'_> for PathVisitor {
    type Value = Arc<str>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a path")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Arc<str>, E> {
        Ok(Arc::from(text))
    }
}

/// A path as a client sent it, not validated yet.
///
/// It stays unparsed until it reaches the tree, because ZooKeeper validates late: a create below a missing parent is
/// `NoNode` even if the name itself is invalid, and the prefix of a sequential node (`/locks/`) is only complete after
/// its sequence number was appended.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct RequestPath(Arc<str>);

impl RequestPath {
    /// Returns the path as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the path of the parent: the text before the last slash. `None` if there is no slash.
    #[doc(hidden)]
    #[must_use]
    pub fn parent_str(&self) -> Option<&str> {
        parent_of(&self.0)
    }

    /// Validates the path.
    ///
    /// # Errors
    ///
    /// Returns the first of ZooKeeper's rules that the path breaks.
    pub fn parse(&self) -> Result<ZnodePath, PathError> {
        validate(&self.0)?;
        Ok(ZnodePath(Arc::clone(&self.0)))
    }
}

impl<'de> Deserialize<'de> for RequestPath {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(PathVisitor).map(Self)
    }
}

impl From<&str> for RequestPath {
    fn from(path: &str) -> Self {
        Self(Arc::from(path))
    }
}

impl From<String> for RequestPath {
    fn from(path: String) -> Self {
        Self(Arc::from(path))
    }
}

impl From<&String> for RequestPath {
    fn from(path: &String) -> Self {
        Self(Arc::from(path.as_str()))
    }
}

impl From<ZnodePath> for RequestPath {
    fn from(path: ZnodePath) -> Self {
        Self(path.0)
    }
}

impl From<&ZnodePath> for RequestPath {
    fn from(path: &ZnodePath) -> Self {
        Self(Arc::clone(&path.0))
    }
}

impl Borrow<str> for RequestPath {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RequestPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for RequestPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

fn parent_of(path: &str) -> Option<&str> {
    let (parent, _) = path.rsplit_once('/')?;
    Some(if parent.is_empty() { "/" } else { parent })
}

fn validate(path: &str) -> Result<(), PathError> {
    if is_plain(path.as_bytes()) { Ok(()) } else { find_error(path) }
}

/// Returns whether the path is valid in the way that most are: it is printable ASCII, and no element is empty or starts with a dot.
/// Any other path needs [`find_error`].
fn is_plain(path: &[u8]) -> bool {
    let [b'/', rest @ ..] = path else { return false };
    // Without branches, so that the compiler checks many bytes at once.
    let fits = |(before, byte): (&u8, &u8)| {
        matches!(byte, b' '..=b'~') & !((*before == b'/') & matches!(byte, b'/' | b'.'))
    };
    rest.last() != Some(&b'/') && path.iter().zip(rest).fold(true, |all, pair| all & fits(pair))
}

/// Checks every rule and reports the first that the path breaks.
fn find_error(path: &str) -> Result<(), PathError> {
    if path.is_empty() {
        return Err(PathError::Empty);
    }
    let Some(rest) = path.strip_prefix('/') else {
        return Err(PathError::Relative);
    };
    if rest.is_empty() {
        return Ok(());
    }
    if rest.ends_with('/') {
        return Err(PathError::TrailingSlash);
    }
    let mut at = 1;
    for element in rest.split('/') {
        match element {
            "" => return Err(PathError::EmptyElement(at)),
            "." | ".." => return Err(PathError::RelativeElement(at)),
            _ => {}
        }
        if let Some((offset, character)) = element.char_indices().find(|(_, c)| is_forbidden(*c)) {
            return Err(PathError::ForbiddenCharacter { character, at: at + offset });
        }
        at += element.len() + 1;
    }
    Ok(())
}

fn is_forbidden(character: char) -> bool {
    matches!(character,
        '\u{0}'..='\u{1f}'
        | '\u{7f}'..='\u{9f}'
        | '\u{e000}'..='\u{f8ff}'
        | '\u{fff0}'..='\u{ffff}'
        | '\u{10000}'..)
}

/// Returns `path` and its ancestors, up to the root.
pub(crate) fn self_and_ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| match path.rsplit_once('/') {
        _ if *path == "/" => None,
        Some(("", _)) => Some("/"),
        Some((parent, _)) => Some(parent),
        None => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_the_rules_of_zookeeper() {
        for good in ["/", "/a", "/a..b", "/...", "/a/b/c", "/a b", "/ü/漢"] {
            assert!(ZnodePath::parse(good).is_ok(), "{good:?}");
        }
        for bad in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "/a//b",
            "/.",
            "/..",
            "/a/./b",
            "/a/../b",
            "/a/..",
            "/a\u{0}",
            "/\u{1}",
            "/a\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{fffd}",
            "/😀",
        ] {
            assert!(ZnodePath::parse(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn fast_check_agrees_with_the_full_one() {
        let mut paths = vec![String::new()];
        for _ in 0..6 {
            let longer = |path: &String| ["/", ".", "a", "\u{7f}", "ü"].map(|next| format!("{path}{next}"));
            paths = paths.iter().flat_map(longer).chain([String::new()]).collect();
            for path in &paths {
                let plain = path.bytes().all(|byte| (b' '..=b'~').contains(&byte)) && !path.contains("/.");
                assert_eq!(is_plain(path.as_bytes()), plain && find_error(path).is_ok(), "{path:?}");
            }
        }
    }

    #[test]
    fn parents_and_names() {
        let path = ZnodePath::parse("/a/b").unwrap();
        assert_eq!(path.parent().unwrap().as_str(), "/a");
        assert_eq!(path.parent().unwrap().parent().unwrap(), ZnodePath::root());
        assert_eq!(ZnodePath::root().parent(), None);
        assert_eq!(ZnodePath::root().name(), "");
        assert_eq!(RequestPath::from("/locks/").parent_str(), Some("/locks"));
        assert_eq!(RequestPath::from("/x").parent_str(), Some("/"));
        assert_eq!(RequestPath::from("x").parent_str(), None);
    }

    #[test]
    fn within_compares_whole_elements() {
        let path = ZnodePath::parse("/app/x").unwrap();
        assert!(path.is_within("/"));
        assert!(path.is_within("/app"));
        assert!(path.is_within("/app/x"));
        assert!(!path.is_within("/ap"));
        assert!(!path.is_within("/app/x/y"));
    }
}
