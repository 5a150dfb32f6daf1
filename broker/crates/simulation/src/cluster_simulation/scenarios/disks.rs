//! Scenarios with empty, corrupted or stalled disks, and lost write caches.

use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Acks;
use corelog_protocol::record::split_batches;
use futures_util::future::join_all;

use super::super::clients::client::{Client, Target};
use super::super::clients::operator::give_up;
use super::super::clients::producer::{Batch, send};
use super::super::clients::reader::list_end;
use super::super::cluster::Cluster;
use super::super::disk_corruption::{BadDisk, CorruptionScope};
use super::super::faults::replace_the_disk;
use super::super::plan::id_of;
use super::fixture::{Fixture, within};

/// KIP-903. An ELR member returns with an empty disk while no other replica can lead.
pub(super) async fn an_empty_disk_under_an_old_name(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.write(2).await;
    replace_the_disk(cluster, second);
    fixture.until_in_sync(&[leader]).await;
    fixture.kill(leader);
    fixture.start(second).await;
    fixture.try_write(second, Acks::Leader).await;
}

/// A node joins the quorum with a new disk, and is down when its old broker registration is
/// removed.
pub(super) async fn a_new_disk_is_down_at_the_removal(cluster: &Rc<Cluster>) {
    let fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    replace_the_disk(cluster, third);
    fixture.until_in_sync(&[leader, second]).await;
    cluster.start(third);
    within(cluster, "the new disk to join", async {
        while cluster.next_state_change().await != third {}
    })
    .await;
    fixture.kill(third);
    within(cluster, "the removal", give_up(Rc::clone(cluster), third)).await;
    fixture.start(third).await;
}

/// nats-server#7567. A record is in the leader's log and only in a follower's memory. That follower
/// loses power, and the other two brokers are paused in turn.
pub(super) async fn one_power_cut_and_two_pauses(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.pause(third);
    fixture.write(1).await;
    // A follower reports when an fsync completes, so more records must arrive during that fsync.
    let partition_id = fixture.partition_id;
    let writers = (0..3).map(|_| async move {
        let mut client = Client::new(cluster);
        for _ in 0..8 {
            let batch = Batch::new(&client, partition_id, None, None);
            send(&mut client, 1, Target::Node(leader), &batch, Acks::Leader).await;
        }
    });
    join_all(writers).await;
    cluster.machine(second).disk().stall();
    fixture.try_write(leader, Acks::All).await;
    fixture.cut_power(second);
    cluster.machine(second).disk().resume();
    fixture.pause(leader);
    fixture.resume(third);
    fixture.start(second).await;
    // The comparison of logs may wait for the leader.
    fixture
        .until("the leader to be fenced", |it| {
            it.leader != Some(id_of(leader))
        })
        .await;
    fixture.resume(leader);
    fixture.write(1).await;
}

/// nats-server#7549 and #7556. A bit flips in an old leader segment that a follower needs in order
/// to catch up. The corruption must not be replicated, and the leader must be repaired from the
/// intact replica.
pub(super) async fn a_flipped_bit_stays_alone(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    let first_missed = cluster
        .model()
        .partitions
        .committed_end(fixture.partition_id);
    fixture.write(30).await;
    fixture.stop(leader).await;

    let disk = cluster.machine(leader).disk();
    let is_segment = |path: &Path| path.ends_with("scene-0/00000000000000000000.log");
    let (path, _) = disk
        .files()
        .into_iter()
        .find(|(path, _)| is_segment(path))
        .unwrap();
    let (bytes, mut position) = (disk.contents(&path).unwrap(), 0);
    for batch in split_batches(&bytes).map_while(Result::ok) {
        position += batch.size_in_bytes();
        if batch.base_offset() >= first_missed {
            break;
        }
    }
    BadDisk::new(cluster, leader, CorruptionScope::Everything).flip(&path, position as u64 - 2);

    fixture.start(leader).await;
    fixture.until_in_sync(&[leader, second]).await;
    fixture.elect_preferred_leader(leader).await;
    fixture.start(third).await;
}

/// lavinmq#2151. The leader keeps sending heartbeats while its disk hangs. It cannot apply the
/// image that deposes it, but must still give up its lease.
pub(super) async fn a_disk_stalls_forever(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let leader = fixture.replicas_leader_first()[0];
    cluster.log_event(leader, "has a stalled disk");
    cluster.machine(leader).disk().stall();
    fixture.try_write(leader, Acks::All).await;
    let next = fixture.until_deposed(leader).await;
    fixture.write(1).await;
    fixture.try_list_end(next).await;
    if list_end(
        &mut fixture.client,
        1,
        Target::Node(leader),
        fixture.partition_id,
    )
    .await
    {
        cluster.fail("a leader that asked to be fenced responds to ListOffsets".to_owned());
    }
}
