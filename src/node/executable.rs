//! Tells builds of the host's program apart.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::LazyLock;

use crate::types::hash::xxh3_seeded;

/// How many bytes are hashed. The start of an executable has the linker's id of the build, and the sizes of all its parts.
const HASHED_LEN: u64 = 1 << 20;

/// Returns a hash of the running executable, or `None` if it cannot be read.
pub(super) fn hash() -> Option<u64> {
    static HASH: LazyLock<Option<u64>> = LazyLock::new(|| read_hash().ok());
    *HASH
}

fn read_hash() -> io::Result<u64> {
    // On Linux, this is the running file even if a deployment has replaced it.
    let file = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let len = file.metadata()?.len();
    let mut start = Vec::new();
    file.take(HASHED_LEN).read_to_end(&mut start)?;
    Ok(xxh3_seeded(len, &start))
}
