//! Checks that names and comments avoid the project jargon in `PRIVATE_WORDS`. CONTRIBUTING.md says how we write.

use crate::repository::{files, read};

/// A word or phrase, and what to write instead.
const PRIVATE_WORDS: &[(&str, &str)] = &[
    ("anew", "again, restart"),
    ("come to life", "start, recover"),
    ("on the word of", "proposed by"),
    ("to be awaited", "sent when awaited"),
    ("came to nothing", "failed"),
    ("reign", "leadership, term or epoch"),
    ("reigns", "leadership, term or epoch"),
    ("heed", "handle"),
    ("heeds", "handles"),
    ("unheeded", "ignored"),
    ("whoever", "the client, the caller, the server …"),
    ("somebody", "the client, the caller, the server …"),
    ("is told", "receives, is notified"),
    ("are told", "receive, are notified"),
    ("was told", "received, was notified"),
    ("were told", "received, were notified"),
    ("stand down", "step down"),
    ("stands down", "steps down"),
    ("stood down", "stepped down"),
    ("brought level", "synchronised"),
    ("brings level", "synchronises"),
    ("is level", "is synced"),
    ("lasting watch", "persistent watch"),
    ("leave a watch", "register a watch"),
    ("leaves a watch", "registers a watch"),
    ("as it were", "(leave it out)"),
    ("comes to nothing", "fails"),
];

/// The kinds of files that are checked.
const EXTENSIONS: [&str; 6] = ["rs", "md", "js", "html", "py", "sh"];

/// Returns the words of a line in lower case, with a space before and after each. Names are split into their words.
fn separate_words(line: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for letter in line.chars().chain([' ']) {
        let ends_word = !letter.is_alphanumeric() || (letter.is_uppercase() && previous.is_lowercase());
        if ends_word && previous.is_alphanumeric() {
            words.push(' ');
        }
        if letter.is_alphanumeric() {
            words.extend(letter.to_lowercase());
        }
        previous = letter;
    }
    words
}

#[test]
fn names_are_split_into_words() {
    assert_eq!(separate_words("NewReign::begin_anew(MAX_LEN)"), " new reign begin anew max len ");
}

#[test]
fn sources_and_documents_use_no_private_words() {
    let mut files = files(&EXTENSIONS);
    files.retain(|file| file != file!() && !file.ends_with("deprecated.rs"));
    assert!(files.len() > 100, "only {} files were found", files.len());
    let mut found = Vec::new();
    for file in files {
        for (number, line) in read(&file).lines().enumerate() {
            let line = separate_words(line);
            for (word, better) in PRIVATE_WORDS {
                if line.contains(&format!(" {word} ")) {
                    found.push(format!("{file}:{}: `{word}`; better: {better}", number + 1));
                }
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
