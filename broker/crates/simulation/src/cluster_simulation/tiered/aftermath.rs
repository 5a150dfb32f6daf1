//! After the faults have healed, the object store must come to hold only valid objects. Then all
//! nodes are lost, and a new cluster must get each log's beginning and the groups' offsets from the
//! store.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use corelog_backup::{ClusterStore, snapshot_of};
use corelog_metadata::MetadataImage;
use corelog_protocol::{Offset, PartitionIndex, TopicId};
use corelog_remote::{ClusterPrefix, LogId, ObjectList, ObjectName, RemoteObject};
use corelog_runtime::timeout;
use futures_util::future::select;

use super::super::clients::client::Client;
use super::super::clients::{admin, inspector, producer, restore};
use super::super::cluster::Cluster;
use super::super::comparison::compare_replicas;
use super::super::model::{ExitKind, FetchedRecord, PartitionId, ensure};
use super::super::plan::Plan;
use super::super::random::{once_in, pause};
use super::super::runner::SETTLE_TIMEOUT;
use super::super::waiting::within;
use super::{PASSING, store_of};

/// What the old cluster had when it was lost.
struct Before {
    image: Arc<MetadataImage>,
    records: BTreeMap<PartitionId, Vec<FetchedRecord>>,
    /// Each group's offset, with its topic.
    groups: BTreeMap<String, (TopicId, Offset)>,
}

pub(super) async fn check(cluster: &Rc<Cluster>) {
    let watching = cluster.watch();
    let before = come_to_rest(cluster).await;
    for node in Vec::from_iter(cluster.nodes()) {
        cluster.servers[node].is_in_service.set(false);
        cluster.end(node, ExitKind::PowerCut);
    }
    drop(watching);

    let plan = if once_in(2) {
        Plan::single_broker()
    } else {
        Plan::combined_nodes()
    };
    let new = Cluster::new(cluster.world.clone(), plan, cluster.event_log.clone());
    new.store
        .get_or_init(|| cluster.store.get().unwrap().share());
    cluster.note("a new cluster starts");
    let _watching = new.watch();
    new.nodes().for_each(|node| new.start(node));
    let restored = async {
        let checked = within(
            cluster,
            "the restore",
            check_restore(cluster, &new, &before),
        )
        .await;
        cluster.check(checked);
    };
    select(pin!(restored), pin!(new.failed())).await;
    cluster.check(new.fault().map_or(Ok(()), Err));
}

fn source_of(cluster: &Cluster, image: &MetadataImage) -> ClusterStore {
    ClusterStore::new(
        store_of(cluster).into(),
        ClusterPrefix::new(&image.cluster_id),
    )
}

async fn come_to_rest(cluster: &Rc<Cluster>) -> Before {
    let newest = || cluster.image();
    let (mut client, waits_for) = (Client::new(cluster), RefCell::new(String::new()));
    let resting = async {
        waits_for.replace("a topic is not deleted, or records and offsets are not read".to_owned());
        while newest().topic(PASSING).is_some() {
            admin::delete(&mut client, PASSING).await;
        }
        let (image, mut records) = (newest(), BTreeMap::new());
        let committed_end = |id| cluster.model().partitions.committed_end(id);
        let mut read_ends = BTreeMap::new();
        for topic in image.topics().filter(|it| !it.internal) {
            for (index, _) in topic.indexed_partitions() {
                let id = (topic.id, index);
                records.insert(id, inspector::read(&mut client, id).await);
                read_ends.insert(id, committed_end(id));
            }
        }
        let committed = restore::committed_offsets(&mut client).await;
        loop {
            let image = newest();
            match check_store(cluster, &image, &committed).await {
                Ok(groups) => {
                    // A produce that the network has delayed may have arrived since the read.
                    let grown = (read_ends.iter()).find(|(id, end)| committed_end(**id) != **end);
                    let Some((&id, _)) = grown else {
                        return Before {
                            image,
                            records,
                            groups,
                        };
                    };
                    records.insert(id, inspector::read(&mut client, id).await);
                    read_ends.insert(id, committed_end(id));
                }
                Err(why) => drop(waits_for.replace(why)),
            }
            pause(100..200).await;
        }
    };
    let rested = timeout(SETTLE_TIMEOUT, resting).await;
    match rested {
        Ok(before) => before,
        Err(_) => {
            cluster.fail(format!("long after the healing, {}", waits_for.take()));
            std::future::pending().await
        }
    }
}

