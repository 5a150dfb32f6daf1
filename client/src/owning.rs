//! Producer records that own their key or value.

use bytes::Bytes;
use corelog_protocol::{PartitionIndex, Timestamp};

use crate::record::{Header, ProducerRecord};

/// A record to send that owns its key, its value, or both: what [`ProducerRecord::key`] and
/// [`ProducerRecord::value`] make of a `String`, a `Vec<u8>`, `Bytes` or an array. It can be
/// returned, kept and sent by another task.
///
/// ```
/// use corelog_client::{OwningRecord, ProducerRecord};
///
/// fn sign_in(user: u64) -> OwningRecord<'static> {
///     ProducerRecord::to("events").key(format!("user-{user}")).value("signed in")
/// }
///
/// assert_eq!(sign_in(7).as_record().key, Some(&b"user-7"[..]));
/// ```
#[derive(Clone, Debug)]
pub struct OwningRecord<'a> {
    /// Everything that is borrowed.
    borrowed: ProducerRecord<'a>,
    /// Overrides the borrowed key.
    key: Option<Bytes>,
    /// Overrides the borrowed value.
    value: Option<Bytes>,
}

impl<'a> OwningRecord<'a> {
    /// Sets the key.
    #[must_use]
    pub fn key<C: Content<'a>>(self, key: C) -> Self {
        let record: Self = key.into_key(self.borrowed).into();
        Self {
            value: self.value,
            ..record
        }
    }

    /// Sets the value.
    #[must_use]
    pub fn value<C: Content<'a>>(self, value: C) -> Self {
        let record: Self = value.into_value(self.borrowed).into();
        Self {
            key: self.key,
            ..record
        }
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(mut self, partition: PartitionIndex) -> Self {
        self.borrowed = self.borrowed.partition(partition);
        self
    }

    /// Sets the headers.
    #[must_use]
    pub fn headers(mut self, headers: &'a [Header<'a>]) -> Self {
        self.borrowed = self.borrowed.headers(headers);
        self
    }

    /// Sets the record's time; see [`ProducerRecord::timestamp`].
    #[must_use]
    pub fn timestamp(mut self, timestamp: Timestamp) -> Self {
        self.borrowed = self.borrowed.timestamp(timestamp);
        self
    }

    /// The record, borrowed from this one: what [`Producer::try_send`](crate::Producer::try_send)
    /// takes.
    #[must_use]
    pub fn as_record(&self) -> ProducerRecord<'_> {
        ProducerRecord {
            key: self.key.as_deref().or(self.borrowed.key),
            value: self.value.as_deref().or(self.borrowed.value),
            ..self.borrowed
        }
    }
}

impl<'a> From<ProducerRecord<'a>> for OwningRecord<'a> {
    fn from(borrowed: ProducerRecord<'a>) -> Self {
        Self {
            borrowed,
            key: None,
            value: None,
        }
    }
}

