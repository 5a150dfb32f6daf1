//! Conversions between Rust field types and FlatBuffers table fields.

use flatbuffers::{FlatBufferBuilder, Follow, ForwardsUOffset, Vector, WIPOffset};

use super::Table;
use crate::native::message::{DecodeError, non_negative};
use crate::native::tables;
use crate::sasl::ScramMechanism;
use crate::security::{
    AclMode, Operation, PatternFilter, PatternType, Permission, QuotaKey, QuotaValue, ResourceType,
};
use crate::{
    BrokerId, Durability, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex,
    ProducerEpoch, ProducerId, Sequence, ShardId, Timestamp, TopicId, TransactionOutcome,
    TransactionState,
};

/// A type that can be a table field.
pub(crate) trait Field: Sized {
    /// The type that the generated accessor returns.
    type Found<'a>;
    /// A scalar, or the offset of data written before the table: see [`Argument`].
    type Written<'a>;

    /// Writes any out-of-line data.
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> Self::Written<'a>;

    /// Reads and checks a value.
    ///
    /// # Errors
    /// The type does not allow it.
    fn read(found: Self::Found<'_>, place: &'static FieldPath) -> Result<Self, DecodeError>;
}

/// Identifies a field in error messages.
pub(crate) struct FieldPath {
    /// The table's name in the schema.
    pub(crate) table: &'static str,
    /// The field's name.
    pub(crate) field: &'static str,
}

impl FieldPath {
    /// The field has an unknown value.
    pub(crate) fn unknown(&self, value: impl Into<i64>) -> DecodeError {
        DecodeError::UnknownValue {
            field: self.field,
            value: value.into(),
        }
    }

    /// A constraint between fields is violated.
    pub(crate) fn inconsistent(&self, rule: &'static str) -> DecodeError {
        DecodeError::Inconsistent {
            table: self.table,
            rule,
        }
    }
}

/// Converts a [`Field::Written`] for flatc's `Args` structs, which take required fields as `Option`
/// and structs by reference.
pub(crate) trait Argument<'a, T> {
    fn of(written: &'a Self) -> T;
}

impl<T: Copy> Argument<'_, T> for T {
    #[inline]
    fn of(written: &Self) -> T {
        *written
    }
}

impl<T> Argument<'_, Option<Self>> for WIPOffset<T> {
    #[inline]
    fn of(written: &Self) -> Option<Self> {
        Some(*written)
    }
}

impl<'a> Argument<'a, Option<&'a Self>> for tables::TopicId {
    #[inline]
    fn of(written: &'a Self) -> Option<&'a Self> {
        Some(written)
    }
}

impl<'a> Argument<'a, Option<&'a tables::TopicId>> for Option<tables::TopicId> {
    #[inline]
    fn of(written: &'a Self) -> Option<&'a tables::TopicId> {
        written.as_ref()
    }
}

/// Implements `Field` for inline types, given the stored type and both conversions.
macro_rules! values {
    ($($type:ty: $stored:ty, |$value:ident| $write:expr, |$found:ident, $place:ident| $read:expr;)*) => {$(
        impl Field for $type {
            type Found<'a> = $stored;
            type Written<'a> = $stored;

            #[inline]
            fn write(&self, _: &mut FlatBufferBuilder<'_>) -> $stored {
                let $value = *self;
                $write
            }

            #[inline]
            fn read($found: $stored, $place: &'static FieldPath) -> Result<Self, DecodeError> {
                $read
            }
        }
    )*};
}

values! {
    ShardId: u16, |shard| shard.get(), |found, _place| Ok(Self::new(found));
    Timestamp: i64, |time| time.get(), |found, _place| Ok(Self::new(found));
    ErrorCode: i16, |error| error.code(),
        |found, place| Self::from_code(found).ok_or_else(|| place.unknown(found));
    QuotaValue: f64, |value| value.get(), |found, _place| Ok(Self::new(found));
    ScramMechanism: tables::ScramMechanism, |mechanism| tables::ScramMechanism(mechanism.code()),
        |found, place| Self::from_code(found.0).ok_or_else(|| place.unknown(found.0));
}

/// Enums whose ids are the numbers of the schema's enum of the same name.
macro_rules! numbered_values {
    ($($type:ident)*) => {
        values! {$(
            $type: tables::$type, |value| tables::$type(value.id()),
                |found, place| Self::from_id(found.0).ok_or_else(|| place.unknown(found.0));
        )*}
    };
}

