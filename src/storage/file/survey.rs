use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::control::Control;
use super::index::Segment;
use super::record::{HEAD_LEN, Head};
use super::scan::{SegmentReader, Slot, Tail};
use super::segment::{
    SEGMENT_HEADER_LEN, SegmentHeader, SegmentKind, segment_name, segment_number, segment_seed,
};
use super::snapshot::{received_zxid, snapshot_zxid};
use super::{FileStorageOptions, io_error};
use crate::storage::StorageError;
use crate::storage::fs::{File, FileSystem};
use crate::storage::outline::Outline;
use crate::types::{ClusterId, EntryId, LogEntry, ServerId, Zxid};

/// How many bytes of a segment are read at a time.
const PIECE_LEN: usize = 1 << 20;

/// The result of scanning the log files: their valid content, and any damage. The scan changes nothing on disk.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) outline: Outline,
    /// The segments in use. The `end` of the last segment is the end of its last valid record.
    pub(super) segments: Vec<Segment>,
    /// The entries that follow the newest intact snapshot and are not known to be committed. The list is short: it holds no
    /// more entries than were in flight at one time.
    pub(super) entries: VecDeque<LogEntry>,
    /// The history is committed up to this zxid. The log may end before it.
    committed: Zxid,
    /// The checksum of the last record.
    pub(super) chain: u32,
    /// The offset in the last segment after which the data may not be durable. The header of the last record shows that
    /// everything before this offset was synced.
    pub(super) maybe_unsynced_from: u64,
    /// Whether the file of the last segment must be truncated at the segment's `end`.
    pub(super) cut: bool,
    /// Damage that a power cut cannot have caused.
    pub(super) problem: Option<Problem>,
    /// Damage to the last record, which may have been acknowledged.
    pub(super) last_record_damage: Option<String>,
}

/// What is wrong, and where.
pub(super) struct Problem {
    pub(super) file: String,
    pub(super) offset: u64,
    pub(super) what: String,
}

/// Reads the segments in order, starting with the first one in use. Of those that end before `skip_before`, it reads only the
/// headers, unless an epoch begins in them.
pub(super) fn survey(
    fs: &dyn FileSystem,
    options: &FileStorageOptions,
    control: &Control,
    numbers: &[u64],
    complete_snapshots: &BTreeSet<Zxid>,
    skip_before: Zxid,
) -> Result<Survey, StorageError> {
    let numbers: Vec<u64> =
        numbers.iter().copied().filter(|number| *number >= control.first_segment).collect();
    let mut surveyor = Surveyor {
        options,
        truncating: control.truncating,
        complete_snapshots,
        survey: Survey { committed: control.committed, ..Survey::default() },
        broken_head: None,
    };
    for (index, number) in numbers.iter().enumerate() {
        if surveyor.is_at_truncation() {
            break;
        }
        let name = segment_name(*number);
        let to_error = io_error(|| format!("reading {}", fs.display(&name)));
        let file: Arc<dyn File> = fs.open(&name).map_err(&to_error)?.into();
        let header = read_header(&*file, &fs.display(&name), options)?;
        let is_first = index == 0;
        let refusal = match &header {
            None => Some("the header is damaged"),
            Some(header) if header.number != *number => Some("the header belongs to another segment"),
            Some(_) if is_first && *number != control.first_segment => Some("an older segment is missing"),
            Some(header) if !is_first && header.kind == SegmentKind::Begins => {
                Some("the segment starts a history that was never adopted")
            }
            Some(_) => None,
        };
        if let Some(what) = refusal {
            // A power cut during the creation of a segment leaves a last file with no valid header and no records. An
            // interrupted reset leaves a last segment of the kind `Begins`, also without records. Both are ignored.
            let is_unfinished =
                !is_first && index + 1 == numbers.len() && !holds_records(&file, options, *number)?;
            if !is_unfinished {
                surveyor.survey.problem =
                    Some(Problem { file: name.clone(), offset: 0, what: what.to_owned() });
            }
            break;
        }
        let Some(header) = header else { break };
        if is_first {
            surveyor.begin(&header);
        } else if (header.chain, header.start) != (surveyor.survey.chain, surveyor.survey.tip()) {
            let what =
                format!("the records end here, before {}, where the next segment continues", header.start);
            surveyor.survey.problem = Some(surveyor.survey.problem_at_end(what));
            break;
        }
        // If the next segment cannot be opened or read, the next iteration reports the error.
        if let Some(Ok(next)) = numbers.get(index + 1).map(|next| fs.open(&segment_name(*next))) {
            let may_skip = header.start < skip_before;
            let following = may_skip.then(|| read_header(&*next, "", options).ok().flatten()).flatten();
            if let Some(following) = following.filter(|following| following.start < skip_before)
                && surveyor.skip_segment(&header, &following, &file).map_err(&to_error)?
            {
                continue;
            }
            // The disk loads the next segment while this one is checked.
            next.prefetch();
        }
        surveyor.read_segment(&header, file).map_err(&to_error)?;
        if surveyor.survey.problem.is_some() {
            break;
        }
    }
    surveyor.check_tail().map_err(io_error(|| "reading the end of the log".to_owned()))?;
    if numbers.is_empty() {
        let what = "the log's segments are missing".to_owned();
        surveyor.survey.problem =
            Some(Problem { file: segment_name(control.first_segment), offset: 0, what });
    }
    Ok(surveyor.finish())
}

