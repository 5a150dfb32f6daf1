//! Catching up: which lane a follower belongs on, and the reads that take time.
//!
//! Whom the high watermark waits for stays on the near lane, and is neither paced nor throttled. Anybody else who is
//! far behind gets a connection of its own, so that no acknowledgement queues behind its megabytes.

use std::rc::Rc;

use corelog_log::{Pace, ReadBatches};
use corelog_protocol::{BrokerId, ErrorCode, Offset};
use corelog_runtime::{Semaphore, sleep};
use corelog_types::Refusal;

use super::leading::{Leading, Led};
use super::messages::Lane;
use super::throttle::Side;
use crate::partition::Share;

/// The batches of one share, unless a single one is larger.
pub(super) const SHARE_BYTES: usize = 1 << 20;

/// Who lacks more than this leaves the near lane, and comes back when it lacks no more than a share.
const FAR_BYTES: u64 = 4 << 20;
/// Reads of a shard at a time, for all who catch up.
const FAR_READS: usize = 2;
/// Under a throttle, a share takes one part in so many of a second's bytes.
const SHARES_PER_SECOND: u64 = 8;

/// What the reads of one shard for those who catch up have in common.
pub(super) struct FarReads {
    places: Semaphore,
    pace: Pace,
    /// Looks for damage, one at a time.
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
    /// The lane for a follower that is on `lane` and is to get the log from `from` on. One that `has_caught_up` was
    /// sent to the near lane a moment ago, and lacks what has come since.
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

    /// Reads a share, from the disk if need be, and at the pace of its lane.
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
                "broker {follower} cannot be given {name}: {reason}"
            ));
        }
        read
    }

    /// A follower has found damage in what it was sent from `from` on. It is this replica's, or the network's.
    pub(super) async fn look_for_damage(self: Rc<Self>, led: Rc<Led>, from: Offset) {
        // Without a place the follower will find it again.
        if let Some(_place) = self.far_reads.checks.try_acquire(1) {
            led.partition.check_log(from, SHARE_BYTES).await;
        }
    }

    /// Of the leader's and the follower's throttles, where one holds.
    fn lower_rate(&self, led: &Led, follower: BrokerId) -> Option<u64> {
        let image = self.home.image.borrow();
        let own = Side::Leader.rate_of(&image, self.home.parts.broker, led.id);
        own.into_iter()
            .chain(Side::Follower.rate_of(&image, follower, led.id))
            .min()
    }
}
