//! Finds where a leader's log diverges from the log that a stored state refers to.
//!
//! After an unclean election, the leader may have other records at offsets that the state calls
//! done. As in KIP-279, two logs are equal up to the lower end of their newest common epoch.

use std::fmt::Write;

use corelog_protocol::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

use super::UnreadableState;

/// A leader that lacks this many epochs of records delivers its whole log again.
const EPOCHS_MAX: usize = 6;
/// An epoch and an offset have up to 29 digits, and two separators.
pub(crate) const EPOCHS_BYTES_MAX: usize = EPOCHS_MAX * 31;

/// The leader epochs of the newest records that a state covers, with their start offsets. The
/// newest is first, as in `7:1100;5:0`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EpochHistory(pub(crate) String);

impl EpochHistory {
    /// `log` has a log's epochs and their start offsets, ascending. The state ends at `end`.
    pub fn below(log: &[(LeaderEpoch, Offset)], end: Offset) -> Self {
        let mut text = String::new();
        for (epoch, start, _) in newest_first(log, end).take(EPOCHS_MAX) {
            write!(text, "{epoch}:{start};").expect("a string takes any text");
        }
        text.pop();
        Self(text)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The offset, up to `end`, below which `log` is known to have the same records.
    pub fn common_end(
        &self,
        log: &[(LeaderEpoch, Offset)],
        end: Offset,
    ) -> Result<Offset, UnreadableState> {
        let mut stored_end = end;
        for entry in self.0.split_terminator(';') {
            let (epoch, start) = parse(entry).ok_or(UnreadableState)?;
            if let Some((.., own_end)) = newest_first(log, end).find(|it| it.0 == epoch) {
                return Ok(own_end.min(stored_end));
            }
            stored_end = start;
        }
        // Records below the log's first epoch are deleted, or have no epoch to compare.
        Ok(match log.first() {
            Some((_, start)) if !self.is_empty() => end.min(*start),
            _ => end,
        })
    }
}

/// The epochs that have records below `end`, each with its start and end offset.
fn newest_first(
    log: &[(LeaderEpoch, Offset)],
    mut end: Offset,
) -> impl Iterator<Item = (LeaderEpoch, Offset, Offset)> {
    log.iter().rev().filter_map(move |&(epoch, start)| {
        let epoch_end = end;
        end = end.min(start);
        (start < epoch_end).then_some((epoch, start, epoch_end))
    })
}

fn parse(entry: &str) -> Option<(LeaderEpoch, Offset)> {
    let (epoch, start) = entry.split_once(':')?;
    LeaderEpoch::from_sentinel(epoch.parse().ok()?).zip(Offset::from_sentinel(start.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: Offset = Offset::new(110);

    fn log(epochs: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
        epochs
            .iter()
            .map(|it| (LeaderEpoch::new(it.0), Offset::new(it.1)))
            .collect()
    }

    #[test]
    fn a_state_holds_up_to_the_lower_end_of_the_newest_common_epoch() {
        let stored =
            EpochHistory::below(&log(&[(2, 10), (4, 30), (5, 30), (7, 60), (8, 110)]), END);
        assert_eq!(stored.0, "7:60;5:30;2:10");
        for (leader, expected) in [
            // The same records, of which retention may have deleted some.
            (&[(2, 10), (5, 30), (7, 60), (9, 110)][..], 110),
            (&[(7, 100), (9, 200)], 110),
            (&[(9, 200)], 110),
            // A shorter log.
            (&[(2, 10), (5, 30), (7, 60), (9, 80)], 80),
            // Other records, of an epoch that the writer lacked or had less of.
            (&[(2, 10), (5, 30), (6, 50), (9, 120)], 50),
            (&[(2, 10), (5, 30), (9, 120)], 60),
            (&[(2, 10), (4, 30), (9, 120)], 30),
            (&[(0, 0), (1, 5), (9, 120)], 0),
        ] {
            assert_eq!(
                stored.common_end(&log(leader), END),
                Ok(Offset::new(expected)),
                "{leader:?}"
            );
        }
    }

    #[test]
    fn a_history_is_bounded_and_may_be_empty_but_not_malformed() {
        let long = log(&Vec::from_iter(
            (1..20)
                .rev()
                .map(|it| (i32::MAX - it, i64::MAX - i64::from(it))),
        ));
        assert!(EpochHistory::below(&long, Offset::new(i64::MAX)).0.len() <= EPOCHS_BYTES_MAX);
        let common_end =
            |text: &str| EpochHistory(text.to_owned()).common_end(&log(&[(1, 0)]), END);
        assert_eq!(common_end(""), Ok(END));
        assert_eq!(common_end("7"), Err(UnreadableState));
    }
}
