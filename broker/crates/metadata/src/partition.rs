//! A partition as an image holds it, and what a record changes of it.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex};
use smallvec::SmallVec;

use super::LogReport;

/// Brokers that hold a partition. Up to four lie in the list itself, so a copy of a topic allocates nothing for them.
pub type Replicas = SmallVec<[BrokerId; 4]>;

/// One partition. Below feature level 2 it has one replica, and nothing behind `partition_epoch` is set. Below
/// level 3 nothing behind `is_handed_over` is set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionImage {
    /// `None` while no replica lives that may lead.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    /// The first is the preferred leader. During a reassignment the target comes first, and then those that go.
    pub replicas: Replicas,
    /// Of several replicas only live ones, so it is empty without a leader. A partition's only replica stays in it.
    pub in_sync_replicas: Replicas,
    /// Raised by every change of this partition.
    pub partition_epoch: i32,
    /// They left the in-sync set when that went below the minimum, so they hold all that is committed (KIP-966).
    /// Empty while the set has the minimum.
    pub eligible: Replicas,
    /// While there is no leader: who leads if all in-sync and eligible replicas turn out to have lost records.
    pub last_known_leader: Option<BrokerId>,
    /// Those of the replicas that it did not have before the reassignment.
    pub adding: Replicas,
    /// Those of the replicas that go when the reassignment ends. One that a cancelled reassignment had brought in
    /// sync is in both lists.
    pub removing: Replicas,
    /// The leader of this epoch may have lacked committed records: followers give up what it lacked. It ends when
    /// all replicas are in sync.
    pub recovering_since: Option<LeaderEpoch>,
    /// The controller wishes the leader to hand over to this replica, which is in sync.
    pub successor: Option<BrokerId>,
    /// The leader of the epoch before this one has handed over, and serves no more.
    pub is_handed_over: bool,
    /// Eligible replicas whose broker has crashed since they were in sync. A start after a crash cannot prove that
    /// its disk has lost nothing, so they lead only by a comparison of logs.
    pub unverified: Replicas,
    /// Replicas that were in sync or eligible until fewer than two were. They may hold committed records that a bad
    /// disk has taken from the last eligible replica.
    pub last_known_eligible: Replicas,
    /// While there is no leader: what the replicas have reported of their logs.
    pub log_ends: Vec<LogReport>,
    /// The leader of this epoch was elected by a comparison of logs, so nothing proves that older records which it
    /// lacks were never committed. It ends when all replicas are in sync.
    pub compared_since: Option<LeaderEpoch>,
}

/// What changes of a partition; `None` stays as it is. Its partition epoch rises, even if nothing else changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionChange {
    pub partition: PartitionIndex,
    /// Who leads from now on, if anybody. The leader epoch rises.
    pub leader: Option<Option<BrokerId>>,
    pub replicas: Option<Replicas>,
    pub in_sync_replicas: Option<Replicas>,
    pub eligible: Option<Replicas>,
    pub last_known_leader: Option<Option<BrokerId>>,
    pub adding: Option<Replicas>,
    pub removing: Option<Replicas>,
    /// True: since the leader epoch that the partition has after this change.
    pub is_recovering: Option<bool>,
    pub successor: Option<Option<BrokerId>>,
    /// Only with a leader.
    pub is_handed_over: bool,
    pub unverified: Option<Replicas>,
    pub last_known_eligible: Option<Replicas>,
    pub log_ends: Option<Vec<LogReport>>,
    /// True: since the leader epoch that the partition has after this change.
    pub is_compared: Option<bool>,
}

impl PartitionImage {
    /// A new partition: all replicas are in sync, and the first leads.
    pub fn on(replicas: &[BrokerId]) -> Self {
        Self {
            leader: replicas.first().copied(),
            leader_epoch: LeaderEpoch::ZERO,
            replicas: replicas.into(),
            in_sync_replicas: replicas.into(),
            partition_epoch: 0,
            eligible: Replicas::new(),
            last_known_leader: None,
            adding: Replicas::new(),
            removing: Replicas::new(),
            recovering_since: None,
            successor: None,
            is_handed_over: false,
            unverified: Replicas::new(),
            last_known_eligible: Replicas::new(),
            log_ends: Vec::new(),
            compared_since: None,
        }
    }

    /// How many replicas it has, or had before the reassignment that is under way.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }

    pub fn is_reassigned(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas that it has when no reassignment is under way any more.
    pub fn target(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|it| !self.removing.contains(it))
    }

    /// Those that hold all that is committed: the in-sync and the eligible replicas.
    pub fn holders(&self) -> impl Iterator<Item = BrokerId> + Clone {
        self.in_sync_replicas.iter().chain(&self.eligible).copied()
    }

