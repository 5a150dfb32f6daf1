//! A topology and its input, from a seed.

use rand::rngs::StdRng;
use rand::{Rng, RngExt};

/// Enough for each partition to get one, with either partitioner.
const KEYS: u64 = 12;
/// Records from this time on have the value [`CLOSING`], and their results are ignored.
pub(super) const END: i64 = 100_000;
/// The value of the records that close windows. Every operator passes it on under the same key.
pub(super) const CLOSING: u64 = 0;
/// The most windows and joins of streams in a row. Each needs one round of closing records.
const MAX_DEPTH: i64 = 2;
const STREAM_SOURCES: usize = 2;

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) partitions: i32,
    /// Each is written to the output. They refer to earlier ones, and to tables, by index.
    pub(super) streams: Vec<Stream>,
    /// Each has a source of its own, and its sums by group are written to the output.
    pub(super) tables: Vec<Table>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Stream {
    Source(usize),
    Filter(usize),
    /// Under new keys.
    Repartition(usize),
    Merge(usize, usize),
    /// The final sums.
    Window(usize, Windows, i64),
    Join(usize, usize, Join, i64),
    JoinTable(usize, usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Windows {
    Tumbling,
    /// Twice as long as their advance.
    Hopping,
    Sliding,
    Sessions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Join {
    Inner,
    Left,
    Outer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Table {
    Source,
    Repartitioned,
    /// Sums under new keys.
    Aggregated,
    Filtered,
    /// Its rows, joined with their sums under new keys, which come through a cycle.
    Regrouped,
    /// Its rows, joined by their new keys with the table before it, which is a `Source`.
    Referring(Join),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Stream(usize),
    Table(usize),
}

/// Records of one topic, all later than those of the burst before.
pub(super) struct Burst {
    pub(super) topic: Topic,
    /// Key, value or tombstone, and time.
    pub(super) records: Vec<(String, Option<u64>, i64)>,
}

/// The prefix is the seed's, so that several share a broker.
pub(super) fn topic_name(prefix: &str, topic: Topic) -> String {
    match topic {
        Topic::Stream(index) => format!("{prefix}-stream-{index}"),
        Topic::Table(index) => format!("{prefix}-table-{index}"),
    }
}

fn key(number: u64) -> String {
    format!("key-{}", number % KEYS)
}

pub(super) fn is_kept(value: u64) -> bool {
    value % 3 != 1
}

pub(super) fn new_key(old: &str, value: u64) -> String {
    match value {
        CLOSING => old.to_owned(),
        _ => key(value >> 8),
    }
}

pub(super) fn group_of(value: u64) -> String {
    key(value % 3)
}

/// A value that shows if either of these is wrong.
pub(super) fn mix(value: u64, other: u64) -> u64 {
    match value {
        CLOSING => CLOSING,
        _ => (value ^ other.rotate_left(20)).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
    }
}

pub(super) fn pair(left: Option<u64>, right: Option<u64>) -> u64 {
    match (left, right) {
        (Some(left), right) => mix(left, right.unwrap_or(1)),
        (None, right) => mix(right.unwrap(), 2),
    }
}

fn pick<T: Copy>(rng: &mut impl RngExt, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl Stream {
    fn inputs(self) -> Vec<usize> {
        match self {
            Self::Source(_) => vec![],
            Self::Filter(it) | Self::Repartition(it) => vec![it],
            Self::Window(it, ..) | Self::JoinTable(it, _) => vec![it],
            Self::Merge(left, right) | Self::Join(left, right, ..) => vec![left, right],
        }
    }
}

impl Plan {
    pub(super) fn random(rng: &mut StdRng) -> Self {
        use {Join::*, Table::*, Windows::*};
        let mut plan = Self {
            partitions: pick(rng, &[1, 2, 3, 3]),
            streams: (0..STREAM_SOURCES).map(Stream::Source).collect(),
            tables: (0..rng.random_range(1..=2))
                .map(|_| {
                    pick(
                        rng,
                        &[Source, Filtered, Repartitioned, Aggregated, Regrouped],
                    )
                })
                .collect(),
        };
        if rng.random_bool(0.3) {
            plan.tables.truncate(rng.random_range(0..=1));
            plan.tables
                .extend([Source, Referring(pick(rng, &[Inner, Left]))]);
        }
        let length = STREAM_SOURCES + rng.random_range(4..=8);
        while plan.streams.len() < length {
            let (last, span) = (plan.streams.len() - 1, rng.random_range(5..40));
            let [any, other] = [(); 2].map(|()| rng.random_range(0..=last));
            let input = pick(rng, &[last, last, any]);
            plan.streams.push(match rng.random_range(0..12) {
                0 => Stream::Filter(input),
                1..4 => Stream::Repartition(input),
                4..6 => Stream::Merge(input, other),
                6..8 => Stream::Window(
                    input,
                    pick(rng, &[Tumbling, Hopping, Sliding, Sessions]),
                    span,
                ),
                8 => Stream::Join(input, other, pick(rng, &[Inner, Left, Outer]), span),
                9 => Stream::JoinTable(input, plan.tables.len() - 1),
                _ => Stream::JoinTable(input, rng.random_range(0..plan.tables.len())),
            });
            if plan.depth(last + 1) > MAX_DEPTH {
                plan.streams.pop();
            }
        }
        plan
    }

    /// All tables' first rows, then streams and changes of tables in turns, then the closing records.
    pub(super) fn random_input(&self, rng: &mut StdRng) -> Vec<Burst> {
        let streams = Vec::from_iter((0..STREAM_SOURCES).map(Topic::Stream));
        let tables = Vec::from_iter((0..self.tables.len()).map(Topic::Table));
        let mut topics = tables.clone();
        for _ in 0..3 {
            topics.extend(&tables);
            topics.extend([pick(rng, &streams), pick(rng, &streams)]);
        }
        let mut time = 1000;
        let mut bursts = Vec::from_iter(topics.into_iter().map(|topic| {
            let deletes = matches!(topic, Topic::Table(it) if self.tables[it] != Table::Aggregated);
            let records = (0..rng.random_range(5..30)).map(|_| {
                time += rng.random_range(1..5);
                let value = rng.next_u64() | 1;
                let value = (!deletes || rng.random_bool(0.8)).then_some(value);
                (key(rng.next_u64()), value, time)
            });
            Burst {
                topic,
                records: records.collect(),
            }
        }));
        for round in 1..=MAX_DEPTH {
            bursts.extend(streams.iter().map(|&topic| {
                Burst {
                    topic,
                    records: (0..KEYS)
                        .map(|it| (key(it), Some(CLOSING), round * END))
                        .collect(),
                }
            }));
        }
        // The writers of a repartitioned table hold stream time too. These rows change no result.
        bursts.extend((0..self.tables.len()).map(|table| {
            Burst {
                topic: Topic::Table(table),
                records: (0..KEYS)
                    .map(|it| (format!("closing-{it}"), Some(CLOSING), MAX_DEPTH * END))
                    .collect(),
            }
        }));
        bursts
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = Topic> {
        let streams = (0..STREAM_SOURCES).map(Topic::Stream);
        streams.chain((0..self.tables.len()).map(Topic::Table))
    }

    fn depth(&self, index: usize) -> i64 {
        let stream = self.streams[index];
        let before = stream.inputs().into_iter().map(|it| self.depth(it)).max();
        before.unwrap_or(0) + i64::from(matches!(stream, Stream::Window(..) | Stream::Join(..)))
    }

    /// Whether several tasks change one key of a table. Only sorting puts those in order.
    pub(super) fn needs_sorting(&self) -> bool {
        let has_sums = |it| matches!(it, &Table::Aggregated | &Table::Regrouped);
        self.partitions > 1 && self.tables.iter().any(has_sums)
    }
}
