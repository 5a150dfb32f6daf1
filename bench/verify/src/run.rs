//! The state that the clients of a run share, whatever their workload.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{Admin, ClientConfig, NewTopic, PartitionIndex, TopicPartition};
use corelog_testbed::interrupt;
use corelog_testbed::payload::{Epoch, Payloads};

use crate::faults::{FaultKind, Faults};
use crate::rig::Rig;
use crate::{VerifyPlan, lock, waiting};

pub(crate) struct Run<W> {
    pub(crate) plan: VerifyPlan,
    pub(crate) epoch: Epoch,
    pub(crate) payloads: Payloads,
    /// Records or commits. A single broker has recovered from a kill when this rises again.
    pub(crate) acknowledged: AtomicU64,
    /// The consumers are to end, too.
    pub(crate) caught_up: AtomicBool,
    pub(crate) workload: W,
    config: ClientConfig,
    over: AtomicBool,
    faults: Mutex<Faults>,
}

impl<W> Run<W> {
    pub(crate) fn new(rig: &Rig<'_>, config: ClientConfig, workload: W) -> Arc<Self> {
        Arc::new(Self {
            plan: rig.plan.clone(),
            epoch: rig.epoch,
            payloads: Payloads::new(rig.plan.record_size),
            acknowledged: AtomicU64::new(0),
            caught_up: AtomicBool::new(false),
            workload,
            config,
            over: AtomicBool::new(false),
            faults: Mutex::default(),
        })
    }

    pub(crate) fn config(&self) -> ClientConfig {
        self.config.clone()
    }

    pub(crate) fn end_load(&self) {
        self.over.store(true, Ordering::Relaxed);
    }

    /// True when nothing more is to be sent.
    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || interrupt::requested()
    }

    pub(crate) async fn sleep_unless_over(&self, duration: Duration) {
        let over = waiting::until(duration, || self.is_over());
        let _elapsed = tokio::time::timeout(duration, over).await;
    }

    /// The faults that the clients have found by themselves, without a checker.
    pub(crate) fn faults(&self) -> MutexGuard<'_, Faults> {
        lock(&self.faults)
    }

    pub(crate) fn fault(&self, kind: FaultKind, what: impl FnOnce() -> String) {
        self.faults().note(kind, what);
    }

    pub(crate) fn partitions(&self, topic: &str) -> Vec<TopicPartition> {
        (0..self.plan.partitions)
            .map(|index| TopicPartition::new(topic, PartitionIndex::new(index)))
            .collect()
    }

    /// The topic gets the brokers' default number of replicas. `--durability` wins over `configs`.
    pub(crate) async fn create_topic(&self, name: &str, configs: &[(&str, &str)]) -> Result<()> {
        let admin = Admin::new(&self.config).await;
        let admin = admin.context("cannot reach the brokers")?;
        let mut configs = Vec::from_iter(configs.iter().map(|it| (it.0.into(), it.1.into())));
        if let Some(durability) = self.plan.durability {
            configs.retain(|(key, _)| key != "durability");
            configs.push(("durability".to_owned(), durability.to_string()));
        }
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(self.plan.partitions),
            replication_factor: None,
            configs,
        };
        let created = corelog_testbed::topics::create(&admin, &topic).await;
        created.with_context(|| format!("cannot create the topic {name}"))
    }
}
