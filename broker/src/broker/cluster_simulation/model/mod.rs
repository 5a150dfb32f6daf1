//! All that was tried, answered and seen in one story, and what may follow from it. It does no I/O: a check
//! that fails says why, in words.

mod commands;
mod commits;
mod lives;
mod metadata;
mod records;

use std::collections::BTreeMap;

use corelog_protocol::{PartitionIndex, TopicId};

use super::plan::Node;
use crate::witness::Sight;
pub(super) use commands::Change;
pub(super) use lives::{Ending, Life};
pub(super) use records::{Ack, Fate, Stored, Transaction, Value};

/// A topic's partition.
pub(super) type Place = (TopicId, PartitionIndex);

/// How often what happened.
pub(super) type Counts = BTreeMap<&'static str, u64>;

pub(super) struct Model {
    pub(super) lives: lives::Lives,
    pub(super) metadata: metadata::Metadata,
    pub(super) commands: commands::Commands,
    pub(super) records: records::Records,
    pub(super) commits: commits::Commits,
    pub(super) counts: Counts,
}

impl Model {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            lives: lives::Lives::new(nodes),
            metadata: metadata::Metadata::default(),
            commands: commands::Commands::default(),
            records: records::Records::default(),
            commits: commits::Commits::default(),
            counts: Counts::new(),
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// True if the node has taken a step by that.
    pub(super) fn see(&mut self, node: Node, sight: Sight) -> Result<bool, String> {
        let metadata = &mut self.metadata;
        let (is_news, what) = match sight {
            Sight::Opened(image) => return metadata.opened(node, &image).map(|()| true),
            Sight::Applied(image) => (metadata.applied(node, &image)?, "images applied"),
            Sight::Role(_, None) => return Ok(false),
            Sight::Role(id, Some(epoch)) => {
                let life = self.lives.now(node);
                metadata.leads_partition(life, (id.topic_id, id.partition), epoch)?;
                (true, "partitions taken over")
            }
            Sight::LeadsTerm(term) => (metadata.leads_term(node, term)?, "elections"),
            Sight::Voters(index, voters) => (metadata.vote(index, voters), "changes of voters"),
            Sight::SnapshotInstalled => (true, "snapshots installed"),
        };
        if is_news {
            self.count(what);
        }
        Ok(is_news)
    }
}

/// Fails with the words unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($words:tt)+) => {
        if !$holds {
            return Err(format!($($words)+));
        }
    };
}

use ensure;
