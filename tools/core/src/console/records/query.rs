//! The query parameters of a stream of records.

use std::collections::BTreeSet;

use corelog_client::{IsolationLevel, PartitionIndex};

use super::cursor::{Cursor, Direction, Position};
use super::filter::Filter;
use crate::moment::{self, Moment};

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

pub(super) struct RecordsQuery {
    pub(super) from: Option<Position>,
    pub(super) direction: Option<Direction>,
    /// Empty if the client leaves the choice to the console.
    pub(super) partitions: BTreeSet<PartitionIndex>,
    /// Overrides the three fields above.
    pub(super) next: Option<Cursor>,
    /// Look for a key outside the partition of its hash, too.
    pub(super) all_partitions: bool,
    pub(super) limit: usize,
    pub(super) isolation: IsolationLevel,
    pub(super) follow: bool,
    pub(super) filter: Filter,
}

impl RecordsQuery {
    pub(super) fn parse(parameters: &[(String, String)]) -> Result<Self, String> {
        let mut query = Self {
            from: None,
            direction: None,
            partitions: BTreeSet::new(),
            next: None,
            all_partitions: false,
            limit: DEFAULT_LIMIT,
            isolation: IsolationLevel::ReadUncommitted,
            follow: false,
            filter: Filter::default(),
        };
        for (name, value) in parameters {
            query
                .set(name, value)
                .map_err(|expected| format!("{name:.40}={value:.80}: expected {expected}"))?;
        }
        if query.follow && (query.from.is_some() || query.direction.is_some()) {
            return Err("`follow` starts at the end: omit `from` and `direction`".to_owned());
        }
        Ok(query)
    }

    /// The error says what was expected.
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let flag = value.parse::<bool>().or(Err("true or false"));
        match name {
            "from" => {
                let expected = "newest, oldest, an offset, or a time such as 2026-12-01T14:00Z";
                let position = position(value).ok_or(expected)?;
                if let Position::Time(_) = position {
                    moment::checked(value).map_err(|mistake| format!("a time: {mistake}"))?;
                }
                self.from = Some(position);
            }
            "direction" => {
                self.direction = Some(Direction::parse(value).ok_or("forward or backward")?)
            }
            "partition" => {
                let index = value.parse().ok().and_then(PartitionIndex::from_sentinel);
                self.partitions.insert(index.ok_or("a number from 0")?);
            }
            "next" => self.next = Some(Cursor::parse(value).ok_or("the `next` of a response")?),
            "all_partitions" => self.all_partitions = flag?,
            "limit" => {
                let limit = value.parse().ok().filter(|it| (1..=MAX_LIMIT).contains(it));
                self.limit = limit.ok_or_else(|| format!("1 to {MAX_LIMIT}"))?;
            }
            "committed" if flag? => self.isolation = IsolationLevel::ReadCommitted,
            "committed" => self.isolation = IsolationLevel::ReadUncommitted,
            "follow" => self.follow = flag?,
            "text" | "key" | "header" | "json" => self.filter.add(name, value)?,
            _ => {
                let names = "from, direction, partition, next, all_partitions, limit, committed, \
                             follow, text, key, header or json";
                return Err(names.to_owned());
            }
        }
        Ok(())
    }
}

fn position(text: &str) -> Option<Position> {
    Some(match text {
        "newest" => Position::Newest,
        "oldest" => Position::Offset(0),
        _ if text.bytes().all(|it| it.is_ascii_digit()) => Position::Offset(text.parse().ok()?),
        _ => Position::Time(text.parse::<Moment>().ok()?.0.max(0)),
    })
}