/// A record key or value: a reference to bytes, a `String`, a `Vec<u8>`, `Bytes`, or an array such
/// as `id.to_be_bytes()`. Only arrays are copied before the producer appends the record.
pub trait Content<'a>: sealed::Content {
    /// The resulting record type, borrowing or owning.
    type Record: Into<OwningRecord<'a>>;

    #[doc(hidden)]
    fn into_key(self, record: ProducerRecord<'a>) -> Self::Record;

    #[doc(hidden)]
    fn into_value(self, record: ProducerRecord<'a>) -> Self::Record;
}

impl<'a, B: AsRef<[u8]> + ?Sized> Content<'a> for &'a B {
    type Record = ProducerRecord<'a>;

    #[inline]
    fn into_key(self, mut record: ProducerRecord<'a>) -> ProducerRecord<'a> {
        record.key = Some(self.as_ref());
        record
    }

    #[inline]
    fn into_value(self, mut record: ProducerRecord<'a>) -> ProducerRecord<'a> {
        record.value = Some(self.as_ref());
        record
    }
}

impl<'a, B: AsRef<[u8]> + ?Sized> Content<'a> for &'a mut B {
    type Record = ProducerRecord<'a>;

    #[inline]
    fn into_key(self, record: ProducerRecord<'a>) -> ProducerRecord<'a> {
        (&*self).into_key(record)
    }

    #[inline]
    fn into_value(self, record: ProducerRecord<'a>) -> ProducerRecord<'a> {
        (&*self).into_value(record)
    }
}

macro_rules! owned_content {
    ($($owned:ty),*) => {$(
        impl<'a> Content<'a> for $owned {
            type Record = OwningRecord<'a>;

            fn into_key(self, record: ProducerRecord<'a>) -> OwningRecord<'a> {
                OwningRecord {
                    key: Some(self.into()),
                    ..record.into()
                }
            }

            fn into_value(self, record: ProducerRecord<'a>) -> OwningRecord<'a> {
                OwningRecord {
                    value: Some(self.into()),
                    ..record.into()
                }
            }
        }
    )*};
}

owned_content!(Bytes, String, Vec<u8>);

impl<'a, const N: usize> Content<'a> for [u8; N] {
    type Record = OwningRecord<'a>;

    fn into_key(self, record: ProducerRecord<'a>) -> OwningRecord<'a> {
        Bytes::copy_from_slice(&self).into_key(record)
    }

    fn into_value(self, record: ProducerRecord<'a>) -> OwningRecord<'a> {
        Bytes::copy_from_slice(&self).into_value(record)
    }
}

/// What [`Producer::send`](crate::Producer::send) takes: a [`ProducerRecord`], or an
/// [`OwningRecord`].
pub trait RecordToSend: sealed::Record {
    /// The record, borrowed from this one.
    fn as_record(&self) -> ProducerRecord<'_>;
}

impl RecordToSend for ProducerRecord<'_> {
    #[inline]
    fn as_record(&self) -> ProducerRecord<'_> {
        *self
    }
}

impl RecordToSend for OwningRecord<'_> {
    fn as_record(&self) -> ProducerRecord<'_> {
        Self::as_record(self)
    }
}

/// Prevents implementations in other crates.
mod sealed {
    use super::{Bytes, OwningRecord, ProducerRecord};

    pub trait Content {}

    impl<B: AsRef<[u8]> + ?Sized> Content for &B {}
    impl<B: AsRef<[u8]> + ?Sized> Content for &mut B {}
    impl Content for Bytes {}
    impl Content for String {}
    impl Content for Vec<u8> {}
    impl<const N: usize> Content for [u8; N] {}

    pub trait Record {}

    impl Record for ProducerRecord<'_> {}
    impl Record for OwningRecord<'_> {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrowed_and_owned_contents_mix_and_the_last_one_counts() {
        let borrowed = String::from("borrowed");
        let record = ProducerRecord::to("t").key(&borrowed).value(vec![1, 2]);
        let parts = |record: &OwningRecord<'_>| {
            let record = record.as_record();
            (
                record.key.map(<[u8]>::to_vec),
                record.value.map(<[u8]>::to_vec),
            )
        };
        assert_eq!(
            parts(&record),
            (Some(b"borrowed".to_vec()), Some(vec![1, 2]))
        );
        let record = record.key(String::from("owned")).value("again borrowed");
        let expected = (Some(b"owned".to_vec()), Some(b"again borrowed".to_vec()));
        assert_eq!(parts(&record), expected);
        let record = record.key(b"k").value(Bytes::from_static(b"v"));
        assert_eq!(parts(&record), (Some(b"k".to_vec()), Some(b"v".to_vec())));
        let record = record.key(7_u16.to_be_bytes()).value([1]);
        assert_eq!(parts(&record), (Some(vec![0, 7]), Some(vec![1])));
        let record = record.partition(PartitionIndex::new(3));
        assert_eq!(record.as_record().partition, Some(PartitionIndex::new(3)));
    }

    #[test]
    fn a_mutable_reference_is_still_borrowed() {
        let mut buffer = vec![7];
        let record = ProducerRecord::to("t").value(&mut buffer);
        assert_eq!(record.value, Some(&[7][..]));
    }
}
