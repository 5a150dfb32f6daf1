//! The fields of a task's metadata that are about its internal sources.
//!
//! | fields | content |
//! |---|---|
//! | `00,TIME,0` | in a cycle, the largest time of the records that did not come through it. `ACCEPTED` counts only those |
//! | `01,SOURCE,TIME 02,NEXT,FETCHED` | the [`Frontier`] of the source with this index |
//!
//! They have the form of windowed stores. So a release that does not know them refuses to continue,
//! where it would otherwise process sorted records twice.

use std::collections::BTreeMap;
use std::fmt;

use corelog_protocol::Offset;

use super::sorted::Frontier;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SourceProgress {
    pub(super) input_time: Option<i64>,
    pub(super) frontiers: BTreeMap<usize, Frontier>,
}

impl SourceProgress {
    pub(super) fn has_field(field: &str) -> bool {
        matches!(field.split_once(','), Some(("00" | "01" | "02", _)))
    }

    /// Reads its own from the start of `fields`.
    pub(super) fn parse<'a>(fields: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut fields = fields.take_while(|it| Self::has_field(it)).map(|field| {
            let (tag, numbers) = field.split_once(',')?;
            let (first, second) = numbers.split_once(',')?;
            Some((tag, first.parse::<i64>().ok()?, second.parse().ok()?))
        });
        let mut progress = Self::default();
        while let Some(field) = fields.next() {
            match field? {
                ("00", time, _) => progress.input_time = Some(time),
                ("01", source, time) => {
                    let (_, next, fetched) = fields.next()??;
                    let frontier = Frontier {
                        time,
                        next: Offset::new(next),
                        fetched: Offset::new(fetched),
                    };
                    progress.frontiers.insert(source.try_into().ok()?, frontier);
                }
                _ => return None,
            }
        }
        Some(progress)
    }
}

impl fmt::Display for SourceProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(time) = self.input_time {
            write!(f, " 00,{time},0")?;
        }
        for (source, it) in &self.frontiers {
            write!(f, " 01,{source},{} 02,{},{}", it.time, it.next, it.fetched)?;
        }
        Ok(())
    }
}
