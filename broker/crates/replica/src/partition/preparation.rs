//! The steps before an append that can take long: scanning compressed records, and recompression.

use std::io;
use std::pin::pin;

use bytes::Bytes;
use corelog_protocol::{Acks, ErrorCode, Timestamp};
use corelog_runtime::{Elapsed, Instant, Permit, beside, now, timeout};
use corelog_types::ApiError;

use super::appending::not_appended_in_time;
use super::batches::Batches;
use super::log_validator::{AppendOrigin, CheckedBatches, LogValidator};
use super::replica::RoleGeneration;
use super::rewriting::rewritten;
use super::{PartitionInner, SLOW_IO_INTERVAL};

/// A produce whose headers and sequences have passed.
pub(super) struct Preparation<'a> {
    pub(super) inner: &'a PartitionInner,
    pub(super) origin: AppendOrigin,
    pub(super) role_generation: RoleGeneration,
    /// The broker's time, against which timestamps are checked.
    pub(super) time: Timestamp,
    pub(super) acks: Acks,
    pub(super) deadline: Instant,
}

impl Preparation<'_> {
    /// Returns the batches in their stored form. Recompression can greatly expand the input, so the
    /// shard allows one at a time; the caller holds the returned permit until the append is done.
    pub(super) async fn run(
        self,
        checked: &CheckedBatches,
        mut batches: Batches,
    ) -> Result<(Option<Permit>, Batches), ApiError> {
        let inner = self.inner;
        let rules = inner.replica.borrow().rules().clone();
        if checked.needs_scan
            && let Some(corrected) = self.scan(&rules, &batches).await?
        {
            batches = Bytes::from(corrected).into();
        }
        let mut permit = None;
        if checked.needs_recompression {
            let received = batches.into_bytes();
            let left = self.deadline.duration_since(now());
            let acquired = timeout(left, inner.shard_log.acquire_rewrite_permit()).await;
            permit = Some(acquired.map_err(|Elapsed| not_appended_in_time())?);
            let max_bytes = inner.shard_log.largest_append();
            let stored = beside(move || rewritten(&rules, &received, max_bytes));
            batches = Bytes::from(stored.await.map_err(not_rewritten)??).into();
        }
        // The lease may have expired meanwhile.
        if self.acks != Acks::All {
            inner.wait_for_lease().await?;
        }
        self.check_still_wanted()?;
        Ok((permit, batches))
    }

    /// A long scan ends at the deadline, a role change or the shutdown.
    async fn scan(
        &self,
        rules: &LogValidator,
        batches: &[u8],
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let mut scan = pin!(rules.scan(&self.inner.shard_log, self.origin, batches, self.time));
        loop {
            let wait = SLOW_IO_INTERVAL.min(self.deadline.duration_since(now()));
            if let Ok(scanned) = timeout(wait, &mut scan).await {
                return scanned;
            }
            self.check_still_wanted()?;
            self.inner.check_accepts_produces()?;
        }
    }

    /// After the deadline, the producer has timed out and will retry.
    fn check_still_wanted(&self) -> Result<(), ApiError> {
        let deposed = self.inner.deposed_since(self.role_generation);
        let rejection = deposed.or_else(|| (self.deadline <= now()).then(not_appended_in_time));
        rejection.map_or(Ok(()), Err)
    }
}

fn not_rewritten(error: io::Error) -> ApiError {
    let reason = format!("cannot recompress for the topic's compression.type: {error}");
    // The worker thread could not be spawned. That is transient, so use a retriable error.
    ApiError::new(ErrorCode::KafkaStorageError, reason)
}
