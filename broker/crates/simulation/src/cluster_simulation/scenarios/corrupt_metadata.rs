//! The metadata's files are corrupted under a running node. Unless it writes them again, its next
//! startup cannot use them, which the runner reports.

use std::path::Path;
use std::rc::Rc;

use super::super::cluster::Cluster;
use super::super::plan::Plan;
use super::fixture::Fixture;
use super::passing;

async fn each_node_has_another_fault(cluster: &Rc<Cluster>) {
    let fixture = Fixture::set(cluster, "sync").await;
    let snapshot = Path::new("metadata/snapshot");
    let logs = |node| {
        let files = cluster.machine(node).disk().files().into_iter();
        Vec::from_iter(files.filter(|(it, _)| it.to_string_lossy().starts_with("metadata/log-")))
    };
    for node in cluster.nodes() {
        // With one log that has a write, no snapshot is under way.
        let is_settled = |_: &_| matches!(logs(node)[..], [(_, length)] if length > 0);
        fixture.until("a write of metadata", is_settled).await;
        let (disk, (log, _)) = (cluster.machine(node).disk(), logs(node).remove(0));
        match node {
            0 => disk.flip_bit(snapshot, 60, 0).unwrap(),
            1 => disk.flip_bit(&log, 34, 0).unwrap(),
            _ => disk.lose(snapshot).unwrap(),
        }
        let is_replaced = |_: &_| disk.contents(&log).is_none();
        fixture.until("a new snapshot", is_replaced).await;
        fixture.cut_power(node);
        fixture.start(node).await;
    }
}

passing! {
    corrupt_metadata_is_written_again_before_the_next_startup:
        each_node_has_another_fault, Plan::metadata_rot, 1;
}
