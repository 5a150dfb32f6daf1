//! A voter's disk is rolled back to an earlier state.

use std::time::Duration;

use corelog_runtime::sim::World;
use corelog_runtime::sleep;
use corelog_runtime::testing::seeds;

use super::super::liveness::LEASE;
use super::cluster::{Cluster, RESTART_TIMEOUT};
use crate::canary::Canary;

/// Long enough for elections, but shorter than the restart timeout.
const A_WHILE: Duration = Duration::from_millis(2_500);

/// The leader first.
async fn cast(cluster: &Cluster) -> [i32; 3] {
    let (leader, _) = cluster.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

/// Whether the voter follows a leader, or votes in a later term, within [`A_WHILE`]. Returns before
/// an entry can take the place of a committed one, at which the model would panic.
async fn takes_part(cluster: &Cluster, voter: i32, term: u64) -> bool {
    let began = cluster.world.age();
    while cluster.world.age() - began < A_WHILE {
        let node = cluster.quorum(voter).map(|it| it.node);
        if node.is_some_and(|it| it.log.timer().has_had_contact() || it.log.vote().term > term) {
            return true;
        }
        sleep(Duration::from_micros(200)).await;
    }
    false
}

/// `is_sound` holds for every seed, and fails for one once a voter trusts its disk.
fn holds_unless_the_disk_is_trusted(is_sound: impl Fn(u64) -> bool) {
    for seed in seeds(2) {
        assert!(is_sound(seed), "seed {seed}");
    }
    let is_caught = Canary::RestartedVoterTrusted.planted(|| (0..10).any(|seed| !is_sound(seed)));
    assert!(is_caught);
}

#[test]
fn a_follower_is_sent_again_what_it_had_acknowledged() {
    // The second time the leader has dropped those entries.
    for topics in [2, 30] {
        World::run(1, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let [leader, restored, _] = cast(&cluster).await;
            let restore = cluster.back_up(restored).await;
            let before = cluster.leader().await;
            for _ in 0..topics {
                cluster.create(leader, 1).await.unwrap().unwrap();
            }
            cluster.settle().await;
            restore();
            let started = world.age();
            cluster.start(restored);
            cluster.settle().await;
            assert!(world.age() - started < Duration::from_secs(1));
            assert_eq!(cluster.leader().await, before);
            assert_eq!(cluster.model.borrow().loss, None);
            cluster.check_topics();
        });
    }
}

/// Two voters commit an entry while the third is down. All die, one of the two loses the entry, and
/// starts with the third.
#[test]
fn voters_that_lack_a_committed_entry_wait_for_the_one_that_has_it() {
    holds_unless_the_disk_is_trusted(|seed| {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let [leader, restored, behind] = cast(&cluster).await;
            let restore = cluster.back_up(restored).await;
            let (_, term) = cluster.leader().await;
            cluster.machine(behind).kill();
            cluster.create(leader, 1).await.unwrap().unwrap();
            cluster.machine(leader).kill();
            restore();
            cluster.start(restored);
            // Time in which no majority runs does not count.
            sleep(RESTART_TIMEOUT).await;
            cluster.start(behind);
            if takes_part(&cluster, restored, term).await {
                return false;
            }
            cluster.start(leader);
            cluster.settle().await;
            cluster.check_topics();
            true
        })
    });
}

