//! Handles offsets that the metadata records as uploaded, but that the object store lacks. The
//! leader uploads them again as far as its disk has them, and `/health` names the rest. The log
//! start offset never moves past them unless the operator or retention asks for it.

use std::ops::Range;
use std::pin::pin;

use corelog_protocol::Offset;
use corelog_remote::ObjectList;
use corelog_runtime::{now, sleep, timeout};
use futures_util::future::select;

use crate::canary::{Canary, is_planted};
use crate::failure::{Failure, way_past};
use crate::leader::Leader;
use crate::slots::bytes_to_build;
use crate::store::Trouble;

/// The listings for a lasting gap become rarer, down to one in this many retention checks.
const CHECKS_PER_LISTING_MAX: u32 = 12;

/// What the last listing has found.
#[derive(Default)]
pub(crate) struct Gaps {
    missing: Vec<Range<Offset>>,
    /// That of the highest start marker.
    marked_start: Offset,
}

impl Leader {
    pub(crate) fn note_gaps(&self, missing: Vec<Range<Offset>>, marked_start: Offset) {
        // A sweep deletes the marker that explains the gaps.
        let marked_start = marked_start.max(self.gaps.borrow().marked_start);
        self.gaps.replace(Gaps {
            missing,
            marked_start,
        });
        self.offsets_changed.notify_waiters();
    }

    /// The gaps from `start` on that are not deleted.
    fn gaps_from(&self, start: Offset) -> Vec<Range<Offset>> {
        let (gaps, start) = (
            self.gaps.borrow(),
            start.max(self.partition_store().recorded().start),
        );
        let left = gaps.missing.iter().map(|it| it.start.max(start)..it.end);
        left.filter(|it| !it.is_empty()).collect()
    }

    /// Runs until the leadership ends.
    pub(crate) async fn repair_gaps(&self) {
        let has_gaps = || !self.gaps_from(Offset::ZERO).is_empty();
        loop {
            while !has_gaps() {
                self.offsets_changed.notified().await;
            }
            let closed = pin!(async {
                while has_gaps() {
                    self.offsets_changed.notified().await;
                }
            });
            select(closed, Box::pin(self.report_and_upload_gaps())).await;
        }
    }

    /// Runs while there are gaps. It lists in each round, because the operator may put objects back.
    async fn report_and_upload_gaps(&self) {
        let interval = self.shard.store.config.log_retention_check_interval;
        let (mut trouble, mut logged) = (Trouble::new(&self.shard.store), None);
        let began = now();
        loop {
            let known = self.gaps_from(Offset::ZERO);
            if known.is_empty() {
                return;
            }
            let pause = (began.elapsed() / 4).min(interval.saturating_mul(CHECKS_PER_LISTING_MAX));
            let message = self.describe_gaps();
            // `/health` shows only the oldest trouble, so the log must name each gap.
            if logged.replace(known.clone()).as_ref() != Some(&known) {
                tracing::warn!("tiered storage: {message}");
            }
            trouble.report(message);
            match self.upload_gaps().await {
                Ok(()) => {
                    let changed = async {
                        while self.gaps_from(Offset::ZERO) == known {
                            self.offsets_changed.notified().await;
                        }
                    };
                    let _ = timeout(interval.max(pause), changed).await;
                }
                Err(failure) => {
                    let message = format!(
                        "{}. The last attempt to repair this has failed: {failure}",
                        self.describe_gaps()
                    );
                    sleep(trouble.report(message).max(pause)).await;
                }
            }
        }
    }

    fn describe_gaps(&self) -> String {
        let gaps = self.gaps_from(Offset::ZERO);
        let Range { start, end } = gaps.first().cloned().unwrap_or_default();
        let mut message = format!(
            "the store lacks offsets {start} to {} of {}",
            end.get() - 1,
            self.name
        );
        if gaps.len() > 1 {
            message += &format!(", the first of {} gaps", gaps.len());
        }
        if self
            .led()
            .is_ok_and(|it| it.log.log_start_offset() <= start)
        {
            return message + ". They stay on the disk until they are uploaded again";
        }
        if start < self.gaps.borrow().marked_start {
            message += ". They were deleted by a copy of this cluster, or before its return to an older state";
        }
        if self.listing.is_uncertain.get() {
            message += ". Objects with different records may claim them: move those of another cluster out of the store, and keep them";
        }
        let prefix = self.prefix.partition(self.id.partition);
        format!(
            "{message}. Put their objects back into {prefix}. {}",
            way_past(end)
        )
    }

    async fn upload_gaps(&self) -> Result<(), Failure> {
        // The last listing may also have overlapped a deposed leader's merge.
        self.list_in_turn().await?;
        let led = self.led()?;
        let on_disk = self.gaps_from(led.log.log_start_offset());
        let uploads = led.config.tiering().is_some_and(|it| it.uploads);
        if on_disk.is_empty() || !uploads || is_planted(Canary::GapNotUploaded) {
            return Ok(());
        }
        self.writable().await?;
        let object_bytes = self.shard.store.limits.object_bytes;
        for mut gap in on_disk {
            // A higher epoch than that of the next object would void all that follow.
            let later = gap.end..self.led()?.range.end;
            let next =
                |list: &ObjectList| list.serving(later).next().map(|it| it.name.leader_epoch);
            let epoch = match self.with_list(next).await? {
                Some(epoch) => epoch,
                None => {
                    self.check_history(gap.end.max(self.uploaded_end.get()), &mut None)
                        .await?;
                    self.epoch
                }
            };
            while !gap.is_empty() {
                let memory = bytes_to_build(object_bytes, &led.config);
                let slot = self.shard.store.upload_slots.acquire(0, memory).await;
                let Some(built) = self
                    .build(&led.log, gap.clone(), epoch, object_bytes)
                    .await?
                else {
                    break;
                };
                let name = self.put(built, slot).await?.name;
                tracing::info!(
                    partition = self.name,
                    "offsets that the store lacked are uploaded again as {name}"
                );
                gap.start = name.end_offset;
            }
        }
        self.list_in_turn().await
    }

    async fn list_in_turn(&self) -> Result<(), Failure> {
        let _turn = self.shard.background_listings.acquire(1).await;
        self.list_objects().await.map(drop)
    }
}
