//! Repairs corrupt batches from the other replicas, while the replica keeps its role.
//!
//! Each corrupt log has a task, whoever found the corruption. The log decides what may replace its
//! batches. If nothing fits, or the disk has no space for the repair, the task hands the replica to
//! `replica_repair`, to be copied anew, but only after another replica has read its whole log without
//! a fault: until then this one may have the only intact copy of some records. Otherwise nothing is
//! removed, and the task tries again.
//!
//! The replica is also copied anew if three reads have failed and reading again found no fault. The
//! check of the other replica's log is skipped if its broker is too old to check, or if a leader's
//! corrupt batches are uncommitted, because those block all writes.

mod calls;

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_log::{PartitionLog, RepairBatches, RepairError, Scrub};
use corelog_protocol::{Offset, RouteHint};
use corelog_runtime::{Semaphore, now, sleep, spawn};
use corelog_types::TopicPartition;

use crate::images::ownership::route_to;
use crate::state::ShardState;
pub(crate) use calls::ReadBatches;

/// Initial and maximum retry backoff. It doubles after each attempt.
const BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(60 * 60);
/// How often a backoff checks whether an attempt has better chances now.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The high watermark of a new leader needs some time to reach its old batches.
const UNCOMMITTED_BACKOFF: Duration = Duration::from_secs(2);

/// Bound the shard's memory for patches, and the load that it puts on other brokers.
struct Permits {
    repair: Semaphore,
    check: Semaphore,
}

struct LogRepair {
    shard: Rc<ShardState>,
    log: Rc<PartitionLog>,
    permits: Rc<Permits>,
}

/// Another replica on a live broker.
struct Source {
    route: RouteHint,
    /// It is in the ISR or the ELR, so it has all committed records.
    is_complete: bool,
    /// A call has failed, and further ones would wait for their timeout too.
    is_unreachable: Cell<bool>,
}

/// Runs as long as the shard.
pub(crate) async fn repair_batches(shard: Rc<ShardState>) {
    shard.registered().await;
    let permits = Rc::new(Permits {
        repair: Semaphore::new(1),
        check: Semaphore::new(1),
    });
    loop {
        for log in shard.storage.log().claim_corrupt_logs().await {
            let repair = LogRepair {
                shard: Rc::clone(&shard),
                log,
                permits: Rc::clone(&permits),
            };
            spawn(repair.run()).detach();
        }
    }
}

impl ShardState {
    /// Whether other replicas may still repair what is corrupt in this one.
    pub(crate) fn expects_repair(&self, id: TopicPartition) -> bool {
        let (image, log) = (self.image(), self.storage.log().open_log(id));
        let partition = image.partition(id.topic_id, id.partition);
        // Such a follower has stopped following, so the leader will send it no more consumers.
        let awaits_copy = self.replicas.damaged().contains(id) && self.replicas.led(id).is_none();
        partition.is_some_and(|(_, state)| state.replicas.len() > 1)
            && (awaits_copy || !log.is_some_and(|it| it.corruption.is_lasting()))
    }
}

