//! The work as a loop on the client. It commits the same outputs, changelog records and offsets as
//! the library, but keeps all state in hash maps and could not restore it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_client::{GroupConsumer, Producer, ProducerRecord, Record, Timestamp};

use crate::broker::{POLL_INTERVAL, read_all};
use crate::contender::{Pass, RESTORED, RESTORING};
use crate::work::{LEFT, Work, is_kept, joined, number, windowed_key};

const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
const BATCHES_PER_POLL: usize = 4;

pub(crate) async fn run(pass: &Pass, stop: impl Future) -> Result<()> {
    if pass.work.is_restore() {
        println!("{RESTORING}");
        read_all(pass.config(), LEFT, |record| {
            _ = std::hint::black_box(record)
        })
        .await?;
        println!("{RESTORED}");
        stop.await;
        return Ok(());
    }
    tokio::select! {
        failed = process(pass) => failed,
        _ = stop => Ok(()),
    }
}

pub(crate) fn changelog(id: &str) -> String {
    format!("{id}-changelog")
}

async fn process(pass: &Pass) -> Result<()> {
    let producer = Producer::new(&pass.config().set("transactional.id", &pass.id)).await?;
    let config = pass
        .config()
        .set("group.id", &pass.id)
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", false);
    let mut consumer = GroupConsumer::new(&config).await?;
    consumer.subscribe(pass.work.inputs().iter().copied())?;
    let mut output = Sink::new(&producer, pass.id.clone());
    let mut changelog = Sink::new(&producer, changelog(&pass.id));
    let mut state = State::default();
    loop {
        producer.begin()?;
        let began = Instant::now();
        while began.elapsed() < COMMIT_INTERVAL {
            for batch in consumer
                .poll_batches(POLL_INTERVAL, BATCHES_PER_POLL)
                .await?
            {
                batch.for_each_record(|it| {
                    state.process(pass.work, it, &mut output, &mut changelog)
                })?;
                output.drain().await?;
                changelog.drain().await?;
            }
            tokio::task::yield_now().await;
        }
        let now = Timestamp::now();
        for key in state.changed.drain(..) {
            let count = state.counts.entry(key).or_default();
            count.is_changed = false;
            for sink in [&mut output, &mut changelog] {
                sink.send(key, &count.value.to_be_bytes(), now);
                sink.drain().await?;
            }
        }
        producer.commit_offsets(consumer.offsets())?;
        producer.commit().await?;
    }
}

#[derive(Default)]
struct State {
    counts: HashMap<u64, Count>,
    changed: Vec<u64>,
    /// The records that wait for their partners.
    unmatched: HashMap<u64, Vec<u8>>,
    buffer: Vec<u8>,
}

#[derive(Default)]
struct Count {
    value: u64,
    is_changed: bool,
}

impl State {
    fn process(
        &mut self,
        work: Work,
        record: &Record<'_>,
        output: &mut Sink<'_>,
        changelog: &mut Sink<'_>,
    ) {
        let (key, value, time) = (
            number(record.key),
            record.value.unwrap_or_default(),
            record.timestamp,
        );
        match work {
            Work::FilterMap if is_kept(value) => {
                value.clone_into(&mut self.buffer);
                self.buffer.make_ascii_uppercase();
                output.send(key, &self.buffer, time);
            }
            Work::Count | Work::LargeCount => self.count(key),
            Work::Tumbling => self.count(windowed_key(key, time)),
            Work::Join => {
                changelog.send(key, value, time);
                match self.unmatched.remove(&key) {
                    Some(partner) => output.send(key, &joined(&partner, value), time),
                    None => _ = self.unmatched.insert(key, value.to_vec()),
                }
            }
            Work::FilterMap | Work::RestoreMemory | Work::RestoreFile => {}
        }
    }

    fn count(&mut self, key: u64) {
        let count = self.counts.entry(key).or_default();
        count.value += 1;
        if !std::mem::replace(&mut count.is_changed, true) {
            self.changed.push(key);
        }
    }
}

struct Sink<'a> {
    producer: &'a Producer,
    topic: String,
    /// What `try_send` declined, with the values' places in `values`.
    waiting: Vec<([u8; 8], std::ops::Range<usize>, Timestamp)>,
    values: Vec<u8>,
}

impl<'a> Sink<'a> {
    fn new(producer: &'a Producer, topic: String) -> Self {
        Self {
            producer,
            topic,
            waiting: Vec::new(),
            values: Vec::new(),
        }
    }

    fn send(&mut self, key: u64, value: &[u8], time: Timestamp) {
        let key = key.to_be_bytes();
        let record = ProducerRecord::to(&self.topic)
            .timestamp(time)
            .key(&key)
            .value(value);
        if !self.waiting.is_empty() || self.producer.try_send(&record).is_none() {
            let start = self.values.len();
            self.values.extend_from_slice(value);
            self.waiting.push((key, start..self.values.len(), time));
        }
    }

    async fn drain(&mut self) -> Result<()> {
        for (key, place, time) in self.waiting.drain(..) {
            let record = ProducerRecord::to(&self.topic)
                .timestamp(time)
                .key(&key)
                .value(&self.values[place]);
            if self.producer.try_send(&record).is_none() {
                drop(self.producer.send(record).await?);
            }
        }
        self.values.clear();
        Ok(())
    }
}
