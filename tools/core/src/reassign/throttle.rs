//! Reassignment throttles, using Kafka's settings: a rate for all brokers and a list of throttled
//! replicas per topic.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use corelog_client::{Admin, AdminError, BrokerId, ConfigChange, Replicas};
use corelog_config::ByteSize;

use crate::replicas::Partition;

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
/// Above this count, all of a topic's replicas are throttled. That slows only those that are
/// catching up.
const LISTED_MAX: usize = 200;

/// Bytes per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate(i64);

impl FromStr for Rate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes =
            ByteSize::parse(text.strip_suffix("/s").unwrap_or(text)).filter(|bytes| *bytes > 0);
        bytes
            .map(Self)
            .ok_or("it must be a number of bytes a second above 0, such as 50MiB")
    }
}

/// `moves`: partitions, each with the brokers that copy it.
pub(super) async fn set(
    admin: &Admin,
    rate: Rate,
    moves: impl Iterator<Item = (Partition<'_>, Vec<BrokerId>)>,
) -> Result<(), AdminError> {
    let mut topics: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (partition, copying) in moves.filter(|(_, copying)| !copying.is_empty()) {
        let [leaders, followers] = topics.entry(partition.topic).or_default();
        let replica = |broker: &BrokerId| format!("{}:{broker}", partition.state.index);
        // Any replica may become the leader during the reassignment.
        leaders.extend(partition.state.replicas.iter().map(replica));
        followers.extend(copying.iter().map(replica));
    }
    if topics.is_empty() {
        return Ok(());
    }
    let rates = RATES.map(|name| change(name, Some(rate.0.to_string())));
    admin.alter_broker_configs(None, &rates).await?;
    for (topic, lists) in topics {
        let lists = lists.map(|list| match list.len() {
            ..=LISTED_MAX => Vec::from_iter(list).join(","),
            _ => "*".to_owned(),
        });
        let changes = LISTS
            .into_iter()
            .zip(lists)
            .map(|(name, list)| change(name, Some(list)));
        admin
            .alter_topic_configs(topic, &changes.collect::<Vec<_>>())
            .await?;
    }
    Ok(())
}

/// Removes the throttle from topics with no reassignment, and the broker rates with the last such
/// topic. Returns whether there was a throttle.
pub(super) async fn lift(admin: &Admin, replicas: &Replicas) -> Result<bool, AdminError> {
    let throttled = replicas.topics.iter().filter(|topic| topic.throttled);
    let idle = throttled.filter(|topic| topic.partitions.iter().all(|it| it.adding.is_empty()));
    let idle: Vec<&str> = idle.map(|topic| &*topic.name).collect();
    if idle.is_empty() {
        return Ok(false);
    }
    for topic in &idle {
        admin
            .alter_topic_configs(topic, &LISTS.map(|name| change(name, None)))
            .await?;
    }
    let all = admin.describe_replicas(None).await?.topics;
    if all
        .iter()
        .all(|topic| !topic.throttled || idle.contains(&&*topic.name))
    {
        admin
            .alter_broker_configs(None, &RATES.map(|name| change(name, None)))
            .await?;
    }
    Ok(true)
}

fn change(name: &str, value: Option<String>) -> ConfigChange {
    ConfigChange {
        name: name.to_owned(),
        value,
    }
}
