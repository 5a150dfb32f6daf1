//! Checks the logs of all running replicas whenever their offsets or the metadata change.
//!
//! - Every new leader, and every replica in the ISR or ELR, has all committed records at the
//!   topic's durability.
//! - A follower's high watermark covers only committed records.
//! - An offset and a leader epoch identify the same batch on all replicas.
//! - A log's start moves only [for a reason](super::repairs).

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use corelog_log::PartitionLog;
use corelog_log::observer::ObservedBatch;
use corelog_protocol::{Durability, LeaderEpoch, Offset};
use corelog_replica::partition::PartitionOffsets;

use super::super::plan::{Node, id_of};
use super::follower_logs::LastSeen;
use super::history::LogRange;
use super::partitions::Partition;
use super::{Model, PartitionId, ensure, true_time};

#[derive(Default)]
pub(crate) struct Replicas {
    logs: BTreeMap<(PartitionId, Node), Weak<PartitionLog>>,
    last_seen: BTreeMap<(PartitionId, Node), LastSeen>,
    /// The partition that each node has last opened in a directory, since topics may share a name.
    directories: BTreeMap<(Node, String), PartitionId>,
    /// The CRC of every batch ever appended.
    batches: BTreeMap<(PartitionId, Offset, Option<LeaderEpoch>), u32>,
}

impl Replicas {
    /// Call when the node's process exits.
    pub(super) fn forget(&mut self, node: Node) {
        self.logs.retain(|(_, it), _| *it != node);
        self.last_seen.retain(|(_, it), _| *it != node);
    }

    /// The node's open log. Read from it only on that node's machine.
    pub(crate) fn log(&self, partition_id: PartitionId, node: Node) -> Option<Rc<PartitionLog>> {
        self.logs.get(&(partition_id, node))?.upgrade()
    }
}

/// The part of a log that has reached this durability.
fn log_range_of(log: &PartitionLog, partition: &Partition, durability: Durability) -> LogRange {
    // A tiered partition's records are deleted once the metadata says so.
    let remote_start = partition.remote.map_or(Offset::ZERO, |it| it.start);
    let mut range = LogRange {
        start: log.log_start_offset().max(remote_start),
        end: log.end_offset_at(durability),
        epochs: match partition.is_compacted || partition.repairs.has_rebuilt_epochs {
            true => Vec::new(),
            false => log.with_epochs(<[_]>::to_vec),
        },
    };
    // A log may start in a gap, which in a mirror belongs to the epoch of the next batch.
    if let Some((_, first)) = range.epochs.first_mut().filter(|_| partition.is_mirror) {
        *first = range.start.min(*first);
    }
    range
}

impl Model {
    /// The size of the partition's largest open replica.
    pub(crate) fn largest_replica(&self, partition_id: PartitionId) -> u64 {
        let logs = self.replicas.logs.iter();
        let logs = logs.filter(|((id, _), _)| *id == partition_id);
        let sizes = logs.filter_map(|(_, log)| Some(log.upgrade()?.size_bytes()));
        sizes.max().unwrap_or(0)
    }

    /// Call once retention and DeleteRecords have ended, with all replicas open.
    pub(crate) fn retains_all_from_now(&mut self, id: PartitionId) {
        let seen = self.replicas.logs.range((id, 0)..=(id, Node::MAX));
        let starts = seen.filter_map(|(_, log)| Some(log.upgrade()?.log_start_offset()));
        let partition = self.partitions.0.get_mut(&id).unwrap();
        (partition.retained_offsets, partition.deletable_below) = (None, starts.max().unwrap());
    }

    pub(super) fn appended(&mut self, node: Node, batch: &ObservedBatch) -> Result<(), String> {
        let (offset, epoch, folder) = (batch.base_offset, batch.leader_epoch, &batch.folder);
        let id = self.replicas.directories[&(node, folder.clone())];
        let known = self.replicas.batches.entry((id, offset, epoch));
        let first = *known.or_insert(batch.crc);
        ensure!(
            first == batch.crc || self.partitions.is_compacted(id),
            "broker {} appends another batch to {folder} than offset {offset} had in epoch {epoch:?}",
            id_of(node)
        );
        Ok(())
    }

