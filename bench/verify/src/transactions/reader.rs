//! `read_committed` consumers that record everything they receive in the history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::Consumer;
use rand::RngExt;
use rand::rngs::StdRng;

use super::history::{Cursor, Pass};
use super::{CHECK_INTERVAL, Run, Topic};
use crate::cluster::SEEK_INTERVAL;
use crate::reading::{FinalRead, consumer_at};

pub(super) struct Reader {
    consumer: Consumer,
    topic: Topic,
    pass: Pass,
    cursor: Cursor,
}

/// Reads a topic until the load ends, then returns the reader.
pub(super) async fn read_along(run: Arc<Run>, topic: Topic) -> Result<Reader> {
    let reading = async {
        let mut reader = Reader::of_all(&run, topic, Pass::Along).await?;
        while !run.is_over() {
            reader.poll(&run, CHECK_INTERVAL).await?;
        }
        Ok(reader)
    };
    run.end_on_error(reading.await)
}

/// Reads the lists from random offsets until the load ends, so that faults meet reads from the
/// store, and those begin in the middle of transactions.
pub(super) async fn read_old_records(run: Arc<Run>) -> Result<()> {
    let reading = async {
        let mut random = run.random("old records");
        while !run.is_over() {
            let ends = run.history().read_until();
            let offsets = ends.into_iter().map(|end| random.random_range(0..=end));
            let places: Vec<_> = offsets.enumerate().collect();
            let mut reader = Reader::of_lists(&run, &mut random, &places).await?;
            let began = Instant::now();
            while began.elapsed() < SEEK_INTERVAL && !run.is_over() {
                reader.poll(&run, CHECK_INTERVAL).await?;
            }
        }
        Ok(())
    };
    run.end_on_error(reading.await)
}

impl Reader {
    /// Reads all partitions from the beginning.
    pub(super) async fn of_all(run: &Run, topic: Topic, pass: Pass) -> Result<Self> {
        let places = Vec::from_iter((0..run.plan.partitions.try_into()?).map(|it| (it, 0)));
        Self::new(run, topic, pass, "subscribe", &places).await
    }

    /// Reads along, in either fetch mode. `places`: the partitions, each with its first offset.
    pub(super) async fn of_lists(
        run: &Run,
        random: &mut StdRng,
        places: &[(usize, u64)],
    ) -> Result<Self> {
        let mode = match random.random() {
            true => "fetch",
            false => "subscribe",
        };
        Self::new(run, Topic::Lists, Pass::Along, mode, places).await
    }

    async fn new(
        run: &Run,
        topic: Topic,
        pass: Pass,
        fetch_mode: &str,
        places: &[(usize, u64)],
    ) -> Result<Self> {
        let config = run
            .config()
            .set("isolation.level", "read_committed")
            .set("fetch.mode", fetch_mode);
        let all = run.partitions(topic.name());
        let (mut next, mut assigned) = (vec![0; all.len()], Vec::new());
        for &(partition, offset) in places {
            next[partition] = offset;
            assigned.push((all[partition].clone(), offset));
        }
        Ok(Self {
            consumer: consumer_at(config, assigned).await?,
            topic,
            pass,
            cursor: Cursor::new(pass, next),
        })
    }

    pub(super) async fn poll(&mut self, run: &Run, timeout: Duration) -> Result<()> {
        let records = match self.consumer.poll(timeout).await {
            Ok(records) => records,
            Err(error) if error.is_retriable() => return Ok(()),
            Err(error) => return Err(error).context("a reader failed"),
        };
        let mut history = run.history();
        for record in &records {
            let partition = usize::try_from(record.partition.get())?;
            let offset = u64::try_from(record.offset.get())?;
            let number = run.number_in(record.value.as_deref());
            match self.topic {
                Topic::Lists => history.polled(&mut self.cursor, partition, offset, number),
                Topic::Outputs => history.output(self.pass, partition, offset, number),
            }
        }
        Ok(())
    }

    /// When no client writes any more: waits until no transaction is open, and reads all there is.
    pub(super) async fn read_to_the_end(&mut self, run: &Run) -> Result<()> {
        let partitions = self.consumer.assignment();
        let mut read = FinalRead::of_committed(run, &self.consumer, &partitions).await?;
        while read.goes_on(&self.consumer)? {
            self.poll(run, CHECK_INTERVAL).await?;
        }
        Ok(())
    }
}
