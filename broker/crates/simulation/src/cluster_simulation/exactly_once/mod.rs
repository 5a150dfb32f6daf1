//! Exactly-once semantics on a simulated two-shard broker, under power loss, process crashes, disk
//! errors and a full disk.
//!
//! Producers of both transaction protocols write to `input` and to the compacted `table`; two of
//! them compete for one transactional id. Three jobs in one group consume `input`, and commit one
//! output per record together with their offsets. Clients may outlive the broker or die with it,
//! and their requests may be lost or delayed. Consumers at both isolation levels run throughout,
//! and the [`model`] checks what they see.
//!
//! Bugs in this area show only when a fault hits a narrow window. The canaries prove that the seeds
//! hit those windows.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod connection;
mod job;
mod machine;
mod member;
mod model;
mod producer;
mod readers;
mod world;

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_coordinator::{group, transaction};
use corelog_replica::partition;
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::testing::seeds;
use corelog_runtime::{SimulatedDisk, Simulator, Storage, sleep, spawn};
use futures_util::FutureExt;
use futures_util::future::{join_all, select};

use machine::Broker;
use world::World;

const SEEDS: u64 = 10;
/// A run of at least this many seeds must cover every event that the model counts.
const COVERAGE_SEEDS_MIN: u64 = 100;
/// Each canary must be caught within this many seeds.
const CANARY_SEEDS: u64 = 200;
/// Three transactions before the producer epoch is exhausted.
const LATE_EPOCH: i16 = 32_764;
/// In virtual time. Ample for everything except a hanging transaction.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn every_transaction_is_whole_and_every_input_has_one_output() {
    run_seeds(0);
}

#[test]
fn the_same_holds_when_epochs_run_out() {
    run_seeds(LATE_EPOCH);
}

fn run_seeds(first_epoch: i16) {
    let mut seen = model::Counts::default();
    let seeds = seeds(SEEDS);
    let count = seeds.len() as u64;
    for seed in seeds {
        let counts = run_seed(seed, first_epoch);
        seen.add(&counts.unwrap_or_else(|fault| panic!("seed {seed}: {fault}")));
    }
    println!("{count} seeds: {seen:?}");
    assert_eq!(seen.new_ids > 0, first_epoch == LATE_EPOCH);
    assert!(
        count < COVERAGE_SEEDS_MIN || seen.has_all(),
        "too little happened: {seen:?}"
    );
}

#[test]
fn a_seed_takes_the_same_way_twice() {
    assert_eq!(run_seed(1, 0), run_seed(1, 0));
}

macro_rules! caught {
    ($($name:ident: $($module:ident)::+, $canary:ident;)+) => {$(
        #[test]
        fn $name() {
            $($module)::+::canary::plant(Some($($module)::+::canary::Canary::$canary));
            let caught = (0..CANARY_SEEDS).find_map(|seed| Some((seed, run_seed(seed, 0).err()?)));
            $($module)::+::canary::plant(None);
            let (seed, fault) = caught.expect("no seed caught it");
            println!("{}: seed {seed}: {fault}", stringify!($canary));
            assert_eq!(run_seed(seed, 0).err(), None, "without the bug");
        }
    )+};
}

caught! {
    markers_before_the_decision_is_durable_are_caught: transaction, MarkersBeforePrepareIsDurable;
    a_batch_that_is_not_enlisted_is_caught: partition, VerificationSkipped;
    a_stable_offset_past_an_unflushed_marker_is_caught: corelog_log, StablePastUnflushedMarker;
    an_aborted_list_lost_at_a_checkpoint_is_caught: corelog_log, TxnIndexLostAtCheckpoint;
    an_open_transaction_lost_at_a_replay_is_caught: corelog_log, OpenTransactionLostAtReplay;
    pending_offsets_that_are_shown_are_caught: group::coordinator, PendingOffsetsShown;
    a_late_end_that_is_taken_is_caught: transaction, LateEndTaken;
    an_epoch_that_is_not_raised_is_caught: transaction, EpochNotRaised;
    a_marker_compacted_before_its_records_is_caught: corelog_log, MarkerCompactedBeforeItsRecords;
    an_old_list_with_a_new_segment_is_caught: corelog_log, StaleTxnIndexKept;
}

