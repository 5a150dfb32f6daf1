//! Macros that declare versioned Kafka protocol messages.
//!
//! A declaration mirrors Kafka's JSON schema: the fields in order, each with its versions, default,
//! nullable versions and tag (KIP-482). [`message!`] generates a struct that can be encoded and
//! decoded in every version. A field absent from a version decodes as its default, and is not
//! encoded.
//!
//! Strings and bytes borrow from the input. Array allocations are bounded by the message length.
//!
//! The generated functions are `#[inline]`, so that they are compiled only where they are used: a
//! broker needs one direction of each message, and few messages are on its data path.

mod field;
#[cfg(test)]
pub(super) mod sample;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use field::{Field, Records};

use super::{ReadError, Reader, WriteError, Writer};

/// The body of a request or response.
pub trait KafkaMessage<'a>: Sized {
    /// The versions that can be read and written.
    const VERSIONS: std::ops::RangeInclusive<i16>;
    /// The first version with tagged fields, and with lengths as varints.
    const FLEXIBLE_FROM: i16;

    /// Decodes a message. Like Kafka's brokers, ignores trailing bytes: librdkafka 2.16 sends some
    /// after a Metadata request for all topics.
    ///
    /// # Errors
    /// A field is malformed or missing.
    ///
    /// # Panics
    /// If `version` is outside [`VERSIONS`](Self::VERSIONS).
    fn decode(bytes: &'a [u8], version: i16) -> Result<Self, ReadError>;

    /// Appends the message to `writer`.
    ///
    /// # Errors
    /// A field cannot be represented in this version.
    ///
    /// # Panics
    /// If `version` is outside [`VERSIONS`](Self::VERSIONS).
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), WriteError>;

    /// Encodes the message into a new buffer, without a header.
    ///
    /// # Errors
    /// See [`encode`](Self::encode).
    fn to_bytes(&self, version: i16) -> Result<Bytes, WriteError> {
        let mut writer = Writer::new();
        self.encode(&mut writer, version)?;
        Ok(writer.finish())
    }
}

