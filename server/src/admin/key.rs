use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use quorate::node::entropy;
use subtle::ConstantTimeEq as _;

const NAME: &str = "quorate.key";

/// The secret that authenticates subcommands such as `quorate backup` to the running server.
///
/// The server writes a new key to its data directory at each start. Only the OS user that runs the server can read that file,
/// and that user can read all data anyway.
pub(crate) struct Key(String);

impl Key {
    /// Writes a new key to `data_dir`.
    pub(crate) fn create(data_dir: &Path) -> io::Result<Self> {
        let file = data_dir.join(NAME);
        // Remove the old file first: overwriting it would keep its permissions.
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let key = hex::encode(entropy()?);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(file)?;
        file.write_all(key.as_bytes())?;
        Ok(Self(key))
    }

    /// Reads the key of the server that uses `data_dir`.
    pub(crate) fn read(data_dir: &Path) -> io::Result<Self> {
        fs::read_to_string(data_dir.join(NAME)).map(Self)
    }

    /// Returns the `Authorization` header value for this key: `Bearer <key>`.
    pub(crate) fn authorization(&self) -> String {
        format!("Bearer {}", self.0)
    }

    /// Returns whether this `Authorization` header value matches the key. Compares in constant time.
    pub(crate) fn matches_header(&self, authorization: &str) -> bool {
        self.authorization().as_bytes().ct_eq(authorization.as_bytes()).into()
    }
}
