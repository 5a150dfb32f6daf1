//! Inputs and outputs. They print and parse as in `fixtures/kafka/README.md`.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Debug)]
pub(super) struct Scenario {
    pub(super) spans: Spans,
    pub(super) inputs: Vec<Input>,
}

/// In milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spans {
    /// Also a time difference, a gap, an interval, or a join's `before`.
    pub(super) size: i64,
    /// Also a join's `after`.
    pub(super) advance: i64,
    pub(super) grace: i64,
}

#[derive(Clone)]
pub(super) struct Input {
    /// A topology with one source gets both sides.
    pub(super) side: Side,
    pub(super) key: String,
    /// A letter that no other input has, so that a result shows what went into it.
    pub(super) value: String,
    pub(super) time: i64,
    /// A table gets a tombstone instead of the value.
    pub(super) deletes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Left,
    Right,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Output {
    pub(super) key: String,
    pub(super) value: Option<String>,
    pub(super) time: i64,
}

/// The outputs that follow each input.
pub(super) type Steps = Vec<Vec<Output>>;
pub(super) type Entries = BTreeMap<String, String>;

impl Scenario {
    pub(super) fn parse(line: &str) -> Self {
        let mut words = line.split(' ');
        let [size, advance, grace] = [(); 3].map(|()| words.next().unwrap().parse().unwrap());
        let inputs = words.zip('A'..).map(|(word, value)| Input {
            side: if word.starts_with('<') {
                Side::Left
            } else {
                Side::Right
            },
            key: word.matches(char::is_alphabetic).collect(),
            value: value.into(),
            time: word
                .trim_matches(|it: char| !it.is_ascii_digit())
                .parse()
                .unwrap(),
            deletes: word.ends_with('!'),
        });
        Self {
            spans: Spans {
                size,
                advance,
                grace,
            },
            inputs: inputs.collect(),
        }
    }
}

impl Output {
    pub(super) fn new(key: &str, value: &str, time: i64) -> Self {
        Self {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            time,
        }
    }

    pub(super) fn parse(word: &str) -> Self {
        let (key, rest) = word.split_once('=').unwrap();
        let (value, time) = rest.split_once('@').unwrap();
        Self {
            key: key.to_owned(),
            value: (value != "!").then(|| value.to_owned()),
            time: time.parse().unwrap(),
        }
    }

    /// Returns whether that changed the table.
    pub(super) fn apply_to(&self, table: &mut Entries) -> bool {
        let old = match &self.value {
            Some(value) => table.insert(self.key.clone(), value.clone()),
            None => table.remove(&self.key),
        };
        old != self.value
    }
}

/// The table that these changes leave.
pub(super) fn materialize(steps: &[Vec<Output>]) -> Entries {
    let mut table = Entries::new();
    for output in steps.iter().flatten() {
        output.apply_to(&mut table);
    }
    table
}

pub(super) fn windowed_key(key: &str, start: i64, end: i64) -> String {
    format!("{key}:{start}-{end}")
}

impl fmt::Debug for Input {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = if self.side == Side::Left { '<' } else { '>' };
        let deletes = if self.deletes { "!" } else { "" };
        write!(
            out,
            "{}{side}{}{}{deletes}",
            self.value, self.key, self.time
        )
    }
}

impl fmt::Debug for Output {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.value.as_deref().unwrap_or("!");
        write!(out, "{}={value}@{}", self.key, self.time)
    }
}
