//! Compares what the metadata records with the objects in the object store, whenever that changes.

use std::rc::Rc;

use corelog_metadata::MetadataImage;
use corelog_remote::{ClusterPrefix, LogId};

use super::super::cluster::Cluster;
use super::super::model::ensure;
use super::store_of;

/// Runs until it is dropped.
pub(super) async fn watch(cluster: Rc<Cluster>) {
    let newest = || cluster.image();
    let mut before = newest();
    loop {
        cluster.next_state_change().await;
        let after = newest();
        cluster.check(check(&cluster, &before, &after));
        before = after;
    }
}

/// It does not use the rule of which objects count, so that it finds a fault there too.
fn check(cluster: &Cluster, before: &MetadataImage, after: &MetadataImage) -> Result<(), String> {
    for (topic_id, index) in after.remote.ranges_differing_from(&before.remote) {
        let Some(((topic, state), range)) = before
            .partition(topic_id, index)
            .zip(after.remote.range(topic_id, index))
        else {
            continue;
        };
        let log_id = LogId(after.remote.log_id(topic_id).unwrap().get());
        let log = ClusterPrefix::new(&after.cluster_id).log(&topic.name, log_id);
        let stored = store_of(cluster).objects();
        let parsed = stored.keys().filter_map(|key| log.parse_object(key, 0));
        let names = Vec::from_iter(parsed.filter(|it| it.0 == index).map(|it| it.1.name));
        let name = topic.partition_dir_name(index);
        let reached =
            names
                .iter()
                .fold(range.start, |reached, it| match it.base_offset <= reached {
                    true => reached.max(it.end_offset),
                    false => reached,
                });
        ensure!(
            reached >= range.end,
            "the store lacks offset {reached} of {name}, which has {range:?}"
        );
        let old_end = before
            .remote
            .range(topic_id, index)
            .map_or(range.start, |it| it.end);
        ensure!(
            range.end <= old_end.max(range.start)
                || names
                    .iter()
                    .any(|it| it.end_offset == range.end && it.leader_epoch >= state.leader_epoch),
            "a deposed leader has recorded {range:?} for {name}, in epoch {}",
            state.leader_epoch
        );
    }
    Ok(())
}
