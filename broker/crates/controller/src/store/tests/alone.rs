//! The store of a cluster of one.

use corelog_protocol::LeaderEpoch;

use super::*;

#[test]
fn what_was_appended_is_there_after_a_restart() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    let written = simulator.run(async {
        let mut store = open(&disk, NEVER).await;
        register(&mut store).await;
        for number in 0..10 {
            append(&mut store, &[created(number, 1)]).await.unwrap();
            append(&mut store, &[added(number)]).await.unwrap();
        }
        let state = store.state().clone();
        store.close().await.unwrap();
        state
    });
    simulator.crash();
    let store = simulator.run(open(&disk, NEVER));
    assert_eq!(*store.state(), written);
    assert_eq!(&*written.image.cluster_id, CLUSTER);
    // One bootstrap record, two startup records, and ten topics that were each expanded once.
    assert_eq!(written.image.offset, 22);
    assert_eq!(partition_count(&written.image), 30);
    assert_eq!(written.members, Members::alone(store.node(), member(1)));
    let vote = store.vote().unwrap();
    assert_eq!((vote.node, vote.is_committed), (store.node(), true));
}

#[test]
fn a_change_costs_one_block_and_one_fsync() {
    let mut simulator = Simulator::new(2);
    let disk = simulator.disk();
    simulator.run(async {
        let mut store = open(&disk, NEVER).await;
        let before = disk.counters();
        append(&mut store, &[created(0, 1)]).await.unwrap();
        let (vote, committed) = (store.vote(), store.state().id);
        store.write(vote, &[], committed).await.unwrap();
        let after = disk.counters();
        assert_eq!(after.syncs - before.syncs, 1);
        assert_eq!(after.bytes_written - before.bytes_written, BLOCK as u64);
    });
}

#[test]
fn every_start_raises_the_epochs_of_controller_broker_and_partitions() {
    let mut simulator = Simulator::new(2);
    let disk = simulator.disk();
    let mut broker_epoch = -1;
    for start in 0..4 {
        let image = simulator.run(async {
            let mut store = open(&disk, NEVER).await;
            register(&mut store).await;
            if start == 0 {
                append(&mut store, &[created(0, 2)]).await.unwrap();
            }
            store.image()
        });
        simulator.crash();
        assert_eq!(image.epoch, start + 1);
        let registered = image.brokers[&BrokerId::new(1)].broker_epoch;
        assert!(registered > broker_epoch);
        broker_epoch = registered;
        for partition in &image.topic("topic-0").unwrap().partitions {
            assert_eq!(partition.leader_epoch, LeaderEpoch::new(start));
        }
    }
}

#[test]
fn a_log_that_grew_is_replaced_by_a_snapshot() {
    let mut simulator = Simulator::new(4);
    let disk = simulator.disk();
    let state = simulator.run(async {
        let mut store = open(&disk, ByteSize::kib(16)).await;
        for number in 0..21 {
            append(&mut store, &[created(number, 1)]).await.unwrap();
        }
        store.state().clone()
    });
    let mut logs = disk.files();
    logs.retain(|(path, _)| path.to_string_lossy().contains("log-"));
    // Every fourth write of one block filled a log.
    assert_eq!(logs, [(log_path(6), 4096)]);
    simulator.crash();
    let store = simulator.run(open(&disk, NEVER));
    assert_eq!((store.state(), store.entries().len()), (&state, 1));
}

#[test]
fn a_hundred_thousand_partitions_are_one_entry() {
    let mut simulator = Simulator::new(5);
    let disk = simulator.disk();
    let topics: Vec<MetadataRecord> = (0..10).map(|number| created(number, 10_000)).collect();
    let image = simulator.run(async { append(&mut open(&disk, NEVER).await, &topics).await });
    simulator.crash();
    let store = simulator.run(open(&disk, NEVER));
    assert_eq!(partition_count(&store.image()), 100_000);
    assert!(store.image() == image.unwrap());
    assert_eq!(store.entries().len(), 1);
}

#[test]
fn more_than_an_entry_holds_is_rejected() {
    let cluster_id = "x".repeat(ENTRY_BYTES_MAX);
    let rejected = EntryKind::records(0, &[MetadataRecord::ClusterFormed { cluster_id }]);
    assert!(matches!(rejected, Err(MetadataError::TooLarge { .. })));
}

#[test]
fn an_entry_that_does_not_follow_from_the_image_is_not_applied() {
    let mut simulator = Simulator::new(13);
    let disk = simulator.disk();
    let state = simulator.run(open(&disk, NEVER)).state().clone();
    let apply = |offset, record| {
        state
            .clone()
            .apply(&records(id(1, 1, 2), offset, &[record]))
    };
    apply(1, created(0, 1)).unwrap();
    assert!(matches!(apply(1, deleted(0)), Err(MetadataError::Apply(_))));
    assert_eq!(
        apply(2, created(0, 1)).unwrap_err().to_string(),
        "entry 2 of the metadata log begins at metadata offset 2, expected 1"
    );
}

#[test]
fn after_a_failed_write_or_sync_nothing_more_is_written() {
    for operation in [Operation::Write, Operation::SyncData] {
        let mut simulator = Simulator::new(11);
        let disk = simulator.disk();
        simulator.run(async {
            let mut store = open(&disk, NEVER).await;
            append(&mut store, &[created(0, 1)]).await.unwrap();
            disk.fail_nth(operation, 1, Fault::Device);
            let failed = append(&mut store, &[created(1, 1)]).await;
            assert!(matches!(failed, Err(MetadataError::Io(_))), "{failed:?}");
            let before = disk.counters();
            for rejected in [
                store.write(Some(vote(9, 1)), &[], None).await,
                store.check_space(&[deleted(0)]).await,
                store.take_snapshot().await,
            ] {
                assert!(matches!(rejected, Err(MetadataError::Stopped { .. })));
            }
            assert_eq!(disk.counters(), before, "not even tried");
            assert_eq!(store.entries().len(), 1);
        });
    }
}

/// The kernel may still complete the cancelled write, and overwrite the next one.
#[test]
fn after_a_write_that_was_dropped_nothing_more_is_written() {
    let mut simulator = Simulator::new(12);
    let disk = simulator.disk();
    let mut store = simulator.run(open(&disk, NEVER));
    let dropped = simulator.run_steps(1, store.write(Some(vote(2, 1)), &[], None));
    assert!(dropped.is_none());
    let rejected = simulator.run(store.write(Some(vote(3, 1)), &[], None));
    assert!(matches!(rejected, Err(MetadataError::Stopped { .. })));
}
