//! A partition's state in the metadata image, and changes to it.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex};
use smallvec::SmallVec;

use super::{LogReport, Placement};

/// A list of brokers. Up to four are stored inline, so copying a topic does not allocate for them.
pub type Replicas = SmallVec<BrokerId, 4>;

/// What `corelog cluster recover` adds to epochs, which have only 31 bits.
#[doc(hidden)]
pub const RECOVERY_EPOCH_GAP: i32 = 100_000;

/// One partition's state. Below feature level 2 it has one replica, and the fields after
/// `partition_epoch` are unset. Below level 3 the fields after `is_leader_transferred` are unset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionImage {
    /// `None` while no electable replica is live.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    /// The preferred leader is first. During a reassignment, the target replicas precede those
    /// being removed.
    pub replicas: Replicas,
    /// The ISR. Contains only live replicas, and so is empty without a leader, except that a
    /// partition's only replica always stays in it.
    pub in_sync_replicas: Replicas,
    /// Raised by every change of this partition.
    pub partition_epoch: i32,
    /// The ELR (KIP-966): replicas that left the ISR as it fell below min ISR, and so have all
    /// committed records. Empty while the ISR meets min ISR.
    pub eligible: Replicas,
    /// While there is no leader: the fallback if all ISR and ELR members turn out to have lost
    /// records.
    pub last_known_leader: Option<BrokerId>,
    /// The replicas that the reassignment adds.
    pub adding: Replicas,
    /// The replicas to remove when the reassignment completes. A replica that a cancelled
    /// reassignment brought into the ISR is also in `adding`.
    pub removing: Replicas,
    /// The epoch of an unclean election. Its leader may lack committed records, which followers
    /// truncate. Cleared when all replicas are in the ISR.
    pub recovering_since: Option<LeaderEpoch>,
    /// The ISR member to which the controller asks the leader to transfer leadership.
    pub successor: Option<BrokerId>,
    /// This epoch began with a leader transfer, so the previous leader has stopped serving.
    pub is_leader_transferred: bool,
    /// ELR members whose broker has crashed since they were in the ISR. They cannot prove that
    /// their disk lost nothing, so they can lead only after a log comparison.
    pub unverified: Replicas,
    /// The last known ELR: former ISR or ELR members, tracked while the ISR is small. They may have
    /// committed records that the last ELR member lost to a disk fault.
    pub last_known_eligible: Replicas,
    /// While there is no leader: the replicas' log reports.
    pub log_reports: Vec<LogReport>,
    /// The epoch of an election by log comparison. Older records that its leader lacks are not
    /// provably uncommitted. Cleared when all replicas are in the ISR.
    pub log_comparison_epoch: Option<LeaderEpoch>,
    /// Former replicas, and those being added, that hold no committed record that the leader
    /// lacks. Empty below [`RELEASE_LEVEL`](crate::RELEASE_LEVEL).
    pub released: Replicas,
    pub placement: Placement,
}

/// A change to a partition; `None` leaves a field unchanged. Always bumps the partition epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionChange {
    pub partition: PartitionIndex,
    /// The new leader, or no leader. Bumps the leader epoch.
    pub leader: Option<Option<BrokerId>>,
    pub replicas: Option<Replicas>,
    pub in_sync_replicas: Option<Replicas>,
    pub eligible: Option<Replicas>,
    pub last_known_leader: Option<Option<BrokerId>>,
    pub adding: Option<Replicas>,
    pub removing: Option<Replicas>,
    /// True sets `recovering_since` to the resulting leader epoch; false clears it.
    pub is_recovering: Option<bool>,
    pub successor: Option<Option<BrokerId>>,
    /// Ignored unless `leader` is set.
    pub is_leader_transferred: bool,
    pub unverified: Option<Replicas>,
    pub last_known_eligible: Option<Replicas>,
    pub log_reports: Option<Vec<LogReport>>,
    /// True sets `log_comparison_epoch` to the resulting leader epoch; false clears it.
    pub is_compared: Option<bool>,
    pub released: Option<Replicas>,
    pub placement: Option<Placement>,
}

