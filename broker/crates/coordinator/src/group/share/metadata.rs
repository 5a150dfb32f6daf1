//! The metadata of the committed offset that stores a share-partition.
//! `protocol/docs/consumer_offsets.md` shows the text.

use corelog_protocol::LeaderEpoch;

use super::{LoadState, ShareError, WriteState};
use crate::share::canary::{Canary, is_planted};
use crate::share::{EPOCHS_BYTES_MAX, RUNS_BYTES_MAX, UnreadableState};

const VERSION: &str = "1";
/// Stands where no leader has loaded the state. A leader's token is random.
const NO_TOKEN: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateMetadata<'a> {
    /// The leader epoch of the last load.
    pub(crate) loaded_in: LeaderEpoch,
    token: u64,
    /// That of the last write with this token, or 0.
    sequence: u64,
    pub(crate) runs: &'a str,
    pub(crate) epochs: &'a str,
}

impl<'a> StateMetadata<'a> {
    /// Of a partition that is not served in `epoch` when the group subscribes. It has the form of a
    /// load, so a broker that does not know it reads the partition from the stored offset, 0.
    pub(crate) fn offline(epoch: LeaderEpoch) -> Self {
        Self {
            loaded_in: epoch,
            token: NO_TOKEN,
            sequence: 0,
            runs: "",
            epochs: "",
        }
    }

    /// The epoch that was passed to [`Self::offline`].
    pub(crate) fn offline_in(self) -> Option<LeaderEpoch> {
        (self.token == NO_TOKEN).then_some(self.loaded_in)
    }

    /// Returns `None` if no leader has loaded the share-partition since its reset.
    pub(crate) fn parse(text: &'a str) -> Result<Option<Self>, UnreadableState> {
        let (_, fields) = split_header(text).ok_or(UnreadableState)?;
        let parsed = fields.map(|it| Self::parse_fields(it).ok_or(UnreadableState));
        parsed.transpose()
    }

    /// The topic's partition count when the group got its first offset of the topic.
    pub(crate) fn initial_partitions(text: &str) -> Option<i32> {
        split_header(text).map(|(count, _)| count)
    }

    fn parse_fields(text: &'a str) -> Option<Self> {
        let mut fields = text.splitn(5, ',');
        Some(Self {
            loaded_in: LeaderEpoch::from_sentinel(fields.next()?.parse().ok()?)?,
            token: u64::from_str_radix(fields.next()?, 16).ok()?,
            sequence: fields.next()?.parse().ok()?,
            runs: fields.next().filter(|runs| runs.len() <= RUNS_BYTES_MAX)?,
            epochs: Some(fields.next().unwrap_or("")).filter(|it| it.len() <= EPOCHS_BYTES_MAX)?,
        })
    }

    pub(crate) fn encode(metadata: Option<Self>, initial_partitions: i32) -> String {
        match metadata {
            Some(it) => format!(
                "{VERSION},{initial_partitions},{},{:016x},{},{}{}{}",
                it.loaded_in,
                it.token,
                it.sequence,
                it.runs,
                if it.epochs.is_empty() { "" } else { "," },
                it.epochs
            ),
            None => format!("{VERSION},{initial_partitions}"),
        }
    }

    pub(crate) fn after_load(stored: Option<Self>, load: &LoadState) -> Result<Self, ShareError> {
        match stored {
            Some(stored) if load.leader_epoch < stored.loaded_in => {
                Err(ShareError::FencedLeader(stored.loaded_in))
            }
            // A repeated load must not lower the sequence.
            Some(stored) if load.token == stored.token => Ok(Self {
                loaded_in: load.leader_epoch,
                ..stored
            }),
            _ => Ok(Self {
                loaded_in: load.leader_epoch,
                token: load.token,
                sequence: 0,
                runs: stored.map_or("", |stored| stored.runs),
                epochs: stored.map_or("", |stored| stored.epochs),
            }),
        }
    }

    /// `is_same_start` says whether the write has the stored start offset.
    pub(crate) fn after_write(
        self,
        write: &'a WriteState,
        is_same_start: bool,
    ) -> Result<Self, ShareError> {
        if write.state.runs.len() > RUNS_BYTES_MAX || write.epochs.0.len() > EPOCHS_BYTES_MAX {
            return Err(ShareError::InvalidRequest("the state is too long"));
        }
        let next = Self {
            sequence: write.sequence,
            runs: &write.state.runs,
            epochs: &write.epochs.0,
            ..self
        };
        let has_token = write.token == self.token || is_planted(Canary::TokenNotChecked);
        let is_newer = write.sequence > self.sequence || is_planted(Canary::SequenceNotChecked);
        let is_repeated = is_same_start && next == self;
        match has_token && (is_newer || is_repeated) {
            true => Ok(next),
            false => Err(ShareError::FencedWrite),
        }
    }
}

/// Returns the initial partition count, and the fields after it.
fn split_header(text: &str) -> Option<(i32, Option<&str>)> {
    let mut fields = text.splitn(3, ',');
    fields.next().filter(|version| *version == VERSION)?;
    Some((fields.next()?.parse().ok()?, fields.next()))
}
