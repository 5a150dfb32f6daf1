//! Membership changes, and requests from non-members.

use std::time::Duration;

use corelog_peer::{Endpoint, Peers};
use corelog_protocol::BrokerId;
use corelog_runtime::sim::World;
use corelog_runtime::sleep;
use corelog_runtime::testing::seeds;

use super::super::calls::{AppendEntries, Envelope, RequestVote, RpcError};
use super::cluster::{CLUSTER_ID, Cluster};
use super::remove_member;
use crate::store::{Entry, EntryId, EntryKind, RaftNodeId, Vote};

async fn set_wants_vote(cluster: &Cluster, broker: i32, wants_vote: bool) {
    let (leader, _) = cluster.leader().await;
    let set = cluster.on(leader, async move |quorum| {
        quorum
            .set_wants_vote(BrokerId::new(broker), wants_vote)
            .await
    });
    set.await.unwrap().unwrap();
}

#[test]
fn the_voters_go_from_one_to_three_and_are_never_two() {
    World::run(1, async |world| {
        let cluster = Cluster::new(&world, 3);
        cluster.start(1);
        cluster.start(2);
        cluster
            .until("a learner", async || cluster.quorum(2)?.committed())
            .await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.voters(), Some(vec![1]));
        // A sole voter re-elects itself.
        cluster.machine(1).cut_power();
        cluster.start(1);
        cluster.start(3);
        cluster.settle().await;
        let model = cluster.model.borrow();
        let mut voters = model.committed.values().flat_map(|it| &it.2.voters);
        assert!(voters.all(|voters| voters.len() != 2));
    });
}

#[test]
fn a_replaced_disk_votes_under_a_new_number_and_the_old_one_goes() {
    World::run(2, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        for (broker, number) in [(2, 4), (1, 5), (2, 6)] {
            cluster.replace_disk(broker);
            cluster.start(broker);
            cluster.settle().await;
            assert_eq!(cluster.quorum(broker).unwrap().node(), RaftNodeId(number));
            assert_eq!(cluster.quorum(3).unwrap().members().nodes.len(), 3);
        }
    });
}

#[test]
fn the_next_leader_ends_a_change_of_voters_that_was_half_done() {
    for seed in seeds(4) {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 4).await;
            let (leader, _) = cluster.leader().await;
            let quorum = cluster.quorum(leader).unwrap();
            drop(cluster.on(leader, async |it| {
                it.set_wants_vote(BrokerId::new(4), true).await
            }));
            while quorum.members().voters.len() < 2 {
                sleep(Duration::from_micros(5)).await;
            }
            cluster.machine(leader).cut_power();
            let (next, _) = cluster.leader().await;
            let voters = async || {
                let voters = cluster.quorum(next)?.members().voters;
                (voters.len() == 1).then(|| voters[0].len())
            };
            assert_eq!(cluster.until("one set of voters", voters).await, 4);
        });
    }
}

/// Otherwise the remaining two voters would include the stopped one, and there would be no leader
/// until it returns.
#[test]
fn a_voter_that_has_just_stopped_is_not_counted_on_when_another_is_removed() {
    World::run(5, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        let (leader, _) = cluster.leader().await;
        let (stopped, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.machine(stopped).kill();
        let removal = cluster.on(leader, async move |it| {
            it.set_wants_vote(BrokerId::new(other), false).await
        });
        let message = removal.await.unwrap().unwrap_err().to_string();
        assert!(message.contains("majority"), "{message}");
        cluster.create(leader, 1).await.unwrap().unwrap();
    });
}

