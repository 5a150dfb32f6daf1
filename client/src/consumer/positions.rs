//! A consumer's positions, for code that cannot borrow the consumer.

use std::sync::Arc;

use corelog_protocol::Offset;

use super::assignment::{Assignment, Progress, SeekTo};
use super::shared::Shared;
use crate::error::ConsumeError;
use crate::record::TopicPartition;

pub(crate) struct Positions(pub(super) Arc<Shared>);

impl Positions {
    /// Returns all known positions, sorted by partition.
    pub(crate) fn progress(&self) -> Vec<Progress> {
        self.0.assignment().progress()
    }

    pub(crate) fn position(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<Offset>, ConsumeError> {
        let assignment = self.0.assignment();
        match assignment.contains(partition) {
            true => Ok(assignment.position(partition)),
            false => Err(not_assigned(partition)),
        }
    }

    pub(crate) fn seek(&self, partition: &TopicPartition, to: SeekTo) -> Result<(), ConsumeError> {
        self.change(partition, |assignment| assignment.seek(partition, to))
    }

    /// Applies `change`, which returns false if the partition is not assigned.
    pub(super) fn change(
        &self,
        partition: &TopicPartition,
        change: impl FnOnce(&mut Assignment) -> bool,
    ) -> Result<(), ConsumeError> {
        if !change(&mut self.0.assignment()) {
            return Err(not_assigned(partition));
        }
        self.0.changed();
        Ok(())
    }
}

fn not_assigned(partition: &TopicPartition) -> ConsumeError {
    ConsumeError::NotAssigned {
        partition: partition.clone(),
    }
}
