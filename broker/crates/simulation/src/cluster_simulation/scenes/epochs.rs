//! Scenarios with log divergence and truncation.

use std::rc::Rc;

use corelog_protocol::Acks;

use super::super::clients::client::{FOR_EVER, Target};
use super::super::clients::producer::{Batch, new_producer, send};
use super::super::cluster::Cluster;
use super::stage::{Stage, within};

/// KIP-101. A follower restarts with an old high watermark, and its leader dies before it has copied anything.
pub(super) async fn two_restarts_in_a_row(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.kill(third);
    stage.write(3).await;
    stage.kill(second);
    stage.delay(leader, second, 100);
    stage.start(second).await;
    stage.try_write(leader, Acks::All).await;
    stage.kill(leader);
    stage.start(leader).await;
    stage.write(1).await;
}

/// KAFKA-6361. Two successive leaders write unreplicated records at the same offsets, and then the
/// first leads again. It has the longer log, and has never seen the second's epoch. Unless the
/// second truncates, it can never append the first's records, whose epoch is older.
pub(super) async fn three_leaders_in_three_epochs(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [first, second, third] = stage.cast();
    stage.kill(third);
    stage.until_in_sync(&[first, second]).await;
    // Avoid crashes, which would trigger a log comparison that the second would lose.
    stage.isolate(second);
    stage.write_alone(first, 4).await;
    stage.until_in_sync(&[first]).await;
    stage.isolate(first);
    stage.reconnect_to_quorum(second);
    stage.until_deposed(first).await;
    stage.write_alone(second, 1).await;
    stage.isolate(second);
    stage.reconnect_to_quorum(first);
    stage.until_deposed(second).await;
    stage.heal();
    stage.write(1).await;
}

/// KAFKA-13141. A follower is ahead of the new leader, which then writes different records at those
/// offsets. The follower's log end offset must not count as acknowledging them.
pub(super) async fn a_diverged_follower_acknowledges_nothing(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [leader, second, third] = stage.cast();
    stage.cut(leader, [second]);
    stage.write_alone(leader, 5).await;
    stage.delay(third, second, 50);
    stage.kill(leader);
    stage.until_deposed(leader).await;
    stage.write(1).await;
}

/// redpanda#3039 and #3003. A batch is retried at a leader that has replicated it, at one that
/// holds it uncommitted, and at one that has truncated it.
pub(super) async fn retries_across_a_failover(cluster: &Rc<Cluster>) {
    let mut stage = Stage::set(cluster, "sync").await;
    let [first, second, third] = stage.cast();
    let mut sequences = new_producer(&mut stage.client).await;
    let place = stage.place;
    let repeat = async |stage: &mut Stage, batch: &Batch| {
        let sent = send(
            &mut stage.client,
            FOR_EVER,
            Target::Leader(place),
            batch,
            Acks::All,
        );
        within(cluster, "the answer to a retry", sent).await;
    };
    let copied = Batch::new(&stage.client, place, Some(&mut sequences), None);
    repeat(&mut stage, &copied).await;
    stage.kill(first);
    stage.until_deposed(first).await;
    repeat(&mut stage, &copied).await;
    stage.start(first).await;
    stage.until_in_sync(&[first, second, third]).await;

    let [leader, next, last] = stage.cast();
    stage.isolate(leader);
    let cut = Batch::new(&stage.client, place, Some(&mut sequences), None);
    send(&mut stage.client, 2, Target::Node(leader), &cut, Acks::All).await;
    stage.until_deposed(leader).await;
    stage.write(2).await;
    stage.heal();
    stage.until_in_sync(&[leader, next, last]).await;
    stage.kill(next);
    stage.until_deposed(next).await;
    repeat(&mut stage, &cut).await;
}
