//! A cluster whose disks are small and of unequal sizes.
//!
//! In [`full`], disks run full, and one remedy must bring all partitions back. In [`tight`], every
//! disk can hold its topics at their retention, and nothing that the cluster does or accepts may
//! fill one. The model checks that only retention and the operator delete records.
//!
//! Where topics are created, each zone has one large disk, because the controller accepts a topic
//! even if it may outgrow a zone. After the retention is lowered, a follower may keep records that
//! its leader has deleted, because a replica on a full disk applies retention by itself.

mod disks;
mod full;
mod tight;
mod workload;

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize};

use super::clients::inspector::healthy_image;
use super::cluster::Cluster;
use super::plan::Plan;
use super::random::{pause, pick};
use super::runner::{self, RunReport, SETTLE_TIMEOUT};
use disks::Disks;
pub(super) use full::Remedy;
pub(super) use tight::Incident;

const BALANCE_INTERVAL: Duration = Duration::from_millis(300);
const DEAD_AFTER: Duration = Duration::from_millis(700);
const RETENTION_INTERVAL: Duration = Duration::from_millis(80);

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Story {
    Full(Remedy),
    Tight(Incident),
}

/// Consecutive seeds take these in turn.
const STORIES: [Story; 11] = [
    Story::Full(Remedy::DeleteTopic),
    Story::Full(Remedy::DeleteRecords),
    Story::Full(Remedy::LowerRetention),
    Story::Full(Remedy::LargerVolumes),
    Story::Full(Remedy::MoreBrokers),
    Story::Tight(Incident::Drain),
    Story::Tight(Incident::Removal),
    Story::Tight(Incident::NewTopics),
    Story::Tight(Incident::MoreReplicas),
    Story::Tight(Incident::BrokerOutage),
    Story::Tight(Incident::ZoneOutage),
];

impl Story {
    fn of(seed: u64) -> Self {
        STORIES[seed as usize % STORIES.len()]
    }

    /// The number of brokers at the beginning.
    pub(super) fn draw_founders(self) -> usize {
        match self {
            Self::Full(Remedy::MoreBrokers) => 3,
            Self::Full(_) => pick(&[1, 3, 3, 3, 4]),
            Self::Tight(Incident::ZoneOutage) => 6,
            Self::Tight(_) => pick(&[4, 4, 5]),
        }
    }
}

#[test]
fn a_full_disk_is_avoided_or_relieved() {
    let expected = [full::COVERAGE, tight::COVERAGE].concat();
    super::run_seeds_with(STORIES.len() as u64, &run_seed, 1, &expected);
}

fn run_seed(seed: u64) -> Result<RunReport, String> {
    let story = Story::of(seed);
    let plan = || Plan::finite_disks(story);
    let report = runner::simulate(seed, plan, |cluster| {
        // Behind a TCP window of a few bytes, a follower rightly never joins the ISR.
        cluster.set_window(1 << 30);
        Box::pin(runner::run_and_verify(cluster, |it| Box::pin(run(it))))
    });
    report.map_err(|fault| format!("{story:?}: {fault}"))
}

/// Short times, so that they pass during a run. The limits for disks keep their defaults.
pub(super) fn configure(config: &mut BrokerConfig) {
    config.balance_interval = BALANCE_INTERVAL;
    config.balance_dead_after = DEAD_AFTER;
    config.balance_stable_after = Duration::from_millis(300);
    config.balance_backoff = Duration::from_secs(2);
    config.balance_copy_timeout = Duration::from_secs(3);
    config.log_retention_check_interval = RETENTION_INTERVAL;
    config.journal_checkpoint_bytes = ByteSize::mib(pick(&[1, 64, 64]));
}

async fn run(cluster: &Rc<Cluster>) {
    cluster.model().metadata.has_moves = true;
    let disks = Disks::new(cluster);
    match Story::of(cluster.world.seed()) {
        Story::Full(remedy) => full::run(cluster, &disks, remedy).await,
        Story::Tight(incident) => tight::run(cluster, &disks, incident).await,
    }
}

/// Waits until all brokers serve, every replica is in sync, and no move is under way.
async fn until_healthy(cluster: &Cluster, disks: &Disks, when: &str) {
    let deadline = cluster.world.age() + SETTLE_TIMEOUT;
    while let Err(lack) = healthy_image(cluster) {
        if cluster.world.age() > deadline {
            cluster.fail(format!("{when}, with {disks}, {lack}"));
            return pending().await;
        }
        pause(10..20).await;
    }
}
