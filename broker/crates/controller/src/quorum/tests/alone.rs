//! A single-node quorum: its overhead, and its behaviour under disk faults.

use std::time::Duration;

use corelog_runtime::sim::{Fault, Operation, World};
use corelog_runtime::{sleep, timeout};

use super::super::{ProposeError, Role};
use super::cluster::{Cluster, topic};
use crate::store::MetadataError;

async fn alone(world: &World) -> (Cluster, u64) {
    let cluster = Cluster::new(world, 1);
    cluster.start(1);
    let (_, term) = cluster.leader().await;
    (cluster, term)
}

#[test]
fn a_proposal_costs_one_fsync_and_a_restart_one_election() {
    World::run(1, async |world| {
        let (cluster, term) = alone(&world).await;
        let disk = cluster.machine(1).disk();
        let before = disk.counters();
        cluster.create(1, 3).await.unwrap().unwrap();
        let after = disk.counters();
        assert_eq!(
            (after.writes, after.syncs),
            (before.writes + 1, before.syncs + 1)
        );

        cluster.machine(1).cut_power();
        cluster.start(1);
        assert_eq!(cluster.leader().await, (1, term + 1));
        // The vote, its commit, and the new leader's blank entry.
        assert_eq!(disk.counters().writes, after.writes + 3);
        cluster.create(1, 3).await.unwrap().unwrap();
        cluster.check_topics();
    });
}

#[test]
fn nothing_wakes_up_while_it_is_idle() {
    World::run(2, async |world| {
        let (cluster, _) = alone(&world).await;
        cluster.create(1, 1).await.unwrap().unwrap();
        sleep(Duration::from_secs(1)).await;
        let steps = world.steps();
        sleep(Duration::from_secs(3600)).await;
        // The test itself takes one step.
        assert!(world.steps() <= steps + 1);
    });
}

#[test]
fn old_entries_leave_its_memory_and_its_log() {
    World::run(3, async |world| {
        let (cluster, _) = alone(&world).await;
        for _ in 0..100 {
            cluster.create(1, 1).await.unwrap().unwrap();
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(
            cluster
                .quorum(1)
                .unwrap()
                .node
                .log
                .purgeable_index(40 << 10),
            None
        );
        let files = cluster.machine(1).disk().files();
        assert!(
            files.iter().all(|(_, length)| *length < 200 << 10),
            "{files:?}"
        );
        cluster.machine(1).cut_power();
        cluster.start(1);
        cluster.leader().await;
        cluster.check_topics();
    });
}

#[test]
fn what_was_decided_on_another_state_or_does_not_apply_stays_out_of_the_log() {
    World::run(4, async |world| {
        let (cluster, term) = alone(&world).await;
        cluster.create(1, 1).await.unwrap().unwrap();
        let rejected = cluster.on(1, async move |quorum| {
            let (offset, last) = (quorum.image().offset, quorum.node.log.last());
            for (term, offset) in [(term + 1, offset), (term, offset - 1)] {
                let stale = quorum.propose(term, offset, &[topic(7, 1)]).await;
                assert!(matches!(stale, Err(ProposeError::NotLeader)));
            }
            let twice = quorum
                .propose(term, offset, &[topic(7, 1), topic(7, 1)])
                .await;
            assert!(matches!(
                twice,
                Err(ProposeError::Storage(MetadataError::Apply(_)))
            ));
            assert_eq!(quorum.node.log.last(), last);
        });
        rejected.await.unwrap();
    });
}

/// The first proposal is cancelled during its write. The second creates the same topic from the
/// same image. With both in the log, every later startup would fail.
#[test]
fn nothing_is_appended_on_top_of_a_proposal_that_was_given_up() {
    World::run(5, async |world| {
        let (cluster, term) = alone(&world).await;
        let disk = cluster.machine(1).disk();
        cluster.create(1, 1).await.unwrap().unwrap();
        let proposing = cluster.on(1, async move |quorum| {
            let (offset, records) = (quorum.image().offset, [topic(7, 1)]);
            disk.stall();
            let first = quorum.propose(term, offset, &records);
            timeout(Duration::from_secs(10), first).await.unwrap_err();
            disk.resume();
            let second = quorum.propose(term, offset, &records).await;
            assert!(matches!(second, Err(ProposeError::NotLeader)));
            assert_eq!(quorum.image().offset, offset + 1);
        });
        proposing.await.unwrap();
    });
}

#[test]
fn a_full_disk_rejects_or_delays_a_change_and_stops_nothing() {
    World::run(6, async |world| {
        let (cluster, term) = alone(&world).await;
        let disk = cluster.machine(1).disk();
        disk.leave_room(Some(0));
        let rejected = cluster.create(1, 1).await.unwrap();
        assert!(matches!(rejected, Err(ProposeError::Storage(error)) if error.is_full()));
        disk.leave_room(None);

        // As on a file system without preallocation.
        disk.set_fault_hook(|operation, _| {
            (operation == Operation::Write).then_some(Fault::NoSpace)
        });
        assert!(matches!(
            cluster.create(1, 1).await,
            Some(Err(ProposeError::Unknown))
        ));
        let rejected = cluster.create(1, 1).await.unwrap();
        assert!(matches!(rejected, Err(ProposeError::Storage(error)) if error.is_full()));
        disk.clear_faults();
        cluster
            .until("room", async || cluster.create(1, 1).await?.ok())
            .await;
        assert_eq!(cluster.quorum(1).unwrap().image().topics().len(), 2);
        assert_eq!(cluster.role(1).await, Some(Role::Leader { term }));
    });
}

#[test]
fn a_failed_fsync_is_final_and_shows_nothing() {
    World::run(7, async |world| {
        let (cluster, term) = alone(&world).await;
        let disk = cluster.machine(1).disk();
        disk.set_fault_hook(|operation, _| {
            (operation == Operation::SyncData).then_some(Fault::Device)
        });
        let ended = cluster.on(1, async move |quorum| {
            for _ in 0..2 {
                let failed = quorum
                    .propose(term, quorum.image().offset, &[topic(0, 1)])
                    .await;
                assert!(matches!(
                    failed,
                    Err(ProposeError::Storage(MetadataError::Stopped { .. }))
                ));
                disk.clear_faults();
            }
            assert!(
                quorum
                    .failed()
                    .await
                    .to_string()
                    .contains("Input/output error")
            );
            assert_eq!(quorum.image().topics().len(), 0);
            quorum.close().await.unwrap();
        });
        ended.await.unwrap();
    });
}
