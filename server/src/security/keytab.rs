use std::path::PathBuf;

use crate::error::RunError;

/// The keytab of a server.
pub(crate) struct Keytab {
    pub(crate) file: PathBuf,
    /// Reads the file again. On error, the old keys stay in use.
    pub(crate) reload: Box<dyn Fn() -> Result<(), RunError> + Send>,
}
