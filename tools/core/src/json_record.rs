//! A record as a line of JSON: what `corelog consume --format json` prints, and
//! `corelog produce --json` reads.
//!
//! Bytes that are not UTF-8 come as hexadecimal digits under another name.

mod input;

use corelog_client::{ConsumerRecord, RecordHeader, Timestamp};
use serde::Serialize;

pub(crate) use self::input::InputRecord;
use crate::moment::readable;

#[derive(Serialize)]
pub struct OutputRecord<'a> {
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
            (br#"{"value":1} {"value":2}"#, "trailing"),
            (br#"[{"value":1}]"#, "jq -c '.[]'"),
            (b"{", "jq -c"),
            (br#"{"value":1,"payload":2}"#, "twice"),
            (br#"{"value":1,"headers":["a"]}"#, "`headers`"),
            (br#"{"value":1,"headers":7}"#, "`headers`"),
            (br#"{"value":1,"timestamp":1.5}"#, "`timestamp`"),
            (br#"{"payload":null,"payload_error":"x"}"#, "unknown field"),
            (br#"{"value":"\ud83d"}"#, "UTF-8"),
            (b"{\"value\":\"M\xfcller\"}", "UTF-8"),
            (b"\xff\xfe{\0", "UTF-16"),
        ] {
            let error = InputRecord::read(line).unwrap_err().to_string();
            assert!(error.contains(what), "{error}");
        }
    }

    #[test]
    fn what_is_no_string_is_kept_as_it_is_written() {
        let value = r#"{"z": 1.10, "a":[123456789012345678901234567890,"\u00fc"]}"#;
        let line =
            format!("\u{feff} {{\"key\": 17, \"value\": {value} ,\"headers\":{{\"n\":1}}}}\r");
        let given = InputRecord::read(line.as_bytes()).unwrap();
        assert_eq!(given.key, Some("17".into()));
        assert_eq!(given.value, Some(value.into()));
        assert_eq!(given.headers, [("n".to_owned(), Some("1".into()))]);
    }

    #[test]
    fn a_line_of_kcat_is_read_whatever_its_bytes() {
        for headers in [r#"["a","1","a",null]"#, r#"{"a":["1",null]}"#] {
            let line = [
            br#"{"topic":"t","partition":2,"offset":0,"tstype":"create","ts":5,"broker":1,"headers":"#,
            headers.as_bytes(),
            b",\"key\":null,\"payload\":\"\\u0000\xff\"}",
        ];
            let expected = InputRecord {
                partition: Some(PartitionIndex::new(2)),
                timestamp: Some(5),
                key: None,
                value: Some(vec![0, 255]),
                headers: vec![("a".to_owned(), Some("1".into())), ("a".to_owned(), None)],
            };
            assert_eq!(InputRecord::read(&line.concat()).unwrap(), expected);
        }
    }
}
