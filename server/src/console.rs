//! Prints to standard output and standard error, without a panic if that fails.
//!
//! The standard library's macros panic on a full disk or a closed pipe, so a lint forbids them. The macros here drop the
//! text instead: a command does its work, and its exit code reports that work. If the text is the work, use [`result`].

use std::fmt;
use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressState, ProgressStyle};

/// Like `print!`, but flushes, and ignores errors.
macro_rules! out {
    ($($format:tt)*) => {
        drop($crate::console::write(std::io::stdout().lock(), format_args!($($format)*)))
    };
}

/// Like `println!`, but ignores errors.
macro_rules! outln {
    ($($format:tt)*) => {
        $crate::console::out!("{}\n", format_args!($($format)*))
    };
}

/// Like `eprintln!`, but ignores errors.
macro_rules! errln {
    ($($format:tt)*) => {
        drop($crate::console::write(std::io::stderr().lock(), format_args!("{}\n", format_args!($($format)*))))
    };
}

pub(crate) use {errln, out, outln};

/// Prints the result of a command that has no other effect. The command fails if the text cannot be written.
pub(crate) fn result(text: &str) -> ExitCode {
    match write(io::stdout().lock(), format_args!("{text}")) {
        Ok(()) => ExitCode::SUCCESS,
        // Print no error: the reader, such as `head`, has closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::FAILURE,
        Err(error) => {
            errln!("quorate: the output could not be written: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Shows on a terminal that a long command is at work, until it is dropped. `amount` returns how far the command is.
pub(crate) fn progress(
    what: &'static str,
    amount: impl Fn(u64) -> String + Clone + Send + Sync + 'static,
) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg}: {amount} in {elapsed}")
        .unwrap_or_else(|_| ProgressStyle::default_spinner());
    let style = style.with_key("amount", move |state: &ProgressState, text: &mut dyn fmt::Write| {
        let _cannot_fail = text.write_str(&amount(state.pos()));
    });
    let bar = ProgressBar::no_length().with_style(style).with_message(what);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

pub(crate) fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes / 1_000_000)
}

/// Returns standard output. On a terminal, it replaces the characters that could control it, because nodes have any data.
pub(crate) fn printable_stdout() -> Box<dyn Write> {
    if io::stdout().is_terminal() { Box::new(Printable(io::stdout())) } else { Box::new(io::stdout()) }
}

struct Printable<W>(W);

impl<W: Write> Write for Printable<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes)
            .replace(|c: char| c.is_control() && !"\n\t".contains(c), "\u{fffd}");
        self.0.write_all(text.as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Writes and flushes `text`.
pub(crate) fn write(mut stream: impl Write, text: fmt::Arguments<'_>) -> io::Result<()> {
    stream.write_fmt(text)?;
    stream.flush()
}

/// Prints the result of a command, or its error as one line.
pub(crate) fn outcome(text: Result<String, Box<dyn std::error::Error>>) -> ExitCode {
    match text {
        Ok(text) => result(&text),
        Err(error) => {
            errln!("quorate: {error}");
            ExitCode::FAILURE
        }
    }
}
