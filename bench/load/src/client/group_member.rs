//! A member of a consumer group that commits automatically, in either protocol.

use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{ClientConfig, GroupConsumer};

#[cfg(feature = "kafka")]
use super::kafka::group_member::KafkaGroupMember;
use super::native::BATCHES;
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
        let config = config
            .set("group.id", group)
            .set("enable.auto.commit", true)
            .set("auto.offset.reset", "earliest");
        let consumer = GroupConsumer::new(&config).await;
        let mut consumer = consumer.context("cannot start a member of a group")?;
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
        mut take: impl FnMut(i32, i64, &[u8]),
    ) -> Result<()> {
        match self {
            Self::Native(consumer) => {
                let batches = consumer.poll_batches(timeout, BATCHES).await;
                for batch in batches.context("a consumer failed")? {
                    let partition = batch.partition.get();
                    let read = batch.for_each_record(|it| {
                        take(partition, it.offset.get(), it.value.unwrap_or_default());
                    });
                    read.context("a batch cannot be read")?;
                }
                Ok(())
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
