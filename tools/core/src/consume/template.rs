//! Output templates in the syntax of kcat's `-f`.

use std::io::{self, Write};
use std::str::FromStr;

use bytes::Bytes;
use corelog_client::ConsumerRecord;

use crate::escapes::{Escaped, escaped};
use crate::moment::readable;
use crate::output::TextWriter;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Field(Field),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Topic,
    Partition,
    Offset,
    Key,
    KeyBytes,
    Value,
    ValueBytes,
    /// The value's length as four big-endian bytes.
    ValueBytesBinary,
    Headers,
    Timestamp,
    /// The timestamp in human-readable form.
    Time,
}

const FIELDS: [(char, Field); 11] = [
    ('t', Field::Topic),
    ('p', Field::Partition),
    ('o', Field::Offset),
    ('k', Field::Key),
    ('K', Field::KeyBytes),
    ('s', Field::Value),
    ('S', Field::ValueBytes),
    ('R', Field::ValueBytesBinary),
    ('h', Field::Headers),
    ('T', Field::Timestamp),
    ('D', Field::Time),
];

impl Template {
    /// The default template.
    pub(super) fn plain(with_key: bool) -> Self {
        let line_end = Part::Text(b"\n".to_vec());
        let value = [Part::Field(Field::Value), line_end];
        let key = [Part::Field(Field::Key), Part::Text(b"\t".to_vec())];
        Self(match with_key {
            true => key.into_iter().chain(value).collect(),
            false => value.into(),
        })
    }

    /// Writes a record; `null` stands for a key or a value that is not there.
    pub(super) fn write(&self, record: &ConsumerRecord, null: &str, out: &mut Vec<u8>) {
        for part in &self.0 {
            match part {
                Part::Text(text) => out.extend_from_slice(text),
                Part::Field(field) => field.write(record, null, out),
            }
        }
    }

    /// Like `write`, for a terminal. The template's own text is not escaped, so it can set colours.
    pub(super) fn write_escaped(
        &self,
        record: &ConsumerRecord,
        null: &str,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        for part in &self.0 {
            match part {
                Part::Text(text) => out.extend_from_slice(text),
                Part::Field(field) => {
                    let mut data = Vec::new();
                    field.write(record, null, &mut data);
                    TextWriter::new(&mut *out).record_data(&data)?;
                }
            }
        }
        Ok(())
    }
}

impl Field {
    fn write(self, record: &ConsumerRecord, null: &str, out: &mut Vec<u8>) {
        let (key, value) = (&record.key, &record.value);
        let written = match self {
            Self::Key => return out.extend_from_slice(or(key, null)),
            Self::Value => return out.extend_from_slice(or(value, null)),
            Self::ValueBytesBinary => return out.extend_from_slice(&length(value).to_be_bytes()),
            Self::Headers => return write_headers(record, out),
            Self::Topic => write!(out, "{}", record.topic),
            Self::Partition => write!(out, "{}", record.partition),
            Self::Offset => write!(out, "{}", record.offset),
            Self::KeyBytes => write!(out, "{}", length(key)),
            Self::ValueBytes => write!(out, "{}", length(value)),
            Self::Timestamp => write!(out, "{}", record.timestamp.get()),
            Self::Time => {
                let time = readable(record.timestamp);
                write!(out, "{}", time.as_deref().unwrap_or("-"))
            }
        };
        written.expect("memory takes everything");
    }
}

fn or<'a>(bytes: &'a Option<Bytes>, null: &'a str) -> &'a [u8] {
    bytes.as_deref().unwrap_or(null.as_bytes())
}

fn length(bytes: &Option<Bytes>) -> i32 {
    bytes
        .as_ref()
        .map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX))
}

/// `name=value`, separated by commas.
fn write_headers(record: &ConsumerRecord, out: &mut Vec<u8>) {
    for (number, header) in record.headers.iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        out.extend_from_slice(header.key.as_bytes());
        out.push(b'=');
        out.extend_from_slice(or(&header.value, "NULL"));
    }
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = Vec::new();
        let mut rest = text.chars();
        while let Some(next) = rest.next() {
            let literal = match next {
                '\\' => match escaped(&mut rest)? {
                    Escaped::Byte(byte) => {
                        plain.push(byte);
                        continue;
                    }
                    Escaped::Letter(letter) => letter,
                },
                '%' => match rest.next() {
                    Some('%') => '%',
                    token => {
                        if !plain.is_empty() {
                            parts.push(Part::Text(std::mem::take(&mut plain)));
                        }
                        parts.push(Part::Field(field(token)?));
                        continue;
                    }
                },
                other => other,
            };
            plain.extend_from_slice(literal.encode_utf8(&mut [0; 4]).as_bytes());
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self(parts))
    }
}

