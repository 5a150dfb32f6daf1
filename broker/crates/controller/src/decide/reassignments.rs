//! Partition reassignment (KIP-455): new replicas are added and catch up, leadership moves if
//! needed, then the old replicas are removed. All state is in the partition's metadata, so a
//! reassignment survives any crash.

use corelog_balance::{Placer, PlacerInputs};
use corelog_collections::InsertAll;
use corelog_metadata::command::{Outcome, PinChange, Reassigned, Reassignment, TopicError};
use corelog_metadata::{
    BalanceRule, MetadataImage, MetadataRecord, OFFSETS_TOPIC, Replicas, TRANSACTIONS_TOPIC,
};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_types::TopicPartition;

use super::availability::{Availability, BrokerAvailability};
use super::builder::{PartitionBuilder, PartitionChanges};
use super::features::check_replication;
use super::new_partitions::check_replicas;
use super::{ControllerConfig, Decision, format_brokers};

pub(super) fn reassign(
    image: &MetadataImage,
    loads: &PlacerInputs,
    partitions: &[Reassignment],
    may_change_factor: bool,
    pins: PinChange,
) -> Decision {
    let (brokers, mut builders) = (BrokerAvailability::of(image), PartitionChanges::new(image));
    // Of two entries for one partition, the first counts.
    let valid = partitions
        .iter()
        .rev()
        .filter_map(|it| valid_target(image, it, may_change_factor));
    let refusals = Placer::new(image, loads).refusals(&valid.insert_all());
    let outcomes = partitions.iter().map(|asked| {
        let mut builder = builders.begin_named(&asked.partition)?;
        let target = match &asked.replicas {
            Some(target) => checked(image, &builder, target, may_change_factor)?,
            None => original(&builder)?,
        };
        if let Some(figures) = refusals
            .get(&builder.id())
            .filter(|_| asked.replicas.is_some())
        {
            let message = format!("there is no room to move {}; {figures}", builder.name());
            return Err(builder.rejection(ErrorCode::InvalidReplicaAssignment, message));
        }
        let before = builder.replicas.clone();
        let warnings = warnings(&builder, &target, &brokers);
        builder.start_reassignment(&target);
        if builder.stores_placement() && pins != PinChange::Keep {
            builder.placement.is_pinned = pins == PinChange::Pin;
        }
        let reassigned = Reassigned {
            adding: without(&target, &before).collect(),
            removing: without(&before, &target).collect(),
            warnings,
        };
        builder.reconcile(&brokers);
        builders.record_change(&builder);
        Ok(reassigned)
    });
    Decision {
        outcome: Outcome::Reassign(outcomes.collect()),
        records: builders.into_records(),
    }
}

/// Internal topics are created with at most one replica per broker. Adds the missing replicas as
/// more brokers become available.
pub(crate) fn grow_internal_topics(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
) -> Vec<MetadataRecord> {
    let topics = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].map(|name| image.topic(name));
    if !image.supports_replication() || topics.iter().all(Option::is_none) {
        return Vec::new();
    }
    let (brokers, mut builders) = (BrokerAvailability::of(image), PartitionChanges::new(image));
    let placer = Placer::new(image, loads);
    for topic in topics.into_iter().flatten() {
        let targets = placer.grow(topic, rules.replication_factor(&topic.name));
        for ((index, partition), target) in topic.indexed_partitions().zip(targets) {
            if target.len() > partition.target().count() {
                let mut builder = PartitionBuilder::new(image, topic, index, partition);
                builder.start_reassignment(&target);
                builder.reconcile(&brokers);
                builders.record_change(&builder);
            }
        }
    }
    builders.into_records()
}

/// `None` for a cancellation, and for what is rejected whatever the disks hold.
fn valid_target<'a>(
    image: &MetadataImage,
    asked: &'a Reassignment,
    may_change_factor: bool,
) -> Option<(TopicPartition, &'a [BrokerId])> {
    let (topic, index) = (
        image.topic(&asked.partition.topic)?,
        asked.partition.partition,
    );
    let builder = PartitionBuilder::new(image, topic, index, topic.partition(index)?);
    let target = asked.replicas.as_deref()?;
    checked(image, &builder, target, may_change_factor).ok()?;
    Some((builder.id(), target))
}

fn checked(
    image: &MetadataImage,
    builder: &PartitionBuilder<'_>,
    target: &[BrokerId],
    may_change_factor: bool,
) -> Result<Replicas, TopicError> {
    let invalid = |message| builder.rejection(ErrorCode::InvalidReplicaAssignment, message);
    check_replicas(image, target).map_err(invalid)?;
    if *target != *builder.replicas {
        check_replication(image, "moving a replica").map_err(invalid)?;
    }
    let (had, wanted) = (builder.target().count(), target.len());
    if had != wanted && !may_change_factor {
        let message = format!(
            "{} has {had} replicas, and the request does not allow another number: name {had}, not {wanted}",
            builder.name()
        );
        return Err(builder.rejection(ErrorCode::InvalidReplicationFactor, message));
    }
    Ok(target.into())
}

/// The replicas from before the reassignment.
fn original(builder: &PartitionBuilder<'_>) -> Result<Replicas, TopicError> {
    if !builder.is_reassigning() {
        let message = format!("{} is not being reassigned", builder.name());
        return Err(builder.rejection(ErrorCode::NoReassignmentInProgress, message));
    }
    Ok(builder.origin().collect())
}

