//! Reads files and lines up to a limit, so that a wrong file is refused at once.

use std::fs::File;
use std::io::{self, BufRead, Read as _};
use std::path::Path;

use crate::config::Properties;
use crate::error::RunError;

/// The limit for a configuration, in bytes.
pub(crate) const MAX_CONFIG_LEN: u64 = 1 << 20;
/// The limit for certificates, keys and lists of users.
pub(crate) const MAX_STORE_LEN: u64 = 16 << 20;
/// The limit for a file with one value.
pub(crate) const MAX_VALUE_LEN: u64 = 64 << 10;
/// The limit for a line of a dump or of the shell. The largest node fits, even if all of its bytes are escaped.
const MAX_LINE_LEN: u64 = 32 << 20;

pub(crate) fn read(file: &Path, limit: u64) -> Result<Vec<u8>, RunError> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|opened| opened.take(limit + 1).read_to_end(&mut bytes));
    if read.map_err(|source| RunError::Unreadable { file: file.to_owned(), source })? as u64 > limit {
        let cause = format!("it is larger than the limit of {} KiB; is it the right file?", limit >> 10);
        return Err(RunError::Unusable { file: file.to_owned(), cause });
    }
    Ok(bytes)
}

/// Decodes UTF-8, or the encoding that a byte order mark names. Other bytes become U+FFFD, which the parsers accept only in comments.
pub(crate) fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

pub(crate) fn read_text(file: &Path, limit: u64) -> Result<String, RunError> {
    Ok(decode(&read(file, limit)?))
}

pub(crate) fn read_properties(file: &Path) -> Result<Properties, RunError> {
    Ok(Properties::parse(&file.display().to_string(), &read_text(file, MAX_CONFIG_LEN)?))
}

/// Reads a file with a password, without the end of its line.
pub(crate) fn read_secret(file: &Path) -> Result<String, RunError> {
    let text = read_text(file, MAX_VALUE_LEN)?;
    if let Some(line) = text.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER)) {
        let cause = format!("line {} is not valid UTF-8; save the file as UTF-8", line + 1);
        return Err(RunError::Unusable { file: file.to_owned(), cause });
    }
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns the lines without their ends, and without a byte order mark. A line that is not UTF-8 is an error of the kind
/// `InvalidData`. Any other error ends the lines.
pub(crate) fn lines(input: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let mut input = Some(input);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        let error = match input.as_mut()?.take(MAX_LINE_LEN + 1).read_until(b'\n', &mut line) {
            Ok(0) => return None,
            Ok(len) if len as u64 <= MAX_LINE_LEN => {
                let text = str::from_utf8(&line)
                    .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8"));
                return Some(text.map(|text| {
                    text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned()
                }));
            }
            Ok(_) => {
                io::Error::other(format!("a line is longer than the limit of {} MiB", MAX_LINE_LEN >> 20))
            }
            Err(error) => error,
        };
        input = None;
        Some(Err(error))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_refused_with_the_limit() {
        let error = read("/dev/zero".as_ref(), MAX_CONFIG_LEN).unwrap_err().to_string();
        assert!(error.contains("limit of 1024 KiB"), "{error}");
        let found: Vec<_> =
            lines(io::BufReader::new(io::repeat(0))).map(|line| line.unwrap_err().to_string()).collect();
        assert_eq!(found, ["a line is longer than the limit of 32 MiB"]);
    }

    #[test]
    fn lines_have_no_marks_and_no_ends() {
        let found: Vec<_> = lines(&b"\xef\xbb\xbfa\r\n\xff\n\nb"[..]).map(Result::ok).collect();
        assert_eq!(found, [Some("a".to_owned()), None, Some(String::new()), Some("b".to_owned())]);
    }
}
