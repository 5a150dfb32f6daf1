//! A directory belongs to one topic id: a deleted log leaves nothing in it, and a new log takes
//! nothing from it.

use std::path::Path;
use std::time::Duration;

use corelog_protocol::{Offset, TopicId};
use corelog_runtime::{Simulator, sleep};
use corelog_types::TopicPartition;
use futures_util::future::join;

use crate::canary::{Canary, plant};
use crate::testing::rig::{EPOCH, batch, partition, small_options, start, storage, synced};
use crate::{LogConfig, LogError, PartitionStart};

const DIR: &str = "topic-0";

fn successor() -> TopicPartition {
    TopicPartition {
        topic_id: TopicId::from_bytes([8; 16]),
        ..partition(0)
    }
}

/// Deletes a log and creates its successor, while the log rolls or is truncated. Returns whether
/// the successor's directory is as new.
fn leaves_nothing(seed: u64) -> bool {
    let mut simulator = Simulator::new(seed);
    let storage = storage(&simulator);
    simulator.run(async {
        let config = LogConfig {
            segment_bytes: 8 << 10,
            ..LogConfig::default()
        };
        let rig = start(storage.clone(), small_options(), &[config]).await;
        let (log, bytes) = (&rig.logs[&0], batch(&[vec![1; 5000]], 1));
        let append = || log.append(&bytes, log.log_end_offset(), EPOCH, None);
        for _ in 0..3 {
            append().await.unwrap();
        }
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        let change = async {
            sleep(Duration::from_micros(200 * seed)).await;
            match seed % 3 {
                0 => drop(append().await),
                1 => drop(log.truncate(Offset::new(1)).await),
                _ => drop(log.start_anew_at(Offset::new(1)).await),
            }
        };
        let recreate = async {
            sleep(Duration::from_millis(20)).await;
            rig.shard.delete_partition(log.id()).await?;
            rig.shard
                .load_log(successor(), DIR, LogConfig::default(), None)
                .await
        };
        let ((), opened) = join(change, recreate).await;
        assert_eq!(rig.shard.failure(), None, "seed {seed}");
        opened.is_ok() && storage.list(log.dir()).await.unwrap().len() == 1
    })
}

#[test]
fn a_deleted_log_creates_no_file() {
    assert_eq!((0..200).find(|seed| !leaves_nothing(*seed)), None);
    plant(Some(Canary::DeletedLogLeavesSegment));
    assert!(!(0..200).all(leaves_nothing));
    plant(None);
}

#[test]
fn a_new_replica_is_empty_and_foreign_records_go_to_quarantine() {
    let (zeros, records) = (vec![0; 65536], batch(&[vec![1]], 1).to_vec());
    let (first, later) = ("00000000000000000000.log", "00000000000000000050.log");
    for (name, bytes, may_import, known) in [
        (later, &zeros, true, None),
        (later, &zeros, false, None),
        (later, &Vec::new(), false, None),
        ("partition.metadata.tmp", &b"version".to_vec(), false, None),
        (first, &records, false, None),
        (later, &records, true, Some(PartitionStart::empty())),
    ] {
        let mut simulator = Simulator::new(1);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        simulator.run(async {
            let shard = start(storage, small_options(), &[]).await.shard;
            disk.put(&Path::new("data").join(DIR).join(name), bytes)
                .unwrap();
            let view = shard
                .look_into(vec![(DIR.to_owned(), known.as_ref())])
                .await
                .remove(0);
            let log = shard.open_replica(
                partition(0),
                DIR,
                LogConfig::default(),
                known,
                view,
                may_import,
            );
            assert_eq!(log.await.unwrap().log_end_offset(), Offset::ZERO, "{name}");
            let dir = shard.quarantined().await.unwrap().pop();
            let kept =
                dir.and_then(|it| disk.contents(&Path::new("quarantine").join(it).join(name)));
            assert_eq!(
                kept.as_ref(),
                (*bytes == records).then_some(bytes),
                "{name}"
            );
        });
    }
}

#[test]
fn only_one_of_two_topics_that_open_a_directory_together_gets_it() {
    for seed in 0..10 {
        let mut simulator = Simulator::new(seed);
        let storage = storage(&simulator);
        simulator.run(async {
            let shard = start(storage, small_options(), &[]).await.shard;
            let open = async |id| {
                let view = shard
                    .look_into(vec![(DIR.to_owned(), None)])
                    .await
                    .remove(0);
                shard
                    .open_replica(id, DIR, LogConfig::default(), None, view, false)
                    .await
            };
            let (one, other) = join(open(partition(0)), open(successor())).await;
            assert_ne!(one.is_ok(), other.is_ok());
            assert!(matches!(
                one.and(other),
                Err(LogError::ForeignFolder { .. })
            ));
        });
    }
}
