//! Takes JSON apart without building a tree, which would round long numbers, reorder members, and
//! take many times the text's size. Strings need not be UTF-8.

use std::fmt;

use serde::de::{Deserializer as _, IgnoredAny, Visitor};
use serde_json::Deserializer;

pub(crate) fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Splits off the value that starts `json`.
pub(crate) fn split_value(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut values = Deserializer::from_slice(json).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = json.split_at(values.byte_offset());
    Some((value.trim_ascii_start(), rest.trim_ascii_start()))
}

/// An array's elements, up to the first syntax error. Other values have none.
pub(crate) fn elements(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut next = json.strip_prefix(b"[");
    std::iter::from_fn(move || {
        let (element, rest) = split_value(next.take()?)?;
        next = rest.strip_prefix(b",");
        Some(element)
    })
}

/// An object's names and values, up to the first syntax error. Other values have none.
pub(crate) fn members(json: &[u8]) -> impl Iterator<Item = (Vec<u8>, &[u8])> {
    let mut next = json.strip_prefix(b"{");
    std::iter::from_fn(move || {
        let (name, rest) = split_value(next.take()?)?;
        let (value, rest) = split_value(rest.strip_prefix(b":")?)?;
        next = rest.strip_prefix(b",");
        Some((string(name)?, value))
    })
}

/// The content of a string. `None` for other values.
pub(crate) fn string(json: &[u8]) -> Option<Vec<u8>> {
    json.strip_prefix(b"\"")?;
    Deserializer::from_slice(json)
        .deserialize_bytes(StringBytes)
        .ok()
}

struct StringBytes;

impl Visitor<'_> for StringBytes {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}

/// Resolves the JSON escapes between any two quotes of `text`. `None` if it has no backslash.
pub(crate) fn unescaped(mut text: &[u8]) -> Option<Vec<u8>> {
    if !text.contains(&b'\\') {
        return None;
    }
    let mut plain = Vec::with_capacity(text.len());
    while let Some(start) = text.iter().position(|it| *it == b'"') {
        let mut end = start + 1;
        while let Some(byte) = text.get(end).filter(|it| **it != b'"') {
            end += if *byte == b'\\' { 2 } else { 1 };
        }
        let Some(quoted) = text.get(start..=end) else {
            break;
        };
        let content = quoted.contains(&b'\\').then(|| string(quoted)).flatten();
        plain.extend_from_slice(&text[..=start]);
        plain.extend_from_slice(content.as_deref().unwrap_or(&text[start + 1..end]));
        // The closing quote may open a string instead, if a binary prefix has held a quote.
        text = &text[end..];
    }
    plain.extend_from_slice(text);
    Some(plain)
}
