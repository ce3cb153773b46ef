use super::command::{COMMANDS, Command};
use super::words;

/// How the word at the cursor can be completed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Completion {
    /// One of `candidates` replaces the word, which starts at `start`.
    Word { start: usize, candidates: Vec<String> },
    /// The path of a child of `parent` replaces the word. The name of the child starts with `prefix`. `quote` is the quotation mark at the
    /// start of the word, if there is one.
    Node { start: usize, parent: String, prefix: String, quote: Option<char> },
}

/// Returns how to complete the word at the end of `line`.
pub(super) fn complete(line: &str) -> Completion {
    let (start, word) = words::last(line);
    let previous_words = words::split(line.get(..start).unwrap_or_default());
    let Some(name) = previous_words.first() else {
        let names =
            COMMANDS.iter().filter(|command| command.is_listed()).map(|command| command.name.to_owned());
        return Completion::Word { start, candidates: names.filter(|name| name.starts_with(word)).collect() };
    };
    let quote = word.chars().next().filter(|first| matches!(first, '"' | '\''));
    let unquoted = quote.map_or(word, |quote| word.trim_start_matches(quote));
    if let Some((parent, prefix)) = unquoted.rsplit_once('/')
        && unquoted.starts_with('/')
    {
        let parent = if parent.is_empty() { "/" } else { parent };
        return Completion::Node { start, parent: parent.to_owned(), prefix: prefix.to_owned(), quote };
    }
    let candidates = options(name, previous_words.last().map(String::as_str)).into_iter();
    Completion::Word { start, candidates: candidates.filter(|option| option.starts_with(word)).collect() }
}

/// Returns the paths that complete the word. `names` are the names of all children of `parent`. A path with white space
/// gets an opening quote, since it would be several words without quotes. The user must type the closing quote.
pub(super) fn paths<'a>(
    parent: &str,
    prefix: &str,
    quote: Option<char>,
    names: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    let parent = parent.trim_end_matches('/');
    names
        .into_iter()
        .filter(|name| name.starts_with(prefix))
        .map(|name| {
            let path = format!("{parent}/{name}");
            let quote = quote.or_else(|| {
                let quote_mark = if path.contains('"') { '\'' } else { '"' };
                path.contains(char::is_whitespace).then_some(quote_mark)
            });
            quote.map_or_default(String::from) + &path
        })
        .collect()
}

fn options(command: &str, previous: Option<&str>) -> Vec<String> {
    let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
    match (command, previous) {
        ("addWatch", Some("-m")) => words(&["PERSISTENT", "PERSISTENT_RECURSIVE"]),
        ("addauth", Some("addauth")) => words(&["digest"]),
        ("printwatches", _) => words(&["off", "on"]),
        _ => Command::named(command)
            .map(|command| command.flags.iter().map(|flag| format!("-{}", flag.name)).collect())
            .unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates_for(line: &str) -> Vec<String> {
        match complete(line) {
            Completion::Word { candidates, .. } => candidates,
            node @ Completion::Node { .. } => panic!("{node:?}"),
        }
    }

    #[test]
    fn first_word_completes_to_a_command() {
        assert_eq!(candidates_for("getA"), ["getAcl", "getAllChildrenNumber"]);
        assert_eq!(candidates_for("  del"), ["delete", "deleteall", "delquota"]);
        assert_eq!(candidates_for("nothing"), [""; 0]);
        assert_eq!(
            candidates_for("r"),
            ["reconfig", "redo", "removewatches"],
            "deprecated commands are not offered"
        );
        assert!(candidates_for("").len() > 20);
    }

    #[test]
    fn word_with_a_slash_completes_to_a_path() {
        let node = |start, parent: &str, prefix: &str, quote| Completion::Node {
            start,
            parent: parent.to_owned(),
            prefix: prefix.to_owned(),
            quote,
        };
        assert_eq!(complete("ls /"), node(3, "/", "", None));
        assert_eq!(complete("ls /zoo"), node(3, "/", "zoo", None));
        assert_eq!(complete("ls -s /zoo/keeper"), node(6, "/zoo", "keeper", None));
        assert_eq!(complete("get '/with space/n"), node(4, "/with space", "n", Some('\'')));
        assert_eq!(complete("setAcl /größe/"), node(7, "/größe", "", None));
    }

    #[test]
    fn word_with_a_dash_completes_to_an_option_of_the_command() {
        assert_eq!(candidates_for("ls -"), ["-s", "-w", "-R"]);
        assert_eq!(candidates_for("get -s -"), ["-s", "-w", "-b", "-x"]);
        assert_eq!(candidates_for("addWatch -m PERSISTENT_"), ["PERSISTENT_RECURSIVE"]);
        assert_eq!(candidates_for("printwatches o"), ["off", "on"]);
        assert_eq!(candidates_for("unknown -"), [""; 0]);
    }

    #[test]
    fn paths_are_complete_and_quoted_if_necessary() {
        let names = ["a", "ab", "with space", "b"];
        assert_eq!(paths("/", "a", None, names), ["/a", "/ab"]);
        assert_eq!(paths("/p", "", Some('\''), ["x"]), ["'/p/x"]);
        assert_eq!(paths("/p", "w", None, names), ["\"/p/with space"]);
        assert_eq!(paths("/p", "", None, ["say \"hi\" now"]), ["'/p/say \"hi\" now"]);
    }
}
