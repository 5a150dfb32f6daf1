//! A broker's life as the metadata has it: registered and fenced, unfenced, fenced again.
//!
//! Whether a broker lives is for the sessions to say. Each function gives the records of one entry, and none where
//! the image has what is asked for already.

use std::collections::{BTreeMap, BTreeSet};

use corelog_config::{ListenAddress, Settings};
use corelog_metadata::{
    BrokerRegistration, DirectoryId, FeatureLevels, Incarnation, LastRun, MetadataImage,
    MetadataRecord, PartitionImage, RunEnd,
};
use corelog_protocol::{BrokerId, Durability};
use serde::{Deserialize, Serialize};

use super::availability::{Availability, Brokers};
use super::elections::settle_those_of;
use super::revision::{Revision, revise_all};
use super::unregister::{remedy_for_lost_disk, sole_replicas};
use crate::canary::{Canary, is_planted};

/// Why a broker is not registered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum RegistrationError {
    /// It ends by itself if the other is in fact dead, when its session does.
    #[error(
        "broker id {id} is in use by {address}, which is alive: give this broker another `broker.id`"
    )]
    IdInUse { id: BrokerId, address: String },
    #[error(
        "broker {id} had another data folder ({directory}), which holds the only complete replica of {partitions}: \
         start it with that folder. {}",
        remedy_for_lost_disk(*.id)
    )]
    OtherDirectory {
        id: BrokerId,
        directory: DirectoryId,
        partitions: String,
    },
    #[error(
        "Kafka's clients would know this broker and broker {other} both as node {node}: give \
         `kafka.shard.listeners` the same value on all brokers, or this broker another `broker.id`"
    )]
    NodeIdTaken { other: BrokerId, node: i64 },
    #[error(
        "the versions of this broker and of broker {other} are too far apart to work together: \
         upgrade by one minor version at a time"
    )]
    VersionsApart { other: BrokerId },
    #[error(
        "the cluster is at feature level {level}, which the version of this node does not know: start it with the \
         version of the other nodes"
    )]
    LevelUnknown { level: u16 },
    #[error("the registration names no shard: a broker has at least one")]
    NoShards,
    #[error(
        "waiting for the metadata, which knows a later start of broker {id} than this node does"
    )]
    Overtaken { id: BrokerId },
}

/// A start takes the place only of the one that it knows of. One that lives catches up, and asks again.
pub(crate) fn check_order(
    image: &MetadataImage,
    broker: &BrokerRegistration,
    replaces: Option<Incarnation>,
) -> Result<(), RegistrationError> {
    let registered = image.brokers.get(&broker.id).map(|it| it.incarnation);
    match registered == replaces || registered == Some(broker.incarnation) {
        true => Ok(()),
        false => Err(RegistrationError::Overtaken { id: broker.id }),
    }
}

/// A broker has started. It is fenced until it has applied this, and what an earlier start led is taken from it.
/// What the controller sets of a registration is set here.
pub(crate) fn register(
    image: &MetadataImage,
    broker: BrokerRegistration,
    last_run: Option<LastRun>,
) -> Result<Vec<MetadataRecord>, RegistrationError> {
    let before = image.brokers.get(&broker.id);
    if before
        .is_some_and(|it| (it.incarnation, it.directory) == (broker.incarnation, broker.directory))
    {
        return Ok(Vec::new());
    }
    check_directory(image, broker.id, broker.directory)?;
    check_fit(image, &broker)?;
    check_level(image, broker.features)?;
    let brokers = Brokers::of(image).with(broker.id, Availability::Fenced);
    let losses = Losses::of(image, &broker, last_run);
    let is_held = |it: &PartitionImage| it.replicas.contains(&broker.id);
    let records = revise_all(image, is_held, |revision| {
        losses.take_from(revision);
        losses.demand_proof(revision);
        revision.settle(&brokers);
    });
    Ok(with_registration(image, records, broker, true))
}