numbered_values! {
    AclMode Durability IsolationLevel Operation PatternFilter PatternType Permission QuotaKey ResourceType
}

macro_rules! plain_values {
    ($($type:ty)*) => {
        values! {$( $type: $type, |value| value, |found, _place| Ok(found); )*}
    };
}

plain_values! { bool u16 u32 u64 i16 i32 i64 }

/// Numbers that are never negative.
macro_rules! numbers {
    ($($type:ty: $stored:ty;)*) => {
        values! {$(
            $type: $stored, |number| number.get(), |found, place| non_negative(place.field, found);
        )*}
    };
}

numbers! {
    BrokerId: i32;
    LeaderEpoch: i32;
    Offset: i64;
    PartitionIndex: i32;
    ProducerEpoch: i16;
    ProducerId: i64;
    Sequence: i32;
}

impl Field for TopicId {
    type Found<'a> = &'a tables::TopicId;
    type Written<'a> = tables::TopicId;

    #[inline]
    fn write(&self, _: &mut FlatBufferBuilder<'_>) -> tables::TopicId {
        tables::TopicId(*self.as_bytes())
    }

    #[inline]
    fn read(found: &tables::TopicId, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Ok(Self::from_bytes(found.0))
    }
}

impl Field for String {
    type Found<'a> = &'a str;
    type Written<'a> = WIPOffset<&'a str>;

    #[inline]
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<&'a str> {
        builder.create_string(self)
    }

    #[inline]
    fn read(found: &str, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Ok(found.to_owned())
    }
}

/// A text that is left out when it is empty.
pub(crate) struct OmitEmptyString;

impl OmitEmptyString {
    pub(crate) fn write<'a>(
        text: &str,
        builder: &mut FlatBufferBuilder<'a>,
    ) -> Option<WIPOffset<&'a str>> {
        (!text.is_empty()).then(|| builder.create_string(text))
    }

    pub(crate) fn read(found: Option<&str>, _: &'static FieldPath) -> Result<String, DecodeError> {
        Ok(found.unwrap_or_default().to_owned())
    }
}

/// Always written. An absent field decodes as empty.
impl Field for Vec<u8> {
    type Found<'a> = Option<Vector<'a, u8>>;
    type Written<'a> = WIPOffset<Vector<'a, u8>>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> Self::Written<'a> {
        builder.create_vector(self)
    }

    fn read(found: Self::Found<'_>, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Ok(found.map_or_else(Self::new, |bytes| bytes.bytes().to_vec()))
    }
}

impl<T: Field> Field for Option<T> {
    type Found<'a> = Option<T::Found<'a>>;
    type Written<'a> = Option<T::Written<'a>>;

    #[inline]
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> Self::Written<'a> {
        self.as_ref().map(|value| Field::write(value, builder))
    }

    #[inline]
    fn read(found: Self::Found<'_>, place: &'static FieldPath) -> Result<Self, DecodeError> {
        found
            .map(|found| <T as Field>::read(found, place))
            .transpose()
    }
}

impl<T: Table> Field for T {
    type Found<'a> = T::Stored<'a>;
    type Written<'a> = WIPOffset<T::Stored<'a>>;

    #[inline]
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> Self::Written<'a> {
        Table::write(self, builder)
    }

    #[inline]
    fn read(found: Self::Found<'_>, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Table::read(found)
    }
}

/// A type that can be a vector element.
pub(crate) trait Element: Sized {
    /// The stored element: a value or an offset.
    type Stored<'a>: Follow<'a> + 'a;

    /// Writes a vector, after the objects that it references.
    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, Self::Stored<'a>>>;

    /// Reads and checks one element.
    ///
    /// # Errors
    /// The type does not allow it.
    fn read<'a>(
        found: <Self::Stored<'a> as Follow<'a>>::Inner,
        place: &'static FieldPath,
    ) -> Result<Self, DecodeError>;
}

/// The verifier has checked the vector, so its length is safe to allocate for.
impl<T: Element> Field for Vec<T> {
    type Found<'a> = Vector<'a, T::Stored<'a>>;
    type Written<'a> = WIPOffset<Vector<'a, T::Stored<'a>>>;

