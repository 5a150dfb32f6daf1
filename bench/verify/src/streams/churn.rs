//! Keeps two instances of the application running, and injects faults into them, one at a time.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{Admin, PartitionIndex, Producer, ProducerRecord};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use serde::Serialize;
use tokio::time::sleep;

use super::application::{APPLICATION_ID, LAST_NUMBER, block_request};
use super::instance::Instance;
use super::{ABSENCE, client_config};
use crate::cluster::Cluster;
use crate::{CHECK_INTERVAL, VerifyPlan};

/// Long enough for an instance to commit, or to start.
const MOMENT: Duration = Duration::from_millis(1500);

pub(super) struct Churn<'a> {
    plan: &'a VerifyPlan,
    cluster: &'a Cluster,
    instances: [Instance; 2],
    pub(super) counts: BTreeMap<InstanceFault, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum InstanceFault {
    /// Both are killed when a changelog has committed records behind another's open transaction
    /// (KAFKA-10167).
    KillBehindTransaction,
    /// A worker blocks and is removed from its group while the input pauses, and then commits a punctuation.
    Block,
    /// Paused past its session, then resumed.
    Zombie,
    Kill,
    /// Leaves the group, and comes back to outdated files.
    Leave,
    /// Killed, and started without its state directory, as a new member.
    Replace,
}

impl InstanceFault {
    const ALL: [Self; 6] = [
        Self::KillBehindTransaction,
        Self::Block,
        Self::Zombie,
        Self::Kill,
        Self::Replace,
        Self::Leave,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::KillBehindTransaction => "kill behind an open transaction",
            Self::Block => "blocked worker",
            Self::Zombie => "zombie",
            Self::Kill => "kill",
            Self::Leave => "leave",
            Self::Replace => "replacement",
        }
    }
}

impl<'a> Churn<'a> {
    pub(super) fn start(plan: &'a VerifyPlan, cluster: &'a Cluster) -> Result<Self> {
        let start = |name| Instance::start(cluster.servers(), &cluster.folder.join(name));
        Ok(Self {
            plan,
            cluster,
            instances: [start("instance-0")?, start("instance-1")?],
            counts: BTreeMap::new(),
        })
    }

    /// Disturbs for the run's duration, and until each kind of fault has occurred.
    pub(super) async fn disturb(&mut self, input_paused: &Cell<bool>) -> Result<()> {
        let every = self.plan.churn_every.context("--churn-every is missing")?;
        let (began, mut random) = (Instant::now(), StdRng::seed_from_u64(self.plan.seed));
        for fault in InstanceFault::ALL.into_iter().cycle() {
            let pause = every.mul_f64(random.random_range(0.5..1.5));
            self.watch(async {
                sleep(pause).await;
                Ok(())
            })
            .await?;
            if began.elapsed() > self.plan.duration && self.counts.len() == InstanceFault::ALL.len()
            {
                break;
            }
            input_paused.set(fault == InstanceFault::Block);
            self.inject(fault, random.random_range(0..self.instances.len()))
                .await?;
            input_paused.set(false);
        }
        Ok(())
    }

    /// Awaits `work`, unless an instance ends by itself.
    pub(super) async fn watch(&mut self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let mut work = std::pin::pin!(work);
        loop {
            self.instances
                .iter_mut()
                .try_for_each(|it| it.process.ensure_alive())?;
            if let Ok(done) = tokio::time::timeout(CHECK_INTERVAL, &mut work).await {
                return done;
            }
        }
    }

    /// Returns the instances' state directories.
    pub(super) async fn stop(&mut self) -> Result<Vec<PathBuf>> {
        self.cluster.note("stop of both instances");
        let [first, second] = &mut self.instances;
        tokio::try_join!(first.stop(), second.stop())?;
        Ok(vec![first.state_dir.clone(), second.state_dir.clone()])
    }

    async fn inject(&mut self, fault: InstanceFault, index: usize) -> Result<()> {
        self.cluster
            .note(&format!("instance {index}: {}", fault.name()));
        let instance = &mut self.instances[index];
        match fault {
            InstanceFault::KillBehindTransaction => {
                let producer = open_transaction(self.cluster.servers(), self.plan.partitions).await;
                let producer = producer.context("cannot open a transaction in a changelog")?;
                sleep(MOMENT).await;
                for instance in &mut self.instances {
                    instance.kill().await?;
                    instance.start_again()?;
                }
                sleep(2 * MOMENT).await;
                producer
                    .abort()
                    .await
                    .context("cannot abort the transaction in a changelog")?;
            }
            InstanceFault::Block => {
                sleep(MOMENT).await;
                std::fs::write(block_request(&instance.state_dir), "")
                    .context("cannot block a worker")?;
                sleep(MOMENT).await;
                let removed = remove_members(self.cluster.servers()).await;
                removed.context("cannot remove the workers from their group")?;
                sleep(ABSENCE.saturating_sub(MOMENT)).await;
            }
            InstanceFault::Zombie => {
                instance.process.signal(Signal::STOP)?;
                sleep(ABSENCE).await;
                instance.process.signal(Signal::CONT)?;
            }
            InstanceFault::Kill => {
                instance.kill().await?;
                instance.start_again()?;
            }
            InstanceFault::Leave => {
                instance.stop().await?;
                sleep(MOMENT).await;
                instance.start_again()?;
            }
            InstanceFault::Replace => {
                instance.kill().await?;
                if instance.state_dir.exists() {
                    std::fs::remove_dir_all(&instance.state_dir)
                        .context("cannot remove a state directory")?;
                }
                instance.start_again()?;
            }
        }
        *self.counts.entry(fault).or_default() += 1;
        Ok(())
    }
}

/// Leaves in each partition of a changelog what a zombie would: a change that must never count.
async fn open_transaction(servers: &str, partitions: i32) -> Result<Producer> {
    let producer = Producer::new(&client_config(servers).set("transactional.id", "zombie")).await?;
    let changelog = format!("{APPLICATION_ID}-{LAST_NUMBER}-changelog");
    producer.begin()?;
    for partition in 0..partitions {
        let key = i64::from(partition).to_be_bytes();
        let tombstone = ProducerRecord::to(&changelog).partition(PartitionIndex::new(partition));
        drop(producer.send(tombstone.key(&key)).await?);
    }
    producer.flush().await?;
    Ok(producer)
}

/// A blocked worker goes on sending heartbeats. The others join again, and take its tasks.
async fn remove_members(servers: &str) -> Result<()> {
    let admin = Admin::new(&client_config(servers)).await?;
    for group in admin.describe_groups(&[APPLICATION_ID]).await {
        for member in group?.members {
            admin
                .remove_group_member(APPLICATION_ID, &member.member_id)
                .await?;
        }
    }
    Ok(())
}
