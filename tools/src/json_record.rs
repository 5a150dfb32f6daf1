//! A record as a line of JSON: what `corelog consume --format json` prints, and
//! `corelog produce --json` reads.
//!
//! Bytes that are not UTF-8 come as hexadecimal digits under another name.

use corelog_client::{ConsumerRecord, RecordHeader, Timestamp};
use serde::de::{Deserializer, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::moment::{Moment, readable};

#[derive(Serialize)]
pub(crate) struct OutputRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    /// In milliseconds since 1970.
    timestamp: Option<i64>,
    /// `timestamp` in human-readable form.
    time: Option<String>,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    headers: Vec<PrintedHeader<'a>>,
}

#[derive(Serialize)]
struct PrintedHeader<'a> {
    key: &'a str,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
}

impl<'a> From<&'a ConsumerRecord> for OutputRecord<'a> {
    fn from(record: &'a ConsumerRecord) -> Self {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        Self {
            topic: &record.topic,
            partition: record.partition.get(),
            offset: record.offset.get(),
            timestamp: Some(record.timestamp)
                .filter(|time| *time != Timestamp::NONE)
                .map(Timestamp::get),
            time: readable(record.timestamp),
            key: key.and_then(text),
            key_hex: key.and_then(hex),
            value: value.and_then(text),
            value_hex: value.and_then(hex),
            headers: record.headers.iter().map(PrintedHeader::from).collect(),
        }
    }
}

impl<'a> From<&'a RecordHeader> for PrintedHeader<'a> {
    fn from(header: &'a RecordHeader) -> Self {
        let value = header.value.as_deref();
        Self {
            key: &header.key,
            value: value.and_then(text),
            value_hex: value.and_then(hex),
        }
    }
}

fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

/// Hex-encodes `bytes`, unless they are text.
fn hex(bytes: &[u8]) -> Option<String> {
    if text(bytes).is_some() {
        return None;
    }
    Some(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// A record to be written.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InputRecord {
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<Vec<u8>>,
    /// None: a tombstone.
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    // The record's original location is accepted but ignored.
    #[serde(default, rename = "topic")]
    _topic: IgnoredAny,
    #[serde(default, rename = "partition")]
    _partition: IgnoredAny,
    #[serde(default, rename = "offset")]
    _offset: IgnoredAny,
    timestamp: Option<i64>,
    time: Option<String>,
    key: Option<String>,
    key_hex: Option<String>,
    /// `Some(None)` is a tombstone, `None` a missing field.
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<String>>,
    value_hex: Option<String>,
    #[serde(default)]
    headers: Vec<LineHeader>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LineHeader {
    key: String,
    value: Option<String>,
    value_hex: Option<String>,
}

fn present<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(value).map(Some)
}

impl InputRecord {
    /// Reads a line.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(crate) fn read(line: &[u8]) -> anyhow::Result<Self> {
        let line: Line = serde_json::from_slice(line)?;
        if line.value.is_none() && line.value_hex.is_none() {
            anyhow::bail!("it has no `value`, which is null for a tombstone");
        }
        let time = line.time.filter(|_| line.timestamp.is_none());
        let time = time.map(|time| time.parse::<Moment>());
        let time = time
            .transpose()
            .map_err(|error| anyhow::anyhow!("`time`: {error}"))?;
        let headers = line.headers.into_iter().map(|header| {
            let value = bytes(header.value, header.value_hex)?;
            Ok((header.key, value))
        });
        Ok(Self {
            timestamp: line.timestamp.or(time.map(|time| time.0)),
            key: bytes(line.key, line.key_hex)?,
            value: bytes(line.value.flatten(), line.value_hex)?,
            headers: headers.collect::<anyhow::Result<_>>()?,
        })
    }
}

