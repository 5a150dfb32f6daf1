//! Elections, commits and snapshots among three voters.

use std::time::Duration;

use corelog_protocol::BrokerId;
use corelog_runtime::sim::World;
use corelog_runtime::testing::seeds;
use corelog_runtime::{sleep, timeout};

use super::super::calls::CHUNK_BYTES;
use super::super::{ProposeError, Role};
use super::cluster::Cluster;

fn others(broker: i32) -> impl Iterator<Item = i32> + Clone {
    (1..=3).filter(move |other| *other != broker)
}

#[test]
fn followers_and_learners_hear_of_a_commit_long_before_the_next_heartbeat() {
    World::run(1, async |world| {
        let cluster = Cluster::formed(&world, 4).await;
        let (leader, _) = cluster.leader().await;
        for _ in 0..10 {
            cluster.create(leader, 1).await.unwrap().unwrap();
            let committed_at = world.age();
            cluster.settle().await;
            assert!(world.age() - committed_at < Duration::from_millis(60));
        }
    });
}

#[test]
fn a_dead_leader_is_replaced_soon_after_its_lease() {
    let mut gaps = Vec::new();
    for seed in seeds(9) {
        gaps.push(World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let (old, term) = cluster.leader().await;
            cluster.machine(old).cut_power();
            let cut_at = world.age();
            assert!(cluster.leader().await.1 > term);
            world.age() - cut_at
        }));
    }
    gaps.sort();
    let (median, longest) = (gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    println!("from a leader's end to the next leader: median {median:?}, longest {longest:?}");
    assert!(gaps.len() < 9 || median < Duration::from_millis(1400));
}

/// A controller that continues without a majority serves state that the others never see
/// (KAFKA-15489).
#[test]
fn a_leader_without_a_majority_commits_nothing_and_says_so() {
    World::run(2, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (old, term) = cluster.leader().await;
        let confirm = || cluster.on(old, async move |it| it.confirm(term).await);
        confirm().await.unwrap().unwrap();
        cluster.isolate(old);
        let cut_at = world.age();
        let (created, confirmed) = (cluster.create(old, 1), confirm());
        assert!(matches!(created.await, Some(Err(ProposeError::Unknown))));
        assert!(matches!(
            confirmed.await,
            Some(Err(ProposeError::NotLeader))
        ));
        assert!(world.age() - cut_at < Duration::from_millis(1500));
        assert_eq!(cluster.role(old).await, Some(Role::Follower(None)));

        let (new, _) = cluster.leader_among(others(old)).await;
        cluster.create(new, 1).await.unwrap().unwrap();
        world.heal_all();
        cluster.settle().await;
        assert_eq!(cluster.quorum(old).unwrap().image().topics().len(), 1);
        let follows = Role::Follower(Some(BrokerId::new(new)));
        assert_eq!(cluster.role(old).await, Some(follows));
    });
}

#[test]
fn a_leader_steps_down_after_a_pause() {
    World::run(3, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (old, _) = cluster.leader().await;
        cluster.machine(old).pause();
        let first_role = cluster.on(old, async |quorum| quorum.role());
        cluster.leader_among(others(old)).await;
        cluster.machine(old).resume();
        assert!(matches!(first_role.await, Some(Role::Follower(_))));
    });
}

#[test]
fn a_leader_whose_disk_hangs_lets_another_lead() {
    // While it writes the entry, or the commit.
    for is_entry_flushed in [false, true] {
        World::run(4, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let (old, _) = cluster.leader().await;
            let log = cluster.quorum(old).unwrap().node.log.clone();
            let last = log.last();
            let created = cluster.create(old, 1);
            while is_entry_flushed && log.last() == last {
                sleep(Duration::from_micros(5)).await;
            }
            cluster.machine(old).disk().stall();
            assert!(created.await.unwrap().is_err());
            let (new, _) = cluster.leader_among(others(old)).await;
            cluster.create(new, 1).await.unwrap().unwrap();
        });
    }
}

#[test]
fn a_leader_without_space_for_a_change_lets_another_lead() {
    World::run(11, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (full, _) = cluster.leader().await;
        cluster.machine(full).disk().leave_room(Some(0));
        let rejected = cluster.create(full, 1).await.unwrap();
        assert!(matches!(rejected, Err(ProposeError::NotLeader)));
        let (next, _) = cluster.leader_among(others(full)).await;
        cluster.create(next, 1).await.unwrap().unwrap();
    });
}

#[test]
fn a_voter_that_was_cut_off_comes_back_without_an_election() {
    World::run(5, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let before = cluster.leader().await;
        cluster.isolate(others(before.0).next().unwrap());
        sleep(Duration::from_secs(15)).await;
        world.heal_all();
        cluster.create(before.0, 1).await.unwrap().unwrap();
        cluster.settle().await;
        assert_eq!(cluster.leader().await, before);
    });
}

#[test]
fn a_leader_that_stops_transfers_leadership() {
    World::run(6, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (old, term) = cluster.leader().await;
        let stopped_at = world.age();
        cluster
            .on(old, async |it| it.close().await)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(cluster.leader().await.1, term + 1);
        assert!(world.age() - stopped_at < Duration::from_millis(200));
    });
}

#[test]
fn a_member_that_lacks_dropped_entries_gets_a_snapshot_in_pieces() {
    World::run(7, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (leader, _) = cluster.leader().await;
        let away = others(leader).next().unwrap();
        let reached = cluster.quorum(away).unwrap().committed();
        cluster.machine(away).kill();
        let node = cluster.quorum(leader).unwrap().node;
        while node.machine.published().encode().len() < CHUNK_BYTES {
            cluster.create(leader, 25_000).await.unwrap().unwrap();
        }
        let has_dropped = async || (node.report().purged.map(Into::into) > reached).then_some(());
        cluster.until("entries to be dropped", has_dropped).await;
        cluster.start(away);
        cluster.settle().await;
        cluster.machine(away).cut_power();
        cluster.start(away);
        cluster.settle().await;
        cluster.check_topics();
    });
}

#[test]
fn a_watch_reports_each_change_once() {
    World::run(8, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (leader, _) = cluster.leader().await;
        let mut watch = cluster.on(leader, async |it| it.watch()).await.unwrap();
        cluster.create(leader, 1).await.unwrap().unwrap();
        let watching = cluster.machine(leader).run(async move {
            timeout(Duration::ZERO, watch.changed()).await.unwrap();
            timeout(Duration::from_secs(5), watch.changed())
                .await
                .unwrap_err();
        });
        watching.await.unwrap();
    });
}