impl LogRepair {
    async fn run(self) {
        let partition = self.log.dir().file_name().unwrap_or_default().display();
        if let Some(finding) = self.log.corrupt_segments().values().next() {
            tracing::warn!(%partition, "found corruption, and will try to repair it: {finding}");
        }
        let (mut backoff, mut has_intact_replica) = (BACKOFF, false);
        while !self.log.is_going_away() && !self.log.end_repair() {
            let sources = self.sources();
            let error = match self.attempt(&sources).await {
                Ok(()) => continue,
                Err(RepairError::Interrupted) => {
                    sleep(BACKOFF).await;
                    continue;
                }
                Err(error) => error,
            };
            let is_handed_over = self.shard.replicas.damaged().contains(self.log.id());
            let blocks_writes = self.blocks_writes(&error, &sources);
            if !is_handed_over
                && (has_intact_replica || blocks_writes && backoff >= UNCOMMITTED_BACKOFF)
            {
                let replication = self.shard.peers.replication();
                replication.give_up(self.log.id(), &error.to_string());
            } else if !is_handed_over && !blocks_writes && self.is_any_intact(&sources).await {
                // One more attempt, now that a source is known to be up and to have everything.
                has_intact_replica = true;
                continue;
            } else {
                self.log.corruption.mark_lasting();
                let remedy = match error {
                    RepairError::NoSpace(_) => "free some space".to_owned(),
                    _ => format!(
                        "start the other replicas' brokers. Only if none has an intact copy, stop \
                         this broker and give up the corrupt batches with `corelog log repair {} \
                         --partition {partition} --accept --apply`",
                        self.shard.storage.data_dir().display()
                    ),
                };
                tracing::error!(%partition, "the corruption is not repaired: {error}; {remedy}");
            }
            has_intact_replica = false;
            self.back_off(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    /// The other replicas, the complete ones first.
    fn sources(&self) -> Vec<Source> {
        let (image, id) = (self.shard.image(), self.log.id());
        let Some((_, state)) = image.partition(id.topic_id, id.partition) else {
            return Vec::new();
        };
        let others = state.replicas.iter().copied();
        let others = others.filter(|it| *it != self.shard.broker_id() && image.is_live(*it));
        let sources = others.filter_map(|broker| {
            Some(Source {
                route: route_to(&image, broker, id)?,
                is_complete: state.isr_and_elr().any(|it| it == broker),
                is_unreachable: Cell::new(false),
            })
        });
        let mut sources: Vec<Source> = sources.collect();
        sources.dyn_sort_by_key(|it| !it.is_complete);
        sources
    }

    /// Tries every corrupt segment, and returns the error of the last that stays corrupt.
    async fn attempt(&self, sources: &[Source]) -> Result<(), RepairError> {
        let _only_one = self.permits.repair.acquire(1).await;
        let fetch = async |source: usize, offsets| self.fetch(&sources[source], offsets).await;
        let mut outcome = Ok(());
        for base in self.log.corrupt_segments().into_keys() {
            match self.log.repair_segment(base, sources.len(), &fetch).await {
                Ok(is_repaired) => {
                    let repaired = &self.shard.scrub_stats.repaired_segments;
                    repaired.update(|count| count + u64::from(is_repaired));
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn fetch(&self, source: &Source, offsets: Range<Offset>) -> Option<RepairBatches> {
        if source.is_unreachable.get() {
            return None;
        }
        let (shard, id) = (&self.shard, self.log.id());
        let response = shard
            .fetch_for_repair(source.route, id, offsets, false)
            .await;
        source.is_unreachable.set(response.is_err());
        let mut read = response.ok()??;
        // Only the log of a complete replica shows which records compaction may have removed.
        let image = shard.image();
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        if !source.is_complete || state.recovering_since.is_some() {
            read.aborted = None;
        }
        Some(read)
    }

    /// Whether this leader's followers wait for corrupt batches that they never got. No check of
    /// their logs is awaited then: it may take hours, in which nothing would be committed.
    fn blocks_writes(&self, error: &RepairError, sources: &[Source]) -> bool {
        let RepairError::NoSource { offsets, .. } = error else {
            return false;
        };
        offsets.end > self.log.high_watermark()
            && self.shard.replicas.led(self.log.id()).is_some()
            && (sources.iter()).any(|it| it.is_complete && !it.is_unreachable.get())
    }

    async fn is_any_intact(&self, sources: &[Source]) -> bool {
        for source in sources.iter().filter(|it| it.is_complete) {
            if self.is_intact(source).await {
                return true;
            }
        }
        false
    }

    /// Has the source read its whole log.
    async fn is_intact(&self, source: &Source) -> bool {
        let _only_one = self.permits.check.acquire(1).await;
        let (mut from, mut end) = (Offset::ZERO, None);
        while !self.log.is_going_away() {
            let (id, rest) = (self.log.id(), from..Offset::MAX);
            let read = self.shard.fetch_for_repair(source.route, id, rest, true);
            let read = match read.await {
                Ok(Some(read)) => read,
                Ok(None) => return false,
                // An older broker can neither repair nor check. Waiting for its upgrade would keep
                // consumers from records that a copy brings back.
                Err(error) => return error.is_unknown_call(),
            };
            // A read that makes no progress has met a gap at the end of the log.
            if read.next_offset >= *end.get_or_insert(read.end_offset) || read.next_offset <= from {
                return true;
            }
            from = read.next_offset;
        }
        false
    }

    /// Waits for `backoff`, or until the partition's state or its live replicas change, or another
    /// segment is corrupt.
    async fn back_off(&self, backoff: Duration) {
        let circumstances = || {
            let (image, id) = (self.shard.image(), self.log.id());
            let partition = image.partition(id.topic_id, id.partition);
            let epoch = partition.map(|(_, state)| state.partition_epoch);
            (
                epoch,
                self.sources().len(),
                self.log.corrupt_segments().len(),
            )
        };
        let (until, before) = (now() + backoff, circumstances());
        while now() < until && circumstances() == before && !self.log.is_going_away() {
            sleep(POLL_INTERVAL.min(until.duration_since(now()))).await;
        }
    }
}
