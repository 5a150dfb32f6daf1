//! A leader's deletions: `retention.*` moves the recorded start, and a sweep then deletes the
//! objects below it, and the void ones.

use corelog_log::{LogExtent, RetentionRules, SegmentOverview};
use corelog_protocol::{Offset, Timestamp};
use corelog_remote::{RemoteRetention, deletable};
use corelog_runtime::{Instant, expiry_millis, now, random_u64, sleep};

use crate::failure::Failure;
use crate::leader::{Leader, Led};
use crate::store::Trouble;

impl Leader {
    /// Runs until the leadership ends.
    pub(crate) async fn delete(&self) {
        let interval = self.shard.store.config.log_retention_check_interval;
        let (mut last_sweep, mut trouble) = (None, Trouble::new(&self.shard.store));
        // A random phase, so that a failover causes no burst of listings.
        let mut pause = interval.mul_f64(random_u64() as f64 / u64::MAX as f64);
        loop {
            sleep(pause).await;
            let expired = Box::pin(self.enforce_retention()).await;
            let swept = Box::pin(self.sweep_if_due(&mut last_sweep)).await;
            pause = match expired.and(swept) {
                Ok(()) | Err(Failure::NotLeader) => {
                    trouble.clear();
                    interval
                }
                Err(failure) => {
                    self.shard.stats.delete_errors.increment();
                    trouble.report(format!("old objects of {} stay: {failure}", self.name))
                }
            };
        }
    }

    /// Without the store it deletes what the local log alone proves to be beyond retention.
    async fn enforce_retention(&self) -> Result<(), Failure> {
        let led = self.led()?;
        let mut rules = RetentionRules::from(&*led.config);
        let has_limit = rules.deletes && (rules.max_age.is_some() || rules.max_bytes.is_some());
        if !has_limit || led.log.log_start_offset() > led.range.end {
            return Ok(());
        }
        let in_store = self.start_within_store(&led, rules).await;
        let mut start = *in_store.as_ref().unwrap_or(&led.range.start);
        if start < led.range.end {
            // An object that stays may be younger than the segments after it.
            rules.max_age = None;
        }
        start = start.max(start_beyond_store(&led, rules).await.unwrap_or(start));
        // A listing may have taken long, and retention may have been raised meanwhile.
        if start > led.range.start && self.led()?.config == led.config {
            self.advance_start(start).await?;
        }
        in_store.map(drop)
    }

    async fn start_within_store(
        &self,
        led: &Led,
        rules: RetentionRules,
    ) -> Result<Offset, Failure> {
        let recorded = led.range.start..led.range.end;
        if recorded.is_empty() {
            return Ok(recorded.start);
        }
        let retention = RemoteRetention {
            max_age: rules.max_age,
            max_bytes: rules.max_bytes,
        };
        let local_bytes = led.log.bytes_from(recorded.end);
        let is_listed = self.list.borrow().is_some();
        let _turn = match is_listed {
            true => None,
            false => Some(self.shard.background_listings.acquire(1).await),
        };
        let now = Timestamp::new(expiry_millis());
        (self.with_list(|list| retention.start(list, recorded, local_bytes, now))).await
    }

    /// `last` has the start and the time of the last sweep.
    async fn sweep_if_due(&self, last: &mut Option<(Offset, Instant)>) -> Result<(), Failure> {
        let (range, interval) = (self.led()?.range, self.shard.store.limits.sweep_interval);
        let is_due = last.is_none_or(|(start, at)| start < range.start || at.elapsed() >= interval);
        if !is_due || range.end == Offset::ZERO {
            return Ok(());
        }
        let _turn = self.shard.background_listings.acquire(1).await;
        let listed = self.list_objects().await?;
        let marker = |start| self.prefix.start_marker(self.id.partition, start);
        if listed.marked_start() < range.start {
            self.objects()?
                .put(&marker(range.start), Vec::new())
                .await?;
        }
        let highest = listed.marked_start().max(range.start);
        let names = deletable(listed.objects, range.start);
        if let Some(list) = &mut *self.list.borrow_mut() {
            list.remove_before(range.start);
        }
        let keys = names.iter().map(|name| self.key_of(name));
        let keys = Vec::from_iter(keys.chain(listed.starts.range(..highest).map(|it| marker(*it))));
        self.objects()?.delete(&keys).await?;
        self.shard.stats.deleted_objects.add(names.len() as u64);
        let prefix = self.prefix.partition(self.id.partition);
        self.objects()?.clean(&prefix).await?;
        *last = Some((range.start, now()));
        Ok(())
    }
}

/// The start, if `rules` delete segments that are not uploaded.
async fn start_beyond_store(led: &Led, rules: RetentionRules) -> Option<Offset> {
    let log = &led.log;
    // Ending a transaction needs disk space, so on a full disk an open one must not block this.
    let passes_transactions = log.first_unstable_offset().is_some() && log.is_disk_full().await;
    let segments = log.segments();
    let extent = LogExtent {
        segments: &segments,
        log_start: led.range.end,
        high_watermark: match passes_transactions {
            true => led.offsets.high_watermark,
            false => led.offsets.last_stable_offset,
        },
    };
    let newest = async |segment: &SegmentOverview| {
        let newest = log.newest_time(segment.base_offset).await;
        newest.map(Timestamp::new)
    };
    let now = Timestamp::new(expiry_millis());
    let start = rules.apply(extent, now, newest).await.log_start;
    (start > led.range.end).then_some(start)
}
