//! Writes the log to standard error. While its reader stalls, lines are lost, so that the server continues.
//!
//! There is no queue, so a crash loses no line, and the lines keep their order with those of the audit log.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// The target of the events of the audit log.
pub(crate) const AUDIT_TARGET: &str = "audit";

/// How long a line waits for a reader that has taken the line before.
const PATIENCE: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// How many bytes a writable pipe takes without blocking: `PIPE_BUF`.
const PIECE_LEN: usize = if cfg!(target_os = "linux") { 4096 } else { 512 };

static LAST_LINE: Mutex<LastLine> = Mutex::new(LastLine::Written);
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// Standard error. Each write is one line.
#[derive(Clone, Copy)]
pub(crate) enum LogWriter {
    Lossy,
    /// Waits for the reader, because the audit log must be complete.
    Waiting,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LastLine {
    Written,
    Lost,
    /// The output ends within a line.
    Cut,
}

/// Returns how many lines could not be written so far.
pub(crate) fn lost_lines() -> u64 {
    LOST_LINES.load(Ordering::Relaxed)
}

/// Writes a line of plain text, whatever the format of the log.
pub(crate) fn write_plain(text: &str) {
    drop(LogWriter::Lossy.write_all(format!("quorate: {text}\n").as_bytes()));
}

impl LogWriter {
    fn write_line(self, out: &mut (impl Write + AsFd), line: &[u8], last: &mut LastLine) -> io::Result<()> {
        let patience = match (self, *last) {
            (Self::Waiting, _) => None,
            (Self::Lossy, LastLine::Written) => Some(PATIENCE),
            (Self::Lossy, LastLine::Lost | LastLine::Cut) => Some(Timespec::default()),
        };
        let mut write = |piece: &[u8]| {
            let ready = retry_on_intr(|| poll(&mut [PollFd::new(&*out, PollFlags::OUT)], patience.as_ref()));
            if ready == Ok(0) { Err(io::ErrorKind::TimedOut.into()) } else { out.write_all(piece) }
        };
        if *last == LastLine::Cut {
            write(b"\n")?;
        }
        *last = LastLine::Lost;
        for piece in line.chunks(PIECE_LEN) {
            write(piece)?;
            *last = LastLine::Cut;
        }
        *last = LastLine::Written;
        Ok(())
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.write_line(&mut io::stderr().lock(), line, &mut LAST_LINE.lock()).is_err() {
            LOST_LINES.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        if event.target() == AUDIT_TARGET { Self::Waiting } else { *self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_pipe_loses_lines_but_an_audit_line_arrives_whole() {
        let (reader, mut pipe) = io::pipe().unwrap();
        let mut last = LastLine::Written;
        assert!(LogWriter::Lossy.write_line(&mut pipe, &vec![b'x'; 2 << 20], &mut last).is_err());
        assert!(LogWriter::Lossy.write_line(&mut pipe, b"lost\n", &mut last).is_err());
        let audit =
            std::thread::spawn(move || LogWriter::Waiting.write_line(&mut pipe, b"audit\n", &mut last));
        assert_eq!(io::read_to_string(reader).unwrap().trim_start_matches('x'), "\naudit\n");
        audit.join().unwrap().unwrap();
    }
}
