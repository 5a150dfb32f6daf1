//! Recovery from a lost quorum.

use corelog_metadata::RECOVERY_EPOCH_GAP;
use corelog_protocol::ProducerId;

use super::super::recovery::RECOVERY_GAP;
use super::*;

/// Broker 1 as one of three voters: topic 0 is known to be committed, topic 1 is not.
fn survivor(seed: u64) -> (Simulator, SimulatedDisk) {
    let mut simulator = Simulator::new(seed);
    let disk = simulator.disk();
    simulator.run(async {
        let next = ProducerId::new(1000);
        let allocated = MetadataRecord::ProducerIdsAllocated { next };
        let log = [
            voters(id(1, 1, 2), &[&[1, 2, 3]]),
            records(id(2, 3, 3), 1, &[created(0, 2), allocated]),
            records(id(2, 3, 4), 3, &[created(1, 1)]),
        ];
        let mut store = open(&disk, NEVER).await;
        let written = store.write(Some(vote(7, 2)), &log, Some(id(2, 3, 3)));
        written.await.unwrap();
    });
    simulator.crash();
    (simulator, disk)
}

async fn copy(broker: u8, disk: &SimulatedDisk) -> OfflineStore {
    OfflineStore::read(&storage(disk), member(broker))
        .await
        .unwrap()
}

async fn force_single_voter(disk: &SimulatedDisk) {
    copy(1, disk)
        .await
        .force_single_voter(&storage(disk))
        .await
        .unwrap();
}

async fn leave(broker: u8, disk: &SimulatedDisk) {
    copy(broker, disk)
        .await
        .leave(&storage(disk))
        .await
        .unwrap();
}

async fn waiting(broker: u8, disk: &SimulatedDisk) -> EmptyStore {
    match open_as(broker, disk, NEVER).await.unwrap() {
        Opened::Empty(empty) => *empty,
        Opened::Store(_) => panic!("it is still a member"),
    }
}

#[test]
fn looking_at_a_copy_changes_nothing() {
    let (mut simulator, disk) = survivor(1);
    let before = disk.counters();
    let copy = simulator.run(copy(1, &disk));
    assert_eq!(copy.committed().id, Some(id(2, 3, 3)));
    assert_eq!(copy.last().id, Some(id(2, 3, 4)));
    let after = disk.counters();
    assert_eq!((after.writes, after.syncs), (before.writes, before.syncs));
}

#[test]
fn a_recovered_copy_leads_alone_beyond_all_that_was_given_out() {
    let (mut simulator, disk) = survivor(2);
    simulator.run(force_single_voter(&disk));
    simulator.crash();
    let mut store = simulator.run(open(&disk, NEVER));
    let (gap, image) = (u64::from(RECOVERY_GAP), store.image());
    assert_eq!(store.state().id, Some(id(7 + gap, 4 + gap, 4 + gap)));
    assert_eq!(
        store.state().members,
        Members::alone(RaftNodeId(4 + gap), member(1))
    );
    assert_eq!((store.cluster_id(), topic_count(&image)), (CLUSTER, 2));
    assert_eq!(image.offset, 3 + i64::from(RECOVERY_GAP));
    assert!(image.next_producer_id.get() >= 1000 + i64::from(RECOVERY_GAP));
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        assert_eq!(partition.leader_epoch.get(), RECOVERY_EPOCH_GAP);
    }
    simulator.run(append(&mut store, &[created(2, 1)])).unwrap();
    simulator.crash();
    assert_eq!(topic_count(&simulator.run(open(&disk, NEVER)).image()), 3);
}

#[test]
fn a_recovery_that_is_cut_short_leaves_the_old_member_or_the_new_one() {
    for steps in 1.. {
        let (mut simulator, disk) = survivor(steps);
        let is_done = simulator
            .run_steps(steps, force_single_voter(&disk))
            .is_some();
        simulator.crash();
        let store = simulator.run(open(&disk, NEVER));
        let is_alone = store.state().members.nodes.len() == 1;
        let expected = if is_alone { (2, 0) } else { (1, 3) };
        assert_eq!(
            (topic_count(&store.image()), store.entries().len()),
            expected
        );
        if is_done {
            assert!(is_alone);
            break;
        }
    }
}

#[test]
fn a_copy_that_left_knows_its_topics_until_it_is_sent_the_recovered_ones() {
    let (mut simulator, disk) = survivor(3);
    simulator.run(force_single_voter(&disk));
    let recovered = simulator.run(open(&disk, NEVER)).state().clone();

    // Broker 2 has lost its metadata, and is given another node's.
    let (mut simulator, disk) = survivor(4);
    simulator.run(async {
        leave(2, &disk).await;
        let empty = waiting(2, &disk).await;
        assert_eq!(empty.former_cluster(), Some(CLUSTER));
        assert_ne!(empty.directory(), member(2).directory);
        assert_eq!(empty.directory(), waiting(2, &disk).await.directory());
        let node = recovered.members.next_number;
        for rejected in [
            empty.found(CLUSTER, 1).await,
            waiting(2, &disk).await.join("other", node).await,
        ] {
            assert!(matches!(rejected, Err(MetadataError::MustJoin { .. })));
        }
        waiting(2, &disk).await.join(CLUSTER, node).await.unwrap();
    });
    simulator.crash();
    let mut store = simulator.run(open_second(&disk));
    assert_eq!(store.node(), recovered.members.next_number);
    assert_eq!((store.vote(), store.state().id), (None, None));
    assert_eq!(topic_count(&store.image()), 1);
    let installed = simulator.run(store.install_snapshot(&recovered.encode()));
    assert_eq!(installed.unwrap(), recovered);
}

#[test]
fn a_later_recovery_of_the_same_copy_gives_out_other_producer_ids() {
    let [first, later] = [2, 3].map(|seed| {
        let (mut simulator, disk) = survivor(seed);
        simulator.run(async {
            force_single_voter(&disk).await;
            open(&disk, NEVER).await.image().next_producer_id.get()
        })
    });
    assert!(later.abs_diff(first) > 1_000_000, "{first}, {later}");
}
