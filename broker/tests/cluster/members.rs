//! A cluster grows from one broker, changes its voters, and replaces a disk.

use corelog_client::{AdminError, BrokerId, Drain};

use super::users::{ALL as THREE, Operator, Traffic};
use crate::harness::{Cluster, copy_folder, eventually};

const FOUR: [i32; 4] = [1, 2, 3, 4];

#[tokio::test(flavor = "multi_thread")]
async fn two_brokers_join_one_that_has_data_and_a_fourth_takes_a_vote_over() {
    let mut cluster = Cluster::plan(&[], "");
    cluster.run(&[1]);
    let operator = Operator::of(&cluster).await;
    let alone = operator.sees(&[1], &[1]).await;
    let mut old = Traffic::begin(&cluster, "old", 2).await;
    assert_fails_with(
        operator.0.remove_voter(BrokerId::new(1)).await,
        "the only voter",
    );

    // It runs on, with the configuration of a single broker.
    cluster.list(&THREE);
    cluster.run(&[2]);
    operator.sees(&[1, 2], &[1]).await;
    cluster.run(&[3]);
    assert_eq!(
        operator.sees(&THREE, &THREE).await.cluster_id,
        alone.cluster_id
    );
    old.flows_without(&[]).await;
    let mut new = Traffic::begin(&cluster, "new", 6).await;
    assert!(
        THREE.iter().all(|id| new.homes.contains(id)),
        "{:?}",
        new.homes
    );

    assert_fails_with(operator.0.add_voter(BrokerId::new(4)).await, "no member");
    cluster.list(&FOUR);
    cluster.run(&[4]);
    operator.sees(&FOUR, &THREE).await;
    let add = async || operator.0.add_voter(BrokerId::new(4)).await.is_ok();
    eventually("the fourth has caught up and votes", add).await;
    let leaving = operator.controller().await;
    operator
        .0
        .remove_voter(BrokerId::new(leaving))
        .await
        .unwrap();
    let voters: Vec<i32> = FOUR.into_iter().filter(|id| *id != leaving).collect();
    operator.sees(&FOUR, &voters).await;

    // Of the old voters one is left: only the new ones have a majority.
    cluster.kill(leaving);
    cluster.kill(voters[0]);
    operator.sees(&voters[1..], &voters).await;
    operator.create("decided-by-the-new-voters", 2).await;
    cluster.run(&[leaving, voters[0]]);
    operator.sees(&FOUR, &voters).await;
    old.flows_without(&[]).await;
    new.flows_without(&[]).await;
    old.is_whole_without(&cluster, &[]).await;
}

/// Scenario: after a disk replacement, a broker returns with its id and an empty directory. If it
/// led its old partitions, they would restart at offset 0 and silently lose records.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_disk_takes_a_broker_s_place_only_when_its_partitions_are_given_up() {
    let mut cluster = Cluster::plan(&THREE, "");
    cluster.run(&[3, 2, 1]);
    let operator = Operator::of(&cluster).await;
    operator.sees(&THREE, &THREE).await;
    let homes = Traffic::begin(&cluster, "orders", 6).await.homes;
    let third = BrokerId::new(3);
    assert_fails_with(operator.0.abandon_broker(third).await, "is running");

    cluster.kill(3);
    cluster.wipe(3);
    operator.sees(&[1, 2], &THREE).await;
    cluster.spawn(3, &[]);
    let rejected = cluster.startup_failure_of(3);
    let remedy = "`corelog broker remove 3 --abandon-partitions`";
    assert!(rejected.errors.contains(remedy), "{rejected:?}");
    assert_fails_with(operator.0.remove_broker(third).await, remedy);

    assert_eq!(operator.0.abandon_broker(third).await.unwrap(), 2);
    eventually(
        "its partitions begin anew, and the others are as they were",
        async || {
            let partitions = operator.describes("orders").await.into_iter();
            let ends = partitions.map(|(leader, end)| leader.map(|_| end));
            ends.eq(homes
                .iter()
                .map(|&home| Some(if home == 3 { 0 } else { 20 })))
        },
    )
    .await;

    cluster.run(&[3]);
    eventually(
        "the new disk has taken the place of the old one",
        async || {
            let members = operator.sees(&THREE, &THREE).await.members;
            members.len() == 3 && members[2].holds == members[0].holds
        },
    )
    .await;
    // The replaced broker must be voting: the other survivor alone is no majority.
    cluster.kill(1);
    operator.sees(&[2, 3], &THREE).await;
    let later = Traffic::begin(&cluster, "later", 4).await;
    assert!(later.homes.contains(&3), "{:?}", later.homes);
}

/// Scenario: a cluster shrinks, keeps the removed broker's volume, and grows again.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_broker_joins_again_on_its_directory_only_if_it_was_drained_of_replicas() {
    let mut cluster = Cluster::plan(&[1, 2], "");
    cluster.run(&[1, 2]);
    let operator = Operator::of(&cluster).await;
    operator.sees(&[1, 2], &[1]).await;
    let (admin, second) = (&operator.0, BrokerId::new(2));
    let old = Traffic::begin(&cluster, "old", 2).await;
    let index = old.homes.iter().position(|it| *it == 2).unwrap();
    let replica = cluster.data_dir(2).join(format!("data/old-{index}"));
    eventually("it has a replica", async || replica.exists()).await;

    admin.drain_broker(second, Drain::Replicas).await.unwrap();
    eventually("its replica has moved", async || !replica.exists()).await;
    cluster.stop(2);
    let remove = async || admin.remove_broker(second).await.is_ok();
    eventually("it is removed", remove).await;
    let (directory, emptied) = (cluster.data_dir(2), cluster.root_dir().join("emptied"));
    copy_folder(&directory, &emptied);
    cluster.run(&[2]);
    operator.sees(&[1, 2], &[1]).await;
    let new = Traffic::begin(&cluster, "new", 2).await;
    assert!(new.homes.contains(&2), "{:?}", new.homes);

    admin.drain_broker(second, Drain::Leaders).await.unwrap();
    cluster.stop(2);
    let abandon = async || admin.abandon_broker(second).await.is_ok();
    eventually("it is removed with its replica", abandon).await;
    assert_eq!(operator.status().await.members.len(), 1);
    assert_is_no_member(&mut cluster, 2);

    // The emptied directory must not displace another one that has taken its id.
    cluster.wipe(2);
    cluster.run(&[2]);
    cluster.stop(2);
    cluster.wipe(2);
    std::fs::rename(emptied, directory).unwrap();
    assert_is_no_member(&mut cluster, 2);
}

#[track_caller]
fn assert_is_no_member(cluster: &mut Cluster, id: i32) {
    cluster.spawn(id, &[]);
    let rejected = cluster.startup_failure_of(id);
    assert!(rejected.errors.contains("recover --join"), "{rejected:?}");
}

#[track_caller]
fn assert_fails_with<T: std::fmt::Debug>(outcome: Result<T, AdminError>, words: &str) {
    let rejection = outcome.unwrap_err().to_string();
    assert!(rejection.contains(words), "{rejection}");
}
