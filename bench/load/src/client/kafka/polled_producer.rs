//! A librdkafka producer with a thread that serves its delivery reports.
//!
//! rdkafka spins through the last millisecond of every poll. Its `ThreadedProducer` polls for
//! 100 ms at a time, so a few hundred of them saturate a core even when idle. Here a poll lasts
//! longer the more producers there are. That delays closing, but no delivery report.

use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, ProducerContext};

const MIN_POLL: Duration = Duration::from_millis(100);
const POLL_PER_PRODUCER: Duration = Duration::from_millis(5);
const QUEUE_FULL_BACKOFF: Duration = Duration::from_millis(1);

pub(super) struct PolledProducer<C: ProducerContext> {
    producer: Arc<BaseProducer<C>>,
    thread: JoinHandle<()>,
}

impl<C: ProducerContext + 'static> PolledProducer<C> {
    /// `producers` is how many run at a time.
    pub(super) fn new(producer: BaseProducer<C>, producers: usize) -> Result<Self> {
        let timeout = MIN_POLL.max(POLL_PER_PRODUCER * u32::try_from(producers)?);
        let producer = Arc::new(producer);
        let polled = Arc::downgrade(&producer);
        let thread = thread::Builder::new()
            .name("kafka-poll".to_owned())
            .spawn(move || poll_until_dropped(&polled, timeout))?;
        Ok(Self { producer, thread })
    }

    pub(super) fn get(&self) -> &BaseProducer<C> {
        &self.producer
    }

    /// Queues a record, waiting while the queue is full.
    pub(super) async fn send(
        &self,
        mut record: BaseRecord<'_, [u8], [u8], C::DeliveryOpaque>,
    ) -> KafkaResult<()> {
        loop {
            match self.producer.send(record) {
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                    record = back;
                    tokio::time::sleep(QUEUE_FULL_BACKOFF).await;
                }
                sent => return sent.map_err(|(error, _)| error),
            }
        }
    }

    /// Waits for the current poll to end, without blocking other producers.
    pub(super) async fn close(self) -> Result<()> {
        let Self { producer, thread } = self;
        drop(producer);
        let joined = tokio::task::spawn_blocking(move || thread.join()).await?;
        joined.map_err(|_| anyhow!("a producer's polling thread panicked"))
    }
}

fn poll_until_dropped<C: ProducerContext>(producer: &Weak<BaseProducer<C>>, timeout: Duration) {
    while let Some(producer) = producer.upgrade() {
        producer.poll(timeout);
    }
}
