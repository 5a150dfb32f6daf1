//! `--damage-every` and `--roll-back-every`: one broker of the run has a bad disk.
//!
//! It is always the same broker, because corruption can stay undetected until it is read. The next
//! disk fault is injected only after the broker has recovered by itself.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{Consumer, PartitionIndex, PartitionInfo, TopicPartition};
use corelog_testbed::interrupt;
use corelog_testbed::security::client_config;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;

use super::damage::{Damage, copy_directory};
use super::node::{self, Node};
use super::{Cluster, TIMEOUT};
use crate::waiting::Deadline;

/// How long one poll of the damaged partition waits.
const POLL: Duration = Duration::from_millis(100);

impl Cluster {
    pub(super) async fn damage(&self, random: &mut StdRng) -> Result<()> {
        let _one_at_a_time = self.losing_data.lock().await;
        let mut node = self.stop_bad_broker(random).await?;
        let (id, data_dir, seed) = (node.id, node.data_dir(), random.random());
        let damage = spawn_blocking(move || Damage::inflict(&data_dir, seed)).await??;
        self.note(&format!("damage of {id}: {damage}"));
        *self.diary().damages.entry(damage.kind()).or_default() += 1;
        node.start(&self.network)?;
        drop(node);
        let recovered = self.recover_from(&damage, id).await;
        recovered.with_context(|| format!("after damage of broker {id} ({damage})"))?;
        self.note(&format!("recovery of {id}"));
        Ok(())
    }

    pub(super) async fn roll_back(&self, random: &mut StdRng) -> Result<()> {
        let _one_at_a_time = self.losing_data.lock().await;
        let copy = self.bad_broker().lock().await.folder.with_extension("copy");
        // Reusing the copy rolls back across several restarts.
        if random.random::<bool>() || !copy.exists() {
            let mut node = self.stop_bad_broker(random).await?;
            copy_over(&node.data_dir(), &copy).await?;
            node.start(&self.network)?;
            let id = node.id;
            drop(node);
            self.wait_for_bad_broker().await?;
            self.last(random, &format!("copy of {id} ages")).await;
        }
        let mut node = self.stop_bad_broker(random).await?;
        let id = node.id;
        copy_over(&copy, &node.data_dir()).await?;
        self.note(&format!("roll-back of {id}"));
        node.start(&self.network)?;
        drop(node);
        let recovered = self.wait_for_bad_broker().await;
        recovered.with_context(|| format!("after the roll-back of broker {id}"))?;
        self.note(&format!("recovery of {id}"));
        Ok(())
    }

    fn bad_broker(&self) -> &Mutex<Node> {
        let place = usize::try_from(self.seed % self.nodes.len() as u64);
        &self.nodes[place.expect("less than a length")]
    }

    /// Cleanly, or by SIGKILL.
    async fn stop_bad_broker(&self, random: &mut StdRng) -> Result<MutexGuard<'_, Node>> {
        if self.is_fragile() {
            self.wait_until_in_sync().await?;
        }
        let mut node = self.bad_broker().lock().await;
        if random.random() {
            self.note(&format!("kill of [{}]", node.id));
            node.kill().await?;
        } else {
            self.note(&format!("stop of {}", node.id));
            node.process()?.stop()?;
        }
        node.wait().await?;
        Ok(node)
    }

    /// Until it is ready and in the ISR of all its partitions.
    async fn wait_for_bad_broker(&self) -> Result<()> {
        let (id, http) = {
            let node = self.bad_broker().lock().await;
            (node.id, node.http())
        };
        let is_in_sync = |it: &PartitionInfo| {
            let mut replicas = it.replicas.iter().filter(|replica| replica.get() == id);
            replicas.all(|replica| it.in_sync_replicas.contains(replica))
        };
        self.wait_until(&format!("broker {id} is ready and in sync"), async || {
            node::is_ready(http).await
                && self
                    .partitions(true)
                    .await
                    .is_ok_and(|all| all.iter().all(|(_, it)| is_in_sync(it)))
        })
        .await
    }

    /// Startup does not read every batch, so a consumer reads the damaged partition from this
    /// broker.
    async fn recover_from(&self, damage: &Damage, id: i32) -> Result<()> {
        self.wait_for_bad_broker().await?;
        let Some(dir) = damage.partition() else {
            return Ok(());
        };
        let (topic, index) = dir.rsplit_once('-').context("no partition's folder")?;
        let partition = TopicPartition::new(topic, PartitionIndex::new(index.parse()?));
        let deadline = Deadline::after(TIMEOUT);
        loop {
            let is_read = self.read_from(id, &partition).await?;
            // Check before waiting: once its corrupt files are gone, the replica has left the ISR.
            let is_gone = !damage.is_in_a_segment();
            self.wait_for_bad_broker().await?;
            if is_read && is_gone {
                return Ok(());
            }
            ensure!(
                deadline.pause().await?,
                "{partition} is still damaged or unreadable after {} s of reading it",
                TIMEOUT.as_secs()
            );
        }
    }

    /// Reads a partition to its end, from this broker while that is in sync. False if other
    /// disturbances are in the way. The consumer checks every CRC: a damaged batch that reaches it
    /// is an error.
    async fn read_from(&self, id: i32, partition: &TopicPartition) -> Result<bool> {
        let config = client_config(&self.servers)
            .set("client.rack", format!("rack-{id}"))
            .set("isolation.level", "read_uncommitted")
            .set("auto.offset.reset", "earliest");
        let Ok(mut consumer) = Consumer::new(&config).await else {
            return Ok(false);
        };
        let partitions = std::slice::from_ref(partition);
        let began = Instant::now();
        let read = async {
            consumer.assign(partitions).await?;
            let end = consumer
                .end_offsets(partitions)
                .await?
                .get(partition)
                .copied();
            while consumer.position(partition)? < end {
                if began.elapsed() > TIMEOUT || interrupt::requested() {
                    return Ok(false);
                }
                consumer.poll(POLL).await?;
            }
            Ok::<_, corelog_client::ConsumeError>(true)
        };
        match read.await {
            Err(error) if error.is_retriable() => Ok(false),
            read => read.with_context(|| format!("cannot read {partition}")),
        }
    }
}

async fn copy_over(from: &Path, to: &Path) -> Result<()> {
    let directories = (from.to_owned(), to.to_owned());
    let copied = spawn_blocking(move || copy_directory(&directories.0, &directories.1)).await?;
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}
