//! Encoding and decoding of message field types.

use crate::TopicId;
use crate::kafka::{ReadError, Reader, WriteError, Writer};

/// A type that can be a message field.
#[doc(hidden)]
pub trait Field<'a>: Sized {
    /// The minimum encoded size.
    fn min_encoded_bytes(version: i16, flexible: bool) -> usize;

    /// Decodes the field.
    ///
    /// # Errors
    /// The field is malformed.
    fn read(reader: &mut Reader<'a>, name: &'static str, version: i16) -> Result<Self, ReadError>;

    /// Encodes the field.
    ///
    /// # Errors
    /// The field is too long.
    fn write(
        &self,
        writer: &mut Writer,
        name: &'static str,
        version: i16,
    ) -> Result<(), WriteError>;

    /// Whether the value is null, for fields that are nullable only in some versions.
    fn is_null(&self) -> bool {
        false
    }
}

macro_rules! fixed {
    ($($type:ty, $bytes:literal, $method:ident;)*) => {$(
        impl Field<'_> for $type {
            #[inline]
            fn min_encoded_bytes(_version: i16, _flexible: bool) -> usize {
                $bytes
            }

            #[inline]
            fn read(reader: &mut Reader<'_>, name: &'static str, _: i16) -> Result<Self, ReadError> {
                reader.$method(name)
            }

            #[inline]
            fn write(&self, writer: &mut Writer, _: &'static str, _: i16) -> Result<(), WriteError> {
                writer.$method(*self);
                Ok(())
            }
        }
    )*};
}

fixed! {
    bool, 1, bool;
    i8, 1, int8;
    i16, 2, int16;
    i32, 4, int32;
    i64, 8, int64;
    f64, 8, float64;
    TopicId, 16, uuid;
}

impl Field<'_> for u16 {
    fn min_encoded_bytes(_version: i16, _flexible: bool) -> usize {
        2
    }

    fn read(reader: &mut Reader<'_>, name: &'static str, _: i16) -> Result<Self, ReadError> {
        reader.int16(name).map(i16::cast_unsigned)
    }

    fn write(&self, writer: &mut Writer, _: &'static str, _: i16) -> Result<(), WriteError> {
        writer.int16(self.cast_signed());
        Ok(())
    }
}

/// Implements `Field` for length-prefixed types. The prefix takes `$bytes` in non-flexible
/// versions, and at least one byte in flexible ones.
macro_rules! lengths {
    ($($type:ty, $bytes:literal, $read:ident, $write:ident $(, $is_null:path)?;)*) => {$(
        impl<'a> Field<'a> for $type {
            #[inline]
            fn min_encoded_bytes(_version: i16, flexible: bool) -> usize {
                if flexible { 1 } else { $bytes }
            }

            #[inline]
            fn read(reader: &mut Reader<'a>, name: &'static str, _: i16) -> Result<Self, ReadError> {
                reader.$read(name)
            }

            #[inline]
            fn write(&self, writer: &mut Writer, name: &'static str, _: i16) -> Result<(), WriteError> {
                writer.$write(name, *self)
            }

            $(fn is_null(&self) -> bool {
                $is_null(self)
            })?
        }
    )*};
}

lengths! {
    &'a str, 2, text, string;
    Option<&'a str>, 2, nullable_text, nullable_string, Option::is_none;
    &'a [u8], 4, slice, bytes;
    Option<&'a [u8]>, 4, nullable_slice, nullable_bytes, Option::is_none;
}

/// Owned text, for a row that is added to a released struct without a lifetime.
macro_rules! owned {
    ($($type:ty, $borrowed:ty, $own:expr, $borrow:path;)*) => {$(
        impl Field<'_> for $type {
            #[inline]
            fn min_encoded_bytes(version: i16, flexible: bool) -> usize {
                <$borrowed>::min_encoded_bytes(version, flexible)
            }

            #[inline]
            fn read(reader: &mut Reader<'_>, name: &'static str, version: i16) -> Result<Self, ReadError> {
                <$borrowed>::read(reader, name, version).map($own)
            }

            #[inline]
            fn write(&self, writer: &mut Writer, name: &'static str, version: i16) -> Result<(), WriteError> {
                $borrow(self).write(writer, name, version)
            }

            #[inline]
            fn is_null(&self) -> bool {
                $borrow(self).is_null()
            }
        }
    )*};
}