fn run_seed(seed: u64, first_epoch: i16) -> Result<model::Counts, String> {
    let mut simulator = Simulator::new(seed);
    let disk = simulator.disk();
    disk.set_flushes_as_one(seed.is_multiple_of(2));
    let storage = Storage::simulated(disk.clone());
    let world = Rc::new(World::new(seed, first_epoch));
    simulator.run(async {
        let broker = Broker::start(&storage, &world).await.unwrap();
        broker.create_topics(&world).await;
    });
    simulator.kill();

    // The clients await only simulated tasks, so they survive a crash and see their connections
    // closed.
    let producers = (0..4).map(|number| producer::run(&world, number).boxed_local());
    let jobs = (0..job::JOBS).map(|number| job::run(&world, number).boxed_local());
    let others = [
        readers::run(&world).boxed_local(),
        producer::run_without_transactions(&world).boxed_local(),
    ];
    let mut clients = join_all(producers.chain(jobs).chain(others));
    for _ in 0..world.draw(2..4) {
        let longest = Duration::from_millis(world.draw(20..250));
        simulator.run_until(longest, async {
            let disk_fault = inject_disk_fault(&world, &disk);
            if let Some(broker) = Broker::start(&storage, &world).await {
                // Only after startup, which would take an unreadable partition offline.
                if disk_fault == Some(Operation::Read) {
                    disk.fail_nth(Operation::Read, world.draw(1..100), Fault::Device);
                }
                broker.compact(Duration::from_millis(5));
                world.serve(broker.routers());
                select(&mut clients, pin!(world.moment_to_stop())).await;
            } else if disk_fault.is_none_or(|it| it == Operation::Read) {
                world
                    .model()
                    .fail("the broker does not start on a sound disk".to_owned());
            }
        });
        stop(&mut simulator, &world)?;
    }
    drop(clients);

    world.disable_faults();
    let settled = simulator.run_until(SETTLE_TIMEOUT, async {
        let broker = Broker::start(&storage, &world).await.unwrap();
        broker.compact(Duration::from_secs(2));
        world.serve(broker.routers());
        readers::all_are_stable(&world).await;
        let jobs = join_all((0..job::JOBS).map(|number| job::run(&world, number)));
        select(jobs, pin!(readers::all_inputs_are_taken(&world))).await;
        readers::all_are_stable(&world).await;
    });
    let stood = world.model().describe_offsets();
    stop(&mut simulator, &world)?;
    settled.ok_or(format!(
        "a transaction stays open, or the jobs make no progress: {stood}"
    ))?;

    let read = simulator.run_until(SETTLE_TIMEOUT, async {
        let broker = Broker::start(&storage, &world).await.unwrap();
        world.serve(broker.routers());
        readers::all_are_stable(&world).await;
        readers::read_everything(&world).await
    });
    let read = read.ok_or("a transaction that had ended is open again")?;
    let mut counts = world.model().check_final_state(&read)?;
    counts.trace = simulator.trace();
    Ok(counts)
}

/// May schedule a disk fault for this run of the broker. The caller must inject read faults itself.
fn inject_disk_fault(world: &Rc<World>, disk: &SimulatedDisk) -> Option<Operation> {
    use Operation::{Allocate, Read, SyncData, Write};
    let operation = *[SyncData, Write, Read, Allocate].get(world.draw(0..12) as usize)?;
    match operation {
        Read => {}
        Allocate => {
            let (world, disk) = (Rc::clone(world), disk.clone());
            spawn(async move {
                sleep(Duration::from_millis(world.draw(10..60))).await;
                disk.leave_room(Some(world.draw(0..100_000)));
                sleep(Duration::from_millis(world.draw(1..60))).await;
                disk.leave_room(None);
            })
            .detach();
        }
        _ => disk.fail_nth(operation, world.draw(1..200), Fault::Device),
    }
    Some(operation)
}

fn stop(simulator: &mut Simulator, world: &World) -> Result<(), String> {
    match world.chance(1, 4) {
        true => simulator.kill(),
        false => simulator.crash(),
    }
    simulator.disk().clear_faults();
    simulator.disk().set_capacity(None);
    world.model().fault()
}
