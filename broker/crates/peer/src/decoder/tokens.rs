//! Splits [MessagePack](https://github.com/msgpack/msgpack/blob/master/spec.md) into tokens.
//!
//! This code does not depend on the decoded type, so a program has one copy of it. It allocates
//! only for errors.

use serde::de::{Error, Unexpected};

use super::DecodeError;

/// Skipping unknown fields recurses, so this much nesting is refused to protect the stack.
const DEPTH_LIMIT: u8 = 64;
const NIL: u8 = 0xc0;
const EMPTY_ARRAY: u8 = 0x90;

/// The unread part of a message.
pub(super) struct Tokens<'de> {
    rest: &'de [u8],
    depth: u8,
}

/// A scalar, or the length of an array or map whose elements follow.
#[derive(Clone, Copy)]
pub(super) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    /// Not yet checked to be UTF-8.
    Text(&'de [u8]),
    Binary(&'de [u8]),
    Array(usize),
    Map(usize),
    Extension,
}

impl<'de> Tokens<'de> {
    pub(super) fn new(rest: &'de [u8]) -> Self {
        Self { rest, depth: 0 }
    }

    pub(super) fn next(&mut self) -> Result<Token<'de>, DecodeError> {
        self.read().ok_or_else(malformed)
    }

    #[inline(always)]
    fn read(&mut self) -> Option<Token<'de>> {
        let [marker] = self.fixed()?;
        Some(match marker {
            0x00..=0x7f => Token::Unsigned(marker.into()),
            0x80..=0x8f => Token::Map((marker & 0x0f).into()),
            0x90..=0x9f => Token::Array((marker & 0x0f).into()),
            0xa0..=0xbf => Token::Text(self.bytes((marker & 0x1f).into())?),
            NIL => Token::Nil,
            0xc1 => return None,
            0xc2 | 0xc3 => Token::Bool(marker == 0xc3),
            0xc4..=0xc6 => Token::Binary(self.prefixed(1 << (marker - 0xc4))?),
            0xc7..=0xc9 => {
                // The length does not count the byte of the type.
                self.prefixed(1 << (marker - 0xc7))?;
                self.bytes(1).map(|_| Token::Extension)?
            }
            0xca => Token::Float(f32::from_be_bytes(self.fixed()?).into()),
            0xcb => Token::Float(f64::from_be_bytes(self.fixed()?)),
            0xcc => Token::Unsigned(u8::from_be_bytes(self.fixed()?).into()),
            0xcd => Token::Unsigned(u16::from_be_bytes(self.fixed()?).into()),
            0xce => Token::Unsigned(u32::from_be_bytes(self.fixed()?).into()),
            0xcf => Token::Unsigned(u64::from_be_bytes(self.fixed()?)),
            0xd0 => Token::Signed(i8::from_be_bytes(self.fixed()?).into()),
            0xd1 => Token::Signed(i16::from_be_bytes(self.fixed()?).into()),
            0xd2 => Token::Signed(i32::from_be_bytes(self.fixed()?).into()),
            0xd3 => Token::Signed(i64::from_be_bytes(self.fixed()?)),
            0xd4..=0xd8 => self
                .bytes(1 + (1 << (marker - 0xd4)))
                .map(|_| Token::Extension)?,
            0xd9..=0xdb => Token::Text(self.prefixed(1 << (marker - 0xd9))?),
            0xdc | 0xdd => Token::Array(self.length(2 << (marker - 0xdc))?),
            0xde | 0xdf => Token::Map(self.length(2 << (marker - 0xde))?),
            0xe0..=0xff => Token::Signed(marker.cast_signed().into()),
        })
    }

    fn fixed<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn bytes(&mut self, length: usize) -> Option<&'de [u8]> {
        self.rest.split_off(..length)
    }

    /// Reads a length of 1, 2 or 4 bytes.
    fn length(&mut self, width: u8) -> Option<usize> {
        match width {
            1 => Some(u8::from_be_bytes(self.fixed()?).into()),
            2 => Some(u16::from_be_bytes(self.fixed()?).into()),
            _ => u32::from_be_bytes(self.fixed()?).try_into().ok(),
        }
    }

    fn prefixed(&mut self, width: u8) -> Option<&'de [u8]> {
        let length = self.length(width)?;
        self.bytes(length)
    }

    /// Reads the next token only if it is nil.
    #[inline]
    pub(super) fn take_nil(&mut self) -> bool {
        let rest = self.rest.strip_prefix(&[NIL]);
        rest.map(|rest| self.rest = rest).is_some()
    }

    pub(super) fn unsigned(&mut self) -> Result<u64, DecodeError> {
        match self.read() {
            Some(Token::Unsigned(number)) => Ok(number),
            Some(Token::Signed(number @ 0..)) => Ok(number.cast_unsigned()),
            other => Err(unexpected(other, "an unsigned integer")),
        }
    }

    pub(super) fn signed(&mut self) -> Result<i64, DecodeError> {
        match self.read() {
            Some(Token::Signed(number)) => Ok(number),
            Some(Token::Unsigned(number)) if number.cast_signed() >= 0 => Ok(number.cast_signed()),
            other => Err(unexpected(other, "a signed 64-bit integer")),
        }
    }

    /// MessagePack has no 128-bit integers, so rmp-serde writes their bytes.
    pub(super) fn wide_integer(&mut self) -> Result<i128, DecodeError> {
        match self.next()? {
            Token::Unsigned(number) => Ok(number.into()),
            Token::Signed(number) => Ok(number.into()),
            Token::Binary(bytes) => Ok(i128::from_be_bytes(
                bytes.try_into().map_err(|_| malformed())?,
            )),
            other => Err(unexpected(Some(other), "a 128-bit integer")),
        }
    }

    pub(super) fn unit_struct(&mut self) -> Result<(), DecodeError> {
        match self.fixed() {
            Some([NIL | EMPTY_ARRAY]) => Ok(()),
            _ => Err(DecodeError::custom("a unit struct is neither nil nor []")),
        }
    }

    /// rmp-serde writes no index for a field, and reads one only for some types.
    #[inline]
    pub(super) fn field_name(&mut self, known: &[&'static str]) -> Result<&'de str, DecodeError> {
        match self.rest.first() {
            Some(0x00..=0x7f | 0xcc..=0xcf) => Err(unexpected(self.read(), "a field's name")),
            _ => self.name(known),
        }
    }

    /// Reads a name, which may also be given as an index into `known`.
    fn name(&mut self, known: &[&'static str]) -> Result<&'de str, DecodeError> {
        let name = match self.read() {
            Some(Token::Text(name) | Token::Binary(name)) => {
                // Finding a name takes less time than validating it.
                let found = known.iter().copied().find(|it| it.as_bytes() == name);
                found.or_else(|| str::from_utf8(name).ok())
            }
            Some(Token::Unsigned(index)) => known.get(index as usize).copied(),
            other => return Err(unexpected(other, "a name")),
        };
        Ok(name.unwrap_or_default())
    }

    /// Returns the variant's name, and whether a value follows it.
    pub(super) fn variant(
        &mut self,
        known: &[&'static str],
    ) -> Result<(&'de str, bool), DecodeError> {
        let start = self.rest;
        let has_value = matches!(self.read(), Some(Token::Map(1)));
        if !has_value {
            self.rest = start;
        }
        Ok((self.name(known)?, has_value))
    }

    pub(super) fn enter_array(&mut self) -> Result<usize, DecodeError> {
        match self.read() {
            Some(Token::Array(length)) => self.enter(length),
            other => Err(unexpected(other, "an array")),
        }
    }

    pub(super) fn enter_map(&mut self) -> Result<usize, DecodeError> {
        match self.next()? {
            Token::Map(length) => self.enter(length),
            other => Err(unexpected(Some(other), "a map")),
        }
    }

    /// Returns the number of fields, and whether they have names.
    pub(super) fn enter_struct(&mut self) -> Result<(usize, bool), DecodeError> {
        match self.read() {
            Some(Token::Map(length)) => Ok((self.enter(length)?, true)),
            Some(Token::Array(length)) => Ok((self.enter(length)?, false)),
            other => Err(unexpected(other, "a struct")),
        }
    }

    /// Counts a level of nesting, and returns its `length`.
    pub(super) fn enter(&mut self, length: usize) -> Result<usize, DecodeError> {
        // Visitors reserve memory for this many elements, each of which takes at least a byte.
        if length > self.rest.len() {
            return Err(malformed());
        }
        if self.depth + 1 == DEPTH_LIMIT {
            return Err(DecodeError::custom(
                "depth limit exceeded: the message is nested too deeply",
            ));
        }
        self.depth += 1;
        Ok(length)
    }

    #[inline]
    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Skips a value with all that it contains.
    pub(super) fn skip(&mut self) -> Result<(), DecodeError> {
        let values = match self.next()? {
            Token::Array(length) => length,
            Token::Map(length) => length.saturating_mul(2),
            Token::Extension => 0,
            _ => return Ok(()),
        };
        for _ in 0..self.enter(values)? {
            self.skip()?;
        }
        self.leave();
        Ok(())
    }
}

#[cold]
fn malformed() -> DecodeError {
    DecodeError::custom("the MessagePack is incomplete or invalid")
}

#[cold]
pub(super) fn unexpected(found: Option<Token<'_>>, expected: &str) -> DecodeError {
    let Some(found) = found else {
        return malformed();
    };
    let found = match found {
        Token::Nil => Unexpected::Unit,
        Token::Bool(value) => Unexpected::Bool(value),
        Token::Unsigned(number) => Unexpected::Unsigned(number),
        Token::Signed(number) => Unexpected::Signed(number),
        Token::Float(number) => Unexpected::Float(number),
        Token::Text(_) => Unexpected::Other("string"),
        Token::Binary(bytes) => Unexpected::Bytes(bytes),
        Token::Array(_) => Unexpected::Seq,
        Token::Map(_) => Unexpected::Map,
        Token::Extension => Unexpected::Other("extension"),
    };
    DecodeError::invalid_type(found, &expected)
}
