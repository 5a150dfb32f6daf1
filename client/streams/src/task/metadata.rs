//! What a task commits beside its offsets, as text:
//! `v1 FINGERPRINT SEEN,HORIZON` for the task, then ` SEEN,HORIZON` for each windowed store.

use std::fmt;

use corelog_protocol::Timestamp;

use crate::time::{MAX_TIME, NO_TIME, Progress};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TaskMetadata {
    pub(crate) fingerprint: u64,
    /// The task's stream time, at which it holds the tasks downstream.
    pub(crate) time: Option<Timestamp>,
    pub(super) task: Progress,
    pub(super) stores: Vec<Progress>,
}

impl TaskMetadata {
    /// So many fit into the default `offset.metadata.max.bytes`, with room for the worker's part.
    pub(crate) const MAX_STORES: usize = 96;

    pub(super) fn new(fingerprint: u64, task: Progress, stores: Vec<Progress>) -> Self {
        Self {
            fingerprint,
            time: task.timestamp(),
            task,
            stores,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let time = |text: &str| {
            text.parse()
                .ok()
                .filter(|time| (NO_TIME..=MAX_TIME).contains(time))
        };
        let progress = |text: &str| {
            let (seen, horizon) = text.split_once(',')?;
            Some(Progress {
                seen: time(seen)?,
                horizon: time(horizon)?,
            })
        };
        let mut fields = text.strip_prefix("v1 ")?.split(' ');
        let fingerprint = u64::from_str_radix(fields.next()?, 16).ok()?;
        let task = progress(fields.next()?)?;
        Some(Self::new(
            fingerprint,
            task,
            fields.map(progress).collect::<Option<_>>()?,
        ))
    }
}

impl fmt::Display for TaskMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v1 {:016x}", self.fingerprint)?;
        for Progress { seen, horizon } in [&self.task].into_iter().chain(&self.stores) {
            write!(f, " {seen},{horizon}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_metadata_fits_and_reads_back() {
        let latest = Progress {
            seen: MAX_TIME,
            horizon: MAX_TIME,
        };
        let metadata = TaskMetadata::new(u64::MAX, latest, vec![latest; TaskMetadata::MAX_STORES]);
        let text = metadata.to_string();
        assert!(text.len() <= 3900, "{}", text.len());
        assert_eq!(TaskMetadata::parse(&text), Some(metadata));
    }

    #[test]
    fn foreign_metadata_is_not_believed() {
        for text in [
            "",
            "v2 1 0,0",
            "v1 1",
            "v1 1 0,0 7",
            "v1 1 -2,0",
            "v1 1 0,9223372036854775807",
        ] {
            assert_eq!(TaskMetadata::parse(text), None, "{text}");
        }
    }
}
