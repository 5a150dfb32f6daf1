//! Macros that declare native protocol messages.
//!
//! [`fields!`] generates a struct that converts to and from a table in `schema/*.fbs`. Each field's
//! encoding and validation come from its [`Field`] impl. [`choices!`] does the same for enums, and
//! [`messages!`] associates tables with APIs.
//!
//! To add a message, add its table to the schema, run `schema/regenerate.sh`, declare it in
//! `messages`, and add it to the list there.

mod field;

use flatbuffers::{FlatBufferBuilder, Follow, Verifiable, WIPOffset};

pub(super) use field::{Argument, Element, Field, FieldPath, OmitEmptyString, OmitEmptyVec};

use super::message::{DecodeError, root};

/// A type that has a table of its own.
pub(crate) trait Table: Sized {
    /// The table, as flatc's code reads it.
    type Stored<'a>: Follow<'a, Inner = Self::Stored<'a>> + Verifiable + 'a;

    /// Writes the table, after the objects that it references.
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>>;

    /// Reads and checks the values of a table that was verified.
    ///
    /// # Errors
    /// A value that its type does not allow.
    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError>;
}

/// Writes a message and finishes the buffer with it.
pub(super) fn encode<T: Table>(message: &T, builder: &mut FlatBufferBuilder<'_>) {
    let table = message.write(builder);
    builder.finish_minimal(table);
}

/// Verifies and reads a message.
pub(super) fn decode<T: Table>(metadata: &[u8]) -> Result<T, DecodeError> {
    T::read(root::<T::Stored<'_>>(metadata)?)
}

/// Declares structs named after their tables. The type after the colon is flatc's `Args` struct, so
/// omitting a schema field is a compile error.
///
/// A field normally maps to the table field of the same name. Otherwise, name a codec type and the
/// table fields: `member: Option<MemberEpoch> as MemberEpoch(member_id, member_epoch)`. The codec
/// has `write` and `read` functions like those of a [`Field`].
///
/// Use `impl` instead of `pub struct` for a struct declared elsewhere.
macro_rules! fields {
    ($(
        $(#[$attribute:meta])*
        pub struct $name:ident: $arguments:ident {
            $($(#[$about:meta])* pub $field:ident: $type:ty $(as $kind:ident $parts:tt)?,)*
        }
    )*) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$about])* pub $field: $type,)*
        }

        fields!(@fields $name $arguments [] $($field $($kind $parts)?,)*);
    )*};
    (impl $name:ident: $arguments:ident { $($field:ident,)* }) => {
        fields!(@fields $name $arguments [] $($field,)*);
    };

    // Normalizes each field to its codec type and table fields.
    (@fields $name:ident $arguments:ident [$($done:tt)*] $field:ident, $($rest:tt)*) => {
        fields!(@fields $name $arguments [$($done)* $field [$crate::native::table::Field] ($field)] $($rest)*);
    };
    (@fields $name:ident $arguments:ident [$($done:tt)*] $field:ident $kind:ident $parts:tt, $($rest:tt)*) => {
        fields!(@fields $name $arguments [$($done)* $field [$kind] $parts] $($rest)*);
    };
    (@fields $name:ident $arguments:ident [$($field:ident [$($kind:tt)+] ($($part:ident),+))*]) => {
        #[allow(unused_parens, reason = "a field that is written as one stands in parentheses, too")]
        impl $crate::native::table::Table for $name {
            type Stored<'a> = $crate::native::tables::$name<'a>;

            #[inline]
            fn write<'a>(
                &self,
                builder: &mut flatbuffers::FlatBufferBuilder<'a>,
            ) -> flatbuffers::WIPOffset<Self::Stored<'a>> {
                // What a table points to is written before it, in the order of the fields.
                $(let ($($part),+) = $($kind)+::write(&self.$field, builder);)*
                $crate::native::tables::$name::create(
                    builder,
                    &$crate::native::tables::$arguments {
                        $($($part: $crate::native::table::Argument::of(&$part),)+)*
                    },
                )
            }

            #[inline]
            fn read(_table: Self::Stored<'_>) -> Result<Self, $crate::native::DecodeError> {
                Ok(Self {
                    $($field: $($kind)+::read(
                        ($(_table.$part()),+),
                        &$crate::native::table::FieldPath {
                            table: stringify!($name),
                            field: stringify!($($part),+),
                        },
                    )?,)*
                })
            }
        }
    };
}

