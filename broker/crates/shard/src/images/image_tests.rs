//! How a shard opens, keeps and deletes partition files as the metadata changes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::directories::DeletedTopics;
use corelog_log::{KnownTopics, ShardLog, recover};
use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, Incarnation, MetadataImage, MetadataRecord, PartitionImage,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{BrokerId, Compression, PartitionIndex, ShardId, Timestamp, TopicId};
use corelog_runtime::sim::Operation;
use corelog_runtime::{
    BufferPool, Progress, SimulatedDisk, Simulator, Storage, sleep, timeout, unix_millis,
};
use corelog_types::TopicPartition;
use futures_util::future::join;

use crate::Shard;
use crate::coordination::coordinator_log::append_of;
use crate::replicas::PartitionSlot;
use crate::testing::one_topic::{BROKER, INCARNATION, OneTopic};
use crate::testing::parts::{log_options, only_shard};

const ORDERS: OneTopic = OneTopic {
    id: TopicId::from_bytes([8; 16]),
    name: "orders",
    partitions: 1,
    configs: &[],
};
const ID: TopicPartition = TopicPartition {
    topic_id: ORDERS.id,
    partition: PartitionIndex::new(0),
};
const DIRECTORY: &str = "data/orders-0";
const PREDECESSOR: TopicId = TopicId::from_bytes([9; 16]);
const SECOND: Duration = Duration::from_secs(1);

fn empty() -> MetadataImage {
    MetadataImage::empty(BrokerDefaults::default())
}

async fn start(disk: &SimulatedDisk, known: &KnownTopics, image: MetadataImage) -> Shard {
    let storage = Storage::simulated(disk.clone());
    let recovered = recover(&storage, known).await.unwrap();
    let pool = BufferPool::new(32 << 20);
    let id = ShardId::new(0);
    let log = ShardLog::start_alone(
        storage,
        pool.clone(),
        log_options(),
        id,
        recovered.generation,
    );
    let shard = Shard::new(only_shard(log.await.unwrap(), pool));
    let (image, progress) = (Arc::new(image), Progress::default());
    shard.open_partitions(image, &recovered, &progress).await;
    shard
}

async fn apply(shard: &Shard, image: MetadataImage) {
    shard.0.apply(Arc::new(image), None).await;
    shard.0.replicas.removals().wait_for_all().await;
}

async fn produce(shard: &Shard, bytes: usize) {
    produce_to(shard, ID, bytes).await;
}

async fn produce_to(shard: &Shard, id: TopicPartition, bytes: usize) {
    let mut batch = BatchBuilder::new(Compression::None, bytes + 1024);
    let (time, value) = (Timestamp::new(unix_millis()), vec![1; bytes]);
    let appended = batch.append(time, Some(b"key".as_slice()), Some(&value), &[]);
    appended.unwrap();
    let (router, command) = (shard.router(), append_of(id, None, batch.finish(None)));
    router.produce(command, None).await.result.unwrap();
}

/// Why the partition is not served, if it is not.
fn rejection(shard: &Shard) -> Option<String> {
    match shard.0.replicas.get(ID).unwrap() {
        PartitionSlot::Open(_) => None,
        PartitionSlot::Offline(rejection) => Some(rejection.message.to_string()),
    }
}

/// The log's start and end offsets.
fn extent(shard: &Shard) -> (i64, i64) {
    let Some(PartitionSlot::Open(partition)) = shard.0.replicas.get(ID) else {
        panic!("it is not served: {:?}", rejection(shard));
    };
    let marks = partition.offsets();
    (marks.log_start_offset.get(), marks.high_watermark.get())
}

fn created(id: TopicId, broker: BrokerId) -> MetadataRecord {
    MetadataRecord::TopicCreated {
        id,
        name: ORDERS.name.to_owned(),
        internal: false,
        configs: BTreeMap::new(),
        partitions: vec![PartitionImage::with_replicas(&[broker])],
    }
}

#[test]
fn a_partition_that_was_on_another_broker_meanwhile_has_only_its_new_records() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
        produce(&shard, 100).await;
        produce(&shard, 100).await;
        apply(&shard, moved_away()).await;
        apply(&shard, ORDERS.image()).await;
        produce(&shard, 100).await;
    });
    simulator.crash();
    simulator.run(async {
        let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
        assert_eq!(extent(&shard), (0, 1));
    });
}

