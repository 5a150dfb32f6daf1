//! A member of a consumer group that commits automatically, in either protocol.

use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{ClientConfig, GroupConsumer, Offset, PartitionIndex};

#[cfg(feature = "kafka")]
use super::kafka::group_member::KafkaGroupMember;
use super::native::{self, BATCHES};
#[cfg(feature = "kafka")]
use super::settings::Properties;

#[allow(
    clippy::large_enum_variant,
    reason = "there are few, and each lives long"
)]
pub(crate) enum GroupMember {
    Native(GroupConsumer),
    #[cfg(feature = "kafka")]
    Kafka(KafkaGroupMember),
}

impl GroupMember {
    pub(crate) async fn native(config: ClientConfig, group: &str, topic: &str) -> Result<Self> {
        let mut consumer = native::group_consumer(config, group).await?;
        consumer.subscribe([topic])?;
        Ok(Self::Native(consumer))
    }

    #[cfg(feature = "kafka")]
    pub(crate) fn kafka(
        servers: &str,
        settings: &Properties,
        group: &str,
        topic: &str,
    ) -> Result<Self> {
        KafkaGroupMember::new(servers, settings, group, topic).map(Self::Kafka)
    }

    /// Gives each record's partition, offset and value to `take`. Waits up to `timeout` for the
    /// first.
    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        match self {
            Self::Native(consumer) => {
                let batches = consumer.poll_batches(timeout, BATCHES).await;
                native::for_each_record(batches.context("a consumer failed")?, take)
            }
            #[cfg(feature = "kafka")]
            Self::Kafka(member) => member.poll(timeout, take).await,
        }
    }

    /// Keeps librdkafka from fetching up to 64 MiB ahead while the member does not poll. The native
    /// client has one fetch in flight.
    #[cfg_attr(
        not(feature = "kafka"),
        expect(unused_variables, reason = "only librdkafka needs it")
    )]
    pub(crate) fn set_paused(&self, is_paused: bool) -> Result<()> {
        match self {
            Self::Native(_) => Ok(()),
            #[cfg(feature = "kafka")]
            Self::Kafka(member) => member.set_paused(is_paused),
        }
    }

    /// How many partitions it owns.
    pub(crate) fn assigned(&self) -> usize {
        match self {
            Self::Native(consumer) => consumer.assignment().len(),
            #[cfg(feature = "kafka")]
            Self::Kafka(member) => member.assigned(),
        }
    }

    /// Commits, and leaves the group.
    pub(crate) async fn close(self) -> Result<()> {
        match self {
            Self::Native(consumer) => Ok(consumer.close().await?),
            // librdkafka blocks while it leaves.
            #[cfg(feature = "kafka")]
            Self::Kafka(member) => Ok(tokio::task::spawn_blocking(|| drop(member)).await?),
        }
    }
}