/// Declares messages that reuse another message's table with a different API key.
macro_rules! same_tables {
    ($($(#[$attribute:meta])* pub struct $name:ident($inner:ident);)*) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name(pub $inner);

        impl $crate::native::table::Table for $name {
            type Stored<'a> = $crate::native::tables::$inner<'a>;

            #[inline]
            fn write<'a>(
                &self,
                builder: &mut flatbuffers::FlatBufferBuilder<'a>,
            ) -> flatbuffers::WIPOffset<Self::Stored<'a>> {
                $crate::native::table::Table::write(&self.0, builder)
            }

            #[inline]
            fn read(table: Self::Stored<'_>) -> Result<Self, $crate::native::DecodeError> {
                $crate::native::table::Table::read(table).map(Self)
            }
        }
    )*};
}

/// Declares enums that mirror the schema's enums of the same name.
macro_rules! choices {
    ($(
        $(#[$attribute:meta])*
        pub enum $name:ident {
            $($(#[$about:meta])* $variant:ident = $value:ident,)*
        }
    )*) => {$(
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name {
            $($(#[$about])* $variant,)*
        }

        impl $crate::native::table::Field for $name {
            type Found<'a> = $crate::native::tables::$name;
            type Written<'a> = $crate::native::tables::$name;

            #[inline]
            fn write(&self, _: &mut flatbuffers::FlatBufferBuilder<'_>) -> Self::Written<'_> {
                match self {
                    $(Self::$variant => $crate::native::tables::$name::$value,)*
                }
            }

            #[inline]
            fn read(
                found: Self::Found<'_>,
                place: &'static $crate::native::table::FieldPath,
            ) -> Result<Self, $crate::native::DecodeError> {
                match found {
                    $($crate::native::tables::$name::$value => Ok(Self::$variant),)*
                    unknown => Err(place.unknown(unknown.0)),
                }
            }
        }
    )*};
}

/// Declares the messages of APIs: `Api: Request, Response;`.
macro_rules! messages {
    ($($api:ident: $($name:ident),+;)*) => { $($(messages!(@impl $api $name);)+)* };
    (@impl $api:ident $name:ident $(#[$inline:meta])?) => {
        impl $crate::native::EncodeMessage for $name {
            const API: $crate::native::ApiKey = $crate::native::ApiKey::$api;

            $(#[$inline])?
            fn encode(&self, builder: &mut flatbuffers::FlatBufferBuilder<'_>) {
                $crate::native::table::encode(self, builder);
            }
        }

        impl $crate::native::Message for $name {
            $(#[$inline])?
            fn decode(metadata: &[u8]) -> Result<Self, $crate::native::DecodeError> {
                $crate::native::table::decode(metadata)
            }
        }
    };
}

/// Like [`messages!`], for administration. These are inline, so that only the crates that use them
/// compile them, and with less optimisation than this crate has.
macro_rules! admin_messages {
    ($($api:ident: $($name:ident),+;)*) => { $($(messages!(@impl $api $name #[inline]);)+)* };
}

/// Like [`messages!`], for messages that are mostly [plain](super::plain).
macro_rules! plain_messages {
    ($($name:ident: $api:ident, pushed as $push:ident;)*) => {$(
        impl $crate::native::EncodeMessage for $name {
            const API: $crate::native::ApiKey = $crate::native::ApiKey::$api;
            const PUSH_API: $crate::native::ApiKey = $crate::native::ApiKey::$push;

            fn encode(&self, builder: &mut flatbuffers::FlatBufferBuilder<'_>) {
                $crate::native::table::encode(self, builder);
            }

            #[inline]
            fn encode_plain(&self, builder: &mut $crate::native::PlainBuilder) -> bool {
                $crate::native::plain::PlainMessage::write(self, builder).is_some()
            }
        }

        impl $crate::native::Message for $name {
            #[inline]
            fn decode(metadata: &[u8]) -> Result<Self, $crate::native::DecodeError> {
                let plain = $crate::native::plain::PlainMessage::read(metadata);
                plain.map_or_else(|| $crate::native::table::decode(metadata), Ok)
            }
        }
    )*};
}

pub(super) use {admin_messages, choices, fields, messages, plain_messages, same_tables};
