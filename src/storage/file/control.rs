use std::io;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use crc32c::{crc32c, crc32c_append};

use super::version::{put_start, strip_start};
use crate::codec;
use crate::storage::fs::File;
use crate::types::{ClusterId, Epoch, Membership, ServerId, Zxid};

/// The name of the control file.
pub(super) const CONTROL: &str = "control";
/// The name of the control file while it is created.
pub(super) const NEW_CONTROL: &str = "control.new";

const KIND: [u8; 7] = *b"QRTCTL\0";
const BLOCK_LEN: usize = 512;
/// The distance between the starts of two blocks.
pub(super) const BLOCK_STRIDE: u64 = 4096;
/// The number of blocks in the file. Each block holds one copy of a control record.
pub(super) const BLOCKS: u64 = 2 * COPIES;
/// The offset of a copy of the membership, from the start of a block. The space from there to the next block is enough
/// for two voter lists of the maximum length.
const MEMBERSHIP_OFFSET: u64 = 1024;
const COPIES: u64 = 2;
const MAX_REASON: usize = 300;

/// The small part of the state that is neither in the log nor in snapshots. It is replaced as a whole.
///
/// The file has two slots, written alternately, so that an interrupted write leaves the previous record intact. Each
/// slot contains two copies. So one damaged sector loses nothing: the other copy is read, and the recovery does not
/// fall back to the older slot.
///
/// A record fits in one sector, which a disk writes completely or not at all. The membership is longer, changes
/// rarely, and has two slots of its own. A new membership is first made durable in one of its slots. The record that
/// refers to it is written afterwards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Control {
    pub(super) cluster: ClusterId,
    pub(super) server: ServerId,
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    pub(super) membership: Membership,
    /// The first segment in use. Older ones are obsolete and will be removed.
    pub(super) first_segment: u64,
    /// The log reached at least this zxid when the record was written. If the log now ends earlier, entries were lost.
    pub(super) floor: Zxid,
    /// Everything up to this zxid is committed. Log records may contain a later commit point.
    pub(super) committed: Zxid,
    /// Set while a truncation is in progress. The log ends at this zxid, although later entries may still be on disk.
    pub(super) truncating: Option<Zxid>,
    /// Why data may have been lost. The server does not vote while this is set.
    pub(super) maybe_lost: Option<String>,
}

/// The open control file.
pub(super) struct ControlFile {
    file: Arc<dyn File>,
    sequence: u64,
    record: Control,
    members: MembershipRef,
}

/// Where the membership is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct MembershipRef {
    /// 1 or 2; 0 if no membership is stored.
    slot: u8,
    len: u16,
    sum: u32,
}

/// The result of reading the control file.
pub(super) enum LoadedControl {
    /// The newest record.
    Intact(ControlFile),
    /// A record or the membership is unreadable in both copies, so a newer record may have been lost. `None` if no
    /// record is readable.
    MaybeOutdated(Option<ControlFile>),
}

impl ControlFile {
    /// Writes the first record to a new file.
    pub(super) fn create(file: Arc<dyn File>, control: &Control) -> io::Result<Self> {
        let mut created =
            Self { file, sequence: 0, record: control.clone(), members: MembershipRef::default() };
        // Written twice, to fill both slots: an empty slot would count as damaged.
        created.write(control)?;
        created.write(control)?;
        Ok(created)
    }

    /// Replaces the record, durably.
    pub(super) fn write(&mut self, control: &Control) -> io::Result<()> {
        if control.membership != self.record.membership {
            self.members = self.write_membership(&control.membership)?;
        }
        self.sequence += 1;
        self.record.clone_from(control);
        self.persist()
    }

    /// Returns the newest record.
    pub(super) fn record(&self) -> &Control {
        &self.record
    }

    /// Writes the newest record to its slot and makes it durable. Recovery calls this too, because the previous process
    /// may have exited before it synced the record. If the power fails meanwhile, the record in the other slot is
    /// valid.
    pub(super) fn persist(&self) -> io::Result<()> {
        for copy in 0..COPIES {
            let block = self.sequence % 2 * COPIES + copy;
            self.file
                .write_at(block * BLOCK_STRIDE, &self.record.encode(self.sequence, block, self.members))?;
        }
        self.file.sync_data()
    }