fn warnings(
    builder: &PartitionBuilder<'_>,
    target: &[BrokerId],
    brokers: &BrokerAvailability,
) -> Vec<String> {
    let (name, mut warnings) = (builder.name(), Vec::new());
    let new: Replicas = without(target, &builder.replicas).collect();
    let that_are = |availability| {
        let found = new.iter().copied();
        let mut found = found
            .filter(move |it| brokers.get(*it) == availability)
            .peekable();
        found.peek().is_some().then(|| format_brokers(found))
    };
    if let Some(fenced) = that_are(Availability::Fenced) {
        warnings.push(format!(
            "the move of {name} waits for {fenced} to be started"
        ));
    }
    if let Some(demoted) = that_are(Availability::Demoted) {
        warnings.push(format!(
            "the move of {name} waits for the demotion of {demoted} to end"
        ));
    }
    if let Some(drained) = that_are(Availability::Draining) {
        warnings.push(format!("{name} moves to {drained} in spite of a drain"));
    }
    if builder.leader.is_none() && !new.is_empty() {
        warnings.push(format!(
            "{name} has no leader: nothing is copied until it has one"
        ));
    }
    let (had, wanted) = (builder.replication_factor(), target.len());
    if wanted < had {
        warnings.push(match wanted {
            1 => format!("{name} goes from {had} replicas to one: its records are lost with that broker's disk"),
            _ => format!("{name} goes from {had} replicas to {wanted}: fewer copies hold what is acknowledged"),
        });
    }
    if wanted != had && builder.topic.min_isr_requires_all(wanted) {
        warnings.push(format!(
            "`min.insync.replicas` asks for all {wanted} replicas of {name}: one stopped broker stops its acks=all \
             produces"
        ));
    }
    warnings
}

fn without<'a>(all: &'a [BrokerId], others: &'a [BrokerId]) -> impl Iterator<Item = BrokerId> + 'a {
    all.iter().copied().filter(|it| !others.contains(it))
}

impl PartitionBuilder<'_> {
    /// Replaces any reassignment in progress. Replicas that it had added and that are not in
    /// `target` are dropped at once, unless an election may need them.
    pub(super) fn start_reassignment(&mut self, target: &[BrokerId]) {
        if self.stores_placement() {
            self.placement.original_order = self.origin().collect();
        }
        let stays = |it: &BrokerId| {
            !self.adding.contains(it)
                || self.isr_and_elr().any(|holder| holder == *it)
                || self.last_known_leader == Some(*it)
        };
        let removing: Replicas = without(&self.replicas, target).filter(stays).collect();
        let replicas: Replicas = target.iter().chain(&removing).copied().collect();
        let is_new = |it: &BrokerId| self.adding.contains(it) || !self.replicas.contains(it);
        self.adding = replicas.iter().copied().filter(is_new).collect();
        self.removing = removing;
        self.placement.drain_moves.clear();
        self.placement.moved_by = None;
        self.assign(replicas);
    }

    /// Starts a reassignment of the controller's own, which keeps the brokers that a pin names.
    pub(super) fn start_planned_move(&mut self, target: &[BrokerId], rule: BalanceRule) {
        let named = (self.departs_from_pin()).then(|| self.placement.original_order.clone());
        self.start_reassignment(target);
        self.placement.moved_by = Some(rule);
        if let Some(named) = named {
            self.placement.original_order = named;
        }
    }

    /// The new replicas are in the ISR, and it meets min ISR without the old ones.
    pub(super) fn can_complete_reassignment(&self) -> bool {
        let is_in_sync = |it: &BrokerId| self.in_sync_replicas.contains(it);
        let mut new = self.target().filter(|it| self.adding.contains(it));
        let minimum = usize::from(self.topic.config.min_insync_replicas);
        let needed = minimum.min(self.target().count());
        new.all(|it| is_in_sync(&it))
            && (self.removing.is_empty() || self.target().filter(is_in_sync).count() >= needed)
    }

    pub(super) fn end_reassignment(&mut self) {
        let leader_stays = self.leader.is_some_and(|it| !self.removing.contains(&it));
        if self.is_reassigning() && leader_stays && self.can_complete_reassignment() {
            let target = self.target().collect();
            self.adding.clear();
            self.assign(target);
        }
    }

    /// Sets the replica list. A removed replica deletes its log, so the leader epoch is bumped to
    /// make the leader forget its progress: the leader may skip this image and see only a later one
    /// that adds the broker back.
    pub(super) fn assign(&mut self, replicas: Replicas) {
        let has_lost_one = without(&self.replicas, &replicas).next().is_some();
        let state = &mut **self;
        for list in [
            &mut state.in_sync_replicas,
            &mut state.eligible,
            &mut state.unverified,
            &mut state.last_known_eligible,
            &mut state.adding,
            &mut state.removing,
        ] {
            list.retain(|it| replicas.contains(it));
        }
        self.log_reports.retain(|it| replicas.contains(&it.broker));
        self.replicas = replicas;
        if let Some(leader) = self.leader.filter(|_| has_lost_one) {
            self.set_leader(Some(leader));
        }
    }
}
