//! Decodes the MessagePack that rmp-serde writes.
//!
//! rmp-serde's own decoder offers every kind of value to every visitor, which takes about 4 kB of
//! machine code for each struct, enum and list. This one leaves the parsing to [`Tokens`], and calls
//! only the visitor's method for the kind that the type asks for. So a list is read only from an
//! array: a field cannot change from `Bytes` to `Vec<u8>`.

mod tokens;

use std::fmt::Display;

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use tokens::{Token, Tokens, unexpected};

/// Decodes the body of a request or response. Bytes after its value are ignored.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    T::deserialize(&mut Tokens::new(body))
}

/// Why a body is not a value of the expected type.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[expect(
    clippy::box_collection,
    reason = "a thin pointer keeps small results in registers"
)]
pub struct DecodeError(Box<String>);

impl Error for DecodeError {
    #[cold]
    #[inline(never)]
    fn custom<T: Display>(reason: T) -> Self {
        Self(Box::new(reason.to_string()))
    }
}

type Result<T> = std::result::Result<T, DecodeError>;
type Names = &'static [&'static str];

/// The visitor checks the range of its type.
macro_rules! integers {
    ($read:ident, $visit:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.$read()?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Tokens<'de> {
    type Error = DecodeError;

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline(never)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::Float(number) => visitor.visit_f64(number),
            Token::Text(bytes) => match str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                Err(_) => visitor.visit_borrowed_bytes(bytes),
            },
            Token::Binary(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Array(length) => Elements::new(self.enter(length)?, self).visit_seq(visitor),
            Token::Map(length) => Elements::new(self.enter(length)?, self).visit_map(visitor),
            found @ Token::Extension => Err(unexpected(Some(found), "a plain value")),
        }
    }

    // Each of these has only one or two visitors.
    forward_to_deserialize_any! { bool f32 f64 char str string bytes byte_buf identifier }

    integers!(unsigned, visit_u64: deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    integers!(signed, visit_i64: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    integers!(wide_integer, visit_i128: deserialize_i128);

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u128(self.wide_integer()?.cast_unsigned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.take_nil() {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.take_nil() {
            true => visitor.visit_unit(),
            false => self.deserialize_any(visitor),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        self.unit_struct()?;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        Elements::new(self.enter_array()?, self).visit_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        Elements::new(self.enter_map()?, self).visit_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let (left, are_named) = self.enter_struct()?;
        let mut fields = Fields {
            values: Elements::new(left, self),
            names,
            are_named,
        };
        let value = visitor.visit_map(&mut fields)?;
        fields.values.finish()?;
        Ok(value)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let (name, has_value) = self.variant(names)?;
        let value = has_value.then_some(self);
        visitor.visit_enum(Variant { name, value })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.skip()?;
        visitor.visit_unit()
    }
}

/// The unread elements of an array, or entries of a map.
struct Elements<'a, 'de> {
    /// As the sender claims. serde's collections limit what they reserve for it.
    left: usize,
    tokens: &'a mut Tokens<'de>,
}

impl<'a, 'de> Elements<'a, 'de> {
    #[inline]
    fn new(left: usize, tokens: &'a mut Tokens<'de>) -> Self {
        Self { left, tokens }
    }

    fn visit_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_seq(&mut self)?;
        self.finish()?;
        Ok(value)
    }

    fn visit_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_map(&mut self)?;
        self.finish()?;
        Ok(value)
    }

    #[inline]
    fn finish(self) -> Result<()> {
        self.tokens.leave();
        match self.left {
            0 => Ok(()),
            _ => Err(too_long()),
        }
    }
}

#[cold]
fn too_long() -> DecodeError {
    DecodeError::custom("an array or map has more elements than its type")
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.tokens).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.tokens)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// The unread fields of a struct. Its visitor sees a map, even if they were sent as an array.
struct Fields<'a, 'de> {
    values: Elements<'a, 'de>,
    names: Names,
    are_named: bool,
}

impl<'de> Fields<'_, 'de> {
    #[inline(never)]
    fn next_name(&mut self) -> Result<&'de str> {
        self.values.left -= 1;
        match self.are_named {
            true => self.values.tokens.field_name(self.names),
            false => self.names.split_off_first().copied().ok_or_else(too_long),
        }
    }
}

impl<'de> MapAccess<'de> for Fields<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.values.left == 0 {
            return Ok(None);
        }
        let name = StrDeserializer::new(self.next_name()?);
        seed.deserialize(name).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.values.tokens)
    }
}

/// A variant is sent as a map from its name to its value. A unit variant needs only the name.
struct Variant<'a, 'de> {
    name: &'de str,
    value: Option<&'a mut Tokens<'de>>,
}

impl<'a, 'de> Variant<'a, 'de> {
    #[inline]
    fn value(self) -> Result<&'a mut Tokens<'de>> {
        self.value.ok_or_else(|| missing_value(self.name))
    }
}

#[cold]
fn missing_value(variant: &str) -> DecodeError {
    DecodeError::custom(format_args!("the variant `{variant}` lacks its value"))
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let name = StrDeserializer::<DecodeError>::new(self.name);
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<()> {
        self.value.map_or(Ok(()), <()>::deserialize)
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.value()?)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.value()?.deserialize_seq(visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(self, names: Names, visitor: V) -> Result<V::Value> {
        self.value()?.deserialize_struct("", names, visitor)
    }
}

#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;
