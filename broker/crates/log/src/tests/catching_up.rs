//! The writes of a follower that catches up yield to producers, and still end.
//!
//! The canary's scenario: a partition grows faster than the share of the disk that its new replica
//! gets, which therefore never joins the ISR.

use std::pin::pin;
use std::time::Duration;

use corelog_protocol::{Durability, Offset};
use corelog_runtime::{Simulator, now, sleep, timeout};
use futures_util::future::{Either, select};

use super::shared_disk::{Broker, append, configs, options};
use crate::DiskOptions;
use crate::canary::Canary;
use crate::testing::rig::{batch, storage};

/// The scheduler is told of this bandwidth. The disk itself has no limit, so only pacing shows.
const BANDWIDTH: u64 = 10_000_000;
const BATCH_BYTES: usize = 10_000;
/// The disk needs half a second for this many batches.
const BACKLOG: i64 = 500;
const HALF_A_SECOND: Duration = Duration::from_millis(500);

/// How long the copy takes while the leader appends `growth` batches a second. `None`: ten times as
/// long as the disk needs.
fn time_to_catch_up(has_producer: bool, growth: u32) -> Option<Duration> {
    let mut simulator = Simulator::new(1);
    let storage = storage(&simulator);
    let disk = DiskOptions {
        bytes_per_second: Some(BANDWIDTH),
        ..DiskOptions::default()
    };
    simulator.run(async {
        let configs = configs(Durability::Sync, 2);
        let broker = Broker::start(storage, &options(disk, 8 << 20), 1, &configs).await;
        let (log, batch) = (&broker.logs[1], batch(&[vec![7; BATCH_BYTES]], 1));
        log.set_catching_up(true);
        let producer = async {
            let interval = Duration::from_millis(20);
            match has_producer {
                true => drop(broker.produce_steadily(1, 100, interval, u32::MAX).await),
                false => std::future::pending().await,
            }
        };
        let copy = async {
            let began = now();
            let leader = || BACKLOG + (began.elapsed() * growth).as_secs() as i64;
            while log.log_end_offset().get() < leader() {
                let (from, bytes) = (log.log_end_offset(), batch.len() as u64);
                let high_watermark = Offset::new(leader());
                log.admit_catch_up_write(from, high_watermark, bytes).await;
                append(log, &batch).await;
                sleep(Duration::from_micros(200)).await;
            }
            began.elapsed()
        };
        match select(pin!(timeout(10 * HALF_A_SECOND, copy)), pin!(producer)).await {
            Either::Left((took, _)) => took.ok(),
            Either::Right(_) => unreachable!("the producer never ends"),
        }
    })
}

#[test]
fn a_copy_yields_to_a_producer_but_not_to_its_own_commits() {
    let beside_a_producer = time_to_catch_up(true, 0).unwrap();
    assert!(beside_a_producer > HALF_A_SECOND, "{beside_a_producer:?}");
    let alone = time_to_catch_up(false, 0).unwrap();
    assert!(alone < HALF_A_SECOND / 2, "{alone:?}");
}

/// The partition grows by the disk's whole stated bandwidth.
fn outruns_a_fast_partition() -> bool {
    time_to_catch_up(true, 1000).is_some()
}

#[test]
fn a_copy_ends_although_its_partition_grows_faster_than_its_share() {
    assert!(outruns_a_fast_partition());
}

#[test]
fn a_copy_without_a_floor_is_caught() {
    let has_ended = Canary::NoCatchUpFloor.planted(outruns_a_fast_partition);
    assert!(!has_ended);
}
