use thiserror::Error;

/// Why a path is invalid. The messages are those of zkCli.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(crate) enum BadPath {
    /// The path is empty.
    #[error("Path length must be > 0")]
    Empty,
    /// The path does not start with a slash.
    #[error("Path must start with / character")]
    Relative,
    /// The path ends with a slash and is not the root.
    #[error("Path must not end with / character")]
    TrailingSlash,
    /// The path contains a forbidden character, or a node name that is empty, `.` or `..`.
    #[error("Invalid path string \"{path}\" caused by {cause} @{position}")]
    Character {
        /// The path.
        path: String,
        /// What is wrong.
        cause: &'static str,
        /// The position in UTF-16 code units, from 0, like in zkCli.
        position: usize,
    },
}

/// Validates the path of a znode. The client does this itself, because a server would only report an invalid argument.
///
/// # Errors
///
/// Returns the first problem found in the path.
pub(crate) fn check_path(path: &str) -> Result<(), BadPath> {
    if path.is_empty() {
        return Err(BadPath::Empty);
    }
    if !path.starts_with('/') {
        return Err(BadPath::Relative);
    }
    if path == "/" {
        return Ok(());
    }
    if path.ends_with('/') {
        return Err(BadPath::TrailingSlash);
    }
    let mut position = 0;
    for name in path.split('/').skip(1) {
        // This counts the slash before the name.
        position += 1;
        let bad = |cause, offset: usize| BadPath::Character {
            path: path.to_owned(),
            cause,
            position: position + offset,
        };
        match name {
            "" => return Err(bad("empty node name specified", 0)),
            "." => return Err(bad("relative paths not allowed", 0)),
            ".." => return Err(bad("relative paths not allowed", 1)),
            _ => {}
        }
        let mut offset = 0;
        for letter in name.chars() {
            match letter {
                '\0' => return Err(bad("null character not allowed", offset)),
                '\u{1}'..='\u{1f}'
                | '\u{7f}'..='\u{9f}'
                | '\u{e000}'..='\u{f8ff}'
                | '\u{fff0}'..='\u{ffff}' => {
                    return Err(bad("invalid character", offset));
                }
                // In UTF-16 these are surrogate pairs, and surrogates are not allowed.
                '\u{10000}'.. => return Err(bad("invalid character", offset)),
                _ => {}
            }
            offset += letter.len_utf16();
        }
        position += offset;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_have_the_messages_of_zkcli() {
        for (path, message) in [
            ("", "Path length must be > 0"),
            ("relative", "Path must start with / character"),
            ("/a/", "Path must not end with / character"),
            ("//", "Path must not end with / character"),
            // zkCli.sh 3.8.0 printed the next three messages.
            (
                "/shell-theirs//x",
                "Invalid path string \"/shell-theirs//x\" caused by empty node name specified @14",
            ),
            (
                "/shell-theirs/./x",
                "Invalid path string \"/shell-theirs/./x\" caused by relative paths not allowed @14",
            ),
            (
                "/shell-theirs/../x",
                "Invalid path string \"/shell-theirs/../x\" caused by relative paths not allowed @15",
            ),
            ("/ä/b\u{1}", "Invalid path string \"/ä/b\u{1}\" caused by invalid character @4"),
            ("/a\0", "Invalid path string \"/a\0\" caused by null character not allowed @2"),
        ] {
            assert_eq!(check_path(path).unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn valid_paths_are_accepted() {
        for path in ["/", "/a", "/a/b.c/..d/e..", "/größe/☃", "/with space"] {
            assert_eq!(check_path(path), Ok(()), "{path}");
        }
    }
}
