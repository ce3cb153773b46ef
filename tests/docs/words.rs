//! Checks that the README and the manual avoid the project jargon in `PRIVATE_WORDS`. CONTRIBUTING.md says how we write.

use crate::markdown::prose;
use crate::repository::{files, read};

/// A word or phrase, and what to write instead.
const PRIVATE_WORDS: &[(&str, &str)] = &[
    ("all the same", "anyway"),
    ("change of the leader", "leader change, failover"),
    ("changes of the leader", "leader changes, failovers"),
    ("change of the members", "membership change"),
    ("changes of the members", "membership changes"),
    ("for ever", "indefinitely"),
    ("for good", "permanently"),
    ("founder", "bootstrapping replica"),
    ("founders", "bootstrapping replicas"),
    ("founding", "bootstrapping"),
    ("give way", "transfer leadership"),
    ("gives way", "transfers leadership"),
    ("in vain", "without success, timed out"),
    ("sit out", "abstain"),
    ("sits out", "abstains"),
    ("stranger", "unauthenticated peer"),
    ("taker", "the observer that is promoted"),
    ("under way", "in flight, in progress"),
    ("vote moves", "the leader promotes an observer"),
];

/// Returns the parts of `text` that are not between a pair of `delimiter`s.
fn outside(text: &str, delimiter: char) -> String {
    text.split(delimiter).step_by(2).collect::<Vec<_>>().join(" _ ")
}

/// Returns the words of a paragraph in lower case, with a space before and after each. Code and quoted messages become `_`.
fn words(paragraph: &str) -> String {
    let text = outside(&outside(paragraph, '`'), '"').to_lowercase();
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    format!(" {} ", words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "))
}

#[test]
fn code_and_quoted_messages_are_ignored() {
    assert_eq!(words("Gone for\ngood: `in vain`, or \"under way\"."), " gone for good _ or _ ");
}

#[test]
fn manual_uses_no_private_words() {
    let mut pages = files(&["md"]);
    pages.retain(|page| page == "README.md" || page.starts_with("docs/") || page.starts_with("server/docs/"));
    assert!(pages.len() > 20, "only {} pages were found", pages.len());
    let mut found = Vec::new();
    for page in pages {
        let text = prose(&read(&page)).collect::<Vec<_>>().join("\n");
        for paragraph in text.split("\n\n").map(words) {
            for (word, better) in PRIVATE_WORDS {
                if paragraph.contains(&format!(" {word} ")) {
                    found.push(format!("{page}: `{word}`; better: {better}"));
                }
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