#[test]
fn checkpoints_list_a_replica_that_has_left_until_its_topic_is_deleted() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    let deleted = moved_away().apply(&[MetadataRecord::TopicDeleted { id: ORDERS.id }]);
    let deleted = deleted.unwrap();
    simulator.run(async {
        let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
        produce(&shard, 100).await;
        for (image, is_listed) in [(moved_away(), true), (deleted.clone(), false)] {
            apply(&shard, image.clone()).await;
            shard.0.finish_deletions(&image).await;
            shard.0.storage.log().checkpoint_now().await.unwrap();
            let checkpoint = disk.contents(Path::new("journal/shard-0.checkpoint"));
            let has_id = checkpoint.unwrap().windows(16).any(|it| it == [8; 16]);
            assert_eq!(has_id, is_listed);
        }
    });
    simulator.crash();
    simulator.run(async {
        let mut known = KnownTopics::default();
        known.deleted.insert(ORDERS.id);
        let recovered = recover(&Storage::simulated(disk.clone()), &known).await;
        let recovered = recovered.unwrap();
        assert_eq!(recovered.suspects, []);
        assert!(!recovered.knows(ID));
    });
}

#[test]
fn only_a_sole_replica_imports_a_directory_without_a_topic_id() {
    for (replicas, end) in [(&[BROKER][..], 1), (&[BrokerId::new(2), BROKER], 0)] {
        let mut simulator = Simulator::new(1);
        let disk = simulator.disk();
        simulator.run(async {
            let shard = start(&disk, &KnownTopics::default(), empty()).await;
            let batch = corelog_log::testing::rig::batch(&[vec![1]], unix_millis());
            let segment = Path::new(DIRECTORY).join("00000000000000000000.log");
            disk.put(&segment, &batch).unwrap();
            let mut topic = created(ORDERS.id, BROKER);
            if let MetadataRecord::TopicCreated { partitions, .. } = &mut topic {
                partitions[0] = PartitionImage::with_replicas(replicas);
            }
            apply(&shard, empty().apply(&[topic]).unwrap()).await;
            assert_eq!(shard.0.replicas.open()[0].log_end_offset().get(), end);
            let quarantined = shard.0.storage.log().quarantined().await.unwrap();
            assert_eq!(quarantined.len(), usize::from(end == 0));
        });
    }
}

#[test]
fn the_balancer_counts_the_files_of_a_deleted_topic_as_free_space() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    disk.set_capacity(Some(200 << 20));
    simulator.run(async {
        let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
        produce(&shard, 600_000).await;
        apply(&shard, empty()).await;
        let reported = shard.0.load_report().await.disk.unwrap();
        let free = shard.0.storage.log().free_space().unwrap();
        assert!(reported.free_bytes >= free.bytes + 600_000);
    });
}

fn moved_away() -> MetadataImage {
    let moved = empty().apply(&[created(ORDERS.id, BrokerId::new(2))]);
    moved.unwrap()
}

#[test]
fn images_are_applied_while_a_removal_waits_for_the_disk() {
    let namesake = OneTopic {
        id: PREDECESSOR,
        ..ORDERS
    };
    for (without, next) in [(moved_away(), ORDERS), (empty(), namesake)] {
        let mut simulator = Simulator::new(1);
        let disk = simulator.disk();
        simulator.run(async {
            let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
            produce(&shard, 100).await;
            disk.stall();
            for image in [without.clone(), next.image(), without, next.image()] {
                let applied = timeout(SECOND, shard.0.apply(Arc::new(image), None)).await;
                assert!(applied.is_ok());
                sleep(SECOND).await;
                assert_eq!(shard.0.replicas.len(), 0, "the directory is not free");
            }
            disk.resume();
            shard.0.replicas.removals().wait_for_all().await;
            let id = TopicPartition {
                topic_id: next.id,
                ..ID
            };
            produce_to(&shard, id, 100).await;
            assert_eq!(shard.0.replicas.open()[0].log_end_offset().get(), 1);
        });
    }
}