#[test]
fn a_cluster_shrinks_to_one_node_which_then_sleeps() {
    World::run(3, async |world| {
        let cluster = Cluster::formed(&world, 3).await;
        // Remove the leader first, which forces a leader transfer.
        let (first, _) = cluster.leader().await;
        let (second, last) = (first % 3 + 1, (first + 1) % 3 + 1);
        set_wants_vote(&cluster, first, false).await;
        cluster.leader_among([second, last].into_iter()).await;
        set_wants_vote(&cluster, second, false).await;
        cluster.leader_among(last..=last).await;
        for gone in [first, second] {
            let evicted = cluster.on(last, async move |it| {
                remove_member(&it, BrokerId::new(gone)).await
            });
            evicted.await.unwrap().unwrap();
            cluster.machine(gone).kill();
        }
        cluster.create(last, 1).await.unwrap().unwrap();
        sleep(Duration::from_secs(600)).await;
        let steps = world.steps();
        sleep(Duration::from_secs(600)).await;
        assert!(world.steps() <= steps + 1);

        cluster.replace_disk(first);
        cluster.start(first);
        cluster
            .until("a learner", async || cluster.quorum(first)?.committed())
            .await;
        assert_eq!(cluster.quorum(first).unwrap().node(), RaftNodeId(4));
    });
}

#[test]
fn calls_of_non_members_and_calls_that_do_not_fit_change_nothing() {
    World::run(4, async |world| {
        let cluster = Cluster::formed(&world, 4).await;
        let before = cluster.leader().await;
        let (leader, term) = before;
        let evicted = cluster.on(leader, async |it| {
            remove_member(&it, BrokerId::new(4)).await
        });
        evicted.await.unwrap().unwrap();
        let number = |broker| cluster.quorum(broker).unwrap().node();
        let (to, member, removed) = (number(leader), number(leader % 3 + 1), number(4));
        let envelope = |cluster_id: &str, from, to| Envelope {
            cluster_id: cluster_id.to_owned(),
            from,
            to,
        };
        let vote = move |node, is_committed| Vote {
            term: term + 10,
            node,
            is_committed,
        };
        let id = move |index| EntryId {
            term: term + 10,
            leader: member,
            index,
        };
        let append = move |envelope: Envelope, entries| AppendEntries {
            is_keep_alive: false,
            is_relayed: false,
            vote: vote(envelope.from, true),
            envelope,
            after: None,
            entries,
            committed: None,
        };
        let gap = vec![Entry {
            id: id(5),
            kind: EntryKind::Blank,
        }];
        let no_voters = vec![Entry {
            id: id(0),
            kind: EntryKind::Members(Default::default()),
        }];
        let malformed = |message: &str| RpcError::Malformed(message.to_owned());
        let calls = [
            (
                envelope("other", member, to),
                vec![],
                RpcError::OtherCluster(CLUSTER_ID.to_owned()),
            ),
            (
                envelope(CLUSTER_ID, member, RaftNodeId(9)),
                vec![],
                RpcError::OtherNode(to),
            ),
            (envelope(CLUSTER_ID, removed, to), vec![], RpcError::Removed),
            (
                envelope(CLUSTER_ID, to, to),
                vec![],
                malformed("a vote that is not the caller's"),
            ),
            (
                envelope(CLUSTER_ID, member, to),
                gap,
                malformed("entries out of order"),
            ),
            (
                envelope(CLUSTER_ID, member, to),
                no_voters,
                malformed("voters that are no members"),
            ),
        ];
        let unknown = RequestVote {
            envelope: envelope(CLUSTER_ID, RaftNodeId(99), to),
            vote: vote(RaftNodeId(99), false),
            last: None,
            is_pre_vote: false,
            is_leader_transfer: false,
        };
        let peers = Peers::new(&cluster.host(4).config);
        let calling = cluster.machine(4).run(async move {
            let (leader, time_limit) = (BrokerId::new(leader), Duration::from_secs(5));
            for (envelope, entries, rejection) in calls {
                let call = append(envelope, entries);
                let response = peers
                    .call(leader, Endpoint::Metadata, &call, time_limit)
                    .await;
                assert_eq!(response.unwrap(), Err(rejection));
            }
            let response = peers
                .call(leader, Endpoint::Metadata, &unknown, time_limit)
                .await;
            assert!(!response.unwrap().unwrap().is_granted);
        });
        calling.await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.leader().await, before);
    });
}
