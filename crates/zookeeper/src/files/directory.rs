use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use quorate::Zxid;

use super::database::Database;
use super::digest::TreeDigest;
use super::error::ReadError;
use super::log::LogReader;
use super::snapshot;
use super::source::Source;
use super::transaction::Change;

/// The state that was loaded from the files of a ZooKeeper server.
pub(super) struct Loaded {
    pub(super) database: Database,
    pub(super) last_zxid: Zxid,
    /// Whether the state has the digest that ZooKeeper computed, or `None` if the files contain no digest for
    /// `last_zxid`.
    pub(super) digest_matches: Option<bool>,
    pub(super) damaged_snapshots: Vec<ReadError>,
}

/// Loads the newest intact snapshot, and applies the log after it.
pub(super) fn load(data_dir: &Path, log_dir: &Path) -> Result<Loaded, ReadError> {
    let snapshots = version_dir(data_dir);
    let logs = version_dir(log_dir);
    let mut damaged_snapshots = Vec::new();
    let files = list(&snapshots, "snapshot")?;
    let newest = files.last().map_or(Zxid::ZERO, |(start, _)| *start);
    for (start, file) in files.into_iter().rev() {
        let (mut database, end) = match read_snapshot(&file) {
            Err(damaged @ ReadError::Damaged { .. }) => {
                damaged_snapshots.push(damaged);
                continue;
            }
            read => read?,
        };
        let last = replay(&mut database, &logs, start)?;
        let (last_zxid, digest) = last.unwrap_or((start, end.filter(|end| end.zxid == start)));
        // The snapshot is fuzzy: it may lack some changes up to `end.zxid`. So the log must reach at least that zxid.
        if let Some(end) = end
            && end.zxid > last_zxid
        {
            return Err(ReadError::missing(&logs, last_zxid, end.zxid));
        }
        let digest_matches = digest.map(|digest| database.has_digest(digest));
        // A server that is far behind receives a snapshot instead of transactions. Its log then has a gap before that snapshot,
        // and the gap can span whole epochs. Only the digest reveals such a gap. So if a newer snapshot was unreadable, accept
        // this older one only if the digest matches, and the log reaches the newest snapshot.
        if !damaged_snapshots.is_empty() && (digest_matches != Some(true) || last_zxid < newest) {
            break;
        }
        return Ok(Loaded { database, last_zxid, digest_matches, damaged_snapshots });
    }
    Err(damaged_snapshots.into_iter().next().unwrap_or_else(|| ReadError::NoSnapshot(data_dir.to_owned())))
}

/// Returns the subdirectory `version-2`, where ZooKeeper keeps its files, or `configured` itself if it has no such subdirectory.
fn version_dir(configured: &Path) -> PathBuf {
    let dir = configured.join("version-2");
    if dir.is_dir() { dir } else { configured.to_owned() }
}

/// Returns the files with the names `prefix.<zxid>`, in the order of their zxids.
pub(super) fn list(dir: &Path, prefix: &str) -> Result<Vec<(Zxid, PathBuf)>, ReadError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(ReadError::io(dir))? {
        let entry = entry.map_err(ReadError::io(dir))?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(prefix)?.strip_prefix('.'));
        let number = number.map(|number| number.split_once('.').map_or(number, |(number, _)| number));
        if let Some(zxid) = number.and_then(|number| u64::from_str_radix(number, 16).ok()) {
            files.push((Zxid::from_u64(zxid), entry.path()));
        }
    }
    files.sort_unstable();
    Ok(files)
}

pub(super) fn read_snapshot(file: &Path) -> Result<(Database, Option<TreeDigest>), ReadError> {
    let input = BufReader::new(File::open(file).map_err(ReadError::io(file))?);
    let input: Box<dyn Read> = match file.extension().and_then(|extension| extension.to_str()) {
        Some("gz") => Box::new(BufReader::new(MultiGzDecoder::new(input))),
        Some("snappy") => return Err(ReadError::Snappy(file.to_owned())),
        _ => Box::new(input),
    };
    let mut source = Source::new(input);
    snapshot::read(&mut source).map_err(|error| damaged(file, source.offset(), error))
}

/// Applies the transactions after `start`. Returns the zxid of the last transaction and the digest that was logged with
/// it, or `None` if nothing was applied.
fn replay(
    database: &mut Database,
    dir: &Path,
    start: Zxid,
) -> Result<Option<(Zxid, Option<TreeDigest>)>, ReadError> {
    let mut logs = list(dir, "log")?;
    // Start with the last log file that begins at or before `start`, because that file may also contain later transactions.
    let first = logs.partition_point(|(zxid, _)| *zxid <= start).saturating_sub(1);
    let mut previous = start;
    let mut last = None;
    for (_, file) in logs.split_off(first) {
        let input = BufReader::new(File::open(&file).map_err(ReadError::io(&file))?);
        let Some(mut log) = LogReader::open(input).map_err(|error| damaged(&file, 0, error))? else {
            continue;
        };
        while let Some(transaction) = log.next().map_err(|error| damaged(&file, log.offset(), error))? {
            let zxid = transaction.zxid;
            if zxid <= previous {
                continue;
            }
            if !zxid.follows(previous) {
                return Err(ReadError::missing(dir, previous, zxid));
            }
            // A refused write has no digest, and changes nothing.
            let unchanged = if matches!(transaction.change, Change::None) {
                last.and_then(|(_, digest)| digest)
            } else {
                None
            };
            last = Some((zxid, transaction.digest.or(unchanged.map(|digest| TreeDigest { zxid, ..digest }))));
            previous = zxid;
            database.apply(transaction);
        }
    }
    Ok(last)
}

/// Converts an error that occurred while reading `file` into a `ReadError`.
fn damaged(file: &Path, offset: u64, error: io::Error) -> ReadError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
            ReadError::Damaged { file: file.to_owned(), offset, what: error.to_string() }
        }
        _ => ReadError::io(file)(error),
    }
}
