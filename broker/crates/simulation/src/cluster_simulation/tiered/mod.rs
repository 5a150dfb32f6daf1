//! Tiered topics, under all [`faults`] and those of the object store: it is slow or away, refuses
//! calls, loses answers, carries puts out late and flips bits. The model checks what readers get
//! from both tiers, and that no record leaves the disk before it is uploaded. Then follows the
//! [`aftermath`].
//!
//! Times are compressed: a day between two cleanups of the store takes a second.
//!
//! A retry may be appended twice in one case: a leader has lost records to an unclean election or a
//! lost disk, and cannot read its producers' state because the object store is unreachable.

mod aftermath;
mod full_disk;
mod recorded;
mod scripted;

use std::rc::Rc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_objects::{SimulatedStore, StoreFaults};
use corelog_runtime::{random_u64, sleep, spawn};
use corelog_tiering::Limits;

use super::clients::client::Client;
use super::clients::{admin, tiered};
use super::cluster::Cluster;
use super::plan::Plan;
use super::random::{draw, once_in, pause, pick};
use super::runner::{self, RunReport};
use super::store_setup::StoreSetup;
use super::{caught, faults};

/// The topic that is deleted in the end.
const PASSING: &str = "passing";
/// A call to a store that is away fails after a minute, also if the store has returned.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn tiered_topics_keep_their_promises() {
    let expected = [
        "deletions of records",
        "groups restored",
        "leaders that may lack records",
        "lost disks",
        "objects that count",
        "outages of the store",
        "reads from the store",
        "reassignments",
        "records restored",
        "transactions aborted",
        "transactions committed",
    ];
    super::run_seeds_with(2, &run, 1, &expected);
}

caught! {
    tiered_topics_without_the_aborts_of_later_objects_are_caught:
        corelog_tiering::OnlyAbortsWithinObject, "is not whole", scripted::run;
    tiered_topics_whose_lower_epoch_wins_are_caught:
        corelog_remote::LowerEpochWins, "the store lacks", scripted::run;
}

/// Gives the cluster an empty store. All nodes cut objects into the same pieces, as real ones do.
pub(super) fn add_store(cluster: &Cluster) {
    let (bucket, piece_bytes) = (SimulatedStore::new(random_u64()), pick(&[100, 200, 500]));
    let setup = || StoreSetup::new(bucket, move |config| configure(config, piece_bytes));
    cluster.store.get_or_init(setup);
}

/// Short times and small objects, so that a few records meet every limit.
fn configure(config: &mut BrokerConfig, piece_bytes: usize) -> Limits {
    config.log_retention_check_interval = Duration::from_millis(150);
    // Uploads wait for the followers' fsyncs.
    config.journal_flush = Duration::from_millis(pick(&[300, 3_000]));
    config.remote_log_delete_delay = Duration::from_millis(200);
    config.remote_copy_max_lag = pick(&[None, Some(Duration::from_millis(100))]);
    config.follower_fetch_last_tiered_offset_enable = once_in(3);
    let mut limits = Limits::new(config);
    limits.piece_bytes = piece_bytes;
    limits.object_bytes = pick(&[piece_bytes, 2_000, 30_000]);
    limits.merge_above = pick(&[0, 0, limits.merge_above]);
    limits.list_bytes = pick(&[0, limits.list_bytes, limits.list_bytes]);
    limits.lease_interval = Duration::from_millis(200);
    limits.range_bytes = 1_000;
    limits.sweep_interval = Duration::from_secs(1);
    limits.snapshot_interval = Duration::from_millis(400);
    limits
}

pub(super) fn run(seed: u64) -> Result<RunReport, String> {
    runner::simulate(seed, Plan::tiered, |cluster| {
        Box::pin(async move {
            add_store(cluster);
            runner::run_and_verify(cluster, |it| Box::pin(run_under_faults(it))).await;
            aftermath::check(cluster).await;
        })
    })
}

pub(super) fn store_of(cluster: &Cluster) -> SimulatedStore {
    cluster.store.get().unwrap().bucket.borrow().clone()
}

async fn run_under_faults(cluster: &Rc<Cluster>) {
    let most = cluster.brokers().count().min(3);
    let durability = || ("durability", pick(&["sync", "written", "memory"]));
    let unclean = [
        durability(),
        ("unclean.leader.election.enable", "true"),
        ("min.insync.replicas", "1"),
        pick(&[
            ("retention.ms", "-1"),
            ("retention.ms", "-1"),
            ("retention.ms", "1000"),
            ("retention.bytes", "5000"),
        ]),
    ];
    let topics = vec![
        tiered::topic("lasting-sync", 2, most, &[]),
        tiered::topic(
            "lasting-odd",
            1,
            most.min(pick(&[1, 2, 3])),
            &[durability()],
        ),
        tiered::topic(PASSING, 1, 2, &unclean),
    ];
    let mut client = Client::new(cluster);
    admin::set_up(&mut client, topics).await;

    let _watching = spawn(recorded::watch(Rc::clone(cluster)));
    let clients = tiered::start(cluster);
    let may_be_away = once_in(25);
    let store_faults = spawn(change_store_faults(Rc::clone(cluster), may_be_away));
    // So that there are objects when the faults begin.
    pause(1..1_000).await;
    faults::inject_faults(cluster).await;
    drop((clients, store_faults));
    cluster.note("the store heals");
    store_of(cluster).heal();
    if may_be_away {
        faults::heal(cluster);
        sleep(CALL_TIMEOUT).await;
    }
}

pub(super) async fn change_store_faults(cluster: Rc<Cluster>, may_be_away: bool) {
    loop {
        let mut faults = StoreFaults::default();
        faults.latency = Duration::ZERO..=Duration::from_millis(pick(&[1, 10, 10, 50, 400]));
        match draw(0..8) {
            0 => {
                (faults.is_away, faults.denies) = (may_be_away, true);
                cluster.model().count("outages of the store");
            }
            1..4 => {
                let chance = || pick(&[0.0, 0.05, 0.3]);
                (faults.throttle_chance, faults.lost_answer_chance) = (chance(), chance());
                (faults.late_put_chance, faults.bit_flip_chance) = (chance(), chance());
            }
            _ => {}
        }
        cluster.note(format_args!("the store has {faults:?}"));
        store_of(&cluster).change_faults(|it| *it = faults);
        pause(100..1_500).await;
    }
}
