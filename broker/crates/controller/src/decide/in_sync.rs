//! Maintains the ISR and the eligible leader replicas (ELR), from leaders' proposals and replicas'
//! corruption reports.
//!
//! Every ISR or ELR member has all committed records. A replica whose departure leaves the ISR
//! below min ISR joins the ELR, because the high watermark stops advancing (KIP-966). A replica
//! that leaves without joining the ELR stays in the last known ELR while the ISR has fewer than two
//! members.

use corelog_metadata::command::{IsrProposal, Outcome, PartitionEpochs};
use corelog_metadata::{Incarnation, MetadataImage, MetadataRecord, PartitionImage, Replicas};
use corelog_protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId};

use super::Decision;
use super::availability::{Availability, BrokerAvailability};
use super::builder::{PartitionBuilder, PartitionChanges, update_partitions_of};

/// A proposal that `must_wait` changes nothing, so its leader repeats it.
pub(crate) fn change_in_sync(
    image: &MetadataImage,
    proposals: &[IsrProposal],
    must_wait: impl Fn(&IsrProposal) -> bool,
) -> Decision {
    let (brokers, mut builders) = (BrokerAvailability::of(image), PartitionChanges::new(image));
    let outcomes = proposals.iter().map(|proposal| {
        let mut builder = check_epochs(&mut builders, proposal.seen)?;
        if must_wait(proposal) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        let mut outcome = Ok(());
        for &(broker, broker_epoch) in &proposal.joining {
            let may_join = builder.replicas.contains(&broker)
                && image.may_join_isr(broker, broker_epoch)
                && !image.is_kept_out_of_isr(broker, builder.topic, &builder);
            match may_join {
                true => builder.add_to_isr(broker),
                false => outcome = Err(ErrorCode::IneligibleReplica),
            }
        }
        let leader = builder.leader;
        builder.remove_from_isr(|it| Some(it) != leader && proposal.leaving.contains(&it));
        // Always bump the partition epoch. A late duplicate of a rejected proposal must not succeed
        // after the leader has stopped waiting for that follower.
        builder.touch();
        builder.reconcile(&brokers);
        builders.record_change(&builder);
        outcome
    });
    Decision {
        outcome: Outcome::ChangeInSync(outcomes.collect()),
        records: builders.into_records(),
    }
}

/// A partition created since `before` whose ISR is below min ISR commits nothing, so its fenced
/// replicas lack no committed record. They form its ELR, or it would depend on a single disk.
pub(super) fn initial_elrs(before: &MetadataImage, image: &MetadataImage) -> Vec<MetadataRecord> {
    let topics = image.topics_differing_from(before);
    let is_short = |it: &PartitionImage| it.in_sync_replicas.len() < it.replicas.len();
    update_partitions_of(image, topics, is_short, |builder| {
        let is_new = before.partition(builder.topic.id, builder.index).is_none();
        if is_new && builder.in_sync_replicas.len() < builder.minimum() {
            let replicas = builder.replicas.iter().copied();
            builder.eligible = replicas.filter(|it| !image.is_live(*it)).collect();
        }
    })
}

/// Starts a change to the partition, if it has a leader and both epochs match `seen`.
pub(super) fn check_epochs<'a>(
    builders: &mut PartitionChanges<'a>,
    seen: PartitionEpochs,
) -> Result<PartitionBuilder<'a>, ErrorCode> {
    let builder = builders.begin(seen.topic_id, seen.partition)?;
    if builder.leader.is_none() || builder.leader_epoch != seen.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    match builder.partition_epoch == seen.partition_epoch {
        true => Ok(builder),
        false => Err(ErrorCode::InvalidUpdateVersion),
    }
}

