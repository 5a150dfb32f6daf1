//! Replication to an in-sync follower, and its overhead.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Acks, Durability, IsolationLevel, OffsetQuery};
use corelog_runtime::sim::{NetworkFaults, World};
use corelog_runtime::testing::seeds;
use corelog_runtime::{now, sleep};
use futures_util::future::join_all;

use super::rig::{Node, Roles, SECOND, Shard, TWO, assert_equal, id, start, until};
use crate::partition::{LeadershipOrigin, LeaseInputs, ListOffsetsCommand, OffsetSpec};

async fn in_sync(world: &World, partitions: usize) -> (Node, Node) {
    let (leader, follower) = start(world, partitions, &[]).await;
    leader.assign(Roles::FIRST).await;
    follower.assign(Roles::FIRST).await;
    leader.produce(partitions - 1, Acks::All, 1, 10).await;
    (leader, follower)
}

#[test]
fn what_is_acknowledged_is_durable_on_the_follower() {
    for seed in seeds(3) {
        World::run(seed, async |world| {
            let (leader, follower) = in_sync(&world, 8).await;
            let producer = async |index: usize| {
                for bytes in [10, 3000, 40_000, 10, 300_000, 70_000] {
                    leader.produce(index, Acks::All, 1, bytes).await;
                    let durable = follower.shard.logs[index].end_offset_at(Durability::Sync);
                    assert_eq!(durable, leader.ends()[index]);
                }
            };
            join_all((0..8).map(producer)).await;
            assert_equal(&leader, &follower).await;
            assert_eq!(leader.shard.streams.get(), 1, "one connection carries all");
        });
    }
}

#[test]
fn an_append_costs_one_frame_each_way_and_many_share_theirs() {
    World::run(1, async |world| {
        let (leader, follower) = in_sync(&world, 16).await;
        let frames = || [&leader, &follower].map(|it| it.shard.metrics.replication_frames.get());
        sleep(Duration::from_millis(50)).await;
        let before = frames();
        leader.produce(0, Acks::All, 1, 10).await;
        assert_eq!(frames(), before.map(|count| count + 1));
        let all =
            async |it: &Shard| join_all((0..16).map(|index| it.submit(index, Acks::All, 10))).await;
        // Warm up: each partition's first append creates a segment.
        leader.run(all).await;
        let before = frames();
        assert!(leader.run(all).await.iter().all(|it| it.result.is_ok()));
        // The simulation runs the partitions' tasks and the connection's in any order.
        let spent = [0, 1].map(|end| frames()[end] - before[end]);
        assert!(spent.iter().all(|count| *count < 8), "{spent:?}");
    });
}

#[test]
fn large_batches_are_received_where_they_are_written() {
    World::run(1, async |world| {
        let (leader, follower) = in_sync(&world, 1).await;
        leader.produce(0, Acks::All, 10, 200_000).await;
        assert_eq!(follower.shard.log.stats().berths_adopted, 10);
        assert_equal(&leader, &follower).await;
    });
}

#[test]
fn a_high_watermark_travels_alone_if_nothing_else_does() {
    World::run(1, async |world| {
        let (_leader, follower) = in_sync(&world, 1).await;
        let took = until("the high watermark", || follower.high_watermark(0) == 1).await;
        assert!(took < Duration::from_millis(20), "{took:?}");
    });
}

#[test]
fn idle_partitions_cost_nothing() {
    let steps = |partitions| {
        World::run(1, async |world| {
            let _nodes = in_sync(&world, partitions).await;
            sleep(30 * SECOND).await;
            let before = world.steps();
            sleep(10 * SECOND).await;
            world.steps() - before
        })
    };
    let (few, many) = (steps(1), steps(300));
    assert!(many <= few + few / 10, "{few} steps, and {many}");
}

#[test]
fn a_follower_that_learns_of_an_epoch_first_gets_a_response_when_its_leader_does() {
    World::run(1, async |world| {
        let (first, second) = in_sync(&world, 1).await;
        first.assign(Roles::SECOND_LEADS).await;
        sleep(10 * SECOND).await;
        let began = world.now();
        second.assign(Roles::SECOND_LEADS).await;
        second.produce(0, Acks::All, 1, 10).await;
        assert!(world.now() - began < Duration::from_millis(50));
        assert_eq!(second.shard.streams.get(), 1);
    });
}

