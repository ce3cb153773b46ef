//! Lists of operations that must not be nested.
//!
//! A multi contains operations, but no other multi. The types do not prevent such nesting, so bytes from a malicious peer or a
//! damaged file could be nested deeply enough to overflow the decoder's stack. [`flat`] refuses a list that is nested in another.

use std::cell::Cell;

use serde::de::{Deserialize, Deserializer, Error as _};

thread_local! {
    /// Whether this thread is decoding a list. The flag is thread-local because serde offers no context in which to pass it.
    static IN_LIST: Cell<bool> = const { Cell::new(false) };
}

struct ListGuard;

impl ListGuard {
    fn enter() -> Option<Self> {
        // `then_some` would also create a guard for a refused list, and dropping that guard clears the flag.
        (!IN_LIST.replace(true)).then(|| Self)
    }
}

impl Drop for ListGuard {
    fn drop(&mut self) {
        IN_LIST.set(false);
    }
}

/// Decodes a list. Fails if this function is already decoding an enclosing list.
pub(super) fn flat<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    let _guard =
        ListGuard::enter().ok_or_else(|| D::Error::custom("a list of operations is nested in another"))?;
    super::items::counted(deserializer)
}