/// The only member of its cluster has started, and serves at once. One record raises the epochs of all that it led.
/// Other brokers are left only in a cluster that was recovered from one folder: they are fenced.
pub(crate) fn register_alone(
    image: &MetadataImage,
    broker: BrokerRegistration,
) -> Vec<MetadataRecord> {
    let id = broker.id;
    let others = image.live_brokers().filter(|other| other.id != id);
    let fenced = others.map(|other| MetadataRecord::BrokerChanged {
        id: other.id,
        fenced: true,
    });
    let losses = Losses::of(image, &broker, None);
    let is_drained = image.brokers.get(&id).is_some_and(|it| it.draining);
    let alone = Brokers::none().with(id, Availability::of_live(is_drained, false));
    let mut records = with_registration(image, fenced.collect(), broker, false);
    let is_open = |it: &PartitionImage| it.leader != Some(id) || it.replicas.len() > 1;
    records.extend(revise_all(image, is_open, |revision| {
        losses.take_from(revision);
        revision.settle(&alone);
    }));
    records
}

/// What a start cannot be trusted to hold any more of what the registered one held.
struct Losses {
    broker: BrokerId,
    /// `None`: it has another data folder.
    end: Option<RunEnd>,
    /// Its folder has no record of the registered start, so it may be an older copy.
    is_run_unknown: bool,
    /// Of its topics that do not set it.
    durability: Durability,
}

impl Losses {
    fn of(image: &MetadataImage, broker: &BrokerRegistration, last_run: Option<LastRun>) -> Self {
        let before = image.brokers.get(&broker.id);
        let is_same_folder = before
            .is_none_or(|it| [DirectoryId::UNKNOWN, broker.directory].contains(&it.directory));
        // A report on another start says nothing of how the registered one ended.
        let last_run =
            last_run.filter(|run| before.is_some_and(|it| it.incarnation == run.incarnation));
        Self {
            broker: broker.id,
            end: is_same_folder.then(|| last_run.map_or(RunEnd::PowerLost, |run| run.end)),
            is_run_unknown: last_run.is_none(),
            durability: image.defaults_with(broker.id, &BTreeMap::new()).durability,
        }
    }

    fn take_from(&self, revision: &mut Revision<'_>) {
        let topic = revision.topic;
        let durability = match topic.configs.contains_key("durability") {
            true => topic.config.durability,
            false => self.durability,
        };
        revision.log_ends.retain(|it| it.broker != self.broker);
        match self.end {
            None if is_planted(Canary::EmptyDiskStaysInSets) => {}
            Some(_) if is_planted(Canary::LostTailStaysInSets) => {}
            None => revision.disown(self.broker),
            Some(end) if !end.keeps(durability) => revision.doubt(self.broker),
            Some(_) => {}
        }
    }

    /// Only a clean stop of the registered start proves that a replica is complete whatever the disk has done.
    fn demand_proof(&self, revision: &mut Revision<'_>) {
        let trusts_all = [
            Canary::LogsNotCompared,
            Canary::LostTailStaysInSets,
            Canary::EmptyDiskStaysInSets,
        ];
        if !revision.compares_logs || trusts_all.into_iter().any(is_planted) {
            return;
        }
        if self.is_run_unknown {
            revision.doubt(self.broker);
        } else if self.end != Some(RunEnd::Stopped) {
            revision.mark_unverified(self.broker);
        }
    }
}

/// A broker has applied its registration, or is heard again: it leads what waited for it, in new epochs.
pub(crate) fn unfence(image: &MetadataImage, id: BrokerId) -> Vec<MetadataRecord> {
    let Some(broker) = image.brokers.get(&id).filter(|broker| broker.fenced) else {
        return Vec::new();
    };
    let availability = Availability::of_live(broker.draining, broker.stopping);
    let mut records = vec![MetadataRecord::BrokerChanged { id, fenced: false }];
    records.extend(settle_those_of(image, id, availability));
    records
}

/// A broker is silent, or stops: it leads nothing any more, and leaves the in-sync sets.
pub(crate) fn fence(image: &MetadataImage, id: BrokerId) -> Vec<MetadataRecord> {
    if !image.is_live(id) {
        return Vec::new();
    }
    let mut records = settle_those_of(image, id, Availability::Fenced);
    records.push(MetadataRecord::BrokerChanged { id, fenced: true });
    records
}

