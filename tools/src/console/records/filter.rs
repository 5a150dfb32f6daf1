//! The conditions of a search. They are data: no client's code or regular expression runs here.

use corelog_client::Record;
use regex::bytes::{Regex, RegexBuilder};
use serde::de::{DeserializeOwned, IgnoredAny};

const MAX_CONDITIONS: usize = 16;
const MAX_CONDITION_BYTES: usize = 4096;

/// Matches the records that meet all its conditions.
#[derive(Default)]
pub(super) struct Filter(Vec<Condition>);

enum Condition {
    /// Anywhere in the key, the value or the headers.
    Text(Regex),
    Key(String),
    Header {
        name: String,
        part: Option<Regex>,
    },
    /// Without a value, the path must exist.
    Json {
        path: String,
        value: Option<String>,
    },
}

impl Filter {
    /// The error says what was expected.
    pub(super) fn add(&mut self, kind: &str, text: &str) -> Result<(), String> {
        if self.0.len() == MAX_CONDITIONS || text.len() > MAX_CONDITION_BYTES {
            return Err(format!(
                "at most {MAX_CONDITIONS} filters of {MAX_CONDITION_BYTES} bytes each"
            ));
        }
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name.trim().to_owned(), Some(value.trim())),
            None => (text.trim().to_owned(), None),
        };
        self.0.push(match kind {
            "key" => Condition::Key(text.to_owned()),
            "header" => Condition::Header {
                name,
                part: value.map(ignoring_case).transpose()?,
            },
            "json" if name.is_empty() => return Err("a path, as in customer.id=17".to_owned()),
            "json" => Condition::Json {
                path: name,
                value: value.map(str::to_owned),
            },
            _ => Condition::Text(ignoring_case(text)?),
        });
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key that every match has.
    pub(super) fn key(&self) -> Option<&[u8]> {
        self.0.iter().find_map(|condition| match condition {
            Condition::Key(key) => Some(key.as_bytes()),
            _ => None,
        })
    }

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
        self.0.iter().all(|condition| condition.matches(record))
    }
}

impl Condition {
    fn matches(&self, record: &Record<'_>) -> bool {
        let mut headers = record.headers;
        match self {
            Self::Text(text) => {
                let headers = headers.flat_map(|it| [Some(it.key.as_bytes()), it.value]);
                let fields = [record.key, record.value].into_iter().chain(headers);
                fields.flatten().any(|field| text.is_match(field))
            }
            Self::Key(key) => record.key == Some(key.as_bytes()),
            Self::Header { name, part } => headers.any(|header| {
                let value = header.value.unwrap_or_default();
                header.key == name && part.as_ref().is_none_or(|part| part.is_match(value))
            }),
            Self::Json { path, value } => {
                let found = record.value.and_then(|json| find(json, path));
                found.is_some_and(|found| value.as_ref().is_none_or(|it| equals(found, it)))
            }
        }
    }
}

fn ignoring_case(text: &str) -> Result<Regex, String> {
    let regex = RegexBuilder::new(&regex::escape(text))
        .case_insensitive(true)
        .build();
    regex.map_err(|_too_big| "a shorter text".to_owned())
}

/// The JSON text at `path`. Parsing the document into a tree would round long numbers, and take
/// many times the record's size.
fn find<'a>(json: &'a [u8], path: &str) -> Option<&'a [u8]> {
    let start = path.split('.').try_fold(json, child)?;
    let (IgnoredAny, rest) = split_value(start)?;
    Some(start[..start.len() - rest.len()].trim_ascii())
}

/// Skips to the value of a member or an element of the object or array that starts `json`.
fn child<'a>(json: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let skip = |json: &'a [u8]| split_value::<IgnoredAny>(json)?.1.strip_prefix(b",");
    match json.trim_ascii_start().split_first()? {
        (b'[', rest) => (0..name.parse::<usize>().ok()?).try_fold(rest, |rest, _| skip(rest)),
        (b'{', mut members) => loop {
            let (key, rest) = split_value::<String>(members)?;
            let value = rest.strip_prefix(b":")?;
            if key == name {
                return Some(value);
            }
            members = skip(value)?;
        },
        _ => None,
    }
}

fn split_value<T: DeserializeOwned>(json: &[u8]) -> Option<(T, &[u8])> {
    let mut values = serde_json::Deserializer::from_slice(json).into_iter();
    let value = values.next()?.ok()?;
    Some((value, json[values.byte_offset()..].trim_ascii_start()))
}

/// A string may be given without its quotes. Other values are compared as they are written.
fn equals(found: &[u8], wanted: &str) -> bool {
    if !found.starts_with(b"\"") {
        return found == wanted.as_bytes();
    }
    let unquoted = wanted.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
    found == wanted.as_bytes()
        || split_value::<String>(found).is_some_and(|(text, _)| text == unquoted.unwrap_or(wanted))
}

#[cfg(test)]
mod tests {
    use corelog_client::{Headers, Offset, Timestamp};

    use super::*;

    #[test]
    fn conditions_match_exactly_what_they_name() {
        let value = r#" { "note": "ÄRGER, \"id\": 5}", "id" : 123456789012345678901234567890,
            "lines": [{"n": 1}, {"n": null, "city": "K\u00f6ln"}], "none": [] }"#;
        let record = Record {
            offset: Offset::ZERO,
            timestamp: Timestamp::NONE,
            key: Some(b"customer-17"),
            value: Some(value.as_bytes()),
            headers: Headers::default(),
        };
        for (kind, text, matches) in [
            ("text", "ärger", true),
            ("text", "CUSTOMER", true),
            ("text", ".*", false),
            ("key", "customer-17", true),
            ("key", "customer-1", false),
            ("json", "id = 123456789012345678901234567890", true),
            ("json", "id=123456789012345678901234567891", false),
            ("json", "id=5", false),
            ("json", "lines.0.n=1", true),
            ("json", "lines.0.n=\"1\"", false),
            ("json", "lines.1.n=null", true),
            ("json", "lines.1.city=Köln", true),
            ("json", "lines.1.city=\"Köln\"", true),
            ("json", "lines.1", true),
            ("json", "lines.2", false),
            ("json", "lines.0.city", false),
            ("json", "none.0", false),
        ] {
            let mut filter = Filter::default();
            filter.add(kind, text).expect("it is valid");
            assert_eq!(filter.matches(&record), matches, "{kind} {text}");
        }
    }
}