fn field(token: Option<char>) -> Result<Field, String> {
    let known = FIELDS.iter().find(|(known, _)| Some(*known) == token);
    known.map(|(_, field)| *field).ok_or_else(|| {
        let known: Vec<String> = FIELDS.iter().map(|(it, _)| format!("%{it}")).collect();
        let found = token.map_or_else(|| "a % at the end".to_owned(), |it| format!("%{it}"));
        format!(
            "{found} means nothing: expected {}, or %% for a percent sign",
            known.join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_client::{Offset, PartitionIndex, RecordHeader, Timestamp};

    use super::*;

    fn record() -> ConsumerRecord {
        let header = |key: &str, value: Option<&'static str>| RecordHeader {
            key: key.to_owned(),
            value: value.map(Bytes::from),
        };
        ConsumerRecord {
            topic: "orders".into(),
            partition: PartitionIndex::new(3),
            offset: Offset::new(42),
            timestamp: Timestamp::new(1_796_119_200_250),
            leader_epoch: None,
            key: Some("ann".into()),
            value: None,
            headers: vec![header("trace", Some("7")), header("empty", None)],
        }
    }

    fn printed(template: &str) -> Vec<u8> {
        let mut out = Vec::new();
        let template: Template = template.parse().unwrap();
        template.write(&record(), "", &mut out);
        out
    }

    #[test]
    fn every_word_of_kcat_is_replaced() {
        let text = String::from_utf8(printed(r"%t [%p] at %o: %k=%s %K %S %T %h 100%%\n")).unwrap();
        assert_eq!(
            text,
            "orders [3] at 42: ann= 3 -1 1796119200250 trace=7,empty=NULL 100%\n"
        );
        assert_eq!(printed("%R"), [0xff; 4]);
        assert_eq!(printed("%D"), b"2026-12-01T10:00:00.250Z");
    }

    #[test]
    fn a_record_without_a_time_is_none_of_1969() {
        let record = ConsumerRecord {
            timestamp: Timestamp::NONE,
            ..record()
        };
        let mut out = Vec::new();
        let template: Template = "%D %T".parse().unwrap();
        template.write(&record, "", &mut out);
        assert_eq!(out, b"- -1");
    }

    #[test]
    fn escapes_are_bytes_and_other_letters_are_themselves() {
        assert_eq!(
            printed(r"\t\r\0\x1f\xFFé\\\q"),
            b"\t\r\0\x1f\xff\xc3\xa9\\q"
        );
        assert_eq!(printed(r"\x7z"), b"\x07z");
    }

    #[test]
    fn a_terminal_gets_escape_sequences_only_from_the_template() {
        let record = ConsumerRecord {
            value: Some(Bytes::from_static(b"a\n\tb\r\x1b[2J\xff\xc3\xa9")),
            ..record()
        };
        let mut out = Vec::new();
        let template: Template = r"\x1b[1m%s".parse().unwrap();
        template.write_escaped(&record, "", &mut out).unwrap();
        assert_eq!(out, "\x1b[1ma\n\tb\\r\\x1b[2J\\xffé".as_bytes());
    }

    #[test]
    fn what_is_not_there_can_be_shown() {
        let mut out = Vec::new();
        Template::plain(true).write(&record(), "NULL", &mut out);
        assert_eq!(out, b"ann\tNULL\n");
    }

    #[test]
    fn a_template_that_means_nothing_is_rejected_with_what_there_is() {
        let error = "%x".parse::<Template>().unwrap_err();
        assert!(error.starts_with("%x means nothing"), "{error}");
        assert!(error.contains("%T"), "{error}");
        for wrong in ["%", "\\", r"\x", r"\xg"] {
            assert!(wrong.parse::<Template>().is_err(), "{wrong}");
        }
    }
}
