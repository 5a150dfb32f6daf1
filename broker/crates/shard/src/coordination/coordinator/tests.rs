//! Group coordinators on a simulated machine, with power failures, disk errors and a full disk.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod roles;
mod transactions;
mod waiting_heartbeats;
mod waiting_members;

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, Commit, MemberIdentity, Response};
use corelog_log::{ShardLog, recover};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::{ErrorCode, PartitionIndex, ShardId, TopicId};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BufferPool, Progress, Simulator, Storage, now, sleep};
use corelog_types::{ApiError, GroupId};
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::testing::one_topic::{BROKER, INCARNATION, OneTopic};
use crate::testing::parts::{log_options, only_shard};
use crate::{Router, Shard, ShardParts};

const OFFSETS: TopicId = TopicId::from_bytes([7; 16]);
const PARTITIONS: i32 = 2;
const GROUPS: usize = 5;
const ONLY: OneTopic = OneTopic {
    id: OFFSETS,
    name: OFFSETS_TOPIC,
    partitions: PARTITIONS,
    configs: &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")],
};
const SHARD: ShardId = ShardId::new(0);

/// A broker of one shard, without a listener.
struct Broker {
    shard: Shard,
}

impl Broker {
    /// `None` if startup hits a disk error.
    async fn start(storage: Storage) -> Option<Self> {
        let recovered = recover(&storage, &ONLY.known()).await.ok()?;
        assert!(recovered.suspects.is_empty(), "{:?}", recovered.suspects);
        let pool = BufferPool::new(4 << 20);
        let generation = recovered.generation;
        let log = ShardLog::start_alone(storage, pool.clone(), log_options(), SHARD, generation)
            .await
            .ok()?;
        let shard = Shard::new(ShardParts {
            mailbox_capacity: 4,
            ..only_shard(log, pool)
        });
        let progress = Progress::default();
        shard
            .open_partitions(Arc::new(ONLY.image()), &recovered, &progress)
            .await;
        Some(Self { shard })
    }

    fn router(&self) -> Router {
        self.shard.router()
    }
}

fn group(number: usize) -> GroupId {
    GroupId::new(format!("group-{number}"))
}

async fn commit(router: &Router, number: usize, offset: i64) -> Result<(), ApiError> {
    let commit = Commit {
        // The fixture has no other topic.
        topic: OFFSETS_TOPIC.to_owned(),
        topic_id: OFFSETS,
        partition: PartitionIndex::ZERO,
        offset,
        leader_epoch: None,
        // Large, so that a test fills a segment quickly.
        metadata: "so far".repeat(600),
        retention_ms: None,
        copy: None,
    };
    let command = Command::CommitOffsets {
        by: MemberIdentity::default(),
        commits: vec![commit],
    };
    let response = router
        .group(group(number), command, Duration::ZERO)
        .await
        .result?;
    assert_eq!(response, Response::OffsetsCommitted);
    Ok(())
}

/// The group's offset; 0 where none was committed.
async fn committed(router: &Router, number: usize) -> Result<i64, ApiError> {
    let command = Command::FetchOffsets {
        by: MemberIdentity::default(),
        require_stable: false,
        topics: None,
    };
    let response = router
        .group(group(number), command, Duration::ZERO)
        .await
        .result?;
    let Response::Offsets(topics) = response else {
        panic!("unexpected response to OffsetFetch: {response:?}");
    };
    let found = topics
        .first()
        .and_then(|topic| topic.partitions[0].1.as_ref());
    Ok(found.map_or(0, |committed| committed.offset))
}

/// Bounds on one group's committed offset, which only increases.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// The highest offset acknowledged or read.
    least: i64,
    /// The highest offset sent, whatever the result.
    most: i64,
}

type Model = Rc<RefCell<[Known; GROUPS]>>;

/// Commits and fetches offsets until the power fails.
async fn work(router: Router, model: Model, number: usize) {
    let mut reads = 0;
    loop {
        let next = model.borrow()[number].most + 1;
        model.borrow_mut()[number].most = next;
        match commit(&router, number, next).await {
            Ok(()) => note(&model, number, next),
            // Errors return instantly, so simulated time would not advance without a sleep.
            Err(_) => sleep(Duration::from_micros(100)).await,
        }
        reads += 1;
        // The group's other client may commit while the read is under way.
        let least = model.borrow()[number].least;
        if reads % 3 == 0
            && let Ok(read) = committed(&router, number).await
        {
            let most = model.borrow()[number].most;
            assert!(
                (least..=most).contains(&read),
                "group {number} is at {read}, not {least} to {most}"
            );
            note(&model, number, read);
        }
    }
}

fn note(model: &Model, number: usize, offset: i64) {
    let known = &mut model.borrow_mut()[number];
    known.least = known.least.max(offset);
}

fn check(model: &Model, number: usize, found: i64) {
    let known = model.borrow()[number];
    assert!(
        (known.least..=known.most).contains(&found),
        "group {number} is at {found}: {known:?}"
    );
}