impl PartitionImage {
    /// A new partition: all replicas are in sync, and the first leads.
    pub fn with_replicas(replicas: &[BrokerId]) -> Self {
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
            is_leader_transferred: false,
            unverified: Replicas::new(),
            last_known_eligible: Replicas::new(),
            log_reports: Vec::new(),
            log_comparison_epoch: None,
            released: Replicas::new(),
            placement: Placement::default(),
        }
    }

    /// The number of replicas, excluding those that a reassignment is adding.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas after any reassignment completes.
    pub fn target(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|it| !self.removing.contains(it))
    }

    /// The replicas from before any reassignment in progress. Below feature level 6 their order is
    /// not kept.
    pub fn origin(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let (order, replicas) = (&self.placement.original_order, &self.replicas);
        // A removed broker is only in `order`, and its replacement only in `replicas`.
        let ordered = order.iter().filter(|it| replicas.contains(it));
        let all = ordered.chain(replicas.iter().filter(|it| !order.contains(it)));
        all.copied().filter(|it| !self.adding.contains(it))
    }

    /// Whether the controller has given this pinned partition a broker that the operator did not name.
    pub fn departs_from_pin(&self) -> bool {
        let named = &self.placement.original_order;
        self.placement.is_pinned
            && self.placement.moved_by.is_some()
            && !named.is_empty()
            && self.replicas.iter().any(|it| !named.contains(it))
    }

    /// The replicas that have all committed records.
    pub fn isr_and_elr(&self) -> impl Iterator<Item = BrokerId> + Clone {
        self.in_sync_replicas.iter().chain(&self.eligible).copied()
    }

    /// The epoch of an election whose leader may lack committed records, until all replicas are in
    /// the ISR.
    pub fn unproven_since(&self) -> Option<LeaderEpoch> {
        self.recovering_since.max(self.log_comparison_epoch)
    }

    /// Whether `broker`'s replica, which `after` no longer has, may hold committed records that the
    /// leader lacks.
    pub fn may_lose_last_copy(&self, broker: BrokerId, after: &Self) -> bool {
        self.leader.is_none()
            || after.unproven_since() > self.unproven_since()
            || self.unproven_since().is_some() && !self.in_sync_replicas.contains(&broker)
    }

    /// Whether `broker` may delete the files of a former replica, however many changes it missed.
    pub fn has_released(&self, broker: BrokerId) -> bool {
        self.released.contains(&broker)
            && !self.replicas.contains(&broker)
            && self.isr_and_elr().next().is_some()
    }

    /// The replica's log report since the partition lost its leader.
    pub fn report_of(&self, broker: BrokerId) -> Option<&LogReport> {
        self.log_reports.iter().find(|it| it.broker == broker)
    }

    /// The replicas whose logs a comparison requires. Two ELR members are enough: one is complete
    /// unless two disks are faulty.
    pub fn required_log_reporters(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let others = match self.eligible.len() {
            0 | 1 => &self.last_known_eligible[..],
            _ => &[],
        };
        let last_leader = self.last_known_leader;
        let last_leader = last_leader.filter(|it| self.eligible.is_empty() && !others.contains(it));
        let replicas = self.eligible.iter().chain(others);
        replicas.copied().chain(last_leader)
    }

    /// Those of the [required](Self::required_log_reporters) replicas that have not reported, if
    /// the partition has no leader.
    pub fn missing_log_reporters(&self) -> impl Iterator<Item = BrokerId> + Clone {
        let compared = self.required_log_reporters();
        compared.filter(|it| self.leader.is_none() && self.report_of(*it).is_none())
    }

    /// Starts a new leader epoch, even for the same leader. `None` if an epoch overflows.
    pub(super) fn lead(&mut self, leader: Option<BrokerId>) -> Option<()> {
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get().checked_add(1)?);
        self.partition_epoch = self.partition_epoch.checked_add(1)?;
        self.leader = leader;
        self.is_leader_transferred = false;
        Some(())
    }

    /// Applies `change`. `None` if an epoch overflows.
    pub(super) fn change(&mut self, change: &PartitionChange) -> Option<()> {
        fn take<T: Clone>(field: &mut T, changed: Option<&T>) {
            if let Some(changed) = changed {
                field.clone_from(changed);
            }
        }
        match change.leader {
            Some(leader) => {
                self.lead(leader)?;
                self.is_leader_transferred = change.is_leader_transferred;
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
        take(&mut self.log_reports, change.log_reports.as_ref());
        take(&mut self.released, change.released.as_ref());
        take(&mut self.placement, change.placement.as_ref());
        if let Some(is_compared) = change.is_compared {
            self.log_comparison_epoch = is_compared.then_some(self.leader_epoch);
        }
        Some(())
    }
}

impl PartitionChange {
    /// A change that only bumps the partition epoch.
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
            is_leader_transferred: false,
            unverified: None,
            last_known_eligible: None,
            log_reports: None,
            is_compared: None,
            released: None,
            placement: None,
        }
    }

    /// The change from `old` to `new`. A differing epoch is bumped by one, however large the
    /// difference.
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
            is_leader_transferred: is_new_term && new.is_leader_transferred,
            unverified: changed(&old.unverified, &new.unverified),
            last_known_eligible: changed(&old.last_known_eligible, &new.last_known_eligible),
            log_reports: changed(&old.log_reports, &new.log_reports),
            is_compared: changed(&old.log_comparison_epoch, &new.log_comparison_epoch)
                .map(|it| it.is_some()),
            released: changed(&old.released, &new.released),
            placement: changed(&old.placement, &new.placement),
        }
    }
}
