use crate::storage::StorageError;
use crate::storage::file::survey::wrong_owner;
use crate::storage::file::{FileStorageOptions, io_error};
use crate::storage::fs::{File, FileSystem};
use crate::types::{ClusterId, ServerId};

pub(super) const CONTROL: &str = "control";
/// The name of a segment is this, and its number.
pub(super) const SEGMENT: &str = "log-";
/// The name of a snapshot is this, and its zxid.
pub(super) const SNAPSHOT: &str = "snapshot-";

/// The files of a directory at one moment, and the server that they must belong to.
pub(super) struct Directory<'a> {
    pub(super) fs: &'a dyn FileSystem,
    pub(super) options: &'a FileStorageOptions,
    /// In ascending order.
    pub(super) names: Vec<String>,
}

/// What is damaged, and where.
pub(super) struct Damage {
    pub(super) file: String,
    pub(super) offset: usize,
    pub(super) what: String,
}

impl<'a> Directory<'a> {
    pub(super) fn list(
        fs: &'a dyn FileSystem,
        options: &'a FileStorageOptions,
    ) -> Result<Self, StorageError> {
        let names = fs.list().map_err(io_error(|| "listing the directory".to_owned()))?;
        Ok(Self { fs, options, names })
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.iter().any(|known| known == name)
    }

    /// Returns the files that are named `prefix` and a number, in ascending order.
    pub(super) fn numbered(&self, prefix: &str) -> Vec<(u64, &str)> {
        self.names.iter().filter_map(|name| Some((number(name, prefix)?, name.as_str()))).collect()
    }

    pub(super) fn open(&self, name: &str) -> Result<Box<dyn File>, StorageError> {
        self.fs.open(name).map_err(io_error(|| format!("opening {}", self.fs.display(name))))
    }

    /// Returns the first `limit` bytes of a file, or all of them if it is shorter.
    pub(super) fn read(&self, name: &str, limit: usize) -> Result<Vec<u8>, StorageError> {
        let to_error = io_error(|| format!("reading {}", self.fs.display(name)));
        let file = self.open(name)?;
        let mut bytes = vec![0; file.len().map_err(&to_error)?.min(limit as u64) as usize];
        let count = file.read_at(0, &mut bytes).map_err(&to_error)?;
        bytes.truncate(count);
        Ok(bytes)
    }

    /// Returns the ids of the cluster and of the server, as the files contain them.
    pub(super) fn owner(&self) -> [u64; 2] {
        [self.options.cluster.number(), self.options.server.number()]
    }

    /// Fails if a file with these ids belongs to another server.
    pub(super) fn check_owner(&self, owner: [u64; 2]) -> Result<(), StorageError> {
        if owner == self.owner() {
            return Ok(());
        }
        let [cluster, server] = owner;
        Err(wrong_owner(self.options, ClusterId::new(cluster), ServerId::new(server)))
    }
}

impl Damage {
    pub(super) fn new(file: &str, offset: usize, what: impl Into<String>) -> Self {
        Self { file: file.to_owned(), offset, what: what.into() }
    }
}

/// Returns the number in a name that consists of `prefix` and 16 hexadecimal digits.
pub(super) fn number(name: &str, prefix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?;
    u64::from_str_radix(digits, 16).ok().filter(|number| format!("{number:016x}") == digits)
}

/// Returns the initial value of a file's checksums. `number` is the number in the file's name.
pub(super) fn checksum_seed([cluster, server]: [u64; 2], number: u64) -> u32 {
    crc32c::crc32c([cluster, server, number].map(u64::to_be_bytes).as_flattened())
}

/// Returns the bytes between `magic` and a CRC32C, if the first `len` bytes are followed by their CRC32C.
pub(super) fn checked<'a>(bytes: &'a [u8], magic: &[u8], len: usize, seed: u32) -> Option<&'a [u8]> {
    let (covered, rest) = bytes.split_at_checked(len)?;
    let fields = covered.strip_prefix(magic)?;
    rest.starts_with(&crc32c::crc32c_append(seed, covered).to_be_bytes()).then_some(fields)
}