/// Decodes a field given either as text or as hex.
fn bytes(text: Option<String>, hex: Option<String>) -> anyhow::Result<Option<Vec<u8>>> {
    let Some(hex) = hex else {
        return Ok(text.map(String::into_bytes));
    };
    anyhow::ensure!(
        text.is_none(),
        "it has both a text and {hex:?} in hexadecimal digits"
    );
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let pairs = hex.as_bytes().chunks(2).map(|pair| {
        let [high, low] = *pair else { return None };
        u8::try_from(digit(high)? << 4 | digit(low)?).ok()
    });
    let bytes = pairs.collect::<Option<Vec<u8>>>();
    bytes
        .map(Some)
        .ok_or_else(|| anyhow::anyhow!("{hex:?} is not two hexadecimal digits for each byte"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use bytes::Bytes;
    use corelog_client::{Offset, PartitionIndex};

    use super::*;

    fn record(key: Option<&'static [u8]>, value: Option<&'static [u8]>) -> ConsumerRecord {
        let header = |key: &str, value: Option<&'static [u8]>| RecordHeader {
            key: key.to_owned(),
            value: value.map(Bytes::from_static),
        };
        ConsumerRecord {
            topic: "orders".into(),
            partition: PartitionIndex::new(1),
            offset: Offset::new(5),
            timestamp: Timestamp::new(1_796_119_200_000),
            leader_epoch: None,
            key: key.map(Bytes::from_static),
            value: value.map(Bytes::from_static),
            headers: vec![
                header("a", Some(b"1")),
                header("a", Some(b"\xff")),
                header("b", None),
            ],
        }
    }

    #[test]
    fn what_is_printed_is_read_back_whatever_its_bytes() {
        for (key, value) in [
            (Some(&b"ann"[..]), Some(&b"2 apples"[..])),
            (None, None),
            (Some(b""), Some(b"")),
            (Some(b"\xff\x00"), Some(b"\xfe\n")),
        ] {
            let record = record(key, value);
            let line = serde_json::to_vec(&OutputRecord::from(&record)).unwrap();
            let given = InputRecord::read(&line).unwrap();
            assert_eq!(given.key.as_deref(), key);
            assert_eq!(given.value.as_deref(), value);
            assert_eq!(given.timestamp, Some(1_796_119_200_000));
            let headers = record.headers.iter().map(|header| {
                let value = header.value.as_ref().map(|value| value.to_vec());
                (header.key.clone(), value)
            });
            assert_eq!(given.headers, headers.collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_record_without_a_time_is_none_of_1969() {
        let record = ConsumerRecord {
            timestamp: Timestamp::NONE,
            ..record(None, Some(b"old"))
        };
        let line = serde_json::to_string(&OutputRecord::from(&record)).unwrap();
        assert!(line.contains(r#""timestamp":null,"time":null"#), "{line}");
        assert_eq!(InputRecord::read(line.as_bytes()).unwrap().timestamp, None);
    }

    #[test]
    fn a_line_by_hand_needs_a_value_and_may_have_a_readable_time() {
        let given = InputRecord::read(br#"{"value":"x","time":"2026-12-01T10:00:00Z"}"#).unwrap();
        assert_eq!(given.timestamp, Some(1_796_119_200_000));
        assert_eq!(given.value, Some(b"x".to_vec()));
        assert_eq!(InputRecord::read(br#"{"value":null}"#).unwrap().value, None);
        for (line, what) in [
            (&br#"{"key":"x"}"#[..], "no `value`"),
            (br#"{"valu":"x"}"#, "unknown field `valu`"),
            (br#"{"value":"x","value_hex":"00"}"#, "both"),
            (br#"{"value_hex":"0"}"#, "two hexadecimal digits"),
            (br#"{"value_hex":"+f"}"#, "two hexadecimal digits"),
            (br#"{"value":"x","time":"soon"}"#, "expected a time"),
            (b"x", "expected value"),
        ] {
            let error = InputRecord::read(line).unwrap_err().to_string();
            assert!(error.contains(what), "{error}");
        }
    }
}
