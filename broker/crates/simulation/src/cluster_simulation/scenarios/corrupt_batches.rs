//! Scenarios in which corrupt batches cannot simply be fetched from a replica that serves.
//!
//! The model is not told of the corruption, and so allows no loss.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_protocol::record::{BATCH_HEADER_BYTES, split_batches};
use corelog_runtime::BLOCK;
use corelog_runtime::sim::{Fault, Operation};

use super::super::clients::inspector;
use super::super::cluster::Cluster;
use super::super::plan::{Node, Plan};
use super::corrupt_disks::segments;
use super::fixture::{Fixture, within};
use super::passing;

/// The file of each batch in a closed segment, and the position of its first record.
fn closed_batches(cluster: &Cluster, node: Node) -> Vec<(PathBuf, u64)> {
    let (mut files, mut batches) = (segments(cluster, node), Vec::new());
    files.pop();
    for file in files {
        let bytes = cluster.machine(node).disk().contents(&file).unwrap();
        let mut position = BATCH_HEADER_BYTES as u64;
        for batch in split_batches(&bytes).map_while(Result::ok) {
            batches.push((file.clone(), position));
            position += batch.size_in_bytes() as u64;
        }
    }
    batches
}

/// Gives each replica two closed segments with at least five batches, none of them in its memory.
async fn fill(cluster: &Rc<Cluster>) -> Fixture {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all = fixture.replicas_leader_first();
    let is_short = |it| segments(cluster, it).len() < 3 || closed_batches(cluster, it).len() < 5;
    while all.into_iter().any(is_short) {
        fixture.write(4).await;
    }
    for node in all {
        fixture.stop(node).await;
        fixture.start(node).await;
        fixture.until_in_sync(&all).await;
    }
    fixture
}

fn flip(cluster: &Cluster, node: Node, batch: usize) {
    let (file, position) = closed_batches(cluster, node).swap_remove(batch);
    cluster.log_event(node, format_args!("flips byte {position} of {file:?}"));
    let disk = cluster.machine(node).disk();
    disk.flip_bit(&file, position, 0).unwrap();
}

/// The disk has no space for the repaired copy of a segment, but for all that is smaller.
fn refuse_repaired_copies(cluster: &Cluster, node: Node) {
    let refuse = |operation, path: &Path| {
        let is_copy = path.to_string_lossy().ends_with(".log.tmp");
        (is_copy && operation == Operation::Allocate).then_some(Fault::NoSpace)
    };
    cluster.machine(node).disk().set_fault_hook(refuse);
}

fn has_logged(cluster: &Cluster, node: Node, words: &str) -> bool {
    cluster.find_logged(node, words).is_some()
}

/// If the leader kept its role, no consumer would get past the corrupt batch.
async fn the_leader_has_no_space(cluster: &Rc<Cluster>) {
    let mut fixture = fill(cluster).await;
    let all @ [leader, ..] = fixture.replicas_leader_first();
    refuse_repaired_copies(cluster, leader);
    flip(cluster, leader, 0);
    let reading = inspector::read(&mut fixture.client, fixture.partition_id);
    within(cluster, "all records", reading).await;
    let is_quarantined = |_: &_| has_logged(cluster, leader, "quarantined the replica");
    fixture.until("the quarantine", is_quarantined).await;
    fixture.until_in_sync(&all).await;
}

/// No replica is a verified copy of another, so all must stay until there is space.
async fn all_are_corrupt_and_have_no_space(cluster: &Rc<Cluster>) {
    let fixture = fill(cluster).await;
    let all = fixture.replicas_leader_first();
    for (node, batch) in all.into_iter().zip([0, 2, 4]) {
        refuse_repaired_copies(cluster, node);
        flip(cluster, node, batch);
    }
    let have_logged = |words| all.iter().all(|it| has_logged(cluster, *it, words));
    (fixture.until("the advice", |_| have_logged("free some space"))).await;
    for node in all {
        assert!(!has_logged(cluster, node, "will be recopied"));
        cluster.machine(node).disk().set_fault_hook(|_, _| None);
    }
    (fixture.until("the repairs", |_| have_logged("repaired the corrupt"))).await;
}

/// Startup finds two replicas incomplete. Their new copies stop at the third one's corrupt batch,
/// which only their directories in quarantine still have.
async fn two_are_quarantined_and_the_third_is_corrupt(cluster: &Rc<Cluster>) {
    let mut fixture = fill(cluster).await;
    let all @ [leader, second, third] = fixture.replicas_leader_first();
    for node in [second, third] {
        cluster.servers[node].is_in_service.set(false);
        fixture.stop(node).await;
        let disk = cluster.machine(node).disk();
        disk.lose(&segments(cluster, node)[1]).unwrap();
    }
    flip(cluster, leader, 0);
    for node in [second, third] {
        cluster.put_in_service(node);
    }
    fixture.write(1).await;
    fixture.until_in_sync(&all).await;
    assert!(has_logged(cluster, leader, "repaired the corrupt"));
}

/// The last segment, and where its batches end.
fn last_segment(cluster: &Cluster, node: Node) -> (PathBuf, usize) {
    let file = segments(cluster, node).pop().unwrap();
    let bytes = cluster.machine(node).disk().contents(&file).unwrap();
    let batches = split_batches(&bytes).map_while(Result::ok);
    let end = batches.map(|it| it.size_in_bytes()).sum();
    (file, end)
}

/// Power cuts empty the ISR and ELR. The longest log ends in a corrupt batch that no other has, so
/// if it won, no follower could catch up.
async fn the_longest_log_ends_in_corruption(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "written").await;
    let all @ [leader, second, third] = fixture.replicas_leader_first();
    for node in [second, third] {
        cluster.servers[node].is_in_service.set(false);
        fixture.cut_power(node);
    }
    fixture.until_in_sync(&[leader]).await;
    let (file, end) = loop {
        fixture.write_acks_one(leader, 1).await;
        // The checkpoint of a clean shutdown covers the batch.
        fixture.stop(leader).await;
        let (file, end) = last_segment(cluster, leader);
        fixture.start(leader).await;
        fixture.until_in_sync(&[leader]).await;
        if end % BLOCK != 0 {
            break (file, end as u64);
        }
    };
    fixture.cut_power(leader);
    let disk = cluster.machine(leader).disk();
    disk.flip_bit(&file, end - 1, 0).unwrap();
    for node in all {
        cluster.put_in_service(node);
    }
    fixture.until_deposed(leader).await;
    fixture.write(1).await;
    fixture.until_in_sync(&all).await;
}

passing! {
    a_log_that_ends_in_corruption_wins_no_election_after_a_power_cut:
        the_longest_log_ends_in_corruption, Plan::dedicated_controllers, 1;
    a_leader_without_space_for_a_repair_gives_way_to_a_sound_replica:
        the_leader_has_no_space, Plan::combined_nodes, 1;
    a_replica_without_space_for_a_repair_stays_while_no_other_is_sound:
        all_are_corrupt_and_have_no_space, Plan::bit_rot, 1;
    replicas_in_quarantine_repair_the_last_one:
        two_are_quarantined_and_the_third_is_corrupt, Plan::dedicated_controllers, 1;
}
