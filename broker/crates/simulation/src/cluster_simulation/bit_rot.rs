//! Bits flip in the segments of every replica, while brokers crash and lose power. No operator acts,
//! and no client needs to read the old records: the scrub must find each flip, and the replicas must
//! heal each other.
//!
//! No batch is hit twice, so every record keeps an intact copy. The model is not told of the flips,
//! and so allows no loss. Only committed batches that a checkpoint covers are hit;
//! [`super::bad_disks`] corrupts the rest, on one disk. Those that startup reads are preferred.
//!
//! In a compacted log, a base offset moves only onto or past a neighbour. Only checksums show a move
//! within a gap, and the crashes leave some batches without them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_log::inspect::{
    Checkpoint, PartitionPlace, START_CHECKPOINT, SegmentManifest, base_offset_of,
};
use corelog_metadata::TopicImage;
use corelog_protocol::record::split_batches;
use corelog_protocol::{Offset, PartitionIndex};
use corelog_runtime::BLOCK;
use corelog_types::TopicPartition;

use super::clients::client::{Client, UNLIMITED_TRIES};
use super::clients::{self, admin};
use super::cluster::Cluster;
use super::model::{ExitKind, PartitionId};
use super::plan::{Node, Plan, id_of};
use super::random::{any, draw, once_in, pause, pick, shuffled};
use super::runner::{SETTLE_TIMEOUT, run_scenario};
use super::waiting::poll_for;

/// The base offset's lowest bytes in a batch. A flip before them moves it out of its segment.
const LOW_OFFSET_BYTES: Range<u64> = 5..8;
const HEADER_BYTES: u64 = 61;

/// An intact batch in a segment file.
struct StoredBatch {
    file: PathBuf,
    position: u64,
    offset: Offset,
    size: u64,
    is_read_at_startup: bool,
    next_offset: Offset,
    /// The offsets of the batch before it, or an empty range at the segment's start.
    previous: Range<Offset>,
    /// The base offset of the next batch or segment, if that is known.
    next: Option<Offset>,
}

impl StoredBatch {
    /// The base offset after a flip in one of its bytes.
    fn moved(&self, byte: u64, bit: u8) -> Offset {
        Offset::new(self.offset.get() ^ (1 << ((7 - byte) * 8 + u64::from(bit))))
    }

    /// Whether the batch would be out of order at `base`.
    fn is_misplaced_at(&self, base: Offset) -> bool {
        let end = base.get() + self.next_offset.distance_from(self.offset);
        base < self.previous.end || self.next.is_some_and(|next| end > next.get())
    }
}

/// The flips of one run.
#[derive(Default)]
pub(super) struct BitRot {
    flips: Vec<Flip>,
    hit: BTreeSet<(PartitionId, Offset)>,
}

/// A batch as it was after its bit flipped.
struct Flip {
    node: Node,
    batch: StoredBatch,
    bytes: Vec<u8>,
}

#[test]
fn replicas_that_are_all_corrupt_heal_each_other() {
    let run = |seed| run_scenario(seed, Plan::bit_rot, |cluster| Box::pin(scenario(cluster)));
    let expected = [
        "flipped bits",
        "partitions corrupt on all replicas",
        "flips that startup reads",
        "power cuts",
        "repairs between unequal logs",
        "repairs with identical batches",
        "transactions aborted",
    ];
    super::run_seeds_with(2, &run, 1, &expected);
}

