//! The final check when several disks were corrupted. The cluster need not recover, but everything
//! it serves must be intact, and every data loss must have been reported.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::MetadataImage;
use corelog_protocol::IsolationLevel;
use corelog_runtime::timeout;
use futures_util::future::join_all;

use super::super::cluster::Cluster;
use super::super::model::{FetchedRecord, PartitionId};
use super::super::random::{once_in, pause};
use super::super::waiting::poll;
use super::client::{Client, Target};
use super::inspector::healthy_image;
use super::log::Log;
use super::{moves, reader, scrubber};

/// Virtual time allowed for recovery, and again for the reads.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

pub(in super::super) async fn audit(cluster: &Rc<Cluster>) {
    let is_healthy = || healthy_image(cluster).is_ok();
    let _ = timeout(SETTLE_TIMEOUT, poll(20..50, &is_healthy)).await;
    let image = cluster.image();
    let partition_ids = image.topics().flat_map(|topic| {
        let partitions = topic.indexed_partitions();
        partitions.map(move |(index, _)| ((topic.id, index), topic.internal))
    });
    let partition_ids: Vec<_> = partition_ids.collect();
    let reads = partition_ids.iter().map(|it| read(cluster, it.0, it.1));
    let stored = join_all(reads).await.concat();
    for (partition_id, _) in partition_ids {
        if !cluster.model().is_short(partition_id) {
            continue;
        }
        let Some(report) = report_of(cluster, &image, partition_id) else {
            let name = cluster.model().name_of(partition_id).to_owned();
            let state = cluster.state(partition_id);
            return cluster.fail(format!(
                "a loss is hidden: nothing tells that {name} lacks records: {state:?}"
            ));
        };
        cluster.model().count("losses reported");
        cluster.model().count(report);
    }
    cluster.verify(|model| {
        model.check_records(&stored)?;
        model.check_commands()
    });
}

/// Reads as much as the leader serves in time. May request an unclean election if there is no
/// leader.
async fn read(
    cluster: &Rc<Cluster>,
    partition_id: PartitionId,
    is_internal: bool,
) -> Vec<FetchedRecord> {
    let (mut client, mut log) = (Client::new(cluster), Log::default());
    if cluster.state(partition_id).unwrap().leader.is_none() && once_in(2) {
        moves::elect_uncleanly(&mut client, partition_id, None).await;
    }
    let reading = async {
        let mut breaks = cluster.model().breaks(partition_id);
        while log.end < cluster.model().partitions.committed_end(partition_id) {
            // Clients drop internal topics from their metadata, so look the leader up directly.
            let leader = cluster.leader(partition_id);
            let (source, from) = (
                (leader.map_or(Target::Any, Target::Node), partition_id),
                log.end,
            );
            if is_internal {
                log.end = scrubber::read_internal(&mut client, source, from).await;
            } else {
                let isolation = IsolationLevel::ReadUncommitted;
                reader::fetch(&mut client, source, &mut log, isolation, 0).await;
            }
            // Start over: records read before a loss may be gone.
            if cluster.model().breaks(partition_id) != breaks {
                (log, breaks) = (Log::default(), cluster.model().breaks(partition_id));
            }
            pause(1..if log.end > from { 2 } else { 100 }).await;
        }
    };
    if timeout(SETTLE_TIMEOUT, reading).await.is_err() {
        cluster
            .model()
            .bad_disks
            .cannot_be_read(partition_id, log.end);
    }
    log.records
}

/// Finds the signal by which an operator would learn of the partition's data loss.
fn report_of(
    cluster: &Cluster,
    image: &MetadataImage,
    partition_id: PartitionId,
) -> Option<&'static str> {
    let name = cluster.model().name_of(partition_id).to_owned();
    let is_in_quarantine = |path: &Path| {
        let directory = path.strip_prefix("quarantine").ok().and_then(Path::to_str);
        directory.is_some_and(|it| it.starts_with(&name))
    };
    let mut files = (cluster.nodes()).flat_map(|node| cluster.machine(node).disk().files());
    // A logged error counts if it names this partition, or no topic at all.
    let is_about_it = |error: &String| {
        let id = format!("{}-{}", partition_id.0, partition_id.1);
        let mut topics = image.topics();
        error.contains(&name)
            || error.contains(&id)
            || !topics.any(|it| error.contains(&*it.name) || error.contains(&it.id.to_string()))
    };
    if cluster.model().was_recovering(partition_id) {
        Some("losses reported by a recovering partition")
    } else if cluster.state(partition_id).unwrap().leader.is_none() {
        Some("losses reported by an offline partition")
    } else if cluster.nodes().any(|node| cluster.has_given_up_on(node)) {
        Some("losses reported by a broker that does not start")
    } else if files.any(|(path, _)| is_in_quarantine(&path)) {
        Some("losses reported by a directory in quarantine")
    } else {
        let is_logged = cluster.event_log.errors().iter().any(is_about_it);
        is_logged.then_some("losses reported by an error")
    }
}
