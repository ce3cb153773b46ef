//! Keeps a copy of the entries that are removed from the log. They may include the last copy of an acknowledged write.

use super::io_error;
use super::log::Log;
use super::record::{Records, put_record};
use super::segment::{SEGMENT_HEADER_LEN, SegmentHeader, SegmentKind, segment_seed};
use crate::storage::StorageError;
use crate::types::Zxid;

use super::index::read_ranges;

/// How many backup files are kept. The oldest files are deleted first.
const MAX_FILES: usize = 8;
/// How many bytes are copied at a time.
const PIECE_LEN: usize = 1 << 20;

const PREFIX: &str = "removed-";

/// Returns the name of the backup file for entries that were removed from the log. The file covers the zxids from `after`
/// (exclusive) to `last` (inclusive).
#[doc(hidden)]
#[must_use]
pub fn removed_entries_file_name(after: Zxid, last: Zxid) -> String {
    format!("{PREFIX}{:016x}-{:016x}", after.as_u64(), last.as_u64())
}

impl Log {
    /// Copies all entries with a zxid greater than `after` to a backup file, and syncs that file. The file has the format of a
    /// log segment, with segment number 0.
    pub(super) fn save_removed(&self, after: Zxid) -> Result<(), StorageError> {
        if after >= self.tip {
            return Ok(());
        }
        let name = removed_entries_file_name(after, self.tip);
        let to_error = io_error(|| format!("saving removed entries in {}", self.fs.display(&name)));
        let names = self.fs.list().map_err(&to_error)?;
        let mut older: Vec<&String> =
            names.iter().filter(|other| other.starts_with(PREFIX) && **other != name).collect();
        older.sort_unstable();
        let too_many = (older.len() + 1).saturating_sub(MAX_FILES);
        for old in older.iter().take(too_many) {
            tracing::warn!(
                file = %self.fs.display(old),
                "deleting the oldest file of rolled-back log entries, because at most {MAX_FILES} such files are kept"
            );
            self.remove(old)?;
        }
        if names.contains(&name) {
            // The file is left from an earlier attempt: the power failed before these entries were removed from the
            // log.
            self.remove(&name)?;
        }
        let file = self.fs.create_new(&name).map_err(&to_error)?;
        let cluster = self.options.cluster;
        let server = self.options.server;
        let kind = SegmentKind::Begins;
        let header = SegmentHeader { cluster, server, number: 0, kind, chain: 0, start: after };
        file.write_at(0, &header.encode()).map_err(&to_error)?;
        let ranges = self.index.lock().ranges(after);
        let seed = segment_seed(cluster, server, 0);
        let mut from = after;
        let mut chain = 0;
        let mut at = SEGMENT_HEADER_LEN;
        while from < self.tip {
            let entries = match read_ranges(ranges.iter().cloned().map(Ok), from, PIECE_LEN, &self.options) {
                // The copy ends with the last piece that can be read completely.
                Err(StorageError::Damaged { .. }) => break,
                entries => entries?,
            };
            let Some(last) = entries.last().map(|entry| entry.zxid) else { break };
            let mut records = Records::default();
            for entry in &entries {
                let position = at + records.len();
                chain = put_record(&mut records, seed, position, chain, 0, self.committed, entry);
            }
            let end = at + records.len();
            records.write_to(&*file, at).map_err(&to_error)?;
            from = last;
            at = end;
        }
        file.sync_data().map_err(&to_error)?;
        self.fs.sync_dir().map_err(&to_error)
    }
}