async fn scenario(cluster: &Rc<Cluster>) {
    let topics = vec![
        admin::topic("lasting-sync", 1, 3, &[]),
        admin::topic("compacted", 1, 3, &admin::COMPACTED),
    ];
    admin::create(&mut Client::new(cluster), UNLIMITED_TRIES, topics).await;
    let clients = clients::start_strict(cluster);
    let mut rot = BitRot::default();
    for _ in 0..3 {
        pause(500..1_000).await;
        let image = cluster.image();
        for topic in image.topics() {
            for (index, _) in topic.indexed_partitions() {
                rot.flip_in_every_replica(cluster, topic, index);
            }
        }
        // Within the scrub's interval, so that repairs are under way.
        pause(0..pick(&[30, 500])).await;
        let mut nodes = shuffled(cluster.nodes());
        nodes.truncate(pick(&[0, 1, 1, 3]));
        for node in &nodes {
            let exit_kind = pick(&[ExitKind::Kill, ExitKind::PowerCut, ExitKind::PowerCut]);
            cluster.end(*node, exit_kind);
        }
        for node in nodes {
            pause(0..100).await;
            cluster.start(node);
        }
    }
    drop(clients);
    rot.until_healed(cluster).await;
    super::log_verify::check_disks(cluster);
}

impl BitRot {
    /// Returns whether each of the partition's replicas had a batch to hit.
    pub(super) fn flip_in_every_replica(
        &mut self,
        cluster: &Cluster,
        topic: &TopicImage,
        index: PartitionIndex,
    ) -> bool {
        let partition_id = (topic.id, index);
        let directory = Path::new("data").join(topic.partition_dir_name(index));
        let committed = cluster.model().partitions.committed_end(partition_id);
        if topic.internal {
            cluster.model().partitions.set_compacted(partition_id);
        }
        let has_gaps = cluster.model().partitions.is_compacted(partition_id);
        let (replicas, mut are_all_hit) = (&topic.partition(index).unwrap().replicas, true);
        for node in cluster.nodes().filter(|it| replicas.contains(&id_of(*it))) {
            let mut batches = checkpointed_batches(cluster, node, partition_id, &directory);
            batches.retain(|it| {
                it.offset < committed && !self.hit.contains(&(partition_id, it.offset))
            });
            // Those are few, and would rarely be drawn.
            if batches.iter().any(|it| it.is_read_at_startup) && once_in(2) {
                batches.retain(|it| it.is_read_at_startup);
            }
            let Some(batch) = any(batches) else {
                are_all_hit = false;
                continue;
            };
            self.hit.insert((partition_id, batch.offset));
            let (byte, bit) = match has_gaps {
                true => self.draw_bit_among_gaps(cluster, partition_id, &batch, committed),
                false => draw_bit(&batch),
            };
            self.flips.push(flip(cluster, node, batch, byte, bit));
        }
        if are_all_hit {
            cluster.model().count("partitions corrupt on all replicas");
        }
        are_all_hit
    }

    /// Draws a bit whose flip a read can notice. Only its neighbours show that a batch has moved, so
    /// they must be intact and committed, and stay so.
    fn draw_bit_among_gaps(
        &mut self,
        cluster: &Cluster,
        partition_id: PartitionId,
        batch: &StoredBatch,
        committed: Offset,
    ) -> (u64, u8) {
        let previous = (!batch.previous.is_empty()).then_some(batch.previous.start);
        let neighbours = Vec::from_iter(previous.into_iter().chain(batch.next));
        let is_intact = |it: &Offset| {
            (Offset::ZERO..committed).contains(it) && !self.hit.contains(&(partition_id, *it))
        };
        let may_move = batch.next.is_some()
            && neighbours.iter().all(is_intact)
            && !batch.is_misplaced_at(batch.offset);
        loop {
            // Most flips of the other bytes move the batch out of its segment.
            let (byte, bit) = match once_in(8) {
                true => (LOW_OFFSET_BYTES.end - 1, draw(0..8) as u8),
                false => draw_bit(batch),
            };
            if !LOW_OFFSET_BYTES.contains(&byte) {
                return (byte, bit);
            }
            let moved = batch.moved(byte, bit);
            if may_move && batch.is_misplaced_at(moved) {
                let spared = neighbours.into_iter().chain([moved]);
                self.hit.extend(spared.map(|it| (partition_id, it)));
                cluster.model().count("base offsets moved among gaps");
                return (byte, bit);
            }
        }
    }

