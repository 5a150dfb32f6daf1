//! Leader election by log comparison, for partitions whose ELR members cannot prove that they are
//! complete.
//!
//! After a crash, a broker cannot tell a torn write from an acknowledged write that the disk has
//! corrupted, nor its data directory from a copy made earlier in the same run ("Protocol-Aware
//! Recovery for Consensus-Based Storage", FAST 2018). The other replicas can. So while a partition
//! has no leader, each replica reports its log, and the election waits for all live replicas and
//! for the [required](corelog_metadata::PartitionImage::required_log_reporters) ones.
//! Reports are metadata
//! records: they survive a controller failover, and expire with the leader epoch or when their
//! broker restarts.
//!
//! The election is clean if an ELR member's log was compared. If the ELR is empty, the best log
//! wins and the partition is marked recovering. A live majority of the ELR [ends the
//! wait](elect_by_majority) cleanly; otherwise only an operator or
//! `unclean.leader.election.enable` does.

use corelog_collections::DynSort;
use corelog_metadata::command::{Outcome, ReplicaLogInfo};
use corelog_metadata::{
    Incarnation, LogReport, LogSummary, MetadataImage, MetadataRecord, PartitionImage,
};
use corelog_protocol::BrokerId;

use super::Decision;
use super::availability::BrokerAvailability;
use super::builder::{PartitionBuilder, PartitionChanges, update_partitions};

pub(super) fn report_logs(
    image: &MetadataImage,
    broker: BrokerId,
    incarnation: Incarnation,
    logs: &[ReplicaLogInfo],
) -> Decision {
    let registered = image.brokers.get(&broker).map(|it| it.incarnation);
    let is_accepted = image.compares_logs() && registered == Some(incarnation);
    let (brokers, mut builders) = (BrokerAvailability::of(image), PartitionChanges::new(image));
    for reported in logs.iter().filter(|_| is_accepted) {
        let Ok(mut builder) = builders.begin(reported.topic_id, reported.partition) else {
            continue;
        };
        let is_one_of_several = builder.replicas.len() > 1 && builder.replicas.contains(&broker);
        if !is_one_of_several || builder.leader_epoch != reported.leader_epoch {
            continue;
        }
        if builder.leader == Some(broker) && reported.log.is_none() {
            builder.depose_unusable_leader(broker);
        }
        if builder.leader.is_none() {
            let log = reported.log.clone();
            builder.log_reports.retain(|it| it.broker != broker);
            builder.log_reports.push(LogReport { broker, log });
            builder.reconcile(&brokers);
            builders.record_change(&builder);
        }
    }
    Decision {
        outcome: Outcome::LogsReported,
        records: builders.into_records(),
    }
}

/// Whether most ELR members, and at least two, are live and have reported a usable log. Each had all
/// committed records, so one still has unless all their disks are faulty.
pub(crate) fn has_reports_of_majority(image: &MetadataImage, state: &PartitionImage) -> bool {
    let counts = |it: &&LogReport| {
        it.log.is_some() && state.eligible.contains(&it.broker) && image.is_live(it.broker)
    };
    let reports = state.log_reports.iter().filter(counts).count();
    state.leader.is_none() && reports >= 2 && reports * 2 > state.eligible.len()
}

/// Elects the best live log wherever a [majority](has_reports_of_majority) has reported.
pub(crate) fn elect_by_majority(image: &MetadataImage) -> Vec<MetadataRecord> {
    let brokers = BrokerAvailability::of(image);
    let is_decidable = |it: &PartitionImage| has_reports_of_majority(image, it);
    update_partitions(image, is_decidable, |builder| {
        let best = builder.best_log(&brokers, |it| brokers.is_live(it));
        builder.set_compared_leader(best.expect("live replicas have usable logs"));
        builder.reconcile(&brokers);
    })
}

impl PartitionBuilder<'_> {
    /// For a broker that crashed, but by the topic's durability should have lost nothing.
    pub(super) fn mark_unverified(&mut self, broker: BrokerId) {
        if self.isr_and_elr().any(|it| it == broker) && !self.unverified.contains(&broker) {
            self.unverified.push(broker);
        }
    }

    pub(super) fn has_unusable_log(&self, broker: BrokerId) -> bool {
        self.report_of(broker).is_some_and(|it| it.log.is_none())
    }

    /// Elects a leader if all required log reports have arrived.
    pub(super) fn elect_by_comparison(&mut self, brokers: &BrokerAvailability) {
        assert!(self.compares_logs, "comparison needs feature level 3");
        assert!(self.leader.is_none(), "the partition has no leader");
        let mut live = self.replicas.iter().filter(|it| brokers.is_live(**it));
        if live.any(|it| self.report_of(*it).is_none()) {
            return;
        }
        let all_reported = self.missing_log_reporters().next().is_none();
        let is_compared = |broker| self.required_log_reporters().any(|it| it == broker);
        let best = self.best_log(brokers, |it| brokers.is_live(it) || is_compared(it));
        if all_reported
            && self.eligible.iter().any(|it| !self.has_unusable_log(*it))
            && let Some(leader) = best.filter(|it| brokers.is_live(*it))
        {
            return self.set_compared_leader(leader);
        }
        // A reassignment or drain must never be the cause of data loss.
        let may_lead = |it: BrokerId| !self.adding.contains(&it) || is_compared(it);
        let unclean = if self.topic.config.unclean_leader_election_enable {
            self.best_log(brokers, |it| brokers.is_live(it) && may_lead(it))
        } else if all_reported && self.eligible.is_empty() {
            let is_candidate = |it| may_lead(it) && (brokers.is_live(it) || is_compared(it));
            self.best_log(brokers, is_candidate)
        } else {
            None
        };
        if let Some(leader) = unclean.filter(|it| brokers.is_live(*it)) {
            self.set_unclean_leader(leader);
        }
    }

    fn set_compared_leader(&mut self, leader: BrokerId) {
        self.add_to_isr(leader);
        self.set_leader(Some(leader));
        self.log_comparison_epoch = Some(self.leader_epoch);
    }

    /// The candidate with the best reported log. A replica outside the ELR may have records that an
    /// earlier election discarded, so it beats an ELR member only if its log extends that member's.
    pub(super) fn best_log(
        &self,
        brokers: &BrokerAvailability,
        is_candidate: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let candidates = self.replicas.iter().copied().filter(|it| is_candidate(*it));
        let mut logs: Vec<(BrokerId, &LogSummary)> = candidates
            .filter_map(|it| Some((it, self.report_of(it)?.log.as_ref()?)))
            .collect();
        // Ties go to the first in this order.
        logs.dyn_sort_by_key(|(it, _)| (!self.eligible.contains(it), brokers.get(*it)));
        let has_eligible = self.eligible.contains(&logs.first()?.0);
        let best = logs.into_iter().reduce(|best, next| {
            let wins = match has_eligible && !self.eligible.contains(&next.0) {
                true => next.1.extends(best.1),
                false => next.1.is_ahead_of(best.1),
            };
            if wins { next } else { best }
        });
        best.map(|(broker, _)| broker)
    }

    /// Takes the partition offline if its leader cannot open its log and is the only complete
    /// replica. The leader stays in the ELR, because a repair or a backup may restore its records.
    fn depose_unusable_leader(&mut self, leader: BrokerId) {
        if !self.is_sole_complete_replica(leader) {
            return;
        }
        self.remove_from_isr(|it| it == leader);
        self.mark_unverified(leader);
        self.set_leader(None);
        self.last_known_leader = Some(leader);
    }
}