pub(super) fn replica_damaged(
    image: &MetadataImage,
    broker: BrokerId,
    incarnation: Incarnation,
    partitions: &[(TopicId, PartitionIndex)],
) -> Decision {
    let registered = image.brokers.get(&broker).map(|it| it.incarnation);
    let brokers = BrokerAvailability::of(image).with(broker, Availability::Fenced);
    let mut builders = PartitionChanges::new(image);
    let outcomes = partitions.iter().map(|&(topic_id, index)| {
        if registered != Some(incarnation) {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        let mut builder = builders.begin(topic_id, index)?;
        if !builder.replicas.contains(&broker) {
            return Ok(());
        }
        // A replica that is being added is never elected automatically.
        let best_replica = builder.best_unclean(&brokers);
        let may_lose = builder.topic.config.unclean_leader_election_enable
            && best_replica.is_some_and(|it| !builder.adding.contains(&it));
        if builder.is_sole_complete_replica(broker) && !may_lose {
            return Err(ErrorCode::EligibleLeadersNotAvailable);
        }
        builder.mark_log_lost(broker);
        // Bump the leader epoch: the leader may be about to propose this replica for the ISR, based
        // on its old log.
        if let Some(leader) = builder.leader {
            builder.set_leader(Some(leader));
        }
        builder.reconcile(&brokers);
        builders.record_change(&builder);
        Ok(())
    });
    Decision {
        outcome: Outcome::ReplicaDamaged(outcomes.collect()),
        records: builders.into_records(),
    }
}

impl PartitionBuilder<'_> {
    pub(super) fn minimum(&self) -> usize {
        self.topic.min_in_sync(self)
    }

    pub(super) fn add_to_isr(&mut self, broker: BrokerId) {
        if !self.in_sync_replicas.contains(&broker) {
            self.in_sync_replicas.push(broker);
        }
        self.eligible.retain(|it| *it != broker);
        self.last_known_eligible.retain(|it| *it != broker);
    }

    /// Removes replicas from the ISR. They have all records committed so far.
    pub(super) fn remove_from_isr(&mut self, leaves: impl Fn(BrokerId) -> bool) {
        let members = self.in_sync_replicas.iter().copied();
        let leaving: Replicas = members.filter(|it| leaves(*it)).collect();
        self.in_sync_replicas.retain(|it| !leaving.contains(it));
        match self.in_sync_replicas.len() < self.minimum() {
            true => self.eligible.extend(leaving),
            false => self.update_last_known_eligible(&leaving),
        }
    }

    /// Clears the ELR once the ISR reaches min ISR, and the last known ELR once it also has two
    /// members.
    pub(super) fn clear_stale_elr(&mut self) {
        if self.in_sync_replicas.len() >= self.minimum() {
            let overtaken = std::mem::take(&mut self.eligible);
            self.update_last_known_eligible(&overtaken);
            if self.in_sync_replicas.len() > 1 {
                self.last_known_eligible.clear();
            }
        }
        let state = &mut **self;
        state.unverified.retain(|it| state.eligible.contains(it));
    }

    fn update_last_known_eligible(&mut self, former_holders: &[BrokerId]) {
        if self.compares_logs {
            self.last_known_eligible.extend(former_holders);
        }
    }

    /// Removes followers in controlled shutdown from the ISR while they still respond, and then
    /// demoted ones, so that no produce waits for them. A follower that the ISR needs stays.
    pub(super) fn shrink_isr_where_spared(&mut self, brokers: &BrokerAvailability) {
        for (availability, needed) in [
            (Availability::Stopping, self.minimum()),
            (Availability::Demoted, self.topic.sufficient_isr(self)),
        ] {
            // A member that is stopping does not make up for a demoted one.
            let counts = |it: &&BrokerId| brokers.get(**it) <= availability;
            while self.in_sync_replicas.iter().filter(counts).count() > needed {
                let goes =
                    |it: &BrokerId| self.leader != Some(*it) && brokers.get(*it) == availability;
                let Some(at) = self.in_sync_replicas.iter().position(goes) else {
                    break;
                };
                let spared = self.in_sync_replicas.remove(at);
                self.update_last_known_eligible(&[spared]);
            }
        }
    }

    /// Removes a replica that may have lost the end of its log from the ISR and ELR. Either the
    /// topic's durability allows the loss, or its data directory is a stale copy.
    pub(super) fn mark_incomplete(&mut self, broker: BrokerId) {
        if self.isr_and_elr().any(|it| it == broker) {
            self.update_last_known_eligible(&[broker]);
        }
        if self.is_sole_complete_replica(broker) {
            self.last_known_leader.get_or_insert(broker);
        }
        self.in_sync_replicas.retain(|it| *it != broker);
        self.eligible.retain(|it| *it != broker);
    }

    /// Removes a replica whose log is missing or unusable from all election candidates.
    pub(super) fn mark_log_lost(&mut self, broker: BrokerId) {
        self.mark_incomplete(broker);
        self.last_known_leader.take_if(|it| *it == broker);
        self.last_known_eligible.retain(|it| *it != broker);
        if let Some(report) = self.log_reports.iter_mut().find(|it| it.broker == broker) {
            report.log = None;
        }
        if self.leader == Some(broker) {
            self.set_leader(None);
        }
    }

    /// Without this replica, only an unclean election gives the partition a leader.
    pub(super) fn is_sole_complete_replica(&self, broker: BrokerId) -> bool {
        match self.isr_and_elr().next() {
            Some(_) => self.isr_and_elr().all(|it| it == broker),
            None => self.last_known_leader == Some(broker),
        }
    }
}
