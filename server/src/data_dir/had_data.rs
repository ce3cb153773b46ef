//! The file which records that a server has had data.

use std::path::Path;

use crate::config::HAD_DATA;

/// Writes the marker file `HAD_DATA`. The marker matters only if the data is lost later, so a failure does not keep the server
/// from starting.
pub(crate) fn write_had_data(data_dir: &Path) {
    let file = data_dir.join(HAD_DATA);
    let text = "This server has had data. If the data is lost, the server does not vote until it has received the data from other \
                servers. To start a new, empty ensemble instead, create a file named initialize beside this one, on every server.\n";
    if !file.exists()
        && let Err(error) = std::fs::write(&file, text)
    {
        tracing::warn!(
            "the marker file {} could not be written: {error}. Without it the server cannot detect that its data was lost, so if \
             that happens, set db.autocreate=false before you restart it",
            file.display()
        );
    }
}
