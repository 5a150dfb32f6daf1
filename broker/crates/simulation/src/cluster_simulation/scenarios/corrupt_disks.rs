//! Scenarios in which one disk of three is corrupted, and the other two must prevent data loss.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView, CRC_COVERS_FROM};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::timeout;

use super::super::clients::{admin, inspector, moves};
use super::super::cluster::Cluster;
use super::super::comparison::compare_replicas;
use super::super::disk_corruption::{BadDisk, CorruptionScope};
use super::super::plan::{Node, id_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

const DIRECTORY: &str = "data/scene-0";

/// The two replicas with the newest records lose power. On one, a bit flips in the journal's last
/// write, which looks like a torn write. It restarts first. If it were elected, the other would
/// truncate the last copy.
pub(super) async fn a_bit_flips_in_the_last_write(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    fixture.kill(third);
    fixture.until_in_sync(&[leader, second]).await;
    fixture.write(3).await;
    fixture.cut_power(leader);
    fixture.cut_power(second);
    BadDisk::new(cluster, second, CorruptionScope::Everything).flip_in_last_write("journal");
    fixture.start(second).await;
    time_to_elect(&fixture, leader).await;
}

/// All three brokers crash at once. One restarts on a rolled-back data directory, and the old
/// leader much later.
pub(super) async fn all_crash_and_one_directory_is_rolled_back(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    let mut disk = BadDisk::new(cluster, second, CorruptionScope::Everything);
    disk.take_snapshot();
    fixture.write(4).await;
    cluster.nodes().for_each(|node| fixture.kill(node));
    disk.roll_back(Path::new(""));
    cluster.start(third);
    pause(0..100).await;
    cluster.start(second);
    time_to_elect(&fixture, leader).await;
}

/// Waits for a new leader, or for longer than the old leader's session timeout.
async fn time_to_elect(fixture: &Fixture, down: Node) {
    let _ = timeout(Duration::from_secs(3), fixture.until_deposed(down)).await;
    pause(50..100).await;
}

/// A stopped broker loses a closed segment, then its first segment, then the partition directory.
/// Startup must detect each loss, because nothing reads the replica before it rejoins the ISR.
pub(super) async fn segments_are_lost(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all @ [leader, ..] = fixture.replicas_leader_first();
    let disk = BadDisk::new(cluster, leader, CorruptionScope::Everything);
    for lost in [Some(1), Some(0), None] {
        while segments(cluster, leader).len() < 3 {
            fixture.write(4).await;
        }
        fixture.stop(leader).await;
        disk.lose(&lost.map_or(DIRECTORY.into(), |it| segments(cluster, leader).remove(it)));
        fixture.start(leader).await;
        fixture.until_in_sync(&all).await;
        let waits_for = RefCell::default();
        let compared = compare_replicas(cluster, fixture.partition_id, &waits_for);
        let compared = timeout(Duration::from_secs(3), compared).await;
        let compared = compared.unwrap_or_else(|_| Err(waits_for.take()));
        cluster.check(compared.map_err(|why| format!("an incomplete replica is in sync: {why}")));
    }
    fixture.elect_preferred_leader(leader).await;
}

/// A bit of a record flips in a closed segment of the leader. A consumer gets the record as it was written.
pub(super) async fn a_bit_flips_on_the_leader(cluster: &Rc<Cluster>) {
    read_from_damaged_leader(cluster, |leader, segment| {
        // In the value of the first record.
        BadDisk::new(cluster, leader, CorruptionScope::Everything).flip(segment, 80);
    })
    .await;
}

/// The leader's first segment begins with an intact batch of the right offset, length and epoch that was never
/// appended to this partition, as after a misplaced write.
pub(super) async fn a_foreign_batch_lands_on_the_leader(cluster: &Rc<Cluster>) {
    read_from_damaged_leader(cluster, |leader, segment| {
        let disk = cluster.machine(leader).disk();
        let bytes = disk.contents(segment).unwrap();
        let (view, _) = BatchView::parse(&bytes).unwrap();
        let (mut batch, mut scratch) = (view.bytes().to_vec(), Vec::new());
        let record = view.records(&mut scratch, 1 << 20).unwrap().next();
        let value = record.unwrap().unwrap().value.unwrap();
        let mut windows = batch[BATCH_HEADER_BYTES..].windows(value.len());
        let at = BATCH_HEADER_BYTES + windows.position(|it| it == value).unwrap();
        batch[at + 3] ^= 1;
        let crc = crc32c::crc32c(&batch[CRC_COVERS_FROM..]);
        batch[CRC_COVERS_FROM - 4..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
        disk.overwrite(segment, 0, &batch).unwrap();
        cluster.model().record_corruption(leader);
    })
    .await;
}

/// Every read of a closed segment of the leader fails with EIO, until the file is replaced.
pub(super) async fn a_sector_of_the_leader_is_unreadable(cluster: &Rc<Cluster>) {
    read_from_damaged_leader(cluster, |leader, segment| {
        let mut bad = Some(segment.to_owned());
        cluster
            .machine(leader)
            .disk()
            .set_fault_hook(move |operation, path| {
                let is_bad = bad.as_deref() == Some(path);
                bad.take_if(|_| is_bad && operation == Operation::Write);
                (is_bad && operation == Operation::Read).then_some(Fault::Device)
            });
        cluster.model().record_corruption(leader);
    })
    .await;
}

/// Stops the leader, calls `damage` on its first (closed) segment, makes it the leader again, and
/// reads everything.
async fn read_from_damaged_leader(cluster: &Rc<Cluster>, damage: impl FnOnce(Node, &Path)) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let all @ [leader, ..] = fixture.replicas_leader_first();
    while segments(cluster, leader).len() < 2 {
        fixture.write(4).await;
    }
    fixture.stop(leader).await;
    damage(leader, &segments(cluster, leader)[0]);
    fixture.start(leader).await;
    fixture.until_in_sync(&all).await;
    fixture.elect_preferred_leader(leader).await;
    let reading = inspector::read(&mut fixture.client, fixture.partition_id);
    within(cluster, "all records", reading).await;
}

/// A partition's only replica moves to a broker, whose `metadata` is then rolled back to before the
/// move. That broker still has the only copy of the records.
pub(super) async fn the_metadata_is_rolled_back(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let topic = admin::topic("single", 1, 1, &[]);
    fixture.partition_id = admin::set_up(&mut fixture.client, vec![topic]).await[0];
    fixture.write(2).await;
    let is_other = |node: &Node| fixture.state().leader != Some(id_of(*node));
    let node = cluster.brokers().find(is_other).unwrap();
    let mut disk = BadDisk::new(cluster, node, CorruptionScope::Everything);
    disk.take_snapshot();

    moves::reassign(&mut fixture.client, fixture.partition_id, Some(vec![node])).await;
    fixture
        .until("the move", |it| it.replicas[..] == [id_of(node)])
        .await;
    fixture.write(2).await;
    fixture.stop(node).await;
    disk.roll_back(Path::new("metadata"));
    fixture.start(node).await;
}

/// The metadata log stays open, so writes to it still succeed.
pub(super) async fn the_metadata_disappears(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [node, ..] = fixture.replicas_leader_first();
    BadDisk::new(cluster, node, CorruptionScope::Everything).lose(Path::new("metadata"));
    let topic = admin::topic("later", 1, 3, &[]);
    admin::set_up(&mut fixture.client, vec![topic]).await;
    let disk = cluster.machine(node).disk();
    let is_back = |_: &_| disk.contents(Path::new("metadata/snapshot")).is_some();
    fixture.until("the metadata", is_back).await;
}

/// A leader dies with unreplicated records. The version in `start.checkpoint` is then corrupted to
/// one without high watermarks.
pub(super) async fn a_bit_flips_in_the_format_of_a_checkpoint(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, second, third] = fixture.replicas_leader_first();
    cluster.cut(leader, [second, third]);
    fixture.write_acks_one(leader, 1).await;
    fixture.kill(leader);
    let (disk, path) = (
        cluster.machine(leader).disk(),
        Path::new("journal/start.checkpoint"),
    );
    disk.overwrite(path, 4, &[4]).unwrap();
    cluster.model().record_corruption(leader);
    fixture.heal();
    fixture.start(leader).await;
}

/// The segments of the fixture's partition, oldest first.
pub(super) fn segments(cluster: &Cluster, node: Node) -> Vec<PathBuf> {
    let files = cluster.machine(node).disk().files().into_iter();
    let is_segment =
        |it: &PathBuf| it.starts_with(DIRECTORY) && it.extension() == Some(OsStr::new("log"));
    files.map(|(path, _)| path).filter(is_segment).collect()
}
