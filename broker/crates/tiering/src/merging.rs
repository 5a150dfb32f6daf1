//! A leader's merges of small objects. It puts the merged object, reads it back, and only then
//! deletes the sources. The metadata is not involved: after an interruption at any step, the next
//! cleanup finds the sources, the merged object, or both.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use corelog_log::RetentionRules;
use corelog_metadata::STORE_LEASE_LEVEL;
use corelog_protocol::record::split_batches;
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use corelog_remote::{BuiltObject, MergeRules, ObjectBuilder, ObjectList, RemoteObject};
use corelog_runtime::{now, sleep, timeout, unix_millis, yield_now};
use futures_util::{StreamExt, stream};

use crate::canary::{Canary, is_planted};
use crate::failure::Failure;
use crate::leader::Leader;
use crate::store::Trouble;

/// How many sources a merge downloads at a time.
const DOWNLOADS_AT_ONCE: usize = 16;

impl Leader {
    /// Runs until the leadership ends.
    pub(crate) async fn merge(&self) {
        let store = &self.shard.store;
        let interval = store.config.log_retention_check_interval;
        let mut trouble = Trouble::new(store);
        // The ends of damaged objects, which are left out so that they hold up no other merge.
        let (mut damaged, mut cleared_at) = (BTreeSet::new(), now());
        loop {
            let _ = timeout(interval, self.swept.notified()).await;
            if cleared_at.elapsed() >= store.limits.sweep_interval {
                (damaged, cleared_at) = (BTreeSet::new(), now());
            }
            // A store that refuses deletions must not fill with merged objects.
            if !self.is_swept.get() || !self.may_merge.take() {
                continue;
            }
            match Box::pin(self.merge_due(&damaged)).await {
                Ok(()) | Err(Failure::NotLeader) => {
                    let start = self.partition_store().recorded().start;
                    if damaged.last().is_none_or(|end| *end <= start) {
                        trouble.clear();
                    }
                }
                Err(failure) => {
                    if let Failure::Lost { end, .. } | Failure::DamagedReplacement { end, .. } =
                        failure
                    {
                        damaged.insert(end);
                    }
                    self.is_swept.set(false);
                    self.shard.stats.copy_errors.increment();
                    let message =
                        format!("small objects of {} are not merged: {failure}", self.name);
                    sleep(trouble.report(message)).await;
                }
            }
        }
    }

    async fn merge_due(&self, damaged: &BTreeSet<Offset>) -> Result<(), Failure> {
        let (led, limits) = (self.led()?, self.shard.store.limits);
        // A broker of an earlier level would take the deleted sources for lost.
        if self.shard.image().feature_level < STORE_LEASE_LEVEL
            || !led.config.tiering().is_some_and(|it| it.uploads)
            || self.listing.is_uncertain.get()
        {
            return Ok(());
        }
        let is_source = |it: &&RemoteObject| {
            it.name.end_offset <= led.range.end && !damaged.contains(&it.name.end_offset)
        };
        // The sources and the merged object share the memory of one upload.
        let max_bytes = led
            .config
            .segment_bytes
            .get()
            .min(limits.object_bytes as u64 / 2);
        let rules = MergeRules::new(max_bytes, led.config.segment_ms)
            .with_retention(RetentionRules::from(&*led.config).max_age);
        let plan = |list: &ObjectList| {
            let recorded = Vec::from_iter(
                list.serving(led.range.start..led.range.end)
                    .filter(is_source)
                    .copied(),
            );
            if recorded.len() <= limits.merge_above {
                return Vec::new();
            }
            let merges = rules.plan(&recorded, Timestamp::new(unix_millis()));
            Vec::from_iter(
                merges
                    .iter()
                    .map(|it| it[0].name.base_offset..it[it.len() - 1].name.end_offset),
            )
        };
        let merges = self.with_list(plan).await?;
        self.may_merge.set(self.uploaded_end.get() > led.range.end);
        if merges.is_empty() || self.holds_deletions().await? {
            return Ok(());
        }
        self.writable().await?;
        let _turn = self.shard.merges.acquire(1).await;
        for offsets in merges {
            let sources = self
                .with_list(|it| Vec::from_iter(it.covering(offsets.clone()).copied()))
                .await?;
            // Since the plan, a listing or retention may have changed the list.
            let is_intact = matches!(&sources[..], [first, .., last] if offsets == (first.name.base_offset..last.name.end_offset));
            let current = self.led()?;
            if is_intact && current.range.start <= offsets.start && current.config == led.config {
                let merged = self.merge_objects(&sources, offsets.end).await;
                if merged.is_err() && self.led()?.range.start > offsets.start {
                    self.is_swept.set(false);
                    return Ok(());
                }
                merged?;
            }
        }
        Ok(())
    }

