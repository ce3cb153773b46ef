//! Reads MessagePack without a type.

use rmp::Marker;

/// A scalar, or the start of a collection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Token<'a> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Text(&'a [u8]),
    Bytes(&'a [u8]),
    /// This many values follow.
    Array(u32),
    /// This many keys follow, each with its value.
    Map(u32),
    /// The type of an extension, and its data.
    Extension(u8, &'a [u8]),
}

/// Removes and returns the first token. Returns `None` if there is no complete one.
#[inline]
pub(super) fn next<'a>(rest: &mut &'a [u8]) -> Option<Token<'a>> {
    let [first] = array(rest)?;
    Some(match Marker::from_u8(first) {
        Marker::Reserved => return None,
        Marker::Null => Token::Nil,
        Marker::False => Token::Bool(false),
        Marker::True => Token::Bool(true),
        Marker::FixPos(number) => Token::Unsigned(number.into()),
        Marker::U8 => Token::Unsigned(length(rest, 1)?.into()),
        Marker::U16 => Token::Unsigned(length(rest, 2)?.into()),
        Marker::U32 => Token::Unsigned(length(rest, 4)?.into()),
        Marker::U64 => Token::Unsigned(u64::from_be_bytes(array(rest)?)),
        Marker::FixNeg(number) => Token::Signed(number.into()),
        Marker::I8 => Token::Signed(i8::from_be_bytes(array(rest)?).into()),
        Marker::I16 => Token::Signed(i16::from_be_bytes(array(rest)?).into()),
        Marker::I32 => Token::Signed(i32::from_be_bytes(array(rest)?).into()),
        Marker::I64 => Token::Signed(i64::from_be_bytes(array(rest)?)),
        Marker::F32 => Token::F32(f32::from_be_bytes(array(rest)?)),
        Marker::F64 => Token::F64(f64::from_be_bytes(array(rest)?)),
        Marker::FixStr(len) => Token::Text(take(rest, len.into())?),
        Marker::Str8 => Token::Text(counted(rest, 1)?),
        Marker::Str16 => Token::Text(counted(rest, 2)?),
        Marker::Str32 => Token::Text(counted(rest, 4)?),
        Marker::Bin8 => Token::Bytes(counted(rest, 1)?),
        Marker::Bin16 => Token::Bytes(counted(rest, 2)?),
        Marker::Bin32 => Token::Bytes(counted(rest, 4)?),
        Marker::FixArray(len) => Token::Array(len.into()),
        Marker::Array16 => Token::Array(length(rest, 2)?),
        Marker::Array32 => Token::Array(length(rest, 4)?),
        Marker::FixMap(len) => Token::Map(len.into()),
        Marker::Map16 => Token::Map(length(rest, 2)?),
        Marker::Map32 => Token::Map(length(rest, 4)?),
        Marker::FixExt1 => extension(1, rest)?,
        Marker::FixExt2 => extension(2, rest)?,
        Marker::FixExt4 => extension(4, rest)?,
        Marker::FixExt8 => extension(8, rest)?,
        Marker::FixExt16 => extension(16, rest)?,
        Marker::Ext8 => extension(length(rest, 1)?, rest)?,
        Marker::Ext16 => extension(length(rest, 2)?, rest)?,
        Marker::Ext32 => extension(length(rest, 4)?, rest)?,
    })
}

/// Returns whether more than `limit` collections are open at some point before the bytes end or are invalid.
pub(super) fn is_deeper_than(mut rest: &[u8], limit: usize) -> bool {
    // Most values have fewer collections than that in all, and counting them needs no memory.
    let mut unread = rest;
    let mut collections =
        std::iter::from_fn(|| next(&mut unread)).filter(|it| matches!(it, Token::Array(_) | Token::Map(_)));
    if collections.nth(limit).is_none() {
        return false;
    }
    // How many tokens each open collection still has.
    let mut open: Vec<u64> = Vec::new();
    while let Some(token) = next(&mut rest) {
        if let Some(left) = open.last_mut() {
            *left -= 1;
        }
        match token {
            Token::Array(len) => open.push(len.into()),
            Token::Map(len) => open.push(2 * u64::from(len)),
            _ => {}
        }
        if open.len() > limit {
            return true;
        }
        while open.pop_if(|left| *left == 0).is_some() {}
    }
    false
}

fn array<const LEN: usize>(rest: &mut &[u8]) -> Option<[u8; LEN]> {
    rest.split_off(..LEN)?.try_into().ok()
}

fn take<'a>(rest: &mut &'a [u8], len: u32) -> Option<&'a [u8]> {
    rest.split_off(..len as usize)
}

/// Reads a number of at most four bytes.
fn length(rest: &mut &[u8], width: u32) -> Option<u32> {
    Some(take(rest, width)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
}

fn counted<'a>(rest: &mut &'a [u8], width: u32) -> Option<&'a [u8]> {
    length(rest, width).and_then(|len| take(rest, len))
}

fn extension<'a>(len: u32, rest: &mut &'a [u8]) -> Option<Token<'a>> {
    let [kind] = array(rest)?;
    Some(Token::Extension(kind, take(rest, len)?))
}
