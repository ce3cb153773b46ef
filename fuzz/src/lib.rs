//! The fuzz targets. Each accepts any bytes, and panics if it finds an error.

mod backup;
mod format_1;
mod house;
mod input;
mod native_frames;
mod node;
mod protocol;
mod protocol_seeds;
mod requests;
mod server;
mod target;
mod zookeeper_files;

pub use target::Target;

/// The memory for a parser that allocates only for what it has received.
const SMALL: usize = 64 << 10;

/// The memory for a whole server, and for two records of the largest size. A decoder may reserve one when it has read the length.
const LARGE: usize = (8 << 20) + 2 * quorate::codec::MAX_BODY_LEN;

pub const TARGETS: [&Target; 8] =
    [&CONNECTION, &RECORD, &PEER_MESSAGE, &LOG_FILE, &NATIVE_FRAMES, &BACKUP, &ZOOKEEPER_FILES, &FORMAT_1];

pub const CONNECTION: Target = Target {
    name: "connection",
    check: protocol::connection,
    seeds: protocol_seeds::streams,
    base_memory: SMALL,
};

pub const RECORD: Target =
    Target { name: "record", check: protocol::record, seeds: protocol_seeds::records, base_memory: SMALL };

pub const PEER_MESSAGE: Target =
    Target { name: "peer_message", check: house::peer_message, seeds: zeros, base_memory: LARGE };

pub const LOG_FILE: Target =
    Target { name: "log_file", check: house::log_file, seeds: zeros, base_memory: LARGE };

pub const NATIVE_FRAMES: Target = Target {
    name: "native_frames",
    check: |input| _ = native_frames::check(input),
    seeds: native_frames::seeds,
    base_memory: LARGE,
};

pub const BACKUP: Target = Target {
    name: "backup",
    check: |input| _ = backup::check(input),
    seeds: backup::seeds,
    base_memory: LARGE,
};

pub const ZOOKEEPER_FILES: Target = Target {
    name: "zookeeper_files",
    check: |input| _ = zookeeper_files::check(input),
    seeds: zookeeper_files::seeds,
    base_memory: LARGE,
};

pub const FORMAT_1: Target = Target {
    name: "format_1",
    check: |input| _ = format_1::check(input),
    seeds: format_1::seeds,
    base_memory: LARGE,
};

fn zeros() -> Vec<Vec<u8>> {
    vec![vec![0; 16]]
}