    /// Reads the newest record.
    pub(super) fn load(file: Arc<dyn File>) -> io::Result<LoadedControl> {
        let mut newest: Option<(u64, Control, MembershipRef)> = None;
        let mut all_slots_readable = true;
        for slot in 0..2 {
            let mut readable = false;
            for copy in 0..COPIES {
                let block = slot * COPIES + copy;
                let mut bytes = [0; BLOCK_LEN];
                let count = file.read_at(block * BLOCK_STRIDE, &mut bytes)?;
                let Some(found) = bytes.get(..count).and_then(|bytes| Control::decode(bytes, block)) else {
                    continue;
                };
                readable = true;
                if newest.as_ref().is_none_or(|(best, ..)| found.0 > *best) {
                    newest = Some(found);
                }
            }
            all_slots_readable &= readable;
        }
        let Some((sequence, mut record, members)) = newest else {
            return Ok(LoadedControl::MaybeOutdated(None));
        };
        let membership = read_membership(&*file, members)?;
        let is_intact = all_slots_readable && membership.is_some();
        let members = membership.as_ref().map_or_else(MembershipRef::default, |_| members);
        if membership.is_none() {
            // `persist` will write the record without its reference to the damaged membership, so the next recovery
            // would not find the damage. Store the loss in the record itself.
            record.maybe_lost.get_or_insert_with(|| "the list of voters is damaged".to_owned());
        }
        record.membership = membership.unwrap_or_default();
        let opened = Self { file, sequence, record, members };
        Ok(if is_intact { LoadedControl::Intact(opened) } else { LoadedControl::MaybeOutdated(Some(opened)) })
    }

    /// Makes the membership durable, in the slot that the newest record does not refer to.
    fn write_membership(&self, membership: &Membership) -> io::Result<MembershipRef> {
        let bytes = codec::encode(membership).map_err(io::Error::other)?;
        let slot = if self.members.slot == 1 { 2 } else { 1 };
        let members = MembershipRef { slot, len: bytes.len() as u16, sum: crc32c(&bytes) };
        for at in members.copies() {
            self.file.write_at(at, &bytes)?;
        }
        self.file.sync_data()?;
        Ok(members)
    }
}

impl MembershipRef {
    /// Returns the offsets of the two copies. Each uses the free space after a copy of a record.
    fn copies(self) -> impl Iterator<Item = u64> {
        let first = u64::from(self.slot.saturating_sub(1)) * COPIES;
        (first..first + COPIES).map(|block| block * BLOCK_STRIDE + MEMBERSHIP_OFFSET)
    }
}

/// Reads the membership. Returns `None` if both copies are damaged.
fn read_membership(file: &dyn File, members: MembershipRef) -> io::Result<Option<Membership>> {
    if members.slot == 0 {
        return Ok(Some(Membership::default()));
    }
    for at in members.copies() {
        let mut bytes = vec![0; usize::from(members.len)];
        let count = file.read_at(at, &mut bytes)?;
        if count == bytes.len() && crc32c(&bytes) == members.sum {
            return Ok(codec::decode(&bytes).ok());
        }
    }
    Ok(None)
}

