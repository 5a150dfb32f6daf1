//! Reads every replica on a corrupted disk in full, by fetching from followers. Nothing else
//! detects corruption in old segments. A replica that finds some is replicated again, and the scan
//! continues.

use std::cell::RefCell;
use std::rc::Rc;

use corelog_metadata::MetadataImage;
use corelog_protocol::native::FetchResponse;
use corelog_protocol::record::split_batches;
use corelog_protocol::{IsolationLevel, Offset};

use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, id_of, node_of};
use super::super::random::pause;
use super::client::{Client, Target};
use super::log::Log;
use super::reader;

pub(super) async fn read_bad_disks(
    cluster: &Rc<Cluster>,
    image: &MetadataImage,
    waits_for: &RefCell<String>,
) {
    let mut client = Client::in_every_rack(cluster);
    for topic in image.topics() {
        for (index, state) in topic.indexed_partitions() {
            let (partition_id, name) = ((topic.id, index), topic.partition_dir_name(index));
            let nodes = state.replicas.iter().copied().map(node_of);
            for node in nodes.filter(|it| cluster.model().bad_disks.is_corrupted(*it)) {
                let end = cluster.model().partitions.committed_end(partition_id);
                let mut log = Log::from(cluster.model().partitions.deletable_below(partition_id));
                while log.end < end && is_replica(cluster, partition_id, node) {
                    let (broker, from) = (id_of(node), log.end);
                    waits_for.replace(format!(
                        "broker {broker} does not serve {name} from offset {from} to {end}: {:?}",
                        cluster.state(partition_id)
                    ));
                    let (source, isolation) = (
                        (Target::Node(node), partition_id),
                        IsolationLevel::ReadCommitted,
                    );
                    if topic.internal {
                        log.end = read_internal(&mut client, source, from).await;
                    } else {
                        reader::fetch(&mut client, source, &mut log, isolation, 0).await;
                    }
                    if log.end <= from {
                        // OFFSET_OUT_OF_RANGE may have reset the position.
                        log = Log::from(from);
                        pause(20..50).await;
                    }
                }
            }
        }
    }
}

fn is_replica(cluster: &Cluster, partition_id: PartitionId, node: Node) -> bool {
    (cluster.state(partition_id)).is_some_and(|it| it.replicas.contains(&id_of(node)))
}

/// Fetches once from an internal topic, whose records the model does not track. Returns the next
/// offset.
pub(super) async fn read_internal(
    client: &mut Client,
    (target, partition_id): (Target, PartitionId),
    from: Offset,
) -> Offset {
    let request = reader::request_for(partition_id, from, IsolationLevel::ReadUncommitted, 0);
    let error_of = |it: &FetchResponse| it.partitions[0].error;
    let Some(response) = client.call(1, (target, &request, &[]), error_of).await else {
        return from;
    };
    let mut next = from;
    for batch in split_batches(&response.payload) {
        match batch.and_then(|it| it.verify_crc().map(|()| it)) {
            Ok(batch) => next = batch.next_offset(),
            Err(error) => client.cluster.fail(format!(
                "a damaged batch is served: {error}, by broker {} of an internal topic",
                id_of(response.by.node)
            )),
        }
    }
    next
}