    /// Fails the run unless all flips on the nodes in service are repaired in time.
    pub(super) async fn until_healed(&self, cluster: &Cluster) {
        let check = || find_corruption(cluster, &self.flips).map_or(Ok(()), Err);
        if let Err(left) = poll_for(SETTLE_TIMEOUT, 50..100, &check).await {
            return cluster.fail(format!("corruption is not repaired {left}"));
        }
        for (words, what) in [
            ("is_identical=true", "repairs with identical batches"),
            ("is_identical=false", "repairs between unequal logs"),
            ("quarantined the replica", "replicas copied anew"),
        ] {
            for node in cluster.nodes() {
                if cluster.find_logged(node, words).is_some() {
                    cluster.model().count(what);
                }
            }
        }
    }
}

/// Draws a byte of the batch, and a bit of that.
fn draw_bit(batch: &StoredBatch) -> (u64, u8) {
    let end = if once_in(3) { HEADER_BYTES } else { batch.size };
    (draw(0..end), draw(0..8) as u8)
}

fn flip(cluster: &Cluster, node: Node, batch: StoredBatch, byte: u64, bit: u8) -> Flip {
    let position = batch.position + byte;
    let (disk, file) = (cluster.machine(node).disk(), &batch.file);
    disk.flip_bit(file, position, bit).unwrap();
    let offset = batch.offset;
    let what = format_args!("flips bit {bit} of byte {byte} of batch {offset} in {file:?}");
    cluster.log_event(node, what);
    cluster.model().count("flipped bits");
    if batch.is_read_at_startup {
        cluster.model().count("flips that startup reads");
    }
    let bytes = bytes_of(cluster, node, &batch).unwrap();
    Flip { node, batch, bytes }
}

/// The batches that recovery would not write again.
fn checkpointed_batches(
    cluster: &Cluster,
    node: Node,
    partition_id: PartitionId,
    directory: &Path,
) -> Vec<StoredBatch> {
    let Some((place, manifest)) = checkpointed(cluster, node, partition_id) else {
        return Vec::new();
    };
    let (disk, mut stored) = (cluster.machine(node).disk(), Vec::new());
    let mut segments = segments(cluster, node);
    segments.retain(|(file, _)| file.starts_with(directory));
    for (file, base) in segments.iter().cloned() {
        let end = match base.cmp(&place.segment_base) {
            std::cmp::Ordering::Less => u64::MAX,
            std::cmp::Ordering::Equal => place.position,
            std::cmp::Ordering::Greater => continue,
        };
        let (bytes, mut position) = (disk.contents(&file).unwrap(), 0);
        // Startup reads the last partial block, and a segment compacted after the checkpoint.
        let unread_end = match end {
            u64::MAX if manifest.segments.contains(&(base, bytes.len() as u64)) => end,
            u64::MAX => 0,
            _ => end - end % BLOCK as u64,
        };
        let next_segment = segments.iter().map(|it| it.1).filter(|it| *it > base).min();
        let mut previous = base..base;
        for batch in split_batches(&bytes).map_while(Result::ok) {
            let (offset, size) = (batch.base_offset(), batch.size_in_bytes() as u64);
            // After an earlier flip, positions or offsets may be wrong.
            if position + size > end || batch.verify_crc().is_err() {
                break;
            }
            if let Some(StoredBatch { next, .. }) = stored.last_mut().filter(|_| position > 0) {
                *next = Some(offset);
            }
            let next_offset = batch.next_offset();
            stored.push(StoredBatch {
                file: file.clone(),
                position,
                offset,
                size,
                is_read_at_startup: position + size > unread_end,
                next_offset,
                previous: std::mem::replace(&mut previous, offset..next_offset),
                next: next_segment.filter(|_| position + size == bytes.len() as u64),
            });
            position += size;
        }
    }
    stored
}

