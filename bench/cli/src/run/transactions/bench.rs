//! Gives each sample (slice) of the transaction benchmark a topic of its own, and has its records
//! counted afterwards.

use std::time::Duration;

use anyhow::{Context, Result};
use corelog_bench_load::servers::Servers;
use corelog_bench_load::transactions::{PARTITIONS, Side, Slice, Work, mb_per_s};
use corelog_bench_load::workload::clients;
use corelog_bench_load::workload::session::{Session, Topic};
use corelog_client::ClientConfig;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::security::client_config;
use tokio::runtime::Runtime;

use super::Plan;

pub(super) struct Bench<'a> {
    plan: &'a Plan,
    scratch: Option<&'a Scratch>,
    config: ClientConfig,
    pub(super) session: Session,
    runtime: Runtime,
    /// The prefix of this run's transactional ids.
    name: String,
    /// The current topic and its acknowledged record count.
    topic: Option<(Topic, u64)>,
}

impl<'a> Bench<'a> {
    pub(super) fn new(
        plan: &'a Plan,
        servers: Servers,
        scratch: Option<&'a Scratch>,
    ) -> Result<Self> {
        Ok(Self {
            plan,
            scratch,
            config: client_config(servers.list()),
            session: Session::new(plan.base.session_options(), servers),
            runtime: clients::runtime()?,
            name: format!("corelog-bench-{:08x}", rand::random::<u32>()),
            topic: None,
        })
    }

    /// The figure, in the work's unit.
    pub(super) fn slice(&mut self, work: Work, side: Side) -> Result<f64> {
        if let Work::Reading = work {
            return self.reading(side);
        }
        self.remove_topic()?;
        let topic = self
            .session
            .create_topic(self.plan.durability, PARTITIONS)?;
        self.settle()?;
        let (figure, acknowledged) = self.clients(&topic, side).write(work, self.plan.slice)?;
        self.topic = Some((topic, acknowledged));
        self.read(Side::With)?;
        Ok(figure)
    }

    fn reading(&mut self, side: Side) -> Result<f64> {
        if self.topic.is_none() {
            self.slice(Work::Throughput, Side::With)?;
            self.settle()?;
        }
        let (mut records, mut took) = (0, Duration::ZERO);
        while took < self.plan.slice {
            let (read, time) = self.read(side)?;
            records += read;
            took += time;
        }
        Ok(mb_per_s(records, took))
    }

    /// Reads the topic and checks it against the acknowledgements. Returns the record count and the
    /// elapsed time.
    fn read(&self, side: Side) -> Result<(u64, Duration)> {
        let (topic, written) = self.topic.as_ref().context("there is no topic to read")?;
        Ok((*written, self.clients(topic, side).read(*written)?))
    }

    fn clients<'s>(&'s self, topic: &'s Topic, side: Side) -> Slice<'s> {
        Slice {
            runtime: &self.runtime,
            config: &self.config,
            name: &self.name,
            topic: &topic.name,
            side,
        }
    }

    pub(super) fn remove_topic(&mut self) -> Result<()> {
        match self.topic.take() {
            Some((topic, _)) => self.session.delete_topic(&topic),
            // That of a slice which has failed, if any.
            None => {
                self.runtime.block_on(self.session.delete_leftover_topics());
                Ok(())
            }
        }
    }

    fn settle(&self) -> Result<()> {
        self.scratch.map_or(Ok(()), Scratch::settle)
    }
}
