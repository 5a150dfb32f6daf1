//! What a codec sees of a record beside its value.

use bytes::Bytes;
use corelog_client::{Header, Headers, RecordHeader};

/// The record whose value [`Decode::decode_record`](super::Decode::decode_record) reads.
#[derive(Clone, Copy, Debug)]
pub struct DecodeContext<'a> {
    pub(crate) topic: &'a str,
    pub(crate) headers: Headers<'a>,
}

impl<'a> DecodeContext<'a> {
    /// The source topic.
    pub fn topic(&self) -> &'a str {
        self.topic
    }

    /// The record's headers.
    pub fn headers(&self) -> impl Iterator<Item = Header<'a>> + use<'a> {
        self.headers
    }

    /// The value of the last header with this key, unless that is null.
    pub fn header(&self, key: &str) -> Option<&'a [u8]> {
        self.headers().filter(|it| it.key == key).last()?.value
    }
}

/// The record whose value [`Encode::encode_record`](super::Encode::encode_record) writes.
#[derive(Debug)]
pub struct EncodeContext<'a> {
    topic: &'a str,
    inherited: &'a [Header<'a>],
    set: Vec<RecordHeader>,
}

impl<'a> EncodeContext<'a> {
    #[inline]
    pub(crate) fn new(topic: &'a str, inherited: &'a [Header<'a>]) -> Self {
        Self {
            topic,
            inherited,
            set: Vec::new(),
        }
    }

    /// The sink topic.
    pub fn topic(&self) -> &'a str {
        self.topic
    }

    /// The headers that the record will have: at first, those of its input.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let is_kept = |header: &Header<'_>| self.set.iter().all(|it| it.key != header.key);
        let kept = self.inherited.iter().copied().filter(is_kept);
        kept.chain(self.set.iter().map(borrowed_header))
    }

    /// Gives the record a header, in place of all others with this key.
    pub fn set_header(&mut self, key: &str, value: &[u8]) {
        self.set.retain(|it| it.key != key);
        self.set.push(RecordHeader {
            key: key.to_owned(),
            value: Some(Bytes::copy_from_slice(value)),
        });
    }

    #[inline]
    pub(crate) fn has_changed_headers(&self) -> bool {
        !self.set.is_empty()
    }
}

pub(crate) fn borrowed_header(header: &RecordHeader) -> Header<'_> {
    Header {
        key: &header.key,
        value: header.value.as_deref(),
    }
}

pub(crate) fn owned_header(header: Header<'_>) -> RecordHeader {
    RecordHeader {
        key: header.key.to_owned(),
        value: header.value.map(Bytes::copy_from_slice),
    }
}
