use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use sha1::{Digest as _, Sha1};

use super::Identity;

/// A user name and a password, in the form `user:password`. They prove an identity of the scheme `digest`.
///
/// Debug output hides the password.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Credentials(Arc<str>);

impl Credentials {
    /// The length in bytes above which a server refuses credentials. The limit is needed because the server hashes
    /// credentials, and any client may send them.
    pub const MAX_LEN: usize = 4 << 10;

    /// Creates credentials from text of the form `user:password`.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_too_long(&self) -> bool {
        self.0.len() > Self::MAX_LEN
    }

    /// Returns the identity that the credentials prove.
    #[must_use]
    pub fn identity(&self) -> Identity {
        digest_identity(&self.0)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Text without a colon may be a bare password, so it is not printed.
        write!(f, "Credentials({:?})", self.0.split_once(':').map_or_default(|(user, _)| user))
    }
}

/// Returns the identity that the credentials `user:password` prove, in the format of ZooKeeper's `digest` scheme:
/// `digest:user:base64(sha1("user:password"))`. The user is everything before the first colon.
///
/// ```
/// let identity = quorate::client::digest_identity("super:test");
/// assert_eq!(&*identity.id, "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
/// ```
#[must_use]
pub fn digest_identity(credentials: &str) -> Identity {
    let user = credentials.split_once(':').map_or(credentials, |(user, _)| user);
    let hash = STANDARD.encode(Sha1::digest(credentials.as_bytes()));
    Identity::new("digest", &format!("{user}:{hash}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_shows_only_the_user() {
        assert_eq!(format!("{:?}", Credentials::new("ann:secret")), r#"Credentials("ann")"#);
        assert_eq!(format!("{:?}", Credentials::new("secret")), r#"Credentials("")"#);
    }
}