/// A replica returns before its old files are gone. If its new log were opened at once, the
/// removal or the next start would delete an acknowledged record.
#[test]
fn no_power_cut_mixes_a_returning_replica_with_its_old_log() {
    for steps in (1..).step_by(3) {
        let mut simulator = Simulator::new(steps);
        let disk = simulator.disk();
        let shard = simulator.run(async {
            let shard = start(&disk, &ORDERS.known(), ORDERS.image()).await;
            produce(&shard, 100).await;
            produce(&shard, 100).await;
            shard
        });
        let has_returned = Cell::new(false);
        let acknowledged = simulator.run_steps(steps, async {
            let shard = shard;
            shard.0.apply(Arc::new(moved_away()), None).await;
            apply(&shard, ORDERS.image()).await;
            has_returned.set(true);
            produce(&shard, 100).await;
        });
        simulator.crash();
        let (_, end) =
            simulator.run(async { extent(&start(&disk, &ORDERS.known(), ORDERS.image()).await) });
        if acknowledged.is_some() {
            assert_eq!(end, 1);
            break;
        }
        let whole = if has_returned.get() { 1 } else { 2 };
        assert!(end == 0 || end == whole, "{end} after {steps} steps");
    }
}

#[test]
fn replicas_that_leave_together_share_a_checkpoint() {
    let topic = OneTopic {
        partitions: 100,
        ..ORDERS
    };
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = start(&disk, &topic.known(), topic.image()).await;
        sleep(SECOND).await;
        let checkpoints = || shard.0.storage.log().stats().checkpoints;
        let before = checkpoints();
        apply(&shard, moved_away()).await;
        assert!(checkpoints() - before <= 3, "{}", checkpoints() - before);
        let files = disk.files();
        assert!(!files.iter().any(|(path, _)| path.starts_with("data")));
    });
}

/// Another shard removes the directory after this one has started `head_start` disk operations.
/// Returns the error of the first attempt to open the partition, if any.
fn open_while_folder_goes(seed: u64, is_claimed: bool, head_start: u32) -> Option<String> {
    let mut simulator = Simulator::new(seed);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = start(&disk, &KnownTopics::default(), empty()).await;
        sleep(SECOND).await;
        let storage = Storage::simulated(disk.clone());
        let directory = Path::new(DIRECTORY);
        storage.create_dir_all(directory).await.unwrap();
        if is_claimed {
            let claim = format!("version: 0\ntopic_id: {PREDECESSOR}");
            let path = directory.join("partition.metadata");
            disk.put(&path, claim.as_bytes()).unwrap();
        }
        let begun = Rc::new(Cell::new(0));
        let counted = Rc::clone(&begun);
        disk.set_fault_hook(move |_: Operation, _: &Path| {
            counted.set(counted.get() + 1);
            None
        });
        let records = [
            created(PREDECESSOR, BROKER),
            MetadataRecord::TopicDeleted { id: PREDECESSOR },
            created(ORDERS.id, BROKER),
        ];
        let open = async {
            apply(&shard, empty().apply(&records).unwrap()).await;
            begun.set(head_start);
            rejection(&shard)
        };
        let remove = async {
            while begun.get() < head_start {
                sleep(Duration::from_micros(20)).await;
            }
            let (deleted, ids) = (DeletedTopics::default(), BTreeSet::from([PREDECESSOR]));
            // Either call fails if the new topic has claimed the directory first.
            match is_claimed {
                true => drop(
                    deleted
                        .finish_deletions(&storage, &ids, Duration::ZERO)
                        .await,
                ),
                false => drop(storage.remove_dir(directory).await),
            }
        };
        let (first, ()) = join(open, remove).await;
        sleep(5 * SECOND).await;
        assert_eq!(rejection(&shard), None, "seed {seed}, after {head_start}");
        first
    })
}

fn first_errors(is_claimed: bool) -> Vec<String> {
    let attempt = |seed: u32| open_while_folder_goes(seed.into(), is_claimed, seed % 8);
    (0..32).filter_map(attempt).collect()
}

#[test]
fn a_topic_that_is_made_again_is_served_once_its_predecessors_directory_is_gone() {
    let errors = first_errors(true);
    let has_waited = |it: &String| it.contains("still has its folder");
    assert!(errors.iter().any(has_waited), "{errors:?}");
}

