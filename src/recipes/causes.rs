//! The text of an error for the log, where its sources would otherwise be lost.

use std::error::Error;
use std::iter::successors;

/// How many sources are read, and how many characters are kept of each. A chain can be circular, and a source can quote a whole response.
const MAX_SOURCES: usize = 8;
const MAX_SOURCE_LEN: usize = 500;

/// Returns the message of `error`, followed by those of its sources. A source that the text already quotes is left out.
pub(crate) fn with_causes(error: &(impl Error + ?Sized)) -> String {
    let mut text = error.to_string();
    for source in successors(error.source(), |&source| source.source()).take(MAX_SOURCES) {
        let mut cause = source.to_string();
        if text.contains(&cause) {
            continue;
        }
        if let Some((end, _)) = cause.char_indices().nth(MAX_SOURCE_LEN) {
            cause.replace_range(end.., "…");
        }
        text.push_str(": ");
        text.push_str(&cause);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Context(String, #[source] Option<Box<dyn Error>>);

    fn text_of<'a>(outermost_first: impl DoubleEndedIterator<Item = &'a str>) -> String {
        let wrap = |source, text: &str| Some(Box::new(Context(text.to_owned(), source)) as Box<dyn Error>);
        with_causes(&*outermost_first.rfold(None, wrap).unwrap())
    }

    #[test]
    fn each_source_appears_once() {
        let chain = ["sending mail", "connecting: refused", "refused", "no route"];
        assert_eq!(text_of(chain.into_iter()), "sending mail: connecting: refused: no route");
    }

    #[test]
    fn long_chain_of_long_sources_is_truncated() {
        let chain: Vec<_> = (0..100).map(|number| format!("{number}{}", "é".repeat(10_000))).collect();
        let text = text_of(chain.iter().map(String::as_str));
        let sources = text.strip_prefix(&chain[0]).unwrap();
        assert_eq!(sources.chars().count(), MAX_SOURCES * (MAX_SOURCE_LEN + ": …".chars().count()));
    }
}