    async fn merge_objects(&self, sources: &[RemoteObject], end: Offset) -> Result<(), Failure> {
        // With this epoch it voids no later object, and no source voids it.
        let epoch = sources
            .iter()
            .map(|it| it.name.leader_epoch)
            .fold(LeaderEpoch::ZERO, Ord::max);
        let keys = Vec::from_iter(sources.iter().map(|it| self.key_of(&it.name)));
        let bytes: u64 = sources.iter().map(|it| it.size).sum();
        let slot = self
            .shard
            .store
            .upload_slots
            .acquire(i64::MAX, 2 * bytes as usize)
            .await;
        let built = self.rebuild(sources, end, epoch).await?;
        if is_planted(Canary::MergeDeletesFirst) {
            self.delete(&keys).await?;
        }
        self.check_topic_file().await?;
        let merged = self.put(built, slot).await?;
        self.verify_replacement(&merged).await?;
        {
            let _no_listing = self.listing.lock.acquire(1).await;
            self.change_list(|list| {
                // A listing may have found a larger one, which a deposed leader has merged.
                if list.containing(merged.name.base_offset).is_none_or(|it| {
                    it.name.base_offset == merged.name.base_offset && it.name.end_offset <= end
                }) {
                    list.insert(merged);
                }
            });
        }
        self.delete(&keys).await?;
        self.shard.stats.merged_objects.add(sources.len() as u64);
        Ok(())
    }

    /// Must succeed before the objects that `object` replaces are deleted.
    pub(crate) async fn verify_replacement(&self, object: &RemoteObject) -> Result<(), Failure> {
        match self.partition_store().verify(object).await {
            Err(Failure::Lost { cause, end }) => {
                self.listing.damaged.borrow_mut().insert(object.name);
                Err(Failure::DamagedReplacement { cause, end })
            }
            Ok(()) => {
                self.listing.damaged.borrow_mut().remove(&object.name);
                Ok(())
            }
            failed => failed,
        }
    }

    /// If the metadata is older than a merge, the recorded `end` may lie within an object, which the
    /// next upload would void. So its recorded part becomes an object of its own first.
    pub(crate) async fn split_at(&self, end: Offset) -> Result<(), Failure> {
        if end <= self.led()?.range.start {
            return Ok(());
        }
        let last = self.with_list(|it| it.containing(Offset::new(end.get() - 1)).copied());
        let Some(last) = last.await?.filter(|it| it.name.end_offset > end) else {
            return Ok(());
        };
        self.check_epoch()?;
        self.writable().await?;
        let slot = self
            .shard
            .store
            .upload_slots
            .acquire(0, 2 * last.size as usize)
            .await;
        let built = self.rebuild(&[last], end, self.epoch).await?;
        self.add_upload(self.put(built, slot).await?);
        Ok(())
    }

    /// One object with the batches of the abutting `sources` up to `end`.
    pub(crate) async fn rebuild(
        &self,
        sources: &[RemoteObject],
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<BuiltObject, Failure> {
        let (store, base) = (self.partition_store(), sources[0].name.base_offset);
        let newest = sources.iter().filter_map(|it| it.name.newest_time()).max();
        let mut builder = ObjectBuilder::new(base, epoch)
            .with_limits(usize::MAX, self.shard.store.limits.piece_bytes)
            .uploaded_at(newest.unwrap_or(0));
        // By their markers. A transaction is listed in each source that it overlaps.
        let mut aborted = BTreeMap::new();
        let downloads = stream::iter(sources).map(|it| store.whole(it));
        let mut downloads = pin!(downloads.buffered(DOWNLOADS_AT_ONCE));
        while let Some((trailer, pieces)) = downloads.next().await.transpose()? {
            aborted.extend(
                trailer
                    .aborted_within(base..end)
                    .map(|it| ((it.last_offset, it.first_offset), *it)),
            );
            for piece in pieces {
                let kept = split_batches(&piece)
                    .map_while(Result::ok)
                    .take_while(|it| it.next_offset() <= end);
                let length: usize = kept.map(|it| it.size_in_bytes()).sum();
                builder.push(&piece[..length])?;
                yield_now().await;
            }
            let expected = trailer
                .pieces()
                .last()
                .map_or(end, |it| it.offsets.end.min(end));
            if builder.end_offset() != expected {
                let cause = format!("no batch of the object before offset {expected} ends there");
                return Err(Failure::Lost {
                    cause,
                    end: expected,
                });
            }
        }
        if is_planted(Canary::MergeForgetsAborts) {
            aborted.clear();
        }
        Ok(builder.finish(aborted.into_values())?)
    }
}