    /// Checks a replica after its offsets may have changed. `reported_start` is `Some` for a leader:
    /// the log start offset that it reports.
    pub(super) fn offsets_changed(
        &mut self,
        node: Node,
        log: &Rc<PartitionLog>,
        marks: PartitionOffsets,
        reported_start: Option<Offset>,
    ) -> Result<(), String> {
        let partition_id = (log.id().topic_id, log.id().partition);
        let known = (self.replicas.logs).insert((partition_id, node), Rc::downgrade(log));
        if known.is_none() {
            let directory = (node, self.name_of(partition_id).to_owned());
            self.replicas.directories.insert(directory, partition_id);
            if marks.high_watermark > log.log_start_offset() {
                self.count("high watermarks recovered");
            }
        }
        let now = LastSeen::new(log, marks);
        let last_seen = self.replicas.last_seen.entry((partition_id, node));
        if let Some(change) = last_seen.or_insert(now).advance(now, marks.leader_epoch)
            && reported_start.is_none()
            && self.partitions.0[&partition_id].is_lossless()
        {
            self.count(change);
        }
        self.partitions
            .has_grown_to(partition_id, log.log_end_offset());
        self.check_local_start(partition_id, node, log)?;
        let checked = match reported_start {
            Some(start) => self.led(node, partition_id, log, marks, start),
            None => self
                .check_follower(partition_id, log, marks)
                .map(|()| false),
        };
        let has_shown_more = checked.map_err(|why| {
            let (role, epoch) = (
                reported_start.map_or("follower", |_| "leader"),
                marks.leader_epoch,
            );
            let (broker, name) = (id_of(node), self.name_of(partition_id));
            format!("broker {broker}, {role} of {name} in epoch {epoch}, {why}")
        })?;
        match has_shown_more {
            true => self.check_holders(partition_id),
            false => self.check_holder(partition_id, node),
        }
    }

    fn check_local_start(
        &self,
        partition_id: PartitionId,
        node: Node,
        log: &PartitionLog,
    ) -> Result<(), String> {
        let (partition, start) = (&self.partitions.0[&partition_id], log.log_start_offset());
        let remote = partition.remote;
        ensure!(
            remote.is_none_or(|it| start <= it.end),
            "the local start passes the recorded end: broker {} has {} from {start} on, and the store {remote:?}",
            id_of(node),
            partition.name
        );
        match partition.repairs.incomplete.contains(&node) {
            true => Ok(()),
            false => self.check_start(partition_id, node, start),
        }
    }

    /// Checks a leader, and returns whether its exposed offsets advanced.
    fn led(
        &mut self,
        node: Node,
        partition_id: PartitionId,
        log: &PartitionLog,
        marks: PartitionOffsets,
        reported_start: Offset,
    ) -> Result<bool, String> {
        let (epoch, history) = (
            self.begun_epoch(partition_id, log, marks.leader_epoch),
            &self.partitions.0[&partition_id].history,
        );
        if epoch < history.since() {
            return Ok(false);
        }
        if !history.leaderships.contains_key(&epoch) {
            self.take_over(node, partition_id, log, epoch)?;
        }
        let partition = self.partitions.0.get_mut(&partition_id).unwrap();
        let held = log_range_of(log, partition, Durability::Memory);
        let shown = LogRange {
            // The log need not know the epochs of what only the store has.
            start: partition
                .remote
                .map_or(marks.log_start_offset, |_| held.start),
            end: marks.high_watermark,
            ..held
        };
        let binding_start = match partition.expires_on_full_disks {
            true => Offset::ZERO,
            false => reported_start,
        };
        partition.history.show(epoch, shown, binding_start)
    }

    /// A single replica keeps committing while it gets a new epoch: when it is promoted, or is
    /// tiered and has moved to another shard. If an append is in progress, the epoch begins after it,
    /// and until then the previous leadership continues.
    fn begun_epoch(&self, id: PartitionId, log: &PartitionLog, epoch: LeaderEpoch) -> LeaderEpoch {
        let (partition, noted) = (
            &self.partitions.0[&id],
            log.with_epochs(|it| Some(it.last()?.0)),
        );
        let has_begun = |it: &LeaderEpoch| partition.history.leaderships.contains_key(it);
        let is_raised = || {
            let image = self.metadata.newest()?;
            let (topic, state) = image.partition(id.0, id.1)?;
            let has_moved =
                topic.config.remote_storage_enable && state.placement.moved_slot.is_some();
            Some(has_moved || topic.mirror_epochs()?.promoted == Some(epoch))
        };
        match partition.was_alone && !has_begun(&epoch) && is_raised() == Some(true) {
            true => noted.filter(has_begun).unwrap_or(epoch),
            false => epoch,
        }
    }