/// A healthy voter restarts and learns of an uncommitted entry, which the leader's disk then loses
/// along with committed ones. Only that voter can lead now, and must do so before the other two
/// stop waiting for it.
#[test]
fn a_voter_does_not_wait_for_an_entry_that_its_only_holder_has_lost() {
    for seed in seeds(2) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let [leader, sound, behind] = cast(&cluster).await;
            let node = cluster.quorum(leader).unwrap().node();
            let backup = cluster
                .machine(leader)
                .disk()
                .copy_folder("".as_ref())
                .unwrap();
            cluster.machine(behind).kill();
            cluster.create(leader, 1).await.unwrap().unwrap();
            cluster.machine(sound).kill();
            cluster.create(leader, 1).await.unwrap().unwrap_err();
            let lost = cluster.quorum(leader).unwrap().last_index();
            cluster.machine(leader).kill();
            cluster.start_all();
            let has_heard = async || {
                cluster
                    .quorum(sound)
                    .filter(|it| it.last_index() == lost)
                    .map(drop)
            };
            cluster.until("the answers", has_heard).await;

            cluster.machine(leader).kill();
            cluster.machine(leader).disk().restore(&backup).unwrap();
            cluster.model.borrow_mut().promised.remove(&node);
            cluster.start(leader);
            let may_lead = async || {
                cluster
                    .quorum(sound)
                    .filter(|it| it.node.restart.forgotten_index() == 0)
                    .map(drop)
            };
            let started = world.age();
            cluster.until("the end of the wait", may_lead).await;
            assert!(world.age() - started < RESTART_TIMEOUT / 2, "seed {seed}");
            cluster.leader().await;
            cluster.settle().await;
            cluster.check_topics();
        });
    }
}

/// The only voter that still has a committed entry stays away until the others have elected without
/// it.
#[test]
fn a_voter_whose_committed_entries_the_quorum_has_lost_stops_and_names_the_remedy() {
    World::run(3, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let [leader, restored, behind] = cast(&cluster).await;
        let restore = cluster.back_up(restored).await;
        cluster.machine(behind).kill();
        cluster.create(leader, 1).await.unwrap().unwrap();
        sleep(Duration::from_millis(100)).await;
        let committed = cluster.quorum(leader).unwrap().committed();
        cluster.machine(leader).kill();
        restore();
        cluster.model.borrow_mut().committed.clear();
        cluster.start(restored);
        cluster.start(behind);
        let (next, _) = cluster.leader().await;
        cluster.create(next, 2).await.unwrap().unwrap();

        cluster.start(leader);
        let loss = async || cluster.model.borrow().loss.clone();
        let loss = cluster.until("the refusal", loss).await;
        assert!(loss.contains("corelog cluster recover --join"), "{loss}");
        assert!(
            cluster
                .quorum(leader)
                .is_none_or(|it| it.committed() == committed)
        );
    });
}

/// A leader is partitioned and deposed. A voter of its successor forgets that election, and can
/// reach only the old leader.
#[test]
fn a_voter_that_has_forgotten_an_election_does_not_follow_the_deposed_leader() {
    holds_unless_the_disk_is_trusted(|seed| {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let [deposed, restored, other] = cast(&cluster).await;
            let restore = cluster.back_up(restored).await;
            let (_, term) = cluster.leader().await;
            cluster.isolate(deposed);
            let (next, _) = cluster.leader_among([restored, other].into_iter()).await;
            cluster.create(next, 1).await.unwrap().unwrap();
            cluster.machine(other).kill();
            restore();
            world.heal_all();
            cluster.start(restored);
            if takes_part(&cluster, restored, term).await {
                return false;
            }
            cluster.start(other);
            cluster.settle().await;
            cluster.check_topics();
            true
        })
    });
}

#[test]
fn all_voters_elect_at_once_after_a_start_and_two_of_three_after_the_timeout() {
    // A request to the absent voter takes a lease. One precedes the timeout, and one may outlast it.
    let with_absent_voter = RESTART_TIMEOUT..RESTART_TIMEOUT + 2 * LEASE + A_WHILE / 2;
    let cases = [(3, Duration::ZERO..A_WHILE), (2, with_absent_voter)];
    for seed in seeds(5) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            for (running, expected) in &cases {
                cluster
                    .brokers()
                    .for_each(|it| cluster.machine(it).cut_power());
                let started = world.age();
                (1..=*running).for_each(|broker| cluster.start(broker));
                cluster.leader().await;
                let took = world.age() - started;
                assert!(expected.contains(&took), "{running}: {took:?}");
            }
        });
    }
}
