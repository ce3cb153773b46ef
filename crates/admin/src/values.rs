//! Shows the data of a node as text or in hexadecimal.

use quorate::client::NodeData;
use serde_json::{Value, json};

/// How many bytes of a node's data the tree shows. The page offers the rest as a download.
const MAX_PREVIEW_LEN: usize = 16 << 10;

/// How many bytes of a name, an address or an item a table shows.
const MAX_EXCERPT_LEN: usize = 200;

/// Returns the start of some data in hexadecimal and, if it is text, also as text.
pub(crate) fn preview(data: &[u8]) -> Value {
    let start = data.get(..MAX_PREVIEW_LEN).unwrap_or(data);
    json!({"text": text(data, MAX_PREVIEW_LEN), "hex": hex::encode(start), "cut": start.len() < data.len()})
}

/// Returns the start of a node's data for a table, with an ellipsis if there is more.
pub(crate) fn excerpt(node: &NodeData) -> String {
    let data = node.bytes();
    let mut shown = match text(&data, MAX_EXCERPT_LEN) {
        Some(text) => text.to_owned(),
        None => format!("0x{}", hex::encode(data.get(..MAX_EXCERPT_LEN).unwrap_or(&data))),
    };
    if data.len() > MAX_EXCERPT_LEN {
        shown.push('…');
    }
    shown
}

/// Returns the first `limit` bytes, if they are text. Binary numbers are often valid UTF-8, but have control characters.
fn text(data: &[u8], limit: usize) -> Option<&str> {
    let text = match str::from_utf8(data.get(..limit).unwrap_or(data)) {
        Ok(text) => text,
        // The limit has split a character.
        Err(error) if data.len() > limit && error.error_len().is_none() => {
            str::from_utf8(data.get(..error.valid_up_to())?).ok()?
        }
        Err(_) => return None,
    };
    let is_binary = text.contains(|it: char| it.is_control() && !matches!(it, '\t' | '\n' | '\r'));
    (!is_binary).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_printable_utf_8_is_text() {
        assert_eq!(preview("ü\r\n".as_bytes()), json!({"text": "ü\r\n", "hex": "c3bc0d0a", "cut": false}));
        assert_eq!(preview(&[0, 0, 0, 42]), json!({"text": null, "hex": "0000002a", "cut": false}));
        assert_eq!(preview(b"\x0a\x03ann")["text"], Value::Null);
        assert_eq!(preview(&[b'a', 0xc3])["text"], Value::Null);
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        let shown = preview(format!("x{}", "ü".repeat(MAX_PREVIEW_LEN)).as_bytes());
        assert_eq!(shown["cut"], true);
        assert_eq!(shown["text"].as_str().unwrap().len(), MAX_PREVIEW_LEN - 1);
        assert_eq!(shown["hex"].as_str().unwrap().len(), 2 * MAX_PREVIEW_LEN);
    }
}
