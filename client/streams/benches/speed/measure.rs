//! Measures each contender from outside, by its committed offsets and its process's CPU time.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::broker::{Broker, POLL_INTERVAL, TIMEOUT};
use crate::contender::{Contender, Kind, Pass, RESTORED, RESTORING};
use crate::work::Load;
use crate::{Args, by_hand};

/// Ends a slow count early. The output of the other loads can be checked only at their end.
const MAX_TIMED: Duration = Duration::from_secs(60);

pub(crate) struct Figures {
    pub(crate) per_second: f64,
    pub(crate) per_cpu_second: f64,
    pub(crate) peak_bytes: u64,
}

struct Sample {
    records: u64,
    at: Instant,
    cpu_time: Duration,
}

struct Measurement<'a> {
    broker: &'a Broker,
    load: Load,
    contender: Contender,
}

pub(crate) async fn run(args: &Args, broker: &Broker, load: Load, kind: Kind) -> Result<Figures> {
    let contender = Contender::spawn(args, kind, broker.folder.path())?;
    let warm_up = Duration::from_secs(args.warm_up) / if kind == Kind::Java { 1 } else { 20 };
    let mut measurement = Measurement {
        broker,
        load,
        contender,
    };
    let id = format!("{kind:?}");
    let (first, last) = match load.work.is_restore() {
        true => measurement.restore(&id, warm_up).await?,
        false => measurement.process(&id, warm_up).await?,
    };
    broker.delete_topics(&id).await?;
    let records = (last.records - first.records) as f64;
    ensure!(
        records > 0.0,
        "{} was done within two commits: raise --records",
        kind.name()
    );
    Ok(Figures {
        per_second: records / (last.at - first.at).as_secs_f64(),
        per_cpu_second: records / (last.cpu_time - first.cpu_time).as_secs_f64(),
        peak_bytes: measurement.contender.peak_bytes()?,
    })
}

impl Measurement<'_> {
    /// Times the second half of the input, when every key has state.
    async fn process(&mut self, id: &str, warm_up: Duration) -> Result<(Sample, Sample)> {
        let (records, warm) = (self.load.records, Instant::now() + warm_up);
        for round in (0..).take_while(|_| Instant::now() < warm) {
            let id = format!("{id}-warm-up-{round}");
            self.create_topics(&id).await?;
            let _state = self.start(&id)?;
            self.wait_for(&id, 1).await?;
            if let Ok(done) =
                tokio::time::timeout_at(warm.into(), self.wait_for(&id, records)).await
            {
                done?;
            }
            self.contender.stop().await?;
            self.broker.delete_topics(&id).await?;
        }
        self.create_topics(id).await?;
        let _state = self.start(id)?;
        let half = self.wait_for(id, records / 2).await?;
        // The last commit waits out its interval without input, so the one before it counts.
        let mut last = self.wait_for(id, half.records).await?;
        while last.records < records
            && !(self.load.work.is_count() && last.at - half.at > MAX_TIMED)
        {
            match self.wait_for(id, last.records + 1).await? {
                next if next.records < records => last = next,
                _ => break,
            }
        }
        self.contender.stop().await?;
        self.load.check(self.broker, id).await?;
        Ok((half, last))
    }

    /// Fills a changelog, and restores it into empty state directories.
    async fn restore(&mut self, id: &str, warm_up: Duration) -> Result<(Sample, Sample)> {
        self.create_topics(id).await?;
        if self.contender.kind != Kind::ByHand {
            let _state = self.start(id)?;
            self.wait_for(id, self.load.records).await?;
            self.contender.stop().await?;
        }
        let warm = Instant::now() + warm_up;
        loop {
            let _state = self.start(id)?;
            self.contender.wait_for(RESTORING).await?;
            let first = self.sample(0)?;
            self.contender.wait_for(RESTORED).await?;
            let last = self.sample(self.load.records)?;
            self.contender.stop().await?;
            if first.at >= warm {
                return Ok((first, last));
            }
        }
    }

    async fn create_topics(&self, id: &str) -> Result<()> {
        if self.contender.kind == Kind::ByHand {
            self.broker.create_topic(&by_hand::changelog(id)).await?;
        }
        self.broker.create_topic(id).await
    }

    /// Returns the state directory.
    fn start(&mut self, id: &str) -> Result<TempDir> {
        let state_dir = tempfile::tempdir_in(&self.broker.folder)?;
        self.contender.start(&Pass {
            work: self.load.work,
            servers: match self.contender.kind {
                Kind::Java => self.broker.process.kafka().to_string(),
                _ => self.broker.process.native().to_string(),
            },
            id: id.to_owned(),
            cache_bytes: self.load.cache_bytes(),
            state_dir: state_dir.path().display().to_string(),
        })?;
        Ok(state_dir)
    }

    /// Waits until at least `records` are committed.
    async fn wait_for(&mut self, id: &str, records: u64) -> Result<Sample> {
        let (mut before, mut moved) = (0, Instant::now());
        loop {
            self.contender.ensure_alive()?;
            let committed = self.broker.committed(id).await?;
            if committed >= records {
                return self.sample(committed);
            }
            if committed > before {
                (before, moved) = (committed, Instant::now());
            }
            ensure!(
                moved.elapsed() < TIMEOUT,
                "{id} stays at {committed} records"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn sample(&self, records: u64) -> Result<Sample> {
        Ok(Sample {
            records,
            at: Instant::now(),
            cpu_time: self.contender.cpu_time()?,
        })
    }
}