/// Returns the stored offsets of the groups that have `committed` ones.
async fn check_store(
    cluster: &Cluster,
    image: &MetadataImage,
    committed: &BTreeMap<&str, Offset>,
) -> Result<BTreeMap<String, (TopicId, Offset)>, String> {
    ensure!(
        image.remote.dropped().len() == 0,
        "a dropped log is not forgotten"
    );
    let source = source_of(cluster, image);
    let (catalog, _) = source.catalog(&[]).await.unwrap();
    let described = catalog.snapshot.as_ref().map(|it| &it.topics);
    ensure!(
        described == Some(&snapshot_of(image, 0).topics),
        "the last snapshot has {described:?}"
    );
    let mut objects = 0;
    for log in &catalog.logs {
        let is_it = |(_, id): &(_, corelog_metadata::LogId)| LogId(id.get()) == log.prefix.id();
        let Some((topic_id, _)) = image.remote.logs().find(is_it) else {
            // A controller that failed may have left a `topic.json`.
            ensure!(log.objects.is_empty(), "objects of {:?} stay", log.prefix);
            continue;
        };
        for (index, _) in image.topic_by_id(topic_id).unwrap().indexed_partitions() {
            let name = format!("{}-{index}", log.topic);
            let range = image
                .remote
                .range(topic_id, index)
                .ok_or(format!("{name} has no range"))?;
            let listed = log.objects.get(&index).cloned().unwrap_or_default();
            let list = ObjectList::new(listed.clone());
            // An object across the start may be unrecorded, so it replaces none of its own epoch.
            let first = list.containing(range.start).map(|it| it.name);
            let across_start = first.filter(|it| it.base_offset < range.start);
            let is_spared = |name: ObjectName| {
                across_start.is_some_and(|it| {
                    name.end_offset <= it.end_offset && name.leader_epoch == it.leader_epoch
                })
            };
            let counts = |it: &RemoteObject| {
                it.name.end_offset > range.start
                    && (list.objects().contains(it) || is_spared(it.name))
            };
            let orphans = Vec::from_iter(listed.iter().filter(|it| !counts(it)));
            ensure!(
                orphans.is_empty(),
                "{name} keeps {orphans:?}, with {range:?}"
            );
            let gaps = list.gaps(range.start..range.end);
            ensure!(gaps.is_empty(), "the store lacks {gaps:?} of {name}");
            // Local retention rolls the last segment, unless a transaction hangs in it.
            let model = cluster.model();
            let end = model.partitions.committed_end((topic_id, index));
            ensure!(
                range.end >= end || model.may_hang((topic_id, index)),
                "{name} is uploaded up to {}, not {end}",
                range.end
            );
            objects += list.objects().len() as u64;
        }
    }
    let (files, _) = source.groups().await.unwrap();
    let mut groups = BTreeMap::new();
    for (&name, &offset) in committed {
        let stored = files
            .iter()
            .flat_map(|it| &it.groups)
            .find(|it| it.name == name);
        let stored = stored.map(|it| (it.offsets[0].topic_id, it.offsets[0].offset));
        ensure!(
            stored.is_some_and(|it| it.1 == offset),
            "the store has {stored:?} of group {name}, not {offset}"
        );
        groups.extend(stored.map(|it| (name.to_owned(), it)));
    }
    if objects > 0 {
        cluster.model().counts.insert("objects that count", objects);
    }
    Ok(groups)
}

async fn check_restore(old: &Cluster, new: &Rc<Cluster>, before: &Before) -> Result<(), String> {
    while !new.have_all_started() {
        pause(10..20).await;
    }
    let mut client = Client::new(new);
    let id = producer::new_producer(&mut client).await.id();
    old.verify(|model| model.commands.new_producer(id));
    let restored = restore::restore_all(&mut client, &source_of(old, &before.image)).await?;
    ensure!(
        restored.keys().eq(before.records.keys()),
        "other partitions are restored: {restored:?}"
    );
    for (&old_id, (new_id, offsets)) in &restored {
        let name = old.model().name_of(old_id).to_owned();
        let recorded = before.image.remote.range(old_id.0, old_id.1).unwrap();
        ensure!(
            offsets.start == recorded.start && offsets.end >= recorded.end,
            "{name} is restored with {offsets:?}, and had {recorded:?}"
        );
        // Beyond the recorded end, a deposed leader may have left records that its successor lost.
        let compared = match old.model().breaks(old_id) {
            0 => offsets.clone(),
            _ => recorded.start..recorded.end,
        };
        let content = |records: &[FetchedRecord]| {
            let within = records.iter().filter(|it| compared.contains(&it.offset));
            Vec::from_iter(within.map(|it| (it.offset, it.value)))
        };
        let found = content(&restore::read(&mut client, *new_id, offsets.clone()).await?);
        let expected = content(&before.records[&old_id]);
        ensure!(
            found == expected,
            "{name} is restored as {found:?}, and had {expected:?}"
        );
        found
            .iter()
            .for_each(|_| old.model().count("records restored"));
    }
    let committed = restore::committed_offsets(&mut client).await;
    for (group, &(topic_id, offset)) in &before.groups {
        let (_, offsets) = &restored[&(topic_id, PartitionIndex::ZERO)];
        let (found, expected) = (
            committed.get(group.as_str()),
            offset.clamp(offsets.start, offsets.end),
        );
        ensure!(
            found == Some(&expected),
            "group {group} is restored at {found:?}, not {expected}"
        );
        old.model().count("groups restored");
    }
    for (id, _) in restored.into_values() {
        while !producer::produce(&mut client, id, None, None).await {}
        compare_replicas(new, id, &RefCell::default()).await?;
    }
    Ok(())
}
