//! A cluster is lost while a member holds records. Another is restored from the object store, and
//! must deliver all records from the group's start offset on.

use std::rc::Rc;

use corelog_backup::ClusterStore;
use corelog_remote::ClusterPrefix;

use super::super::clients::client::{Client, Target};
use super::super::clients::restore::restore_all;
use super::super::cluster::Cluster;
use super::super::model::ExitKind;
use super::super::plan::Plan;
use super::super::random::pause;
use super::super::waiting::within;
use super::super::{run_seeds_with, runner, tiered};
use super::connection::{
    AcknowledgeType, Acknowledgements, Fetch, RecordId, Request, ShareConnection,
};
use super::scripted::Script;
use super::settings::{ShareSettings, Special};

const SETTINGS: ShareSettings = ShareSettings {
    special: Some(Special::Tiered),
    has_dead_letters: false,
    ..ShareSettings::PLAIN
};
const ACCEPTED: usize = 3;

#[test]
fn a_restored_group_goes_on_at_its_start_offset() {
    let run = |seed| {
        let plan = || Plan::bucket(1).with_share_group(SETTINGS);
        runner::simulate(seed, plan, |cluster| Box::pin(lose_and_restore(cluster)))
    };
    run_seeds_with(1, &run, 1, &[]);
}

async fn lose_and_restore(old: &Rc<Cluster>) {
    tiered::add_store(old);
    let mut held = Vec::new();
    let work = async {
        let script = Script::begin(old).await;
        let mut session = script.acquire(ACCEPTED + 1).await;
        script
            .acknowledge(&mut session, ACCEPTED, AcknowledgeType::Accept)
            .await;
        held = session.held();
        within(old, "the uploads", until_stored(old, &held)).await;
    };
    runner::await_and_verify(old, Box::pin(work)).await;
    old.end(0, ExitKind::PowerCut);

    let plan = Plan::bucket(3).with_share_group(SETTINGS);
    let new = Cluster::new(old.world.clone(), plan, old.event_log.clone());
    new.store.get_or_init(|| old.store.get().unwrap().share());
    new.nodes().for_each(|node| new.start(node));
    let delivered = within(old, "the restore", first_delivery(&new, &store_of(old))).await;
    let content =
        |records: &[RecordId]| Vec::from_iter(records.iter().map(|it| (it.offset, it.value)));
    assert_eq!(content(&delivered[..held.len()]), content(&held));
    assert_eq!(new.fault(), None);
}

fn store_of(cluster: &Cluster) -> ClusterStore {
    let image = cluster.model().metadata.newest().unwrap();
    let prefix = ClusterPrefix::new(&image.cluster_id);
    ClusterStore::new(tiered::store_of(cluster).into(), prefix)
}

async fn until_stored(cluster: &Cluster, held: &[RecordId]) {
    let RecordId {
        partition_id,
        offset,
        ..
    } = held[0];
    loop {
        pause(100..200).await;
        let (files, _) = store_of(cluster).groups().await.unwrap();
        let mut offsets = files
            .iter()
            .flat_map(|it| &it.groups)
            .flat_map(|it| &it.offsets);
        let image = cluster.model().metadata.newest().unwrap();
        let range = image.remote.range(partition_id.0, partition_id.1);
        if offsets.any(|it| it.offset == offset) && range.is_some_and(|it| it.end > offset) {
            return;
        }
    }
}

async fn first_delivery(cluster: &Rc<Cluster>, source: &ClusterStore) -> Vec<RecordId> {
    while !cluster.have_all_started() {
        pause(10..20).await;
    }
    let mut client = Client::new(cluster);
    let restored = restore_all(&mut client, source).await.unwrap();
    let (id, _) = restored.into_values().next().unwrap();
    let leader = client.find_anew(Target::Leader(id)).await.unwrap();
    let mut connection = ShareConnection::dial(cluster, leader, "restored")
        .await
        .unwrap();
    let (request, none) = (Request::Fetch(Fetch::all_of(id)), Acknowledgements::new());
    loop {
        let response = connection.send(&request, &none).await.unwrap().unwrap();
        if !response.acquired.is_empty() {
            return response.acquired.into_iter().map(|it| it.0).collect();
        }
        pause(10..30).await;
    }
}