impl Control {
    fn encode(&self, sequence: u64, block: u64, members: MembershipRef) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(BLOCK_LEN);
        put_start(&mut bytes, KIND);
        bytes.put_u64(sequence);
        bytes.put_u64(self.cluster.number());
        bytes.put_u64(self.server.number());
        bytes.put_u32(self.accepted.number());
        bytes.put_u32(self.current.number());
        bytes.put_u64(self.first_segment);
        bytes.put_u64(self.floor.as_u64());
        bytes.put_u64(self.committed.as_u64());
        bytes.put_u8(u8::from(self.truncating.is_some()));
        bytes.put_u64(self.truncating.unwrap_or_default().as_u64());
        let reason = self.maybe_lost.as_deref().unwrap_or_default();
        let end = (0..=MAX_REASON.min(reason.len())).rev().find(|end| reason.is_char_boundary(*end));
        let reason = reason.get(..end.unwrap_or_default()).unwrap_or_default();
        bytes.put_u8(u8::from(self.maybe_lost.is_some()));
        bytes.put_u16(reason.len() as u16);
        bytes.put_slice(reason.as_bytes());
        bytes.put_u8(members.slot);
        bytes.put_u16(members.len);
        bytes.put_u32(members.sum);
        bytes.resize(BLOCK_LEN - 4, 0);
        let checksum = crc32c_append(crc32c(&block.to_be_bytes()), &bytes);
        bytes.put_u32(checksum);
        bytes
    }

    fn decode(bytes: &[u8], block: u64) -> Option<(u64, Self, MembershipRef)> {
        let (covered, mut sum) = bytes.split_first_chunk::<{ BLOCK_LEN - 4 }>()?;
        let mut fields = strip_start(covered, KIND)?;
        if sum.try_get_u32().ok()? != crc32c_append(crc32c(&block.to_be_bytes()), covered) {
            return None;
        }
        let sequence = fields.try_get_u64().ok()?;
        let cluster = ClusterId::new(fields.try_get_u64().ok()?);
        let server = ServerId::new(fields.try_get_u64().ok()?);
        let accepted = Epoch::new(fields.try_get_u32().ok()?);
        let current = Epoch::new(fields.try_get_u32().ok()?);
        let first_segment = fields.try_get_u64().ok()?;
        let floor = Zxid::from_u64(fields.try_get_u64().ok()?);
        let committed = Zxid::from_u64(fields.try_get_u64().ok()?);
        let is_truncating = fields.try_get_u8().ok()? != 0;
        let truncated_to = Zxid::from_u64(fields.try_get_u64().ok()?);
        let is_maybe_lost = fields.try_get_u8().ok()? != 0;
        let reason_len = fields.try_get_u16().ok()?;
        let (reason, mut fields) = fields.split_at_checked(usize::from(reason_len))?;
        let reason = std::str::from_utf8(reason).ok()?;
        let slot = fields.try_get_u8().ok()?;
        let members =
            MembershipRef { slot, len: fields.try_get_u16().ok()?, sum: fields.try_get_u32().ok()? };
        let control = Self {
            cluster,
            server,
            accepted,
            current,
            membership: Membership::default(),
            first_segment,
            floor,
            committed,
            truncating: is_truncating.then_some(truncated_to),
            maybe_lost: is_maybe_lost.then(|| reason.to_owned()),
        };
        Some((sequence, control, members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::fs::{FileSystem as _, OsFileSystem};
    use crate::types::VoterList;

    #[test]
    fn loss_of_the_membership_is_still_reported_after_an_interrupted_recovery() {
        let files = OsFileSystem::new(std::env::temp_dir()).unwrap();
        let name = format!("quorate-control-{}", std::process::id());
        let file: Arc<dyn File> = files.create_new(&name).unwrap().into();
        let mut control = Control {
            cluster: ClusterId::new(1),
            server: ServerId::new(1),
            accepted: Epoch::new(1),
            current: Epoch::new(1),
            membership: Membership::default(),
            first_segment: 0,
            floor: Zxid::ZERO,
            committed: Zxid::ZERO,
            truncating: None,
            maybe_lost: None,
        };
        let mut written = ControlFile::create(Arc::clone(&file), &control).unwrap();
        control.membership.voters = VoterList::equal([control.server]);
        written.write(&control).unwrap();
        for at in written.members.copies() {
            file.write_at(at, b"damage").unwrap();
        }

        let Ok(LoadedControl::MaybeOutdated(Some(first))) = ControlFile::load(Arc::clone(&file)) else {
            panic!("the damage was not found");
        };
        // Simulate a recovery that is interrupted after its first write.
        first.persist().unwrap();
        let Ok(LoadedControl::Intact(second)) = ControlFile::load(file) else {
            panic!("the control file is still damaged")
        };
        files.remove(&name).unwrap();
        assert!(second.record().maybe_lost.is_some());
    }
}