/// Declares structs of fields: `name: Type [versions]`, then `null [versions]`, `= default` and
/// `tag N` where it has them.
///
/// A struct that `streams` one of its arrays can also be read and written one element at a time,
/// without a `Vec`.
///
/// A row that begins with `+` was added after the struct's release, so it is no field of the
/// struct. It is dropped when read, and written as its default: released programs thus keep working
/// in every version that `KafkaApi` lists. [`message!`] declares a working struct that has it.
macro_rules! fields {
    ($(
        $(#[$attribute:meta])*
        pub struct $name:ident $(<$life:lifetime>)? $(streams $array:ident: $element:ty)? {
            $($($field:ident)? $(+ $added:ident)?: $type:ty [$($versions:tt)*]
                $(null [$($nullable:tt)*])? $(= $default:literal)? $(tag $tag:literal)?;)*
        }
    )*) => {$(
        fields!(@struct $(#[$attribute])* $name [$($life)?] [$($array: $element)?] {
            $([$($field)?] [$($added)?] $type = fields!(@default $($default)?),
                [$($versions)*] [$([$($nullable)*])?] $($tag)?;)*
        });
    )*};

    (@struct $(#[$attribute:meta])* $name:ident [$($life:lifetime)?] $streams:tt {
        $([$($field:ident)?] [$($added:ident)?] $type:ty = $default:expr,
            $versions:tt $nullable:tt $($tag:literal)?;)*
    }) => {
        $(#[$attribute])*
        #[derive(Clone, PartialEq)]
        pub struct $name $(<$life>)? {
            $($(pub $field: $type,)?)*
        }

        impl $(<$life>)? std::fmt::Debug for $name $(<$life>)? {
            #[inline]
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name))
                    $($(.field(stringify!($field), fields!(@debug $field, &self.$field)))?)*
                    .finish()
            }
        }

        impl $(<$life>)? Default for $name $(<$life>)? {
            #[inline]
            fn default() -> Self {
                Self {
                    $($($field: $default,)?)*
                }
            }
        }

        fields!(@field [$($life)?] $name {
            $($($field)? $([$added: $type = $default])?: $type, $versions $nullable $(tag $tag)?;)*
        });

        fields!(@streams $streams [$($life)?] $name {
            $($($field)? $([$added: $type = $default])? $versions $nullable $(tag $tag)?;)*
        });

        #[cfg(test)]
        impl $(<$life>)? $crate::kafka::message::sample::Sample for $name $(<$life>)? {
            fn sample(random: &mut $crate::kafka::message::sample::Random, version: i16) -> Self {
                let mut sample = Self::default();
                $($(fields!(@sample sample.$field, random, version, $versions $nullable);)?)*
                sample
            }
        }
    };

    // The same structs, with the added rows as fields.
    (@working $(
        $(#[$attribute:meta])*
        pub struct $name:ident $(<$life:lifetime>)? $(streams $array:ident: $element:ty)? {
            $($(+)? $field:ident: $type:ty [$($versions:tt)*]
                $(null $nullable:tt)? $(= $default:literal)? $(tag $tag:literal)?;)*
        }
    )*) => {
        fields! {$(
            $(#[$attribute])*
            pub struct $name $(<$life>)? $(streams $array: $element)? {
                $($field: $type [$($versions)*] $(null $nullable)? $(= $default)? $(tag $tag)?;)*
            }
        )*}
    };

    (@sample $sample:ident.$field:ident, $random:ident, $version:ident, [$($versions:tt)*] [$($nullable:tt)?]) => {
        if ($($versions)*).contains(&$version) {
            $sample.$field = $random.field($version, fields!(@nullable $version $($nullable)?));
        }
    };

    // Fields of these names hold secrets.
    (@debug auth_bytes, $value:expr) => { &"[hidden]" };
    (@debug salted_password, $value:expr) => { &"[hidden]" };
    (@debug $field:ident, $value:expr) => { $value };
    (@default) => { Default::default() };
    (@default $default:literal) => { $default };
    (@nullable $version:ident) => { true };
    (@nullable $version:ident [$($nullable:tt)*]) => { ($($nullable)*).contains(&$version) };
    (@field [] $name:ident $body:tt) => { fields!(@impl ['a] ['a] [] $name $body); };
    (@field [$life:lifetime] $name:ident $body:tt) => { fields!(@impl [$life] [$life] [<$life>] $name $body); };
    (@impl [$life:lifetime] [$also:lifetime] [$($generics:tt)*] $name:ident {
        $($field:tt: $type:ty, [$($versions:tt)*] $nullable:tt $(tag $tag:literal)?;)*
    }) => {
        impl<$life> $crate::kafka::message::Field<$life> for $name $($generics)* {
            #[inline]
            fn min_encoded_bytes(version: i16, flexible: bool) -> usize {
                // The tagged fields take at least their count.
                usize::from(flexible) $(+ fields!(@least $type, version, flexible, [$($versions)*] $($tag)?))*
            }

            #[inline]
            fn read(
                reader: &mut $crate::kafka::Reader<$life>,
                _name: &'static str,
                version: i16,
            ) -> Result<Self, $crate::kafka::ReadError> {
                let mut found = Self::default();
                $(fields!(@read found.$field, reader, version, [$($versions)*] $nullable $($tag)?);)*
                reader.tagged_fields(|_tag, _field| {
                    $(fields!(@read_tag _tag, found.$field, _field, version, [$($versions)*] $($tag)?);)*
                    Ok(false)
                })?;
                Ok(found)
            }

            #[inline]
            fn write(
                &self,
                writer: &mut $crate::kafka::Writer,
                _name: &'static str,
                version: i16,
            ) -> Result<(), $crate::kafka::WriteError> {
                $(fields!(@write self.$field, writer, version, [$($versions)*] $nullable $($tag)?);)*
                if !writer.is_flexible() {
                    return Ok(());
                }
                let _absent = Self::default();
                let mut tagged = Vec::new();
                $(fields!(@write_tag tagged, self.$field, _absent.$field, version, [$($versions)*] $($tag)?);)*
                $crate::kafka::message::write_tagged(writer, &mut tagged)
            }
        }
    };

    (@streams [] $($rest:tt)*) => {};
    (@streams [$array:ident: $element:ty] [$life:lifetime] $name:ident {
        $($field:tt $versions:tt $nullable:tt $(tag $tag:literal)?;)*
    }) => {
        #[doc(hidden)]
        impl<$life> $name<$life> {
            /// Reads the other fields, and calls `element` to read each of the array's.
            #[inline]
            pub fn read_each(
                reader: &mut $crate::kafka::Reader<$life>,
                version: i16,
                mut element: impl FnMut(&mut $crate::kafka::Reader<$life>) -> Result<(), $crate::kafka::ReadError>,
            ) -> Result<Self, $crate::kafka::ReadError> {
                let mut found = Self::default();
                $(if stringify!($field) == stringify!($array) {
                    let count = $crate::kafka::message::element_count::<$element>(reader, stringify!($array), version)?;
                    (0..count).try_for_each(|_| element(reader))?;
                } else {
                    fields!(@read found.$field, reader, version, $versions $nullable $($tag)?);
                })*
                reader.tagged_fields(|_tag, _field| {
                    $(fields!(@read_tag _tag, found.$field, _field, version, $versions $($tag)?);)*
                    Ok(false)
                })?;
                Ok(found)
            }

            /// Writes the other fields, and `elements` in place of the array's.
            #[inline]
            pub fn write_each<T>(
                &self,
                writer: &mut $crate::kafka::Writer,
                version: i16,
                mut elements: impl ExactSizeIterator<Item = T>,
                mut write: impl FnMut(&mut $crate::kafka::Writer, T) -> Result<(), $crate::kafka::WriteError>,
            ) -> Result<(), $crate::kafka::WriteError> {
                $(if stringify!($field) == stringify!($array) {
                    writer.array_length(stringify!($array), elements.len())?;
                    elements.try_for_each(|element| write(writer, element))?;
                } else {
                    fields!(@write self.$field, writer, version, $versions $nullable $($tag)?);
                })*
                if !writer.is_flexible() {
                    return Ok(());
                }
                let _absent = Self::default();
                let mut tagged = Vec::new();
                $(fields!(@write_tag tagged, self.$field, _absent.$field, version, $versions $($tag)?);)*
                $crate::kafka::message::write_tagged(writer, &mut tagged)
            }
        }
    };

    (@least $type:ty, $version:ident, $flexible:ident, [$($versions:tt)*]) => {
        match ($($versions)*).contains(&$version) {
            true => <$type as $crate::kafka::message::Field<'_>>::min_encoded_bytes($version, $flexible),
            false => 0,
        }
    };
    (@least $type:ty, $version:ident, $flexible:ident, [$($versions:tt)*] $tag:literal) => { 0 };

    (@read $found:ident.$field:ident, $reader:ident, $version:ident, [$($versions:tt)*] [$($nullable:tt)*]) => {
        if ($($versions)*).contains(&$version) {
            let position = $reader.position();
            $found.$field = $crate::kafka::message::Field::read($reader, stringify!($field), $version)?;
            let may_be_null = fields!(@nullable $version $($nullable)*);
            if !may_be_null && $crate::kafka::message::Field::is_null(&$found.$field) {
                let problem = $crate::kafka::ReadProblem::Null;
                return Err($crate::kafka::Reader::error_at(position, stringify!($field), problem));
            }
        }
    };
    (@read $found:ident.$field:ident, $reader:ident, $version:ident, [$($versions:tt)*] [$($nullable:tt)*] $tag:literal) => {};

    (@read_tag $read:ident, $found:ident.$field:ident, $reader:ident, $version:ident, [$($versions:tt)*]) => {};
    (@read_tag $read:ident, $found:ident.$field:ident, $reader:ident, $version:ident, [$($versions:tt)*] $tag:literal) => {
        if $read == $tag && ($($versions)*).contains(&$version) {
            $found.$field = $crate::kafka::message::Field::read($reader, stringify!($field), $version)?;
            return Ok(true);
        }
    };

    (@write $self:ident.$field:ident, $writer:ident, $version:ident, [$($versions:tt)*] [$($nullable:tt)*]) => {
        if ($($versions)*).contains(&$version) {
            let may_be_null = fields!(@nullable $version $($nullable)*);
            if !may_be_null && $crate::kafka::message::Field::is_null(&$self.$field) {
                return Err($crate::kafka::WriteError::Null {
                    field: stringify!($field),
                });
            }
            $crate::kafka::message::Field::write(&$self.$field, $writer, stringify!($field), $version)?;
        }
    };
    (@write $self:ident.$field:ident, $writer:ident, $version:ident, [$($versions:tt)*] [$($nullable:tt)*] $tag:literal) => {};

    (@write_tag $tagged:ident, $self:ident.$field:ident, $absent:ident.$other:ident, $version:ident, [$($versions:tt)*]) => {};
    (@write_tag $tagged:ident, $self:ident.$field:ident, $absent:ident.$other:ident, $version:ident, [$($versions:tt)*] $tag:literal) => {
        if ($($versions)*).contains(&$version) && $self.$field != $absent.$other {
            let mut writer = $crate::kafka::Writer::new();
            writer.set_flexible(true);
            $crate::kafka::message::Field::write(&$self.$field, &mut writer, stringify!($field), $version)?;
            $tagged.push(($tag, writer.finish()));
        }
    };

    // An added row is read into, or written from, a temporary struct.
    (@$read_or_write:ident $owner:ident.[$added:ident: $type:ty = $default:expr], $io:ident, $version:ident, $versions:tt $nullable:tt) => {{
        struct Added<T> {
            $added: T,
        }
        let added = &mut Added::<$type> { $added: $default };
        fields!(@$read_or_write added.$added, $io, $version, $versions $nullable);
    }};
    // With a tag it needs no code, because unknown tags are skipped and defaults are not written.
    (@$step:ident $($argument:ident),+.[$($added:tt)*] $($rest:tt)*) => {};
}

/// Declares a message and the structs within it.
///
/// With `working in NAME`, the hidden module `NAME` has the same structs with their added rows.
macro_rules! message {
    (
        $name:ident $(<$life:lifetime>)?, $versions:expr, flexible from $flexible:literal,
        working in $module:ident;
        $($fields:tt)*
    ) => {
        message! { $name $(<$life>)?, $versions, flexible from $flexible; $($fields)* }

        #[doc(hidden)]
        pub mod $module {
            use super::*;

            fields! { @working $($fields)* }
            message!(@impl [$($life)?] $name, $versions, $flexible);
        }
    };
    (
        $name:ident $(<$life:lifetime>)?, $versions:expr, flexible from $flexible:literal;
        $($fields:tt)*
    ) => {
        fields! { $($fields)* }
        message!(@impl [$($life)?] $name, $versions, $flexible);
    };
    (@impl [] $name:ident, $versions:expr, $flexible:literal) => {
        message!(@impl ['a] [] $name, $versions, $flexible);
    };
    (@impl [$life:lifetime] $name:ident, $versions:expr, $flexible:literal) => {
        message!(@impl [$life] [<$life>] $name, $versions, $flexible);
    };
    (@impl [$life:lifetime] [$($generics:tt)*] $name:ident, $versions:expr, $flexible:literal) => {
        impl<$life> $crate::kafka::KafkaMessage<$life> for $name $($generics)* {
            const VERSIONS: std::ops::RangeInclusive<i16> = $versions;
            const FLEXIBLE_FROM: i16 = $flexible;

            #[inline]
            fn decode(bytes: &$life [u8], version: i16) -> Result<Self, $crate::kafka::ReadError> {
                $crate::kafka::message::decode(bytes, version)
            }

            #[inline]
            fn encode(
                &self,
                writer: &mut $crate::kafka::Writer,
                version: i16,
            ) -> Result<(), $crate::kafka::WriteError> {
                $crate::kafka::message::encode(self, writer, version)
            }
        }
    };
}

pub(super) use {fields, message};

/// The memory budget for decoded arrays, per byte of input. Legitimate requests stay below it; a
/// message of only empty elements would exceed it.
const MEMORY_PER_BYTE: usize = 32;
/// The minimum budget, for short messages.
const MEMORY_FLOOR: usize = 64 * 1024;
/// The maximum budget, for any message.
const MEMORY_MAX: usize = 64 * 1024 * 1024;

/// Writes tagged fields in the order of their tags. Most structs have none.
#[inline]
pub(super) fn write_tagged(
    writer: &mut Writer,
    fields: &mut [(u32, Bytes)],
) -> Result<(), WriteError> {
    if fields.is_empty() {
        writer.unsigned_varint(0);
        return Ok(());
    }
    write_sorted(writer, fields)
}

fn write_sorted(writer: &mut Writer, fields: &mut [(u32, Bytes)]) -> Result<(), WriteError> {
    fields.sort_unstable_by_key(|(tag, _)| *tag);
    writer.tagged_fields(fields)
}

pub(super) fn decode<'a, M: KafkaMessage<'a> + Field<'a>>(
    bytes: &'a [u8],
    version: i16,
) -> Result<M, ReadError> {
    M::read(&mut reader_of::<M>(bytes, version), "message", version)
}

/// A reader at the start of a message `M`.
#[doc(hidden)]
#[inline]
pub fn reader_of<'a, M: KafkaMessage<'a>>(bytes: &'a [u8], version: i16) -> Reader<'a> {
    assert!(M::VERSIONS.contains(&version), "version {version}");
    let mut reader = Reader::new(bytes);
    reader.set_flexible(version >= M::FLEXIBLE_FROM);
    reader
        .limit_memory((MEMORY_FLOOR + bytes.len().saturating_mul(MEMORY_PER_BYTE)).min(MEMORY_MAX));
    reader
}

/// Reads the length of an array of `T`, within the same limits as a `Vec<T>`.
#[inline]
pub(super) fn element_count<'a, T: Field<'a>>(
    reader: &mut Reader<'a>,
    name: &'static str,
    version: i16,
) -> Result<usize, ReadError> {
    let position = reader.position();
    let least = T::min_encoded_bytes(version, reader.is_flexible());
    let count = reader.array_length(name, least, size_of::<T>())?;
    count.ok_or(Reader::error_at(position, name, super::ReadProblem::Null))
}

pub(super) fn encode<'a, M: KafkaMessage<'a> + Field<'a>>(
    message: &M,
    writer: &mut Writer,
    version: i16,
) -> Result<(), WriteError> {
    assert!(M::VERSIONS.contains(&version), "version {version}");
    writer.set_flexible(version >= M::FLEXIBLE_FROM);
    message.write(writer, "message", version)
}
