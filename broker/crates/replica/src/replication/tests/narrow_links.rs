//! A copy shares the leader's link with the records of another partition.

use std::time::Duration;

use corelog_protocol::Acks;
use corelog_runtime::sim::{Bandwidth, World};
use corelog_runtime::{now, sleep};

use super::rig::{Node, Roles, SECOND, Shard, assert_equal, id, start, until};

const LINK_RATE: u64 = 4_000_000;
const BACKLOG_BYTES: usize = 16_000_000;
/// What the backlog takes on the whole link.
const SHORTEST: Duration = Duration::from_secs(BACKLOG_BYTES as u64 / LINK_RATE);

/// The follower follows partition 1, and lacks all of partition 0.
async fn before_the_copy(world: &World, batch_bytes: usize) -> (Node, Node) {
    let (leader, follower) = start(world, 2, &[]).await;
    leader.machine.limit_bandwidth(Some(Bandwidth {
        bytes_per_second: LINK_RATE,
        queue: SECOND / 5,
    }));
    leader.assign(Roles::WITHOUT_FOLLOWER).await;
    let batches = BACKLOG_BYTES / batch_bytes;
    leader.produce(0, Acks::All, batches, batch_bytes).await;
    let follow_one = async |it: &Shard| {
        it.assign(Roles::WITHOUT_FOLLOWER);
        it.replication.remove(id(0));
    };
    follower.run(follow_one).await;
    sleep(10 * SECOND).await;
    (leader, follower)
}

/// The median time until the follower has a record of partition 1, while `goes_on`.
async fn median(leader: &Node, follower: &Node, goes_on: impl Fn(usize) -> bool) -> Duration {
    let mut times = Vec::new();
    while goes_on(times.len()) {
        let began = now();
        leader.produce(1, Acks::All, 1, 10).await;
        until("the record", || follower.ends()[1] == leader.ends()[1]).await;
        times.push(began.elapsed());
        sleep((SECOND / 20).saturating_sub(began.elapsed())).await;
    }
    times.sort_unstable();
    times[times.len() / 2]
}

#[test]
fn a_copy_hardly_delays_producers_whatever_the_size_of_its_batches() {
    for (seed, batch_bytes) in [(1, 50_000), (2, 1_000_000)] {
        World::run(seed, async |world| {
            let (leader, follower) = before_the_copy(&world, batch_bytes).await;
            let usual = median(&leader, &follower, |count| count < 20).await;
            follower.assign(Roles::WITHOUT_FOLLOWER).await;
            let (began, is_copying) = (now(), |_| follower.ends() != leader.ends());
            let beside = median(&leader, &follower, is_copying).await;
            assert!(beside < usual + SECOND / 500, "{usual:?}, {beside:?}");
            assert!(began.elapsed() < 3 * SHORTEST, "{:?}", began.elapsed());
            assert_equal(&leader, &follower).await;
        });
    }
}

#[test]
fn without_producers_a_copy_takes_the_whole_link() {
    World::run(1, async |world| {
        let (leader, follower) = before_the_copy(&world, 1_000_000).await;
        follower.assign(Roles::WITHOUT_FOLLOWER).await;
        let took = until("the copy", || follower.ends() == leader.ends()).await;
        assert!(took < SHORTEST * 11 / 10, "{took:?}");
    });
}

/// Scenario: a burst has left 3.5 MB on the in-sync stream. A frame takes replica batches of up to
/// 1 MiB until it has as much. So the one that is being sent has less than 2 MiB, and ends within
/// 5.3 s. A further replica batch would take 2.5 s.
#[test]
fn a_record_waits_for_only_one_frame_of_another_partition() {
    for seed in 0..12 {
        World::run(seed, async |world| {
            let (leader, follower) = start(&world, 2, &[]).await;
            leader.machine.limit_bandwidth(Some(Bandwidth {
                bytes_per_second: LINK_RATE / 10,
                queue: SECOND / 20,
            }));
            leader.assign(Roles::WITHOUT_FOLLOWER).await;
            follower.assign(Roles::WITHOUT_FOLLOWER).await;
            sleep(SECOND).await;
            leader.produce(0, Acks::Leader, 70, 50_000).await;
            sleep(SECOND).await;
            let waited = median(&leader, &follower, |count| count == 0).await;
            assert!(waited < SECOND * 53 / 10, "seed {seed}: {waited:?}");
            assert_ne!(follower.ends()[0], leader.ends()[0]);
        });
    }
}
