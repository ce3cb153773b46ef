//! Prints to standard output and standard error, without a panic if that fails.
//!
//! The standard library's macros panic on a full disk or a closed pipe, so a lint forbids them. The macros here drop the
//! text instead: a command does its work, and its exit code reports that work. If the text is the work, use [`result`].

use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;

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

/// Writes and flushes `text`.
pub(crate) fn write(mut stream: impl Write, text: fmt::Arguments<'_>) -> io::Result<()> {
    stream.write_fmt(text)?;
    stream.flush()
}
