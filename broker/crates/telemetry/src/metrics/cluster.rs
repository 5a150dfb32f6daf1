//! Cluster-level metrics and health, reported by the metadata thread.

use super::{BalanceStats, Exposition};
use crate::{Trouble, metrics};

/// The cluster as this node sees it at one moment.
#[derive(Clone, Debug, Default)]
pub struct ClusterSnapshot {
    pub troubles: Vec<Trouble>,
    /// For how long this node's oldest failure in the object store has lasted.
    pub remote_failing_seconds: u64,
    /// Why this node is not ready, so that a rolling restart must wait.
    pub awaited: Vec<String>,
    pub is_controller: bool,
    pub lag_records: u64,
    pub live_brokers: u64,
    pub fenced_brokers: u64,
    pub draining_brokers: u64,
    /// Each registered broker's id, with the cause if it is demoted as an outlier.
    pub demotions: Vec<(i32, Option<&'static str>)>,
    /// How far the system clock is ahead of the cluster's time.
    pub clock_offset_ms: i64,
    pub feature_level: u16,
    pub partitions: PartitionStates,
    pub decided: ControllerStats,
    pub balance: BalanceStats,
}

/// Partition counts by state. A partition may be in several states.
#[derive(Clone, Copy, Debug, Default)]
pub struct PartitionStates {
    pub offline: u64,
    pub under_min_in_sync: u64,
    pub under_replicated: u64,
    pub recovering: u64,
    pub reassigning: u64,
}

/// Counts this node's decisions as the controller since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerStats {
    pub leader_transfers: u64,
    pub clean_elections: u64,
    pub unclean_elections: u64,
    /// Replicas that joined an ISR, and replicas that left one.
    pub joined: u64,
    pub left: u64,
}

impl ClusterSnapshot {
    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        let (partitions, decided) = (self.partitions, self.decided);
        let demotions = self
            .demotions
            .iter()
            .map(|(broker, cause)| (broker, cause.unwrap_or("none"), cause.is_some()));
        metrics! {
            to page;
            /// 1 on the node that is the controller. The sum over a cluster should be 1.
            gauge controller_active = self.is_controller;
            /// Records of the metadata that are committed, and that not all shards here have
            /// applied.
            gauge metadata_lag_records = self.lag_records;
            /// Partitions of the cluster that have no leader.
            gauge offline_partitions = partitions.offline;
            /// Brokers that an operator has drained. They lead only what no other broker can.
            gauge draining_brokers = self.draining_brokers;
            /// What the brokers may write. `corelog cluster upgrade --finalize` raises it.
            gauge feature_level = u64::from(self.feature_level);
            /// How far this node's system clock is ahead of the cluster's time; negative if it is
            /// behind. 0 within 5 s of most nodes.
            gauge clock_offset_seconds = self.clock_offset_ms / 1000;
            /// For how long some work of this node in the object store has kept failing.
            gauge remote_failing_seconds = self.remote_failing_seconds;
            /// Registered brokers: those that are live, and those that are fenced.
            gauge brokers by (state) = [("live", self.live_brokers), ("fenced", self.fenced_brokers)];
            /// 1 for a broker that is demoted as an outlier. Every node tells the same.
            gauge broker_demoted by (broker, cause) = demotions;
            /// Partitions of the cluster that have no leader, too few replicas in sync for
            /// acks=all, a replica that is not in sync, a leader that may have lacked records, or
            /// replicas on the move. Every node tells the same.
            gauge cluster_partitions by (state) = [
                ("offline", partitions.offline),
                ("under_min_isr", partitions.under_min_in_sync),
                ("under_replicated", partitions.under_replicated),
                ("recovering", partitions.recovering),
                ("reassigning", partitions.reassigning),
            ];
            /// New leaders of partitions, counted by the controller: the old one handed over, or
            /// went away, or the new one may lack acknowledged records.
            counter elections by (kind) = [
                ("handover", decided.leader_transfers),
                ("clean", decided.clean_elections),
                ("unclean", decided.unclean_elections),
            ];
            /// Replicas that joined or left an in-sync set, counted by the controller. While no
            /// broker restarts, both should stand still.
            counter isr_changes by (change) = [("expand", decided.joined), ("shrink", decided.left)];
        }
        self.balance.add_metrics(page);
    }
}