/// The partition in the node's newest checkpoint that has it.
fn checkpointed(
    cluster: &Cluster,
    node: Node,
    (topic_id, partition): PartitionId,
) -> Option<(PartitionPlace, SegmentManifest)> {
    let (disk, id) = (
        cluster.machine(node).disk(),
        TopicPartition {
            topic_id,
            partition,
        },
    );
    let files = disk.files().into_iter().map(|(path, _)| path);
    let files = files.filter(|it| it.extension().is_some_and(|it| it == "checkpoint"));
    let found = files.filter_map(|path| {
        let bytes = disk.contents(&path)?;
        let mut checkpoint = Checkpoint::decode(&bytes).ok()?;
        let order = (checkpoint.generation, !path.ends_with(START_CHECKPOINT));
        let manifest = SegmentManifest::decode(&bytes).ok()?.remove(&id)?;
        Some((order, (checkpoint.partitions.remove(&id)?, manifest)))
    });
    found.max_by_key(|(order, _)| *order).map(|(_, it)| it)
}

/// The node's segment files, with their base offsets.
fn segments(cluster: &Cluster, node: Node) -> Vec<(PathBuf, Offset)> {
    let files = cluster.machine(node).disk().files().into_iter();
    let segments = files.filter_map(|(path, _)| {
        let base = base_offset_of(path.file_name()?.to_str()?)?;
        path.starts_with("data").then_some((path, base))
    });
    segments.collect()
}

fn bytes_of(cluster: &Cluster, node: Node, batch: &StoredBatch) -> Option<Vec<u8>> {
    let bytes = cluster.machine(node).disk().contents(&batch.file)?;
    let range = batch.position as usize..(batch.position + batch.size) as usize;
    bytes.get(range).map(<[u8]>::to_vec)
}

/// Looks at the files, not through the brokers: for a flip that is still there, and for a closed
/// segment whose batches are not whole and in order.
fn find_corruption(cluster: &Cluster, flips: &[Flip]) -> Option<String> {
    let is_in_service = |it: &&Flip| cluster.servers[it.node].is_in_service.get();
    for Flip { node, batch, bytes } in flips.iter().filter(is_in_service) {
        // The scrub skips a segment that only waits for its deletion.
        if bytes_of(cluster, *node, batch).as_ref() == Some(bytes)
            && !is_deleted(cluster, *node, &batch.file)
        {
            let (broker, offset, file) = (id_of(*node), batch.offset, &batch.file);
            return Some(format!("batch {offset} in {file:?} of broker {broker}"));
        }
    }
    for node in cluster.nodes() {
        for (file, base) in segments(cluster, node) {
            let disk = cluster.machine(node).disk();
            // A checkpoint writes that file once the segment has its final length.
            if disk.contents(&file.with_extension("checksums")).is_none() {
                continue;
            }
            let (bytes, mut end) = (disk.contents(&file).unwrap(), base);
            let is_intact = split_batches(&bytes).all(|batch| {
                batch.is_ok_and(|it| {
                    let follows = std::mem::replace(&mut end, it.next_offset());
                    it.verify_crc().is_ok() && it.base_offset() >= follows
                })
            });
            if !is_intact && !is_deleted(cluster, node, &file) {
                return Some(format!("{file:?} of broker {}", id_of(node)));
            }
        }
    }
    None
}

/// Whether all of the segment is below its log's start offset.
fn is_deleted(cluster: &Cluster, node: Node, file: &Path) -> bool {
    let image = cluster.image();
    let mut later = segments(cluster, node).into_iter();
    let next = later.find(|(it, _)| it.parent() == file.parent() && it.as_path() > file);
    image.topics().any(|topic| {
        topic.indexed_partitions().any(|(index, _)| {
            let is_it = file.starts_with(Path::new("data").join(topic.partition_dir_name(index)));
            let log = cluster.model().replicas.log((topic.id, index), node);
            let start = log.filter(|_| is_it).map(|it| it.log_start_offset());
            start
                .zip(next.as_ref())
                .is_some_and(|(start, next)| next.1 <= start)
        })
    })
}
