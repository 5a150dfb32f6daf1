//! What happens to a bucket over the years: [`copies`] of its cluster start, it is replaced or
//! [loses objects](losses), and its small objects are [merged](merges).
//!
//! A copy shares its past with the original, which the cluster's model cannot express. So each
//! [`Site`] has its own [`ledger`] of acknowledged records. Most clusters are a single broker,
//! because [`super::tiered`] covers replication. Times are compressed as they are there.
//!
//! Every record must be on a disk or in an object, unless the scenario has removed its only copy.
//! No log start offset may move unasked, and a cluster that is alone never loses its right to write
//! to the bucket. In the end the cluster must upload new records, free its disks, serve all
//! records, keep no needless object, and be healthy. A restore must find the same records.

mod calls;
mod copies;
mod ledger;
mod losses;
mod merges;
mod restoring;
mod site;
mod verify;

use std::rc::Rc;
use std::time::Duration;

use corelog_objects::SimulatedStore;
use corelog_runtime::{random_u64, spawn};
use corelog_tiering::Limits;
use corelog_tiering::canary::{Canary, plant};
use futures_util::FutureExt;

use super::cluster::Cluster;
use super::plan::Plan;
use super::random::{once_in, pick};
use super::runner::{self, RunReport};
use super::store_setup::StoreSetup;
use super::{CANARY_SEEDS, catch, caught};
use crate::observer;
use site::Site;

const TOPIC: &str = "orders";
const RETENTION_CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Story {
    CopyBesideProduction,
    CopyDuringRestart,
    CopyWithLease,
    OverlappingCopy,
    Takeover,
    ForeignObjects,
    ChangedBucket,
    VanishedObjects,
    TruncatedObject,
    FailingRanges,
    CutMerges,
    Crashes,
    Year,
}

impl Story {
    /// A year takes as long as many other stories, so it is rare.
    fn of(seed: u64) -> Self {
        match seed % 10 {
            0 if seed % 50 == 10 => Self::Year,
            0 => Self::FailingRanges,
            1 => Self::CopyBesideProduction,
            2 => Self::CopyDuringRestart,
            3 if seed % 50 == 13 => Self::OverlappingCopy,
            3 => Self::Takeover,
            4 => Self::ChangedBucket,
            5 if seed % 50 == 15 => Self::TruncatedObject,
            5 => Self::VanishedObjects,
            6 => Self::CutMerges,
            7 => Self::ForeignObjects,
            8 => Self::Crashes,
            _ => Self::CopyWithLease,
        }
    }
}

#[test]
fn a_bucket_keeps_every_record() {
    let expected = [
        "clusters of three",
        "copies that lose the lease",
        "copies that win the lease",
        "damaged leases",
        "deletions of a copy with the lease",
        "disks under pressure",
        "empty buckets",
        "foreign objects",
        "forks",
        "gaps reported",
        "gaps uploaded again",
        "logs deleted by a copy",
        "overlapping objects",
        "records compared",
        "records deleted without the lease",
        "records produced without the lease",
        "records read from the store",
        "retention lowered without the lease",
        "stores without conditional writes",
        "stores without ranges",
        "takeovers",
        "tiering switched off without the lease",
        "topics deleted without the lease",
        "truncated objects",
        "years",
    ];
    let cuts = calls::MergeStep::ALL.map(calls::MergeStep::counter);
    let expected = [&expected[..], &cuts].concat();
    super::run_seeds_with(11, &|seed| run(seed, Story::of(seed)), 1, &expected);
}

#[test]
fn a_broker_that_harms_its_bucket_is_caught() {
    for (canary, story, words) in [
        (
            Canary::LeaseIgnored,
            Story::CopyBesideProduction,
            "without the lease",
        ),
        (Canary::DeletionsNotHeld, Story::CopyWithLease, "no disk"),
        (Canary::StartMarkerObeyed, Story::Takeover, "skips"),
        (Canary::DropsUnseen, Story::VanishedObjects, "no disk"),
        (Canary::GapNotUploaded, Story::ChangedBucket, "in vain"),
        (Canary::MergeDeletesFirst, Story::CutMerges, "no disk"),
    ] {
        catch(plant, canary, words, CANARY_SEEDS, &|seed| run(seed, story));
    }
}

