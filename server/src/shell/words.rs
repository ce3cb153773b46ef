use super::acl_text;
use super::command::Command;
use super::flags::ParsedArgs;

const SCHEMES: [&str; 6] = ["auth", "digest", "ip", "sasl", "world", "x509"];

/// Splits a line into words like zkCli: at white space, except within single or double quotes. There are no escapes. A quote inside a word is
/// part of the word. An opening quote without a closing one is dropped.
///
/// Unlike in zkCli, a Unicode space separates words too, because pasted commands often have no-break spaces. It does not split a node's data.
pub(super) fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, after) = if matches!(first, '"' | '\'') {
            let after_quote = rest.get(1..).unwrap_or_default();
            match after_quote.split_once(first) {
                Some((word, after)) => (Some(word), after),
                None => (None, after_quote),
            }
        } else {
            let len = match command_with_data(&words, first_word(rest)) {
                Some(command) => data_len(command, rest),
                None => first_word(rest).len(),
            };
            let (word, after) = rest.split_at(len);
            (Some(word), after)
        };
        words.extend(word.map(str::to_owned));
        rest = after.trim_start();
    }
    words
}

fn first_word(text: &str) -> &str {
    text.split(char::is_whitespace).next().unwrap_or_default()
}

/// Returns the command in `words`, if `next` is the data that it writes to a node.
fn command_with_data(words: &[String], next: &str) -> Option<&'static Command> {
    let (name, args) = words.split_first()?;
    let command = Command::named(name).filter(|command| matches!(command.name, "create" | "set"))?;
    let count = |args: &[String]| ParsedArgs::parse(command.flags, args).map(|args| args.arg_count());
    (count(args) == Ok(1) && count(&[args, &[next.to_owned()]].concat()) == Ok(2)).then_some(command)
}

/// Returns the length of the unquoted data at the start of `text`. It ends at ASCII white space, or before an option or an ACL.
fn data_len(command: &Command, text: &str) -> usize {
    let whole = text.split_ascii_whitespace().next().unwrap_or_default();
    let mut after = whole.get(first_word(whole).len()..).unwrap_or_default();
    loop {
        let next = after.trim_start();
        let word = first_word(next);
        if word.is_empty() || may_follow_data(command, word.trim_matches(['"', '\''])) {
            return whole.len() - after.len();
        }
        after = next.get(word.len()..).unwrap_or_default();
    }
}

fn may_follow_data(command: &Command, word: &str) -> bool {
    // The second word is the value of an option that needs one.
    let is_option = ParsedArgs::parse(command.flags, &[word.to_owned(), "0".to_owned()])
        .is_ok_and(|args| args.arg_count() < 2);
    // A mistyped ACL must not become data, because the node would then be open to everyone.
    let has_scheme = word.split_once(':').is_some_and(|(scheme, _)| SCHEMES.contains(&scheme));
    is_option || command.name == "create" && (has_scheme || acl_text::parse(word).1.is_empty())
}

/// Returns where the last word of `line` starts, and the word as it was typed, including quotes.
pub(super) fn last(line: &str) -> (usize, &str) {
    let mut start = line.len() - line.trim_start().len();
    loop {
        let rest = line.get(start..).unwrap_or_default();
        let len = match rest.chars().next() {
            None => return (line.len(), ""),
            Some(quote @ ('"' | '\'')) => {
                rest.get(1..).unwrap_or_default().find(quote).map_or(rest.len(), |at| at + 2)
            }
            Some(_) => rest.find(char::is_whitespace).unwrap_or(rest.len()),
        };
        let after = rest.get(len..).unwrap_or_default();
        if after.is_empty() {
            return (start, rest);
        }
        start += len + (after.len() - after.trim_start().len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_like_in_zkcli() {
        for (line, words) in [
            ("", vec![]),
            ("   ", vec![]),
            ("ls /", vec!["ls", "/"]),
            ("  ls \t /  ", vec!["ls", "/"]),
            ("create /a \"two words\"", vec!["create", "/a", "two words"]),
            ("create /a 'it is \"quoted\"'", vec!["create", "/a", "it is \"quoted\""]),
            ("create /a \"it's\"", vec!["create", "/a", "it's"]),
            ("create /a \"\"", vec!["create", "/a", ""]),
            ("create /a 'x''y'", vec!["create", "/a", "x", "y"]),
            ("create /a b\"c d\"", vec!["create", "/a", "b\"c", "d\""]),
            ("create /a {\"k\":1}", vec!["create", "/a", "{\"k\":1}"]),
            ("create /a 'größe ☃'", vec!["create", "/a", "größe ☃"]),
            ("get \"/a", vec!["get", "/a"]),
        ] {
            assert_eq!(split(line), words, "{line}");
        }
    }

    #[test]
    fn unicode_space_separates_words_but_does_not_split_data() {
        for space in ["\u{a0}", "\u{202f}", "\u{3000}"] {
            for (line, words) in [
                ("set /a 10_000__km", "set|/a|10_000__km"),
                ("_set_/a_10_km_", "set|/a|10_km"),
                ("set_-v_3_/a_-s_x_-_-5", "set|-v|3|/a|-s|x_-_-5"),
                ("set /a x_y_-v_3", "set|/a|x_y|-v|3"),
                ("create /a at_12:30:45 -e", "create|/a|at_12:30:45|-e"),
                ("create_/a_x_y_world:anyone:r", "create|/a|x_y|world:anyone:r"),
                ("create /a x_auth::rwx", "create|/a|x|auth::rwx"),
                ("get_/a_watch_-s", "get|/a|watch|-s"),
            ] {
                assert_eq!(split(&line.replace('_', space)).join("|"), words.replace('_', space));
            }
        }
    }

    #[test]
    fn last_word_is_found_with_its_position() {
        for (line, start, word) in [
            ("", 0, ""),
            ("l", 0, "l"),
            ("  l", 2, "l"),
            ("ls ", 3, ""),
            ("ls /a", 3, "/a"),
            ("ls -s /a/b", 6, "/a/b"),
            ("get '/with sp", 4, "'/with sp"),
            ("get '/a b' ", 11, ""),
        ] {
            assert_eq!(last(line), (start, word), "{line}");
        }
    }
}
