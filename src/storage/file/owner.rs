use std::io;

use super::control::{CONTROL, ControlFile, LoadedControl};
use super::segment::{SEGMENT_HEADER_LEN, SegmentHeader, segment_number};
use crate::storage::fs::FileSystem;
use crate::types::{ClusterId, ServerId};

/// Returns the ids of the server whose data is in a directory, or `None` if no readable file has them. Changes nothing.
pub(crate) fn owner(fs: &dyn FileSystem) -> io::Result<Option<(ClusterId, ServerId)>> {
    for name in fs.list()? {
        if name == CONTROL {
            if let LoadedControl::Intact(file) | LoadedControl::MaybeOutdated(Some(file)) =
                ControlFile::load(fs.open(&name)?.into())?
            {
                return Ok(Some((file.record().cluster, file.record().server)));
            }
        } else if segment_number(&name).is_some() {
            let mut bytes = [0; SEGMENT_HEADER_LEN as usize];
            fs.open(&name)?.read_at(0, &mut bytes)?;
            if let Some(header) = SegmentHeader::decode(&bytes) {
                return Ok(Some((header.cluster, header.server)));
            }
        }
    }
    Ok(None)
}