/// Returns the header of a segment, or `None` if it is damaged. Fails if the segment belongs to another server.
pub(super) fn read_header(
    file: &dyn File,
    path: &str,
    options: &FileStorageOptions,
) -> Result<Option<SegmentHeader>, StorageError> {
    let mut header = [0; SEGMENT_HEADER_LEN as usize];
    file.read_at(0, &mut header).map_err(io_error(|| format!("reading {path}")))?;
    let header = SegmentHeader::decode(&header);
    if let Some(header) = &header
        && (header.cluster, header.server) != (options.cluster, options.server)
    {
        return Err(wrong_owner(options, header.cluster, header.server));
    }
    Ok(header)
}

/// Returns whether the file contains a record header that is valid for the segment with this number.
pub(super) fn holds_records(
    file: &Arc<dyn File>,
    options: &FileStorageOptions,
    number: u64,
) -> Result<bool, StorageError> {
    let seed = segment_seed(options.cluster, options.server, number);
    let mut found = false;
    SegmentReader::new(file.clone(), PIECE_LEN)
        .sweep(seed, SEGMENT_HEADER_LEN, &mut |_, _| found = true)
        .map_err(io_error(|| format!("reading {}", segment_name(number))))?;
    Ok(found)
}

/// Returns the error that reports that the directory belongs to another server.
pub(super) fn wrong_owner(
    options: &FileStorageOptions,
    cluster: ClusterId,
    server: ServerId,
) -> StorageError {
    StorageError::WrongOwner {
        found: format!("server {server} of {cluster}"),
        expected: format!("server {} of {}", options.server, options.cluster),
    }
}

impl Survey {
    /// Returns the zxid of the last valid record.
    pub(super) fn tip(&self) -> Zxid {
        self.outline.tip()
    }

    /// Creates a `Problem` whose file and offset point to the end of the log.
    pub(super) fn problem_at_end(&self, what: String) -> Problem {
        let (file, offset) = self
            .segments
            .last()
            .map_or_else(|| (segment_name(0), 0), |last| (segment_name(last.number), last.end));
        Problem { file, offset, what }
    }

    /// Discards everything that was found in the log. The history then starts with the newest intact snapshot, if
    /// there is one.
    pub(super) fn restart(&mut self) {
        let snapshots: Vec<Zxid> = self.outline.snapshots().collect();
        let start = snapshots.last().copied().unwrap_or_default();
        *self = Self { outline: Outline::starting_at(start), ..Self::default() };
        for at in snapshots {
            self.outline.add_snapshot(at);
        }
        self.outline.add_committed(start);
    }

    /// Returns whether nothing is left of the log.
    pub(super) fn is_lost(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the newest intact snapshot, if it is newer than the end of the log.
    pub(super) fn snapshot_after_end(&self) -> Option<Zxid> {
        self.outline.snapshots().next_back().filter(|at| *at > self.tip())
    }

    /// Drops a snapshot from `outline` if its zxid is not part of this log's history.
    pub(super) fn drop_foreign_snapshots(&mut self) {
        let foreign_snapshots: Vec<Zxid> =
            self.outline.snapshots().filter(|at| !self.outline.contains(*at)).collect();
        for foreign in foreign_snapshots {
            self.outline.drop_snapshot(foreign);
        }
    }

    /// Returns whether the file is a segment or a snapshot that is not in use. A damaged snapshot of this history is
    /// not obsolete: it stays until a purge, so that a person can examine it.
    pub(super) fn is_obsolete(&self, name: &str) -> bool {
        match (segment_number(name), snapshot_zxid(name)) {
            _ if received_zxid(name).is_some() => true,
            (Some(number), _) => self.segments.iter().all(|segment| segment.number != number),
            (None, Some(zxid)) => !self.outline.contains(zxid),
            (None, None) => false,
        }
    }
}

struct Surveyor<'a> {
    options: &'a FileStorageOptions,
    truncating: Option<Zxid>,
    complete_snapshots: &'a BTreeSet<Zxid>,
    survey: Survey,
    /// The header of the invalid record at the end of the last segment, if the header itself is valid.
    broken_head: Option<Head>,
}

