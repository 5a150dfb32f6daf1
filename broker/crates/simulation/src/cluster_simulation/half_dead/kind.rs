//! The kinds of fault. The seed, modulo the number of kinds, selects one.

use std::rc::Rc;

use corelog_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use super::super::cluster::Cluster;
use super::super::plan::{Node, node_of};
use super::super::random::{any, pick};
use super::nodes::{self, ActiveFault};
use super::{Expectation, Workload, links};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    SkewedLoad,
    SlowDisk,
    AllDisksSlow,
    ControllerDiesOnSlowDisks,
    SlowLinks,
    LargePacketsLost,
    CutAmongThree,
    CutAmongFive,
    TwoOfFiveCutOff,
    Pauses,
    CannotAccept,
    ClockJump,
    FailedDisk,
    NeverReturns,
    NeverReturnsAfterOutage,
    RepairOnFullDisk,
}

impl Kind {
    pub(super) const ALL: [Self; 16] = [
        Self::SkewedLoad,
        Self::SlowDisk,
        Self::AllDisksSlow,
        Self::ControllerDiesOnSlowDisks,
        Self::SlowLinks,
        Self::LargePacketsLost,
        Self::CutAmongThree,
        Self::CutAmongFive,
        Self::TwoOfFiveCutOff,
        Self::Pauses,
        Self::CannotAccept,
        Self::ClockJump,
        Self::FailedDisk,
        Self::NeverReturns,
        Self::NeverReturnsAfterOutage,
        Self::RepairOnFullDisk,
    ];

    pub(super) fn of(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }

    pub(super) fn named(name: &str) -> Self {
        let found = Self::ALL.into_iter().find(|it| format!("{it:?}") == name);
        found.unwrap_or_else(|| panic!("{name} is not one of {:?}", Self::ALL))
    }

    /// Whether one broker of three is at fault, so that the p99 may at most double.
    pub(super) fn bounds_p99(self) -> bool {
        matches!(
            self,
            Self::SlowDisk
                | Self::SlowLinks
                | Self::LargePacketsLost
                | Self::CutAmongThree
                | Self::Pauses
                | Self::CannotAccept
                | Self::FailedDisk
                | Self::NeverReturns
        )
    }

    /// The clients' request timeout.
    pub(super) fn timeout_ms(self, cluster: &Cluster) -> u32 {
        match self {
            Self::AllDisksSlow | Self::ControllerDiesOnSlowDisks => {
                2_000 + 12 * nodes::common_fsync_ms(cluster) as u32
            }
            _ => 2_000,
        }
    }

    pub(super) async fn begin(
        self,
        cluster: &Rc<Cluster>,
        workload: &Workload,
    ) -> (Expectation, ActiveFault) {
        let node = victim(cluster);
        let expectation = match self {
            Self::SkewedLoad => return nodes::skew_load(cluster).await,
            Self::Pauses => return nodes::keep_pausing(cluster, node),
            Self::CannotAccept => return nodes::stop_accepting(cluster, node),
            Self::ClockJump => return nodes::step_clock(cluster, node),
            Self::FailedDisk => return nodes::fail_disk(cluster, node),
            Self::SlowDisk => nodes::slow_one_disk(cluster, node),
            Self::AllDisksSlow => nodes::slow_all_disks(cluster),
            Self::ControllerDiesOnSlowDisks => nodes::end_controller_on_slow_disks(cluster).await,
            Self::NeverReturns => nodes::abandon(cluster, node),
            Self::NeverReturnsAfterOutage => nodes::abandon_after_outage(cluster, node).await,
            Self::RepairOnFullDisk => nodes::corrupt_full_disk(cluster, node, workload).await,
            Self::SlowLinks => links::delay(cluster, node),
            Self::LargePacketsLost => links::drop_large_packets(cluster, node),
            Self::CutAmongThree | Self::CutAmongFive => links::cut_any(cluster),
            Self::TwoOfFiveCutOff => links::cut_off_two(cluster, node),
        };
        (expectation, ActiveFault::UntilHealed)
    }
}

/// The controller, a coordinator, or any node.
fn victim(cluster: &Cluster) -> Node {
    let image = cluster.image();
    let leader = |name: &str| image.topic(name)?.partitions[0].leader.map(node_of);
    let controller = cluster.model().metadata.controller();
    let chosen = pick(&[
        controller,
        leader(OFFSETS_TOPIC),
        leader(TRANSACTIONS_TOPIC),
        None,
    ]);
    chosen.or_else(|| any(cluster.nodes())).unwrap()
}
