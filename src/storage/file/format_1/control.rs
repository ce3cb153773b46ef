//! The file `control`: four blocks of 512 bytes, 4 KiB apart. Records alternate between two slots of two copies each.

use bytes::Buf as _;
use crc32c::crc32c;

use super::directory::{CONTROL, Damage, Directory, checked};
use crate::storage::StorageError;
use crate::types::{Epoch, Zxid};

/// The length of the file, in bytes.
pub(super) const CONTROL_LEN: usize = 3 * BLOCK_STRIDE + BLOCK_LEN;
/// The distance between the starts of two blocks.
pub(super) const BLOCK_STRIDE: usize = 4096;

const BLOCK_LEN: usize = 512;
const MAGIC: &[u8] = b"QRTCTL\0\x01";

/// A control record. The default stands for a record that is lost.
#[derive(Default)]
pub(super) struct Control {
    sequence: u64,
    owner: [u64; 2],
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    /// The first segment in use, if it is known.
    pub(super) first_segment: Option<u64>,
    /// The log reached at least this zxid.
    pub(super) floor: Zxid,
    /// The end of the log, if a truncation was interrupted.
    pub(super) truncating: Option<Zxid>,
    /// Why the server may have lost data.
    pub(super) maybe_lost: Option<String>,
}

/// Returns the newest record, and the damage that may have destroyed a newer one.
pub(super) fn read(directory: &Directory<'_>) -> Result<(Control, Option<Damage>), StorageError> {
    let damage = |what| Some(Damage::new(CONTROL, 0, what));
    if !directory.contains(CONTROL) {
        return Ok((Control::default(), damage("the file is missing")));
    }
    let blocks = read_blocks(directory)?;
    let has_both_slots = blocks.chunks(2).all(|copies| copies.iter().any(Option::is_some));
    let Some(newest) = blocks.into_iter().flatten().max_by_key(|control| control.sequence) else {
        return Ok((Control::default(), damage("no record can be read")));
    };
    directory.check_owner(newest.owner)?;
    Ok((newest, if has_both_slots { None } else { damage("a newer record may have been lost") }))
}

/// Returns whether `name` is the control file, and has a record in format 1.
pub(super) fn is_control(directory: &Directory<'_>, name: &str) -> Result<bool, StorageError> {
    Ok(name == CONTROL && read_blocks(directory)?.iter().any(Option::is_some))
}

fn read_blocks(directory: &Directory<'_>) -> Result<[Option<Control>; 4], StorageError> {
    let bytes = directory.read(CONTROL, CONTROL_LEN)?;
    Ok(std::array::from_fn(|block| decode(bytes.get(block * BLOCK_STRIDE..)?, block as u64)))
}

fn decode(bytes: &[u8], block: u64) -> Option<Control> {
    let mut fields = checked(bytes, MAGIC, BLOCK_LEN - 4, crc32c(&block.to_be_bytes()))?;
    Some(Control {
        sequence: fields.try_get_u64().ok()?,
        owner: [fields.try_get_u64().ok()?, fields.try_get_u64().ok()?],
        accepted: Epoch::new(fields.try_get_u32().ok()?),
        current: Epoch::new(fields.try_get_u32().ok()?),
        first_segment: Some(fields.try_get_u64().ok()?),
        floor: Zxid::from_u64(fields.try_get_u64().ok()?),
        truncating: (fields.try_get_u8().ok()? != 0).then_some(Zxid::from_u64(fields.try_get_u64().ok()?)),
        maybe_lost: {
            let is_set = fields.try_get_u8().ok()? != 0;
            let len = fields.try_get_u16().ok()?;
            is_set.then_some(str::from_utf8(fields.get(..len.into())?).ok()?.to_owned())
        },
    })
}
