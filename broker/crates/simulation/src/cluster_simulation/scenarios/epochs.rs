//! Scenarios with log divergence and truncation.

use std::rc::Rc;

use corelog_protocol::Acks;

use super::super::clients::client::Target;
use super::super::clients::producer::{Batch, deliver, new_producer, send};
use super::super::cluster::Cluster;
use super::fixture::{Fixture, within};

/// KIP-101. A follower restarts with an old high watermark, and its leader dies before it has copied anything.
pub(super) async fn two_restarts_in_a_row(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.write(3).await;
    fixture.kill(second);
    fixture.delay(leader, second, 100);
    fixture.start(second).await;
    fixture.try_write(leader, Acks::All).await;
    fixture.kill(leader);
    fixture.start(leader).await;
    fixture.write(1).await;
}

/// KAFKA-6361. Two successive leaders write unreplicated records at the same offsets, and then the
/// first leads again. It has the longer log, and has never seen the second's epoch. Unless the
/// second truncates, it can never append the first's records, whose epoch is older.
pub(super) async fn three_leaders_in_three_epochs(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.until_in_sync(&[first, second]).await;
    // Avoid crashes, which would trigger a log comparison that the second would lose.
    cluster.isolate(second);
    fixture.write_acks_one(first, 4).await;
    fixture.until_in_sync(&[first]).await;
    cluster.isolate(first);
    fixture.reconnect_to_quorum(second);
    fixture.until_deposed(first).await;
    fixture.write_acks_one(second, 1).await;
    cluster.isolate(second);
    fixture.reconnect_to_quorum(first);
    fixture.until_deposed(second).await;
    fixture.heal();
    fixture.write(1).await;
}

/// KAFKA-13141. A follower is ahead of the new leader, which then writes different records at those
/// offsets. The follower's log end offset must not count as acknowledging them.
pub(super) async fn a_diverged_follower_acknowledges_nothing(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    cluster.cut(leader, [second]);
    fixture.write_acks_one(leader, 5).await;
    fixture.delay(third, second, 50);
    fixture.kill(leader);
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
}

/// redpanda#3039 and #3003. A batch is retried at a leader that has replicated it, at one that
/// holds it uncommitted, and at one that has truncated it.
pub(super) async fn retries_across_a_failover(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, third] = fixture.replicas_leader_first();
    let mut sequences = new_producer(&mut fixture.client).await;
    let partition_id = fixture.partition_id;
    let repeat = async |fixture: &mut Fixture, batch: &Batch| {
        let sent = deliver(&mut fixture.client, batch);
        within(cluster, "the response to a retry", sent).await;
    };
    let copied = Batch::new(&fixture.client, partition_id, Some(&mut sequences), None);
    repeat(&mut fixture, &copied).await;
    fixture.kill(first);
    fixture.until_deposed(first).await;
    repeat(&mut fixture, &copied).await;
    fixture.start(first).await;
    fixture.until_in_sync(&[first, second, third]).await;

    let [leader, next, last] = fixture.replicas_leader_first();
    cluster.isolate(leader);
    let cut = Batch::new(&fixture.client, partition_id, Some(&mut sequences), None);
    send(
        &mut fixture.client,
        2,
        Target::Node(leader),
        &cut,
        Acks::All,
    )
    .await;
    fixture.until_deposed(leader).await;
    fixture.write(2).await;
    fixture.heal();
    fixture.until_in_sync(&[leader, next, last]).await;
    fixture.kill(next);
    fixture.until_deposed(next).await;
    repeat(&mut fixture, &cut).await;
}
