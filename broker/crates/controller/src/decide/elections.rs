//! Who leads. Every decision about a partition ends in [`Revision::settle`], which draws what follows from it.
//!
//! A live leader stays until it hands over. Without one, the first of these that there is leads:
//!
//! 1. a live replica of the in-sync set, and else a live eligible one (KIP-966) that is not unverified. Nothing
//!    committed is lost;
//! 2. from feature level 3 on, the winner of a [comparison of logs](super::comparison). Below that level:
//! 3. the last known leader, if all of both sets have turned out to have lost records;
//! 4. with `unclean.leader.election.enable`, any live replica that is not being added.
//!
//! Among equals, a broker that is not drained comes first, and then the order of the assignment. After an unclean
//! election, such as 3 and 4, the partition is *recovering*, which alone lets followers give up committed records.

use corelog_metadata::{MetadataImage, MetadataRecord, PartitionImage};
use corelog_protocol::{BrokerId, LeaderEpoch};

use super::availability::{Availability, Brokers};
use super::revision::{Revision, revise_all};

/// What changes of a broker's partitions when it becomes so available.
pub(super) fn settle_those_of(
    image: &MetadataImage,
    broker: BrokerId,
    availability: Availability,
) -> Vec<MetadataRecord> {
    let brokers = Brokers::of(image).with(broker, availability);
    let is_held = |it: &PartitionImage| it.replicas.contains(&broker);
    revise_all(image, is_held, |it| it.settle(&brokers))
}

/// What follows from other settings: an unclean election may be allowed now, or a reassignment may end.
pub(super) fn settle_all(image: &MetadataImage) -> Vec<MetadataRecord> {
    let brokers = Brokers::of(image);
    revise_all(image, |it| it.replicas.len() > 1, |it| it.settle(&brokers))
}

/// A partition of one replica has no follower to wait for: its recovery ends once the brokers have seen it.
pub(crate) fn end_lone_recoveries(image: &MetadataImage) -> Vec<MetadataRecord> {
    let is_over = |it: &PartitionImage| {
        it.recovering_since.is_some() && it.replicas.len() == 1 && it.leader.is_some()
    };
    revise_all(image, is_over, |it| it.recovering_since = None)
}

impl Revision<'_> {
    pub(super) fn settle(&mut self, brokers: &Brokers) {
        if self.replicas.len() > 1 {
            self.leave(|it| !brokers.is_live(it));
            if !self
                .leader
                .is_some_and(|it| self.in_sync_replicas.contains(&it))
            {
                self.elect(brokers);
            }
            self.end_reassignment();
        }
        if let [only] = self.replicas[..] {
            return self.settle_alone(only, brokers);
        }
        self.let_stopping_go(brokers);
        self.successor = self.wanted_successor(brokers);
        self.drop_overtaken_replicas();
        if self.in_sync_replicas.len() == self.replicas.len() {
            self.recovering_since = None;
            self.compared_since = None;
        }
    }

    /// A partition's only replica holds all there is, whatever it has lost. If it is left of several and was not
    /// known to hold all, that is an unclean election.
    fn settle_alone(&mut self, only: BrokerId, brokers: &Brokers) {
        let leader = brokers.is_live(only).then_some(only);
        let is_unclean = self.had_several_replicas() && self.holders().all(|it| it != only);
        if self.leader != leader || is_unclean {
            self.lead(leader);
        }
        if is_unclean {
            self.recovering_since = Some(self.leader_epoch);
        }
        **self = PartitionImage {
            leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            recovering_since: self.recovering_since,
            is_handed_over: self.is_handed_over,
            ..PartitionImage::on(&[only])
        };
    }

    fn elect(&mut self, brokers: &Brokers) {
        let among = |set: &[BrokerId]| {
            brokers.best(self.replicas.iter().copied().filter(|it| set.contains(it)))
        };
        let mut verified = self.eligible.clone();
        verified.retain(|it| !self.unverified.contains(it));
        if let Some(leader) = among(&self.in_sync_replicas).or_else(|| among(&verified)) {
            self.join(leader);
            return self.lead(Some(leader));
        }
        if let Some(before) = self.leader {
            self.lead(None);
            self.last_known_leader = Some(before);
        }
        if self.compares_logs {
            return self.elect_by_comparison(brokers);
        }
        let last_known = self.last_known_leader.filter(|it| brokers.is_live(*it));
        let unclean = match self.topic.config.unclean_leader_election_enable {
            // A move or a drain must not be what gives the records up.
            true => last_known.or(self
                .best_unclean(brokers)
                .filter(|it| !self.adding.contains(it))),
            false => last_known.filter(|_| self.eligible.is_empty()),
        };
        if let Some(leader) = unclean {
            self.lead_uncleanly(leader);
        }
    }

    /// The live replica with the best log. Without reports it is a guess: a replica that is being added has only
    /// begun to copy.
    pub(super) fn best_unclean(&self, brokers: &Brokers) -> Option<BrokerId> {
        let can_lead = |it: BrokerId| brokers.is_live(it) && !self.has_unusable_log(it);
        let guess = self.replicas.iter().copied().filter(|it| can_lead(*it));
        let guess = guess.min_by_key(|it| {
            let is_other = self.last_known_leader != Some(*it);
            (is_other, self.adding.contains(it), brokers.get(*it))
        });
        self.best_log(brokers, can_lead).or(guess)
    }

    /// A new leader epoch, also for the leader that it has.
    pub(super) fn lead(&mut self, leader: Option<BrokerId>) {
        self.leader = leader;
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get().saturating_add(1));
        self.is_handed_over = false;
        self.log_ends.clear();
        if leader.is_some() {
            self.last_known_leader = None;
        }
    }

    /// What this replica lacks is lost, so nobody else holds "all" any more.
    pub(super) fn lead_uncleanly(&mut self, leader: BrokerId) {
        self.lead(Some(leader));
        self.in_sync_replicas = [leader][..].into();
        self.eligible.clear();
        self.last_known_eligible.clear();
        self.recovering_since = Some(self.leader_epoch);
    }

    /// A leader that is reassigned away or drained must go. One that is only not the preferred leader goes if it
    /// was asked to, and that wish stands for as long as it can be met.
    fn wanted_successor(&self, brokers: &Brokers) -> Option<BrokerId> {
        let leader = self.leader?;
        let others = self.replicas.iter().copied();
        let others = others.filter(|it| *it != leader && self.in_sync_replicas.contains(it));
        if self.removing.contains(&leader) && self.has_reached_target() {
            let heir = brokers.best(others.filter(|it| !self.removing.contains(it)));
            return heir.filter(|it| brokers.get(*it) < Availability::Stopping);
        }
        let relief = brokers.best(others);
        let relief = relief.filter(|it| brokers.get(*it) < brokers.get(leader));
        relief.or(self
            .successor
            .filter(|it| self.preferred(brokers) == Some(*it)))
    }

    /// The first replica, if it does not lead and could.
    pub(super) fn preferred(&self, brokers: &Brokers) -> Option<BrokerId> {
        self.replicas.first().copied().filter(|first| {
            self.leader != Some(*first)
                && self.in_sync_replicas.contains(first)
                && brokers.get(*first) == Availability::Serving
        })
    }
}
