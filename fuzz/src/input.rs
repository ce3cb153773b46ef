//! How an input becomes a stream or a file.
//!
//! Random damage rarely keeps a length or a checksum right. So an input consists of *pieces* with a separator between them, and the
//! target adds the length and the checksum of each. The first byte of an input is a mode. In one mode the target adds nothing, so that
//! the lengths and checksums are fuzzed too.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, fs, process};

use quorate::codec;

const SEPARATOR: &[u8] = b"\xf7CUT";

/// The mode in which a target adds lengths and checksums.
pub(crate) const SEALED: u8 = 0;
/// The mode in which it takes the pieces as they are.
pub(crate) const RAW: u8 = 1;

/// Returns the mode and the pieces. There is at least one piece.
pub(crate) fn split(input: &[u8]) -> (u8, Vec<&[u8]>) {
    let (mode, mut rest) = input.split_first().unwrap_or((&SEALED, &[]));
    let mut pieces = Vec::new();
    while let Some(at) = rest.windows(SEPARATOR.len()).position(|it| it[0] == SEPARATOR[0] && it == SEPARATOR)
    {
        pieces.push(&rest[..at]);
        rest = &rest[at + SEPARATOR.len()..];
    }
    pieces.push(rest);
    (*mode, pieces)
}

pub(crate) fn join(mode: u8, pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let pieces: Vec<_> = pieces.into_iter().map(|piece| piece.as_ref().to_vec()).collect();
    [vec![mode], pieces.join(SEPARATOR)].concat()
}

/// Returns the first piece as it is, and then each other piece as a frame of [`codec`].
pub(crate) fn frames(input: &[u8]) -> Vec<u8> {
    let (mode, pieces) = split(input);
    let mut stream = pieces[0].to_vec();
    for piece in &pieces[1..] {
        if mode != RAW {
            stream.extend(
                [codec::MAGIC, (piece.len() as u32).to_be_bytes(), crc32c::crc32c(piece).to_be_bytes()]
                    .concat(),
            );
        }
        stream.extend_from_slice(piece);
    }
    stream
}

/// Returns the bodies of the complete frames in a stream.
pub(crate) fn bodies(mut stream: &[u8]) -> Vec<&[u8]> {
    let mut bodies = Vec::new();
    while let Some((frame, rest)) = codec::frame_len(stream).ok().and_then(|len| stream.split_at_checked(len))
    {
        bodies.push(&frame[codec::HEADER_LEN..]);
        stream = rest;
    }
    bodies
}

/// A temporary directory. Set `TMPDIR` to a file system in memory, because the storage syncs its files.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let dir = env::temp_dir().join(format!("quorate-fuzz-{}-{number}", process::id()));
        fs::create_dir(&dir).expect("the directory is new");
        Self(dir)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Writes a file, and returns its path.
    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> PathBuf {
        fs::write(self.path(name), bytes).expect("the disk has space");
        self.path(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).expect("the directory exists");
    }
}
