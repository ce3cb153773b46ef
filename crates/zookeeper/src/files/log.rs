use std::io::{self, Read};

use adler2::adler32_slice;

use super::source::{Source, invalid};
use super::transaction::Transaction;
use crate::record::Decoder;

/// `ZKLG`.
const MAGIC: i32 = 0x5a4b_4c47;
/// The length of the header: magic, version, database id.
const HEADER_LEN: usize = 16;
/// The size of the prefix before each transaction. The prefix holds the transaction's checksum and length.
const PREFIX_LEN: usize = 12;
/// The byte after a transaction.
const END: u8 = b'B';
/// How far to search for intact transactions after a torn (partly written) one, in bytes. This exceeds the usual limit
/// for one transaction (`jute.maxbuffer`), so the search reaches the next one.
const SEARCHED_LEN: usize = 4 << 20;
/// The maximum number of checksums to verify while searching for intact transactions. This bounds the search time if znode data
/// was crafted to look like transactions.
const SEARCHED_PLACES: usize = 1_000;

/// Reads the transactions of a log file, in order.
pub(super) struct LogReader<R> {
    source: Source<R>,
    /// The file offset at which the latest call of `next` began to read.
    at: u64,
}

impl<R: Read> LogReader<R> {
    /// Reads the header. Returns `None` if ZooKeeper crashed before writing the header.
    pub(super) fn open(input: R) -> io::Result<Option<Self>> {
        let mut source = Source::new(input);
        let header = source.up_to(HEADER_LEN)?;
        if header.len() < HEADER_LEN || header.iter().all(|byte| *byte == 0) {
            return if contains_transaction(&source.up_to(SEARCHED_LEN)?) {
                Err(invalid("its header is damaged, and transactions follow it"))
            } else {
                Ok(None)
            };
        }
        if Decoder::new(header).int() != Ok(MAGIC) {
            return Err(invalid("it does not start with the magic number of a ZooKeeper log"));
        }
        Ok(Some(Self { source, at: 0 }))
    }

    /// Returns the file offset at which the latest call of `next` began to read.
    pub(super) fn offset(&self) -> u64 {
        self.at
    }

    /// Returns the next transaction, or `None` at the end.
    ///
    /// The last transaction may be torn, because the server crashed while writing it. Such a transaction was never
    /// acknowledged, so it is treated as the end of the log. But if intact transactions follow, the file is damaged.
    pub(super) fn next(&mut self) -> io::Result<Option<Transaction>> {
        self.at = self.source.offset();
        let prefix = self.source.up_to(PREFIX_LEN)?;
        let mut fields = Decoder::new(prefix);
        let (Ok(checksum), Ok(len)) = (fields.long(), fields.int()) else { return Ok(None) };
        let len = usize::try_from(len).unwrap_or_default();
        let bytes = self.source.up_to(len)?;
        if len == 0 || bytes.len() < len || self.source.up_to(1)?.first() != Some(&END) {
            // Search `bytes` too: if the length field is wrong, `bytes` can extend into the intact transactions that
            // follow.
            let rest = [bytes, self.source.up_to(SEARCHED_LEN)?].concat();
            return if contains_transaction(&rest) {
                Err(invalid("a transaction is damaged, and others follow it"))
            } else {
                Ok(None)
            };
        }
        if checksum != i64::from(adler32_slice(&bytes)) {
            return Err(invalid("the checksum of a transaction does not match"));
        }
        Transaction::decode(bytes).map(Some).map_err(invalid)
    }
}

/// Returns whether an intact transaction begins anywhere in `bytes`.
fn contains_transaction(bytes: &[u8]) -> bool {
    let candidates = (0..bytes.len()).filter_map(|at| {
        let (prefix, rest) = bytes.get(at..)?.split_first_chunk::<PREFIX_LEN>()?;
        let [0, 0, 0, 0, a, b, c, d, length @ ..] = *prefix else { return None };
        let (transaction, rest) = rest.split_at_checked(u32::from_be_bytes(length) as usize)?;
        let is_candidate = !transaction.is_empty() && rest.first() == Some(&END);
        is_candidate.then_some((u32::from_be_bytes([a, b, c, d]), transaction))
    });
    candidates.take(SEARCHED_PLACES).any(|(checksum, transaction)| checksum == adler32_slice(transaction))
}
