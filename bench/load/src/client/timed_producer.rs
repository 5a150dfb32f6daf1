//! A producer that times the acknowledgement of every record.
//!
//! Unlike a [`Sender`](super::Sender), it takes acknowledgements in the order in which they arrive,
//! so that a slow partition does not add to the latencies of the others.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{self, Poll};
use std::time::Instant;

use anyhow::{Context, Result};
use corelog_client::{ClientConfig, Delivery, ProduceError, Producer, ProducerRecord};
use foldhash::HashMap;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

#[cfg(feature = "kafka")]
use super::kafka::timed_producer::KafkaTimedProducer;
use super::{SenderOptions, native};

pub(crate) enum TimedProducer {
    Native(NativeTimedProducer),
    #[cfg(feature = "kafka")]
    Kafka(KafkaTimedProducer),
}

impl TimedProducer {
    /// Both constructors return once the producer knows the topic's leaders.
    pub(crate) async fn native(
        config: ClientConfig,
        options: &SenderOptions,
        topic: &str,
    ) -> Result<Self> {
        let producer = native::producer(config, options).await?;
        let known = producer.partitions_for(topic).await;
        known.with_context(|| format!("no metadata of topic {topic}"))?;
        Ok(Self::Native(NativeTimedProducer {
            producer,
            oldest: FuturesUnordered::new(),
            newer: HashMap::default(),
        }))
    }

    #[cfg(feature = "kafka")]
    pub(crate) fn kafka(servers: &str, options: &SenderOptions, topic: &str) -> Result<Self> {
        KafkaTimedProducer::new(servers, options, topic).map(Self::Kafka)
    }

    /// Queues a record, waiting for buffer space. `sequence` comes back with its acknowledgement.
    pub(crate) async fn send(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: &[u8],
        sequence: u64,
    ) -> Result<()> {
        let sent = match self {
            Self::Native(it) => it.send(topic, key, value, sequence).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(it) => it.send(topic, key, value, sequence).await,
        };
        sent.context("a record was refused")
    }

    /// Waits for some acknowledgements, and gives `take` the sequence and arrival of each. Never
    /// returns if none is outstanding. Cancel safe.
    pub(crate) async fn acknowledged(&mut self, take: impl FnMut(u64, Instant)) -> Result<()> {
        let taken = match self {
            Self::Native(it) => it.acknowledged(take).await,
            #[cfg(feature = "kafka")]
            Self::Kafka(it) => it.acknowledged(take).await,
        };
        taken.context("a record was not acknowledged")
    }

    pub(crate) async fn close(self) -> Result<()> {
        match self {
            Self::Native(it) => Ok(it.producer.close(native::CLOSING).await?),
            #[cfg(feature = "kafka")]
            Self::Kafka(it) => it.close().await,
        }
    }
}

/// A partition acknowledges in order, so only its oldest record in flight is waited for.
pub(crate) struct NativeTimedProducer {
    producer: Producer,
    oldest: FuturesUnordered<InFlight>,
    /// By partition; `None` if it has nothing in `oldest` either.
    newer: HashMap<i32, Option<VecDeque<InFlight>>>,
}

struct InFlight {
    delivery: Delivery,
    partition: i32,
    sequence: u64,
}

impl Future for InFlight {
    type Output = Result<(i32, u64), ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let polled = self.delivery.poll_unpin(context);
        polled.map_ok(|_| (self.partition, self.sequence))
    }
}

impl NativeTimedProducer {
    async fn send(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: &[u8],
        sequence: u64,
    ) -> Result<()> {
        let record = ProducerRecord {
            key,
            ..ProducerRecord::to(topic).value(value)
        };
        let delivery = self.producer.send(record).await?;
        let partition = delivery.partition().partition.get();
        let record = InFlight {
            delivery,
            partition,
            sequence,
        };
        match self.newer.entry(partition).or_default() {
            Some(newer) => newer.push_back(record),
            none => {
                *none = Some(VecDeque::new());
                self.oldest.push(record);
            }
        }
        Ok(())
    }

    async fn acknowledged(&mut self, mut take: impl FnMut(u64, Instant)) -> Result<()> {
        let Some(acknowledged) = self.oldest.next().await else {
            return std::future::pending().await;
        };
        let ((partition, sequence), now) = (acknowledged?, Instant::now());
        take(sequence, now);
        let newer = self.newer.entry(partition).or_default();
        while let Some(mut record) = newer.as_mut().and_then(VecDeque::pop_front) {
            let Some(acknowledged) = (&mut record).now_or_never() else {
                self.oldest.push(record);
                return Ok(());
            };
            take(acknowledged?.1, now);
        }
        *newer = None;
        Ok(())
    }
}
