//! Produces the committed records of one partition's backup, in order. They get the offsets from 0 on,
//! without gaps. What an interrupted run has produced is compared with the backup, and not sent again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use anyhow::{Context, ensure};
use corelog_backup::ClusterStore;
use corelog_client::{
    Admin, ClientConfig, Delivery, IsolationLevel, Offset, OffsetQuery, Producer, ProducerRecord,
    Record, TopicPartition,
};
use corelog_protocol::record::{DecodedBatch, MAX_BATCH_BYTES};
use corelog_remote::BackupManifest;
use futures_util::future::LocalBoxFuture;

use super::patiently;
use crate::args::Global;

/// Records that are sent and not yet acknowledged.
const WAITING_MAX: usize = 100_000;
const FETCH_BYTES: u32 = 1 << 20;
/// The largest record, unless `--client-setting` raises it.
const RECORD_BYTES: usize = 64 << 20;

pub fn producer_config(global: &Global) -> ClientConfig {
    global.config(&[
        ("compression.type", "lz4".to_owned()),
        ("max.request.size", RECORD_BYTES.to_string()),
        ("buffer.memory", (2 * RECORD_BYTES).to_string()),
    ])
}

pub struct Replay<'a> {
    pub source: &'a ClusterStore,
    pub admin: &'a Admin,
    pub producer: &'a Producer,
    pub partition: TopicPartition,
}

pub struct Replayed {
    /// The old offsets.
    pub offsets: Range<Offset>,
    pub new_offsets: BTreeMap<Offset, Offset>,
}

impl Replay<'_> {
    /// Also finds the new offsets for the old ones in `wanted`.
    pub fn run<'a>(
        &'a self,
        manifest: &'a BackupManifest,
        mut wanted: BTreeSet<Offset>,
    ) -> LocalBoxFuture<'a, anyhow::Result<Replayed>> {
        Box::pin(async move {
            // Hours may have passed since it was listed, in which a running source replaces objects.
            let later = patiently(async || self.source.later_manifest(manifest).await).await?;
            let manifest = later.as_ref().unwrap_or(manifest);
            let (present, digest) = self.present().await?;
            let (mut count, mut passed) = (0, DefaultHasher::new());
            let (mut waiting, mut new_offsets) = (VecDeque::new(), BTreeMap::new());
            for object in &manifest.objects {
                let batches =
                    patiently(async || self.source.committed_batches(manifest, object).await)
                        .await?;
                let batches = batches.with_context(|| format!(
                    "{} is gone. If the old cluster runs, it has just replaced the backup: if no client has written to the \
                     topic, delete it, and run the command again. Otherwise put the object back",
                    manifest.prefix().key(&object.key(manifest.partition))
                ))?;
                for batch in batches {
                    let batch = DecodedBatch::decode(&batch, MAX_BATCH_BYTES)?;
                    for record in batch.borrowed_records() {
                        let record = record?;
                        if record.offset < manifest.offsets.start.max(object.name.base_offset) {
                            continue;
                        }
                        while wanted.first().is_some_and(|it| *it <= record.offset) {
                            new_offsets
                                .extend(wanted.pop_first().map(|it| (it, Offset::new(count))));
                        }
                        if count < present {
                            add_to_digest(&mut passed, &record);
                        } else {
                            ensure!(count > present || passed.finish() == digest, self.differs());
                            waiting.push_back((count, self.send(&record).await?));
                            self.confirm(&mut waiting, WAITING_MAX).await?;
                        }
                        count += 1;
                    }
                }
            }
            ensure!(passed.finish() == digest, self.differs());
            self.confirm(&mut waiting, 0).await?;
            wanted.insert(manifest.offsets.end);
            new_offsets.extend(wanted.into_iter().map(|it| (it, Offset::new(count))));
            Ok(Replayed {
                offsets: manifest.offsets.clone(),
                new_offsets,
            })
        })
    }

    /// The partition's end, and the digest of its records.
    async fn present(&self) -> anyhow::Result<(i64, u64)> {
        let ends = self
            .admin
            .list_offsets(&[(self.partition.clone(), OffsetQuery::Latest)])
            .await?;
        let end = ends
            .into_values()
            .flatten()
            .next()
            .map_or(Offset::ZERO, |it| it.offset);
        let (mut offset, mut digest) = (Offset::ZERO, DefaultHasher::new());
        while offset < end {
            let fetch = self.admin.fetch_batches(
                &self.partition,
                offset,
                FETCH_BYTES,
                IsolationLevel::ReadUncommitted,
            );
            let fetched = fetch.await?;
            for batch in &fetched.batches {
                batch.for_each_record(|it| add_to_digest(&mut digest, it))?;
            }
            offset = fetched.next_offset;
        }
        Ok((offset.get(), digest.finish()))
    }

    async fn send(&self, record: &Record<'_>) -> anyhow::Result<Delivery> {
        let headers = Vec::from_iter(record.headers);
        let mut sent =
            ProducerRecord::to(&self.partition.topic).partition(self.partition.partition);
        (sent.key, sent.value, sent.timestamp) = (record.key, record.value, Some(record.timestamp));
        Ok(self.producer.send(sent.headers(&headers)).await?)
    }

    /// Waits until only `left` records are waiting. Another offset than expected means another producer.
    async fn confirm(
        &self,
        waiting: &mut VecDeque<(i64, Delivery)>,
        left: usize,
    ) -> anyhow::Result<()> {
        while waiting.len() > left
            && let Some((expected, delivery)) = waiting.pop_front()
        {
            let offset = delivery.await?.offset;
            ensure!(offset == Some(Offset::new(expected)), self.differs());
        }
        Ok(())
    }

    fn differs(&self) -> String {
        format!(
            "partition {} has other records than its backup, because a client has written to it, or the backup \
             was replaced after an interrupted restore: restore the backup beside this topic, with --topic and --as",
            self.partition.partition
        )
    }
}

fn add_to_digest(digest: &mut DefaultHasher, record: &Record<'_>) {
    (
        record.timestamp,
        record.key,
        record.value,
        record.headers.len(),
    )
        .hash(digest);
    record
        .headers
        .for_each(|it| (it.key, it.value).hash(digest));
}