#[test]
fn a_new_partition_whose_directory_is_removed_under_it_is_opened_again() {
    let errors = first_errors(false);
    assert!(!errors.is_empty(), "no removal came in between");
}

/// A shard with two closed segments, whose image registers a different incarnation.
async fn unregistered(disk: &SimulatedDisk, topic: &OneTopic) -> Shard {
    let shard = start(disk, &topic.known(), topic.image()).await;
    for _ in 0..3 {
        produce(&shard, 600_000).await;
    }
    let other = MetadataRecord::BrokerRegistered(BrokerRegistration {
        incarnation: Incarnation::new(6),
        ..BrokerRegistration::new(BROKER, "simulated", 1, 1)
    });
    apply(&shard, topic.image().apply(&[other]).unwrap()).await;
    shard
}

fn register(image: &MetadataImage) -> MetadataImage {
    let this = MetadataRecord::BrokerRegistered(BrokerRegistration {
        incarnation: INCARNATION,
        ..BrokerRegistration::new(BROKER, "simulated", 1, 1)
    });
    image.apply(&[this]).unwrap()
}

#[test]
fn retention_waits_for_the_registration_unless_the_disk_is_full() {
    let topic = OneTopic {
        configs: &[("segment.bytes", "1048576"), ("retention.bytes", "1")],
        ..ORDERS
    };
    for fills_up in [false, true] {
        let mut simulator = Simulator::new(2);
        let disk = simulator.disk();
        simulator.run(async {
            let shard = unregistered(&disk, &topic).await;
            shard.run_housekeeping(SECOND);
            sleep(10 * SECOND).await;
            assert_eq!(extent(&shard), (0, 3));
            match fills_up {
                true => disk.leave_room(Some(0)),
                false => apply(&shard, register(&shard.0.image())).await,
            }
            sleep(10 * SECOND).await;
            assert!(extent(&shard).0 > 0, "full disk: {fills_up}");
        });
    }
}

#[test]
fn a_disk_that_would_fill_between_two_retention_checks_takes_every_record() {
    let topic = OneTopic {
        configs: &[("segment.bytes", "1048576"), ("retention.bytes", "1")],
        ..ORDERS
    };
    let mut simulator = Simulator::new(5);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = start(&disk, &topic.known(), topic.image()).await;
        disk.leave_room(Some(16 << 20));
        shard.run_housekeeping(86_400 * SECOND);
        for _ in 0..300 {
            produce(&shard, 100_000).await;
            sleep(SECOND).await;
        }
        assert!(extent(&shard).0 > 0);
    });
}

#[test]
fn retention_does_not_wait_for_a_slow_disk_once_per_partition() {
    let topic = OneTopic {
        partitions: 20,
        configs: &[("segment.bytes", "1048576"), ("retention.bytes", "1")],
        ..ORDERS
    };
    let mut simulator = Simulator::new(4);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = start(&disk, &topic.known(), topic.image()).await;
        for id in shard.0.replicas.ids().repeat(2) {
            produce_to(&shard, id, 600_000).await;
        }
        sleep(10 * SECOND).await;
        shard.run_housekeeping(SECOND);
        // The disk works ten times, each for less than the pause between two visits.
        for _ in 0..10 {
            disk.stall();
            sleep(SECOND).await;
            disk.resume();
            sleep(SECOND / 25).await;
        }
        for id in shard.0.replicas.ids() {
            let Some(PartitionSlot::Open(partition)) = shard.0.replicas.get(id) else {
                panic!("{id} is not served");
            };
            assert_eq!(partition.offsets().log_start_offset.get(), 1, "{id}");
        }
    });
}

#[test]
fn compaction_waits_for_the_registration_and_no_longer() {
    let topic = OneTopic {
        configs: &[("segment.bytes", "1048576"), ("cleanup.policy", "compact")],
        ..ORDERS
    };
    let mut simulator = Simulator::new(3);
    let disk = simulator.disk();
    simulator.run(async {
        let shard = unregistered(&disk, &topic).await;
        shard.compact_logs(3600 * SECOND);
        sleep(30 * SECOND).await;
        assert_eq!(shard.0.storage.log().stats().compactions, 0);
        apply(&shard, register(&shard.0.image())).await;
        sleep(30 * SECOND).await;
        assert!(shard.0.storage.log().stats().compactions > 0);
    });
}