/// Whether a node of these levels can read what the cluster writes.
pub(crate) fn check_level(
    image: &MetadataImage,
    features: FeatureLevels,
) -> Result<(), RegistrationError> {
    let level = image.feature_level;
    match features.contain(level) {
        true => Ok(()),
        false => Err(RegistrationError::LevelUnknown { level }),
    }
}

/// Whether this data folder may be that broker's. An empty disk must not pass for the replicas that another one
/// holds (KIP-903).
pub(crate) fn check_directory(
    image: &MetadataImage,
    id: BrokerId,
    directory: DirectoryId,
) -> Result<(), RegistrationError> {
    let before = image.brokers.get(&id);
    let Some(before) =
        before.filter(|it| ![DirectoryId::UNKNOWN, directory].contains(&it.directory))
    else {
        return Ok(());
    };
    if !before.fenced {
        return Err(RegistrationError::IdInUse {
            id: before.id,
            address: ListenAddress::new(&*before.host, before.port).to_string(),
        });
    }
    match sole_replicas(image, before.id) {
        None => Ok(()),
        Some(partitions) => Err(RegistrationError::OtherDirectory {
            id: before.id,
            directory: before.directory,
            partitions,
        }),
    }
}

/// It can work with the other brokers, and clients can tell it from them.
fn check_fit(image: &MetadataImage, broker: &BrokerRegistration) -> Result<(), RegistrationError> {
    if broker.shards == 0 {
        return Err(RegistrationError::NoShards);
    }
    let nodes = broker.kafka_node_ids();
    for other in image.brokers.values().filter(|other| other.id != broker.id) {
        if !other.fenced && !other.features.meet(broker.features) {
            return Err(RegistrationError::VersionsApart { other: other.id });
        }
        let others = other.kafka_node_ids();
        let node = nodes.start.max(others.start);
        if node < nodes.end.min(others.end) {
            let other = other.id;
            return Err(RegistrationError::NodeIdTaken { other, node });
        }
    }
    Ok(())
}

/// `records`, then the cluster's defaults if they change, then the registration.
fn with_registration(
    image: &MetadataImage,
    mut records: Vec<MetadataRecord>,
    broker: BrokerRegistration,
    fenced: bool,
) -> Vec<MetadataRecord> {
    let defaults = cluster_defaults(image, &broker);
    let defaults = defaults.filter(|defaults| image.cluster_defaults() != Some(defaults));
    records.extend(defaults.map(|settings| MetadataRecord::ClusterDefaultsChanged { settings }));
    let broker_epoch = image.offset + 1 + records.len() as i64;
    records.push(MetadataRecord::BrokerRegistered(BrokerRegistration {
        broker_epoch,
        fenced,
        draining: image.brokers.get(&broker.id).is_some_and(|it| it.draining),
        stopping: false,
        ..broker
    }));
    records
}

/// What all brokers give their topics once this one is registered; `None` while it was always alone.
///
/// At first it is what the first broker had, so that a newcomer's shorter retention deletes nothing. A setting
/// changes when all brokers were started with the same other value.
fn cluster_defaults(image: &MetadataImage, broker: &BrokerRegistration) -> Option<Settings> {
    let others = image.brokers.values().filter(|other| other.id != broker.id);
    // A registration of version 1 does not say what its broker was started with, and that one has all the topics.
    if others
        .clone()
        .any(|it| it.incarnation == Incarnation::UNKNOWN)
    {
        return None;
    }
    let first = others
        .clone()
        .next()
        .map(|other| match image.brokers.contains_key(&broker.id) {
            true => &broker.topic_defaults,
            false => &other.topic_defaults,
        });
    let before = image.cluster_defaults().or(first)?;
    let names: BTreeSet<_> = before.keys().chain(broker.topic_defaults.keys()).collect();
    let settings = names.into_iter().filter_map(|name| {
        let own = broker.topic_defaults.get(name);
        let all_agree = others.clone().all(|it| it.topic_defaults.get(name) == own);
        let value = if all_agree { own } else { before.get(name) };
        Some((name.clone(), value?.clone()))
    });
    Some(settings.collect())
}
