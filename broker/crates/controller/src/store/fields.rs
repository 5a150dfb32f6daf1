//! The little-endian encoding of the fields that the log and the snapshot share.

use std::collections::{BTreeMap, BTreeSet};

use corelog_metadata::DirectoryId;
use corelog_protocol::BrokerId;
use corelog_types::FieldReader;

use super::{EntryId, Member, Members, NodeNumber, Vote};

/// A value with a fixed on-disk encoding.
pub(super) trait Field: Sized {
    fn put(&self, out: &mut Vec<u8>);

    /// `None` if the input is truncated or invalid.
    fn get(reader: &mut FieldReader<'_>) -> Option<Self>;
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl Field for $number {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }

            fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
                reader.array().map(Self::from_le_bytes)
            }
        }
    )+};
}

numbers!(u8, u16, u32, i32, u64, i64);

/// Encodes a struct as its fields, in the given order.
macro_rules! in_order {
    ($name:ident: $($field:ident),+) => {
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
            }

            fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
                Some(Self { $($field: Field::get(reader)?),+ })
            }
        }
    };
}

pub(super) use in_order;

in_order!(EntryId: index, term, leader);
in_order!(Vote: term, node, is_committed);
in_order!(Member: broker, directory, wants_vote);
in_order!(Members: next_number, voters, nodes);

pub(super) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

pub(super) fn get_bytes<'a>(reader: &mut FieldReader<'a>) -> Option<&'a [u8]> {
    let length = reader.u32()?;
    reader.bytes(length as usize)
}

pub(super) fn put_count(count: usize, out: &mut Vec<u8>) {
    let count = u32::try_from(count).expect("metadata stays below 4 GiB");
    count.put(out);
}

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        reader.u8().filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        Self::from_utf8(get_bytes(reader)?.to_vec()).ok()
    }
}

impl Field for NodeNumber {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        reader.u64().map(Self)
    }
}

impl Field for BrokerId {
    fn put(&self, out: &mut Vec<u8>) {
        BrokerId::get(*self).put(out);
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        Self::try_from(reader.i32()?).ok()
    }
}

impl Field for DirectoryId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        reader.array().map(Self::from_bytes)
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        match bool::get(reader)? {
            true => T::get(reader).map(Some),
            false => Some(None),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_count(self.len(), out);
        self.iter().for_each(|item| item.put(out));
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        // The count is untrusted, so nothing is preallocated from it.
        (0..reader.u32()?).map(|_| T::get(reader)).collect()
    }
}

impl<T: Field + Ord> Field for BTreeSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_count(self.len(), out);
        self.iter().for_each(|item| item.put(out));
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        (0..reader.u32()?).map(|_| T::get(reader)).collect()
    }
}

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        put_count(self.len(), out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn get(reader: &mut FieldReader<'_>) -> Option<Self> {
        let count = reader.u32()?;
        let pair = |_| Some((K::get(reader)?, V::get(reader)?));
        (0..count).map(pair).collect()
    }
}
