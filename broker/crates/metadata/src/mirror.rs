//! Mirrors: read-only topics that hold another cluster's batches at their offsets.
//!
//! Clients bring the source's leader epochs with them, so a mirror's own epochs lie above those:
//!
//! | epoch | appears in |
//! |---|---|
//! | below `first` - 1 | the source's clients, and copied group offsets |
//! | `first` - 1 | offsets that were committed here with one of the source's epochs |
//! | from `first` | copied batches |
//! | from `promoted` | batches that were produced here |
//!
//! A *reversal* turns a topic into the mirror of its own promoted mirror. The topic first becomes
//! its own source, which makes it read-only. It then gets the real source, and keeps its batches of
//! earlier epochs only up to where the two logs agree.

use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};

use super::TopicImage;

/// A topic keeps this after its promotion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mirror {
    pub source: MirrorSource,
    pub epochs: MirrorEpochs,
    /// By partition, where a reversal has ended the batches of the epochs below `first`.
    pub reversed_ends: Vec<Offset>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorSource {
    pub cluster_id: String,
    /// Zero if the source has no topic ids.
    pub topic_id: TopicId,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MirrorEpochs {
    /// At least [`MirrorEpochs::FIRST_MIN`].
    pub first: LeaderEpoch,
    pub promoted: Option<LeaderEpoch>,
}

impl MirrorEpochs {
    pub const FIRST_MIN: LeaderEpoch = LeaderEpoch::new(2);

    pub fn is_read_only(self) -> bool {
        self.promoted.is_none()
    }

    /// No partition of the topic has a lower leader epoch.
    pub fn lowest_current(self) -> LeaderEpoch {
        self.promoted.unwrap_or(self.first)
    }

    /// The epoch to store with an offset that is committed here. Consumers treat all epochs below
    /// `first` alike, so they do not notice the change.
    pub fn of_own_commit(self, sent: Option<LeaderEpoch>) -> Option<LeaderEpoch> {
        sent.map(|it| it.max(LeaderEpoch::new(self.first.get() - 1)))
    }

    /// The highest epoch of an offset that was copied from the source.
    pub fn last_copied(self) -> LeaderEpoch {
        LeaderEpoch::new(self.first.get() - 2)
    }
}

impl TopicImage {
    #[inline]
    pub fn mirror_epochs(&self) -> Option<MirrorEpochs> {
        self.mirror.as_ref().map(|it| it.epochs)
    }

    pub fn reversed_end(&self, partition: PartitionIndex) -> Option<Offset> {
        let ends = &self.mirror.as_ref()?.reversed_ends;
        ends.get(partition.get() as usize).copied()
    }
}