impl Surveyor<'_> {
    fn begin(&mut self, header: &SegmentHeader) {
        self.survey.outline = Outline::starting_at(header.start);
        self.survey.chain = header.chain;
    }

    fn is_at_truncation(&self) -> bool {
        !self.survey.segments.is_empty() && self.truncating == Some(self.survey.tip())
    }

    /// Adds a segment as unchecked, if its first record and the header of the `next` one show which entries it has. Returns
    /// whether they do.
    fn skip_segment(
        &mut self,
        header: &SegmentHeader,
        next: &SegmentHeader,
        file: &Arc<dyn File>,
    ) -> std::io::Result<bool> {
        let mut first = [0; HEAD_LEN];
        file.read_at(SEGMENT_HEADER_LEN, &mut first)?;
        let first = Head::parse(&first, self.seed(header.number), SEGMENT_HEADER_LEN);
        let is_known = next.number == header.number + 1
            && next.kind == SegmentKind::Continues
            && first.is_some_and(|first| {
                first.previous == self.survey.chain && self.survey.outline.push_range(first.id(), next.start)
            });
        if is_known {
            let mut segment = Segment::new(header.number, header.start, header.chain, file.clone());
            segment.end = file.len()?;
            segment.unchecked_to = Some(next.start);
            self.survey.segments.push(segment);
            self.survey.chain = next.chain;
        }
        Ok(is_known)
    }

    fn read_segment(&mut self, header: &SegmentHeader, file: Arc<dyn File>) -> std::io::Result<()> {
        let mut reader = SegmentReader::new(file.clone(), PIECE_LEN);
        let seed = self.seed(header.number);
        let mut segment = Segment::new(header.number, header.start, header.chain, file);
        self.survey.maybe_unsynced_from = SEGMENT_HEADER_LEN;
        self.broken_head = None;
        while self.truncating != Some(self.survey.tip()) {
            match reader.slot(seed, segment.end)? {
                Slot::NoRecord(head) => {
                    self.broken_head = head;
                    break;
                }
                Slot::Record { head, payload, chain, end } => {
                    if head.previous != self.survey.chain || self.survey.outline.push(head.id()).is_err() {
                        let what =
                            format!("the record of {} does not follow {}", head.zxid, self.survey.tip());
                        let file = segment_name(header.number);
                        self.survey.problem = Some(Problem { file, offset: segment.end, what });
                        break;
                    }
                    self.survey.chain = chain;
                    self.survey.committed = self.survey.committed.max(head.committed);
                    self.survey.maybe_unsynced_from = u64::from(head.durable);
                    segment.add_record(head.zxid, segment.end, end);
                    self.add_entry(head.id(), payload);
                }
            }
        }
        self.survey.segments.push(segment);
        Ok(())
    }

    fn add_entry(&mut self, EntryId { zxid, leadership }: EntryId, payload: Bytes) {
        if self.complete_snapshots.contains(&zxid) {
            self.survey.entries.clear();
        } else {
            self.survey.entries.push_back(LogEntry { zxid, leadership, payload });
        }
        while self.survey.entries.front().is_some_and(|entry| entry.zxid <= self.survey.committed) {
            self.survey.entries.pop_front();
        }
    }

    fn check_tail(&mut self) -> std::io::Result<()> {
        let at_truncation = self.is_at_truncation();
        let survey = &mut self.survey;
        if survey.problem.is_some() {
            return Ok(());
        }
        let Some(last) = survey.segments.last() else { return Ok(()) };
        if at_truncation {
            survey.cut = true;
            return Ok(());
        }
        let seed = segment_seed(self.options.cluster, self.options.server, last.number);
        let mut reader = SegmentReader::new(last.file.clone(), PIECE_LEN);
        match reader.classify_tail(seed, last.end, self.broken_head)? {
            Tail::Clean => {}
            Tail::Torn => survey.cut = true,
            Tail::DamagedLastRecord => {
                survey.cut = true;
                survey.last_record_damage = Some(format!(
                    "{}, byte {}: the last record is damaged, and it may have been acknowledged",
                    segment_name(last.number),
                    last.end
                ));
            }
            Tail::DamagedInMiddle => {
                let what = "a record is damaged or missing, and intact records follow".to_owned();
                survey.problem = Some(survey.problem_at_end(what));
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Survey {
        for zxid in self.complete_snapshots {
            self.survey.outline.add_snapshot(*zxid);
        }
        self.survey.outline.add_committed(self.survey.committed);
        self.survey
    }

    fn seed(&self, number: u64) -> u32 {
        segment_seed(self.options.cluster, self.options.server, number)
    }
}
