//! librdkafka as a [`GroupMember`](crate::client::group_member::GroupMember).

use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{Offset, PartitionIndex};
use rdkafka::Message;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use super::{config_with, messages};
use crate::client::settings::Properties;

pub(crate) struct KafkaGroupMember(StreamConsumer);

impl KafkaGroupMember {
    pub(crate) fn new(
        servers: &str,
        settings: &Properties,
        group: &str,
        topic: &str,
    ) -> Result<Self> {
        let consumer: StreamConsumer = config_with(servers, settings)
            .set("group.id", group)
            .set("auto.offset.reset", "earliest")
            .create()
            .context("cannot start a member of a group")?;
        consumer.subscribe(&[topic]).context("cannot subscribe")?;
        Ok(Self(consumer))
    }

    pub(crate) async fn poll(
        &mut self,
        timeout: Duration,
        mut take: impl FnMut(PartitionIndex, Offset, &[u8]),
    ) -> Result<()> {
        for message in messages(&self.0, timeout).await {
            match message {
                Ok(it) => take(
                    PartitionIndex::new(it.partition()),
                    Offset::new(it.offset()),
                    it.payload().unwrap_or_default(),
                ),
                Err(error) if is_retried(&error) => tracing::debug!("a consumer retries: {error}"),
                Err(error) => return Err(error).context("a consumer failed"),
            }
        }
        Ok(())
    }

    pub(crate) fn set_paused(&self, is_paused: bool) -> Result<()> {
        let assignment = self.0.assignment()?;
        match is_paused {
            true => self.0.pause(&assignment).context("cannot pause a consumer"),
            false => self
                .0
                .resume(&assignment)
                .context("cannot resume a consumer"),
        }
    }

    pub(crate) fn assigned(&self) -> usize {
        self.0.assignment().map_or(0, |it| it.count())
    }
}

/// librdkafka reports a broker that is away, and a topic that a broker does not know yet.
fn is_retried(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{
        AllBrokersDown, BrokerTransportFailure, OperationTimedOut, UnknownTopicOrPartition,
    };
    matches!(
        error.rdkafka_error_code(),
        Some(AllBrokersDown | BrokerTransportFailure | OperationTimedOut | UnknownTopicOrPartition)
    )
}
