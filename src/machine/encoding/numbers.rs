//! Keeps serde_json's feature `arbitrary_precision` from changing numbers. Any dependency of the host can turn it on.
//!
//! With the feature, a `serde_json::Number` is written as a struct that has its digits in the field [`FIELD`]. Such a build reads
//! ordinary numbers too. A build without the feature would take the struct for an object, so it converts the bytes first.

use std::sync::LazyLock;

use serde_json::Number;

use super::tokens::{self, Token};
use super::{body, plain};

/// The name of the struct, and of its only field.
pub(super) const FIELD: &str = "$serde_json::private::Number";

/// Whether this build has the feature.
static IS_PRECISE: LazyLock<bool> = LazyLock::new(|| plain(&Number::from(0)).is_some_and(|it| it != [0]));

/// A number as a build without the feature has it.
#[derive(Clone, Copy, serde::Serialize)]
#[serde(untagged)]
pub(super) enum Ordinary {
    Unsigned(u64),
    Signed(i64),
    Float(f64),
}

impl Ordinary {
    /// Returns the number with these digits, or `None` if it would be rounded.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let signed = || text.parse().ok().filter(|number| *number < 0).map(Self::Signed);
        let is_exact = |number: &f64| significant(text) == significant(&format!("{number:e}"));
        let float = || text.parse().ok().filter(|it: &f64| it.is_finite()).filter(is_exact).map(Self::Float);
        text.parse().ok().map(Self::Unsigned).or_else(signed).or_else(float)
    }
}

/// Returns the digits of a decimal number, without its sign, its exponent, and the zeros at both ends.
fn significant(text: &str) -> String {
    let mantissa = text.chars().take_while(|it| !matches!(it, 'e' | 'E'));
    mantissa.filter(char::is_ascii_digit).collect::<String>().trim_matches('0').to_owned()
}

/// Returns a value with ordinary numbers in the place of the structs, or `None` if this build can read it as it is.
///
/// # Errors
///
/// Returns an error if a number would be rounded.
pub(super) fn convert(bytes: &[u8]) -> Result<Option<Vec<u8>>, String> {
    // Nearly all values lack the name, and searching for its first byte is quick.
    if *IS_PRECISE || !bytes.contains(&b'$') {
        return Ok(None);
    }
    let mut rest = body(bytes);
    let mut converted = Vec::new();
    let mut copied = 0;
    loop {
        let start = bytes.len() - rest.len();
        let Some(token) = tokens::next(&mut rest) else { break };
        let Some((text, after)) = digits(token, rest) else { continue };
        let number = Ordinary::parse(text).ok_or_else(|| {
            format!(
                "the number {text:.60} would be rounded; turn on serde_json's feature `arbitrary_precision`"
            )
        })?;
        converted.extend(bytes.get(copied..start).unwrap_or_default());
        converted.extend(plain(&number).unwrap_or_default());
        rest = after;
        copied = bytes.len() - after.len();
    }
    Ok((copied > 0).then(|| [&converted, bytes.get(copied..).unwrap_or_default()].concat()))
}

/// Returns the digits and the bytes after them, if `first` and `rest` begin with the struct of a number.
fn digits<'a>(first: Token<'_>, mut rest: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let Token::Map(1) = first else { return None };
    let (Token::Text(key), Token::Text(text)) = (tokens::next(&mut rest)?, tokens::next(&mut rest)?) else {
        return None;
    };
    if key != FIELD.as_bytes() {
        return None;
    }
    let text = str::from_utf8(text).ok()?;
    text.parse::<f64>().is_ok().then_some((text, rest))
}