caught! {
    a_broker_whose_objects_a_foreign_epoch_voids_is_caught:
        corelog_remote::ForeignEpochVoids, "no disk", |it| run(it, Story::ForeignObjects);
}

fn run(seed: u64, story: Story) -> Result<RunReport, String> {
    let plan = || {
        Plan::bucket(if story != Story::Year && once_in(10) {
            3
        } else {
            1
        })
    };
    let report = runner::simulate(seed, plan, |cluster| Box::pin(play(cluster, story)));
    report.map_err(|fault| format!("{story:?}: {fault}"))
}

async fn play(cluster: &Rc<Cluster>, story: Story) {
    cluster.store.get_or_init(|| draw_setup(cluster, story));
    let site = &Site::production(cluster);
    let observed = Rc::clone(site);
    let _observing = observer::watch(move |event| observed.observe(event));
    let _checking = spawn(Rc::clone(site).check_throughout());
    if cluster.plan.nodes > 1 {
        site.count("clusters of three");
    }
    site.start().await;
    // These stories choose the moment at which records may leave the disks.
    let needs_segments = matches!(
        story,
        Story::ChangedBucket
            | Story::VanishedObjects
            | Story::TruncatedObject
            | Story::FailingRanges
    );
    if !needs_segments && once_in(4) {
        site.begin_disk_pressure();
    }
    let steps = match story {
        Story::CopyBesideProduction => copies::beside_production(site).boxed_local(),
        Story::CopyDuringRestart => copies::during_restart(site).boxed_local(),
        Story::CopyWithLease => copies::with_lease(site).boxed_local(),
        Story::OverlappingCopy => copies::overlap_recorded(site).boxed_local(),
        Story::Takeover => copies::take_over_or_fork(site).boxed_local(),
        Story::ForeignObjects => copies::mix_objects(site).boxed_local(),
        Story::ChangedBucket => losses::change_bucket(site).boxed_local(),
        Story::VanishedObjects => losses::remove_objects(site).boxed_local(),
        Story::TruncatedObject => losses::truncate_object(site).boxed_local(),
        Story::FailingRanges => losses::fail_ranges(site).boxed_local(),
        Story::CutMerges => merges::cut_at_steps(site).boxed_local(),
        Story::Crashes => merges::crash_at_random(site).boxed_local(),
        Story::Year => merges::pass_a_year(site).boxed_local(),
    };
    steps.await;
}

fn draw_setup(cluster: &Cluster, story: Story) -> StoreSetup {
    let piece_bytes = pick(&[200, 2_000]);
    StoreSetup::new(empty_bucket(cluster), move |config| {
        config.log_retention_check_interval = RETENTION_CHECK_INTERVAL;
        config.remote_log_delete_delay = Duration::from_millis(100);
        config.remote_copy_max_lag = Some(Duration::from_millis(20));
        let mut limits = Limits::new(config);
        limits.piece_bytes = piece_bytes;
        limits.range_bytes = 4 * piece_bytes;
        limits.sweep_interval = Duration::from_millis(pick(&[500, 2_000]));
        limits.snapshot_interval = Duration::from_millis(500);
        if story != Story::Year {
            limits.interval = Duration::from_millis(50);
            limits.lease_interval = Duration::from_millis(200);
            limits.list_bytes = pick(&[0, limits.list_bytes, limits.list_bytes]);
            if story == Story::CutMerges || !once_in(3) {
                limits.merge_above = 0;
            }
        }
        limits
    })
}

/// Its calls take time, so that a crash can fall between their effect and their answer.
fn empty_bucket(cluster: &Cluster) -> SimulatedStore {
    let bucket = SimulatedStore::new(random_u64());
    let latency = Duration::from_millis(1)..=Duration::from_millis(pick(&[2, 10]));
    bucket.change_faults(|it| it.latency = latency);
    if once_in(4) {
        cluster.note("the store has no conditional writes");
        cluster.model().count("stores without conditional writes");
        bucket.change_faults(|it| {
            it.ignores_conditions = once_in(2);
            it.refuses_conditions = !it.ignores_conditions;
        });
    }
    bucket
}