/// The last commits wait for room in the queue, and the simulator wakes them in any order.
#[test]
fn commits_keep_their_order_when_the_queue_is_full() {
    const COMMITS: i64 = 1050;
    for seed in seeds(3) {
        let mut simulator = Simulator::new(seed);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let broker = Broker::start(storage).await.unwrap();
            let router = broker.router();
            let results = join_all((1..=COMMITS).map(|offset| commit(&router, 0, offset))).await;
            assert!(results.iter().all(Result::is_ok), "seed {seed}");
            assert_eq!(committed(&router, 0).await.unwrap(), COMMITS, "seed {seed}");
        });
    }
}

#[test]
fn no_power_cut_loses_a_commit_that_was_acknowledged_or_read() {
    for seed in seeds(15) {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        let storage = Storage::simulated(disk.clone());
        let model = Model::default();
        for _ in 0..4 {
            let uptime = Duration::from_micros(random.random_range(1_000..200_000));
            if random.random_ratio(1, 3) {
                let nth = random.random_range(1..200);
                disk.fail_nth(Operation::SyncData, nth, Fault::Device);
            }
            let (storage, model) = (storage.clone(), Rc::clone(&model));
            simulator.run_until(uptime, async move {
                let Some(broker) = Broker::start(storage).await else {
                    return;
                };
                for number in 0..GROUPS {
                    let found = committed(&broker.router(), number).await;
                    if let Ok(found) = found {
                        check(&model, number, found);
                    }
                }
                let clients = (0..GROUPS * 2)
                    .map(|client| work(broker.router(), Rc::clone(&model), client % GROUPS));
                join_all(clients).await;
            });
            disk.clear_faults();
            match random.random() {
                true => simulator.crash(),
                false => simulator.kill(),
            }
        }
        simulator.run(async move {
            let broker = Broker::start(storage).await.unwrap();
            for number in 0..GROUPS {
                let found = committed(&broker.router(), number).await.unwrap();
                check(&model, number, found);
            }
        });
    }
}

#[test]
fn a_commit_that_meets_a_full_disk_is_rejected_and_forgotten() {
    let mut simulator = Simulator::new(7);
    let disk = simulator.disk();
    let storage = Storage::simulated(disk.clone());
    simulator.run(async move {
        let broker = Broker::start(storage).await.unwrap();
        let router = broker.router();
        commit(&router, 0, 1).await.unwrap();
        let used: u64 = disk.files().iter().map(|(_, len)| len).sum();
        disk.set_capacity(Some(used));
        let mut acknowledged = 1;
        let rejected = loop {
            match commit(&router, 0, acknowledged + 1).await {
                Ok(()) => acknowledged += 1,
                Err(rejection) => break rejection,
            }
            assert!(acknowledged < 5_000, "the disk never fills up");
        };
        assert_eq!(rejected.code, ErrorCode::CoordinatorNotAvailable);
        let rejected_at = now();
        // The coordinator reloads without the rejected commit.
        let known = loop {
            match committed(&router, 0).await {
                Ok(known) => break known,
                Err(rejection) => assert_eq!(rejection.code, ErrorCode::CoordinatorNotAvailable),
            }
            sleep(Duration::from_millis(10)).await;
            assert!(now() - rejected_at < Duration::from_secs(1));
        };
        assert_eq!(known, acknowledged);
        disk.set_capacity(None);
        commit(&router, 0, acknowledged + 5).await.unwrap();
        assert_eq!(committed(&router, 0).await, Ok(acknowledged + 5));
    });
}

#[test]
fn a_failed_open_is_retried_once_the_disk_has_space() {
    let mut simulator = Simulator::new(8);
    let disk = simulator.disk();
    let storage = Storage::simulated(disk.clone());
    simulator.run(async move {
        disk.set_fault_hook(|operation, path| {
            let should_fail = operation == Operation::CreateDirectory && path != Path::new("data");
            (should_fail && path.starts_with("data")).then_some(Fault::NoSpace)
        });
        let broker = Broker::start(storage).await.unwrap();
        let router = broker.router();
        let rejected = committed(&router, 0).await.unwrap_err();
        assert_eq!(rejected.code, ErrorCode::CoordinatorNotAvailable);
        disk.clear_faults();
        while committed(&router, 0).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        commit(&router, 0, 1).await.unwrap();
    });
}

#[test]
fn the_offsets_of_the_first_groups_are_reported_and_the_others_counted() {
    let mut simulator = Simulator::new(9);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let broker = Broker::start(storage).await.unwrap();
        for number in 0..GROUPS {
            commit(&broker.router(), number, 10).await.unwrap();
        }
        // They are spread over two coordinators.
        for most in [0, 1, 3, GROUPS] {
            let mut lags = corelog_telemetry::metrics::GroupLags::default();
            let committed = broker.shard.0.committed_offsets(most, &mut lags).await;
            let reported = committed.iter().map(|it| it.group.clone());
            let first: Vec<_> = (0..most).map(|number| group(number).to_string()).collect();
            assert_eq!(reported.collect::<Vec<_>>(), first);
            // With a limit of zero the coordinators are not queried.
            let left_out = if most == 0 { 0 } else { GROUPS - most };
            assert_eq!(lags.left_out, left_out);
        }
    });
}