owned! {
    String, &str, str::to_owned, String::as_str;
    Option<String>, Option<&str>, |text| text.map(str::to_owned), Option::as_deref;
}

/// Record batches in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Records<'a> {
    /// Null records.
    #[default]
    Null,
    /// Records stored inline.
    Here(&'a [u8]),
    /// This many bytes, spliced in without a copy when the response is sent: see [`Writer::gap`].
    Apart(usize),
}

impl<'a> Field<'a> for Records<'a> {
    fn min_encoded_bytes(version: i16, flexible: bool) -> usize {
        <&[u8]>::min_encoded_bytes(version, flexible)
    }

    fn read(reader: &mut Reader<'a>, name: &'static str, _: i16) -> Result<Self, ReadError> {
        let records = reader.nullable_slice(name)?;
        Ok(records.map_or(Self::Null, Self::Here))
    }

    fn write(&self, writer: &mut Writer, name: &'static str, _: i16) -> Result<(), WriteError> {
        match self {
            Self::Null => writer.nullable_bytes(name, None),
            Self::Here(records) => writer.bytes(name, records),
            Self::Apart(length) => writer.gap(name, *length),
        }
    }

    fn is_null(&self) -> bool {
        *self == Self::Null
    }
}

impl<'a, T: Field<'a>> Field<'a> for Vec<T> {
    fn min_encoded_bytes(_version: i16, flexible: bool) -> usize {
        if flexible { 1 } else { 4 }
    }

    fn read(reader: &mut Reader<'a>, name: &'static str, version: i16) -> Result<Self, ReadError> {
        let least = T::min_encoded_bytes(version, reader.is_flexible());
        reader.array(name, least, |reader| T::read(reader, name, version))
    }

    fn write(
        &self,
        writer: &mut Writer,
        name: &'static str,
        version: i16,
    ) -> Result<(), WriteError> {
        writer.array(name, self, |writer, element| {
            element.write(writer, name, version)
        })
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<Vec<T>> {
    fn min_encoded_bytes(_version: i16, flexible: bool) -> usize {
        if flexible { 1 } else { 4 }
    }

    fn read(reader: &mut Reader<'a>, name: &'static str, version: i16) -> Result<Self, ReadError> {
        let least = T::min_encoded_bytes(version, reader.is_flexible());
        reader.nullable_array(name, least, |reader| T::read(reader, name, version))
    }

    fn write(
        &self,
        writer: &mut Writer,
        name: &'static str,
        version: i16,
    ) -> Result<(), WriteError> {
        writer.nullable_array(name, self.as_deref(), |writer, element| {
            element.write(writer, name, version)
        })
    }

    fn is_null(&self) -> bool {
        self.is_none()
    }
}

/// A nullable struct, prefixed with a presence byte.
impl<'a, T: Field<'a>> Field<'a> for Option<Box<T>> {
    fn min_encoded_bytes(_version: i16, _flexible: bool) -> usize {
        1
    }

    fn read(reader: &mut Reader<'a>, name: &'static str, version: i16) -> Result<Self, ReadError> {
        Ok(match reader.int8(name)? {
            found if found < 0 => None,
            _ => Some(Box::new(T::read(reader, name, version)?)),
        })
    }

    fn write(
        &self,
        writer: &mut Writer,
        name: &'static str,
        version: i16,
    ) -> Result<(), WriteError> {
        match self {
            None => writer.int8(-1),
            Some(found) => {
                writer.int8(1);
                found.write(writer, name, version)?;
            }
        }
        Ok(())
    }

    fn is_null(&self) -> bool {
        self.is_none()
    }
}