    /// What this replica has reported of its log since the partition lost its leader.
    pub fn report_of(&self, broker: BrokerId) -> Option<&LogReport> {
        self.log_ends.iter().find(|it| it.broker == broker)
    }

    /// The replicas without whose logs there is no comparison. Of two eligible replicas one is complete, unless two
    /// disks are bad.
    pub fn compared(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let others = match self.eligible.len() {
            0 | 1 => &self.last_known_eligible[..],
            _ => &[],
        };
        let last_leader = self.last_known_leader;
        let last_leader = last_leader.filter(|it| self.eligible.is_empty() && !others.contains(it));
        let replicas = self.eligible.iter().chain(others);
        replicas.copied().chain(last_leader)
    }

    /// Those of the [compared](Self::compared) replicas that have not reported, if the partition has no leader.
    pub fn awaited(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let compared = self.compared();
        compared.filter(|it| self.leader.is_none() && self.report_of(*it).is_none())
    }

    /// A new term of office, also for the leader that it had. `None`: its epochs are used up.
    pub(super) fn lead(&mut self, leader: Option<BrokerId>) -> Option<()> {
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get().checked_add(1)?);
        self.partition_epoch = self.partition_epoch.checked_add(1)?;
        self.leader = leader;
        self.is_handed_over = false;
        Some(())
    }

    /// `None`: its epochs are used up.
    pub(super) fn change(&mut self, change: &PartitionChange) -> Option<()> {
        fn take<T: Clone>(field: &mut T, changed: Option<&T>) {
            if let Some(changed) = changed {
                field.clone_from(changed);
            }
        }
        match change.leader {
            Some(leader) => {
                self.lead(leader)?;
                self.is_handed_over = change.is_handed_over;
            }
            None => self.partition_epoch = self.partition_epoch.checked_add(1)?,
        }
        take(&mut self.replicas, change.replicas.as_ref());
        take(&mut self.in_sync_replicas, change.in_sync_replicas.as_ref());
        take(&mut self.eligible, change.eligible.as_ref());
        take(
            &mut self.last_known_leader,
            change.last_known_leader.as_ref(),
        );
        take(&mut self.adding, change.adding.as_ref());
        take(&mut self.removing, change.removing.as_ref());
        take(&mut self.successor, change.successor.as_ref());
        if let Some(is_recovering) = change.is_recovering {
            self.recovering_since = is_recovering.then_some(self.leader_epoch);
        }
        take(&mut self.unverified, change.unverified.as_ref());
        take(
            &mut self.last_known_eligible,
            change.last_known_eligible.as_ref(),
        );
        take(&mut self.log_ends, change.log_ends.as_ref());
        if let Some(is_compared) = change.is_compared {
            self.compared_since = is_compared.then_some(self.leader_epoch);
        }
        Some(())
    }
}

impl PartitionChange {
    /// It only raises the partition epoch.
    pub fn of(partition: PartitionIndex) -> Self {
        Self {
            partition,
            leader: None,
            replicas: None,
            in_sync_replicas: None,
            eligible: None,
            last_known_leader: None,
            adding: None,
            removing: None,
            is_recovering: None,
            successor: None,
            is_handed_over: false,
            unverified: None,
            last_known_eligible: None,
            log_ends: None,
            is_compared: None,
        }
    }

    /// What makes `new` of `old`. An epoch that differs rises by one, however far apart the two are.
    pub fn between(partition: PartitionIndex, old: &PartitionImage, new: &PartitionImage) -> Self {
        fn changed<T: Clone + PartialEq>(old: &T, new: &T) -> Option<T> {
            (old != new).then(|| new.clone())
        }
        let is_new_term = (old.leader, old.leader_epoch) != (new.leader, new.leader_epoch);
        let recovering_since = changed(&old.recovering_since, &new.recovering_since);
        Self {
            partition,
            leader: is_new_term.then_some(new.leader),
            replicas: changed(&old.replicas, &new.replicas),
            in_sync_replicas: changed(&old.in_sync_replicas, &new.in_sync_replicas),
            eligible: changed(&old.eligible, &new.eligible),
            last_known_leader: changed(&old.last_known_leader, &new.last_known_leader),
            adding: changed(&old.adding, &new.adding),
            removing: changed(&old.removing, &new.removing),
            is_recovering: recovering_since.map(|since| since.is_some()),
            successor: changed(&old.successor, &new.successor),
            is_handed_over: is_new_term && new.is_handed_over,
            unverified: changed(&old.unverified, &new.unverified),
            last_known_eligible: changed(&old.last_known_eligible, &new.last_known_eligible),
            log_ends: changed(&old.log_ends, &new.log_ends),
            is_compared: changed(&old.compared_since, &new.compared_since).map(|it| it.is_some()),
        }
    }
}