    fn take_over(
        &mut self,
        node: Node,
        partition_id: PartitionId,
        log: &PartitionLog,
        epoch: LeaderEpoch,
    ) -> Result<(), String> {
        ensure!(
            log.with_epochs(|it| it.last().is_some_and(|(last, _)| *last >= epoch)),
            "has not noted its epoch"
        );
        let partition = &self.partitions.0[&partition_id];
        let held = log_range_of(log, partition, partition.weakest_durability());
        let checked = partition.history.check_holds(&held, epoch);
        let may_lose =
            partition.recoveries.contains_key(&epoch) || self.may_lose_unmarked(partition);
        let breaks = partition.awaits_loss_point(epoch) || checked.is_err() && may_lose;
        let cause = self.cause_of_loss(partition, node);
        let is_leader_transferred = partition.transferred_epochs.contains(&epoch);
        let history = &mut self.partitions.0.get_mut(&partition_id).unwrap().history;
        match breaks {
            true => history.record_loss_point(epoch, held, cause),
            false => checked?,
        }
        history.begin(epoch, log.log_end_offset(), true_time());
        if breaks {
            self.count("leaders that may lack records");
        }
        if is_leader_transferred {
            self.count("leader transfers");
        }
        Ok(())
    }

    fn check_follower(
        &self,
        partition_id: PartitionId,
        log: &PartitionLog,
        marks: PartitionOffsets,
    ) -> Result<(), String> {
        let partition = &self.partitions.0[&partition_id];
        // A sole replica commits its whole log, even when it is not the leader.
        if partition.was_alone || !partition.is_lossless() {
            return Ok(());
        }
        let (held, mark) = (
            log_range_of(log, partition, Durability::Memory),
            marks.high_watermark,
        );
        let committed = &partition.history.committed;
        ensure!(
            committed.agrees_until(&held) >= mark.min(held.end),
            "takes {held:?} for committed up to offset {mark}, and committed is {committed:?}"
        );
        Ok(())
    }

    pub(super) fn check_holders(&self, partition_id: PartitionId) -> Result<(), String> {
        let mut hosts = self
            .replicas
            .logs
            .range((partition_id, 0)..=(partition_id, Node::MAX));
        hosts.try_for_each(|((_, node), _)| self.check_holder(partition_id, *node))
    }

    /// If the replica is in the ISR or ELR of the newest image, checks that it has all committed
    /// records.
    fn check_holder(&self, partition_id: PartitionId, node: Node) -> Result<(), String> {
        let (partition, image) = (
            &self.partitions.0[&partition_id],
            self.metadata.newest().unwrap(),
        );
        let (Some((_, state)), Some(log)) = (
            image.partition(partition_id.0, partition_id.1),
            self.replicas.log(partition_id, node),
        ) else {
            return Ok(());
        };
        let (broker, epoch) = (id_of(node), state.leader_epoch);
        let durability = partition.weakest_durability();
        // A broker that has lost data leaves the ISR and ELR only when it registers again.
        let is_registered = (image.brokers.get(&broker))
            .is_some_and(|it| Some(it.incarnation) == self.process_runs.incarnation(node));
        let is_vouched_for =
            is_registered || durability == Durability::Sync && !self.metadata.is_given_up(node);
        let is_before_loss_point = partition.awaits_loss_point(epoch)
            || state.recovering_since.is_some()
                && !partition.history.leaderships.contains_key(&epoch);
        if !state.isr_and_elr().any(|it| it == broker)
            || !is_vouched_for
            || is_before_loss_point
            // Checked once it leads: until then it may be unaware of the corruption.
            || self.bad_disks.is_corrupted(node)
            || partition.repairs.incomplete.contains(&node)
            || self.may_lose_unmarked(partition)
        {
            return Ok(());
        }
        let mut held = log_range_of(&log, partition, durability);
        held.end = held.end.max(partition.restored_end);
        partition.history.check_holds(&held, epoch).map_err(|why| {
            let name = &partition.name;
            format!("broker {broker} may lead {name} next, and {why}\n{state:?}")
        })
    }
}
