//! `corelog mirror`: copies another cluster's topics at their offsets.
//!
//! The *source* is Kafka, or Corelog's Kafka port, and is only read. The *target* is the cluster of
//! `--brokers`. The *copier* is the process of `mirror run`. It keeps no files: it continues at the
//! mirrors' ends, and the rest of its state is a topic of the target, which the other commands read.
//! Those commands run only once, and are in `corelog-cli`. They trust only their own comparison of
//! the clusters, whose [`ends`] and [`records`] the copier shares.

pub mod acls;
pub mod arguments;
pub mod copier;
pub mod ends;
pub mod group_settings;
pub mod groups;
pub mod offsets;
pub mod problem;
pub mod records;
pub mod settings;
mod share_groups;
pub mod source;
pub mod state;
pub mod state_topic;
pub mod watch;

use corelog_client::{Mirror, PartitionIndex, TopicPartition};

pub(crate) use state_topic::STATE_TOPIC;

/// Milliseconds since 1970.
pub type Millis = i64;

pub fn now() -> Millis {
    corelog_client::Timestamp::now().get()
}

pub fn partitions_of(mirror: &Mirror) -> impl Iterator<Item = TopicPartition> + use<> {
    let name = std::sync::Arc::<str>::from(mirror.name.as_str());
    (0..mirror.partitions).map(move |it| TopicPartition::new(name.clone(), PartitionIndex::new(it)))
}

/// For example `2027-01-04T12:00:03Z`.
pub fn time_of(millis: Millis) -> String {
    format!(
        "{:.0}",
        jiff::Timestamp::from_millisecond(millis).unwrap_or_default()
    )
}

/// For example `a, b, c and 7 more`.
pub fn some_of(names: &[impl AsRef<str>]) -> String {
    crate::cluster::first_of(names.len(), names.iter().take(3).map(AsRef::as_ref))
}