    #[inline]
    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> Self::Written<'a> {
        T::write_all(self, builder)
    }

    #[inline]
    fn read(found: Self::Found<'_>, place: &'static FieldPath) -> Result<Self, DecodeError> {
        let mut elements = Self::with_capacity(found.len());
        for found in found {
            elements.push(T::read(found, place)?);
        }
        Ok(elements)
    }
}

/// A vector that is left out when it is empty, so that it can be added to a table that was released
/// without it.
pub(crate) struct OmitEmptyVec;

impl OmitEmptyVec {
    pub(crate) fn write<'a, T: Element>(
        elements: &[T],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> Option<WIPOffset<Vector<'a, T::Stored<'a>>>> {
        (!elements.is_empty()).then(|| T::write_all(elements, builder))
    }

    pub(crate) fn read<'a, T: Element>(
        found: Option<Vector<'a, T::Stored<'a>>>,
        place: &'static FieldPath,
    ) -> Result<Vec<T>, DecodeError> {
        let found = found.into_iter().flatten();
        found.map(|found| T::read(found, place)).collect()
    }
}

/// Writes out-of-line elements, then the vector of their offsets.
#[inline]
fn write_offsets<'a, T, S: 'a>(
    elements: &[T],
    builder: &mut FlatBufferBuilder<'a>,
) -> WIPOffset<Vector<'a, ForwardsUOffset<S>>>
where
    T: Field<Written<'a> = WIPOffset<S>>,
{
    let written: Vec<_> = elements.iter().map(|it| it.write(builder)).collect();
    builder.create_vector(&written)
}

impl<T: Table> Element for T {
    type Stored<'a> = ForwardsUOffset<T::Stored<'a>>;

    #[inline]
    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, Self::Stored<'a>>> {
        write_offsets(elements, builder)
    }

    #[inline]
    fn read<'a>(found: T::Stored<'a>, _: &'static FieldPath) -> Result<Self, DecodeError> {
        Table::read(found)
    }
}

impl Element for String {
    type Stored<'a> = ForwardsUOffset<&'a str>;

    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, Self::Stored<'a>>> {
        write_offsets(elements, builder)
    }

    fn read(found: &str, place: &'static FieldPath) -> Result<Self, DecodeError> {
        <Self as Field>::read(found, place)
    }
}

macro_rules! numbers_in_vectors {
    ($($type:ty: $stored:ty;)*) => {$(
        impl Element for $type {
            type Stored<'a> = $stored;

            fn write_all<'a>(
                elements: &[Self],
                builder: &mut FlatBufferBuilder<'a>,
            ) -> WIPOffset<Vector<'a, $stored>> {
                builder.create_vector_from_iter(elements.iter().map(|number| number.get()))
            }

            fn read(found: $stored, place: &'static FieldPath) -> Result<Self, DecodeError> {
                <Self as Field>::read(found, place)
            }
        }
    )*};
}

numbers_in_vectors! {
    BrokerId: i32;
    PartitionIndex: i32;
    ProducerId: i64;
    Offset: i64;
}

/// Maps enums declared elsewhere to the schema's enums.
macro_rules! named_values {
    ($($type:ident { $($variant:ident = $value:ident,)* })*) => {
        values! {$(
            $type: tables::$type, |value| match value { $(Self::$variant => tables::$type::$value,)* },
                |found, place| match found {
                    $(tables::$type::$value => Ok(Self::$variant),)*
                    unknown => Err(place.unknown(unknown.0)),
                };
        )*}
    };
}

named_values! {
    TransactionOutcome {
        Abort = abort,
        Commit = commit,
    }
    TransactionState {
        Empty = empty,
        Ongoing = ongoing,
        PrepareCommit = prepare_commit,
        PrepareAbort = prepare_abort,
        CompleteCommit = complete_commit,
        CompleteAbort = complete_abort,
    }
}

impl Element for TransactionState {
    type Stored<'a> = tables::TransactionState;

    fn write_all<'a>(
        elements: &[Self],
        builder: &mut FlatBufferBuilder<'a>,
    ) -> WIPOffset<Vector<'a, tables::TransactionState>> {
        let written: Vec<_> = elements.iter().map(|it| it.write(builder)).collect();
        builder.create_vector(&written)
    }

    fn read(
        found: tables::TransactionState,
        place: &'static FieldPath,
    ) -> Result<Self, DecodeError> {
        <Self as Field>::read(found, place)
    }
}