#[test]
fn a_follower_confirms_the_epoch_until_it_goes_on_to_the_next() {
    World::run(1, async |world| {
        let (leader, follower) = in_sync(&world, 2).await;
        let age = async |it: &Shard| it.partitions[0].confirmed_at(TWO).map(|at| at.elapsed());
        for _ in 0..20 {
            sleep(Duration::from_millis(130)).await;
            assert!(leader.run(age).await.unwrap() < Duration::from_millis(500));
        }
        follower.assign(Roles::SECOND_LEADS).await;
        sleep(Duration::from_millis(20)).await;
        assert_eq!(leader.run(age).await, None);
    });
}

#[test]
fn concurrent_end_offset_requests_share_one_round_trip() {
    World::run(1, async |world| {
        let (leader, follower) = in_sync(&world, 16).await;
        sleep(SECOND + Duration::from_millis(30)).await;
        let frames = || follower.shard.metrics.replication_frames.get();
        let before = frames();
        let list = async |it: &Shard| {
            let (quorum_confirmations, asked) = (Rc::default(), now());
            let ends = it.partitions.iter().enumerate().map(|(index, partition)| {
                partition.update_lease(Some(LeaseInputs {
                    quorum_confirmations: &quorum_confirmations,
                    partition_epoch: 0,
                    electable_replicas: vec![TWO],
                    origin: LeadershipOrigin::Uncontested,
                }));
                let command = ListOffsetsCommand {
                    topic_partition: id(index),
                    leader_epoch: None,
                    isolation: IsolationLevel::ReadUncommitted,
                    query: OffsetSpec::Listed(OffsetQuery::Latest),
                };
                partition.list_confirmed_offsets(command, asked)
            });
            assert!(join_all(ends).await.iter().all(|it| it.result.is_ok()));
            asked.elapsed()
        };
        for round in 1..=3 {
            let took = leader.run(list).await;
            assert!(took < Duration::from_millis(15), "{took:?}");
            assert!(frames() <= before + round + 1);
        }
    });
}

#[test]
fn records_that_the_next_leader_lacks_are_truncated() {
    World::run(1, async |world| {
        let (first, second) = in_sync(&world, 1).await;
        world.cut(&first.machine, &second.machine);
        first.produce(0, Acks::Leader, 3, 10).await;
        second.assign(Roles::SECOND_LEADS).await;
        first.assign(Roles::SECOND_LEADS).await;
        world.heal_all();
        second.produce(0, Acks::All, 1, 20).await;
        assert_equal(&second, &first).await;
        assert_eq!(first.shard.metrics.truncated_records.get(), 3);
    });
}

/// Produces 24 MB while the follower reads nothing, and returns what the leader sends meanwhile.
fn sent_to_a_paused_follower(round_trip: Duration) -> u64 {
    World::run(1, async |world| {
        world.set_weather(NetworkFaults {
            window: 1 << 40,
            ..NetworkFaults::FAIR
        });
        let (leader, follower) = start(&world, 1, &[]).await;
        world.delay(&leader.machine, &follower.machine, round_trip);
        leader.assign(Roles::FIRST).await;
        follower.assign(Roles::FIRST).await;
        leader.produce(0, Acks::All, 1, 10).await;
        follower.machine.pause();
        leader.produce(0, Acks::Leader, 48, 500_000).await;
        let sent = leader.shard.metrics.replication_sent_bytes.get();
        follower.machine.resume();
        until("all is committed", || leader.high_watermark(0) == 49).await;
        assert_eq!(
            leader.shard.log.stats().read_bytes,
            0,
            "bytes from the disk"
        );
        sent
    })
}

#[test]
fn an_in_sync_follower_that_is_out_of_credit_is_fed_from_memory() {
    assert!(sent_to_a_paused_follower(Duration::from_millis(2)) < 10 << 20);
}

#[test]
fn credit_grows_with_the_round_trip() {
    assert!(sent_to_a_paused_follower(Duration::from_millis(30)) > 20 << 20);
}
