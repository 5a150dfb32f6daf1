//! Moves fetched batches into the tasks' queues.
//!
//! A worker polls when a task has run out of input, and otherwise only once a tick. So the
//! consumer's own bounded buffer is the usual backpressure, and pausing a partition, which ends its
//! shard's subscription, stays rare.

use std::time::Duration;

use corelog_client::{ConsumeError, ConsumerBatch};
use futures_util::FutureExt;
use tokio::time::Instant;

use super::Worker;
use crate::error::StreamsError;

/// Few enough to be processed while they are in the CPU's cache.
const POLL_BYTES: usize = 256 << 10;

impl Worker {
    /// Returns when batches have arrived, or something else is due.
    pub(super) async fn wait_for_input(&mut self) -> Result<(), StreamsError> {
        if self.poll_now()? {
            return Ok(());
        }
        let due = match self.active.is_empty() {
            true => self.next_tick,
            false => self.next_tick.min(self.next_commit),
        };
        tokio::select! {
            batches = self.consumer.poll_batches(due - Instant::now(), 1) => {
                self.enqueue(batches?)?;
                self.poll_now()?;
            }
            Some(query) = self.queries.recv() => self.answer(query),
        }
        Ok(())
    }

    /// Returns whether there were batches.
    pub(super) fn poll_now(&mut self) -> Result<bool, ConsumeError> {
        for active in self.active.values_mut() {
            active.limit_buffers(&mut self.consumer, self.instance.settings.buffered_bytes)?;
        }
        let mut bytes = 0;
        while bytes < POLL_BYTES
            && let Some(batches) = self.buffered_batch()
        {
            bytes += self.enqueue(batches?)?;
        }
        Ok(bytes > 0)
    }

    fn buffered_batch(&mut self) -> Option<Result<Vec<ConsumerBatch>, ConsumeError>> {
        // The first poll may only have yielded, which the next one does not do again.
        (0..2).find_map(|_| self.consumer.poll_batches(Duration::MAX, 1).now_or_never())
    }

    /// Returns their size.
    fn enqueue(&mut self, batches: Vec<ConsumerBatch>) -> Result<usize, ConsumeError> {
        let mut bytes = 0;
        for batch in batches {
            bytes += batch.bytes.len();
            let mut tasks = self.active.values_mut();
            if let Some((source, active)) = tasks.find_map(|it| Some((it.source_of(&batch)?, it))) {
                active.push(source, batch);
                active.limit_buffers(&mut self.consumer, self.instance.settings.buffered_bytes)?;
            }
        }
        Ok(bytes)
    }
}
