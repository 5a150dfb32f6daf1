//! A librdkafka producer with a thread that serves its delivery reports.
//!
//! rdkafka spins through the last millisecond of every poll. Its `ThreadedProducer` polls for
//! 100 ms at a time, so a few hundred of them saturate a core even when idle. Here a poll lasts
//! longer the more producers there are. That delays closing, but no delivery report.

use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow};
use rdkafka::producer::BaseProducer;

use super::Acknowledgements;

const MIN_POLL: Duration = Duration::from_millis(100);
const POLL_PER_PRODUCER: Duration = Duration::from_millis(5);

pub(super) struct PolledProducer {
    producer: Arc<BaseProducer<Acknowledgements>>,
    thread: JoinHandle<()>,
}

impl PolledProducer {
    /// `producers` is how many run at a time.
    pub(super) fn new(producer: BaseProducer<Acknowledgements>, producers: usize) -> Result<Self> {
        let timeout = MIN_POLL.max(POLL_PER_PRODUCER * u32::try_from(producers)?);
        let producer = Arc::new(producer);
        let polled = Arc::downgrade(&producer);
        let thread = thread::Builder::new()
            .name("kafka-poll".to_owned())
            .spawn(move || poll_until_dropped(&polled, timeout))?;
        Ok(Self { producer, thread })
    }

    pub(super) fn get(&self) -> &BaseProducer<Acknowledgements> {
        &self.producer
    }

    /// Waits for the current poll to end, without blocking other producers.
    pub(super) async fn close(self) -> Result<()> {
        let Self { producer, thread } = self;
        drop(producer);
        let joined = tokio::task::spawn_blocking(move || thread.join()).await?;
        joined.map_err(|_| anyhow!("a producer's polling thread panicked"))
    }
}

fn poll_until_dropped(producer: &Weak<BaseProducer<Acknowledgements>>, timeout: Duration) {
    while let Some(producer) = producer.upgrade() {
        producer.poll(timeout);
    }
}
