//! The contract of `Consensus::propose`: a server's proposals are delivered in order and at most once, and all of them are
//! delivered unless the server stops serving.

use super::{Verdict, ensure};

/// The proposals of all servers. Each period in which a server serves has its own stream, and a payload names its stream and its
/// position there.
#[derive(Default)]
pub struct Proposals {
    streams: Vec<Stream>,
}

#[derive(Default)]
struct Stream {
    proposed: u64,
    committed: u64,
}

impl Proposals {
    pub fn open_stream(&mut self) -> usize {
        self.streams.push(Stream::default());
        self.streams.len() - 1
    }

    pub fn next_payload(&self, stream: usize) -> Vec<u8> {
        [stream as u64, self.streams[stream].proposed].map(u64::to_le_bytes).concat()
    }

    pub fn record_proposal(&mut self, stream: usize) {
        self.streams[stream].proposed += 1;
    }

    pub fn record_commit(&mut self, payload: &[u8]) -> Verdict {
        let (numbers, _) = payload.as_chunks();
        let [index, position] = [numbers[0], numbers[1]].map(u64::from_le_bytes);
        let Stream { proposed, committed } = &mut self.streams[index as usize];
        let is_next = position == *committed && position < *proposed;
        ensure!(is_next, WriteOrder, "proposal {position} of stream {index} follows {committed} others");
        *committed += 1;
        Ok(())
    }

    pub fn are_all_committed(&self, stream: usize) -> bool {
        self.streams[stream].committed == self.streams[stream].proposed
    }
}
