//! Catch-up replication: chooses a follower's stream priority, and paces its disk reads.
//!
//! Followers that the high watermark waits for stay on the in-sync stream, and are never paced or
//! throttled. Any other follower that is far behind moves to a separate connection, so its bulk
//! data does not delay acknowledgements.

use std::rc::Rc;

use corelog_log::{Pace, ReadBatches};
use corelog_protocol::{BrokerId, ErrorCode, Offset};
use corelog_runtime::{Semaphore, sleep};
use corelog_types::Refusal;

use super::leading::{Leading, Led};
use super::messages::Lane;
use super::throttle::Side;
use crate::partition::Share;

/// Payload limit of one replica batch, unless a single record batch is larger.
pub(super) const SHARE_BYTES: usize = 1 << 20;

/// A follower that lags by more moves to the catch-up stream. It returns once it lags by at most
/// one replica batch.
const FAR_BYTES: u64 = 4 << 20;
const _: () = assert!(FAR_BYTES > SHARE_BYTES as u64);
/// Concurrent catch-up reads per shard.
const FAR_READS: usize = 2;
/// Under a throttle, each second's quota is split into this many replica batches.
const SHARES_PER_SECOND: u64 = 8;

/// Limits shared by all of a shard's catch-up reads.
pub(super) struct FarReads {
    places: Semaphore,
    pace: Pace,
    /// Allows one corruption check at a time.
    checks: Semaphore,
}

impl Default for FarReads {
    fn default() -> Self {
        Self {
            places: Semaphore::new(FAR_READS),
            pace: Pace::new(None),
            checks: Semaphore::new(1),
        }
    }
}

impl Leading {
    /// Chooses the priority for a follower that is now at `priority` and needs the log from offset
    /// `from`. `has_caught_up` means that it just returned to the in-sync stream, and lacks only
    /// what was appended since.
    pub(super) fn lane_for(
        &self,
        led: &Led,
        follower: BrokerId,
        lane: Lane,
        from: Offset,
        has_caught_up: bool,
    ) -> Lane {
        if led.partition.waits_for(follower) {
            return Lane::Near;
        }
        let rate = self.lower_rate(led, follower);
        let near_bytes = match (lane, rate) {
            (Lane::Near, None) => FAR_BYTES,
            (Lane::Near, Some(_)) if has_caught_up => FAR_BYTES,
            (_, rate) => rate.unwrap_or(u64::MAX).min(SHARE_BYTES as u64),
        };
        match rate {
            _ if led.partition.bytes_from(from) <= near_bytes => Lane::Near,
            Some(_) => Lane::Throttled,
            None => Lane::Far,
        }
    }

    /// Reads a replica batch, from disk if necessary, paced and throttled according to its
    /// priority.
    pub(super) async fn read(
        &self,
        led: &Led,
        follower: BrokerId,
        lane: Lane,
        from: Offset,
    ) -> Result<Share<ReadBatches>, Refusal> {
        let share = |max_bytes| led.partition.share(follower, led.epoch, from, max_bytes);
        let read = match lane {
            Lane::Near => share(SHARE_BYTES).await,
            Lane::Far | Lane::Throttled => {
                let (parts, FarReads { places, pace, .. }) = (&self.home.parts, &self.far_reads);
                let own_rate = || Side::Leader.rate_of(&self.home.image(), parts.broker, led.id);
                let throttle = &parts.throttles.leader;
                while own_rate().is_some()
                    && let Some(wait) = throttle.wait(own_rate())
                {
                    sleep(wait).await;
                }
                let _place = places.acquire(1).await;
                let most = self.lower_rate(led, follower).unwrap_or(u64::MAX) / SHARES_PER_SECOND;
                let most = most.clamp(1, SHARE_BYTES as u64) as usize;
                let read = share(pace.step(most, parts.log.appended_bytes())).await;
                let bytes = read.as_ref().map_or(0, |share| share.batches.bytes);
                if let rate @ Some(_) = own_rate() {
                    throttle.spend(rate, bytes);
                }
                pace.spend(bytes as u64, parts.log.appended_bytes(), || false)
                    .await;
                read
            }
        };
        if let Err(refusal) = &read
            && refusal.code == ErrorCode::KafkaStorageError
        {
            let (name, reason) = (self.home.name_of(led.id), &refusal.message);
            self.home.warn(format_args!(
                "cannot read {name} for follower {follower}: {reason}"
            ));
        }
        read
    }

    /// Validates the local log after a follower received corrupt data at `from`. The cause is
    /// either this replica or the network.
    pub(super) async fn look_for_damage(self: Rc<Self>, led: Rc<Led>, from: Offset) {
        // Safe to skip: the follower will report it again.
        if let Some(_place) = self.far_reads.checks.try_acquire(1) {
            led.partition.check_log(from, SHARE_BYTES).await;
        }
    }

    /// The lower of the leader's and the follower's throttle rates, if either applies.
    fn lower_rate(&self, led: &Led, follower: BrokerId) -> Option<u64> {
        let image = self.home.image.borrow();
        let own = Side::Leader.rate_of(&image, self.home.parts.broker, led.id);
        own.into_iter()
            .chain(Side::Follower.rate_of(&image, follower, led.id))
            .min()
    }
}
