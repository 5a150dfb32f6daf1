//! Compares the records of a partition in both clusters.
//!
//! Records are compared, and not batches, because each cluster compacts by itself. Aborted records
//! count, and markers do not. Records that either cluster deletes meanwhile are left out.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Range;
use std::slice;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use corelog_client::{
    Admin, BrokerId, ConsumeError, ErrorCode, IsolationLevel, Offset, OffsetQuery, TopicPartition,
};
use corelog_protocol::record::{Record, split_batches};
use crc32c::crc32c_append;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::offsets::{SourceTopics, own_offsets};
use super::source::topics::OffsetSpec;
use super::source::{Source, SourceError};

/// How many offsets at an end of a log are compared. Some may be markers.
const SAMPLE_OFFSETS: i64 = 8;
const FETCH_BYTES: u32 = 1 << 20;
const SAMPLE_FETCH_BYTES: u32 = 16 << 10;
const CONCURRENT_PARTITIONS: usize = 16;
const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;
/// How long the source may answer without its records, as under a quota or during a leader change.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(15);
const EMPTY_PAUSE: Duration = Duration::from_millis(200);

/// Offsets of a partition that both clusters have.
#[derive(Clone)]
pub struct Compared {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    /// Either cluster may lack a record that the other has.
    is_compacted: bool,
    /// Only so many are compared, from the first that neither cluster has deleted.
    max_offsets: i64,
}

/// The first offset with different records, or why that is unknown.
pub type FirstDifference = anyhow::Result<Option<Offset>>;

/// Reads one partition of the source.
pub(super) struct SourceReader<'a> {
    source: &'a Source,
    leader: Cell<BrokerId>,
    partition: &'a TopicPartition,
}

/// The offsets and checksums of the records that were read from one cluster and not yet compared.
struct Pending {
    next: Offset,
    end: Offset,
    records: VecDeque<(Offset, u32)>,
}

impl Compared {
    pub fn new(partition: TopicPartition, offsets: Range<Offset>, is_compacted: bool) -> Self {
        Self {
            partition,
            offsets,
            is_compacted,
            max_offsets: i64::MAX,
        }
    }

    /// A source that has lost its tail, or whose topic was created again, differs in these.
    pub fn last_few(mut self) -> Self {
        let start = Offset::new((self.offsets.end.get() - SAMPLE_OFFSETS).max(0));
        self.offsets.start = self.offsets.start.max(start);
        self
    }

    /// A topic that was created again differs in these even if its mirror has continued with it.
    pub fn first_few(mut self) -> Self {
        self.max_offsets = SAMPLE_OFFSETS;
        self
    }

    async fn run(&self, source: &Source, topics: &SourceTopics, admin: &Admin) -> FirstDifference {
        let reader = SourceReader::new(source, topics, &self.partition)?;
        let mut start = self.offsets.start;
        loop {
            let error = match self.run_from(start, &reader, admin).await {
                Err(error) if is_out_of_range(&error) => error,
                found => return found,
            };
            let own = own_offsets(
                admin,
                slice::from_ref(&self.partition),
                OffsetQuery::Earliest,
            )
            .await;
            let own = own[&self.partition].clone().map_err(anyhow::Error::msg)?;
            match own.max(reader.log_start().await?) {
                later if later > start => start = later,
                _ => return Err(error),
            }
        }
    }

    async fn run_from(
        &self,
        start: Offset,
        reader: &SourceReader<'_>,
        admin: &Admin,
    ) -> FirstDifference {
        let end = Offset::new(start.get().saturating_add(self.max_offsets)).min(self.offsets.end);
        let max_bytes = match end.distance_from(start) > SAMPLE_OFFSETS {
            true => FETCH_BYTES,
            false => SAMPLE_FETCH_BYTES,
        };
        let [mut theirs, mut ours] = [start; 2].map(|next| Pending {
            next,
            end,
            records: VecDeque::new(),
        });
        loop {
            while theirs.needs_more() {
                theirs.next = reader
                    .read(theirs.next, max_bytes, &mut |it| theirs.push(it))
                    .await?;
            }
            while ours.needs_more() {
                let isolation = IsolationLevel::ReadUncommitted;
                let fetched = admin
                    .fetch_batches(&self.partition, ours.next, max_bytes, isolation)
                    .await?;
                if fetched.next_offset == ours.next {
                    bail!("this cluster sends no records from offset {}", ours.next);
                }
                for batch in &fetched.batches {
                    batch.for_each_record(|it| ours.push(it))?;
                }
                ours.next = fetched.next_offset;
            }
            let fronts = [theirs.records.front(), ours.records.front()];
            let Some(offset) = fronts.into_iter().flatten().map(|it| it.0).min() else {
                return Ok(None);
            };
            match [&mut theirs, &mut ours].map(|it| it.take(offset)) {
                [Some(theirs), Some(ours)] if theirs == ours => {}
                [None, _] | [_, None] if self.is_compacted => {}
                _ => return Ok(Some(offset)),
            }
        }
    }
}

fn is_out_of_range(error: &anyhow::Error) -> bool {
    let code = match error.downcast_ref() {
        Some(ConsumeError::Broker { code, .. }) => Some(*code),
        _ => error.downcast_ref().and_then(SourceError::code),
    };
    code == Some(ErrorCode::OffsetOutOfRange)
}

/// Returns a result for each of `all`, in their order.
pub fn compare<'a>(
    source: &'a Source,
    topics: &'a SourceTopics,
    admin: &'a Admin,
    all: &'a [Compared],
) -> LocalBoxFuture<'a, Vec<FirstDifference>> {
    let comparing = stream::iter(all).map(async |it| {
        let found = it.run(source, topics, admin).await;
        found.with_context(|| format!("cannot compare the records of {}", it.partition))
    });
    Box::pin(comparing.buffered(CONCURRENT_PARTITIONS).collect())
}

impl Pending {
    fn needs_more(&self) -> bool {
        self.records.is_empty() && self.next < self.end
    }

    fn take(&mut self, offset: Offset) -> Option<(Offset, u32)> {
        self.records.front().filter(|it| it.0 == offset)?;
        self.records.pop_front()
    }

    fn push(&mut self, record: &Record<'_>) {
        let add = |sum, bytes: Option<&[u8]>| {
            let length = bytes.map(<[u8]>::len).unwrap_or(usize::MAX);
            crc32c_append(
                crc32c_append(sum, &length.to_le_bytes()),
                bytes.unwrap_or_default(),
            )
        };
        let headers = record
            .headers
            .into_iter()
            .flat_map(|it| [Some(it.key.as_bytes()), it.value]);
        let time = crc32c_append(0, &record.timestamp.get().to_le_bytes());
        if record.offset < self.end {
            let sum = [record.key, record.value]
                .into_iter()
                .chain(headers)
                .fold(time, add);
            self.records.push_back((record.offset, sum));
        }
    }
}

impl<'a> SourceReader<'a> {
    pub(super) fn new(
        source: &'a Source,
        topics: &SourceTopics,
        partition: &'a TopicPartition,
    ) -> anyhow::Result<Self> {
        let leader = topics.partition(partition).and_then(|it| it.leader);
        let leader = leader.context("the partition has no leader at the source")?;
        Ok(Self {
            source,
            leader: Cell::new(leader),
            partition,
        })
    }

    async fn log_start(&self) -> Result<Offset, SourceError> {
        let partitions = slice::from_ref(self.partition);
        let listed = self
            .source
            .offsets(self.leader.get(), partitions, OffsetSpec::Earliest);
        listed.await?.remove(0)
    }

    /// Passes on at least one batch, which must exist. Returns the offset after the last.
    pub(super) async fn read(
        &self,
        from: Offset,
        max_bytes: u32,
        look: &mut dyn FnMut(&Record<'_>),
    ) -> anyhow::Result<Offset> {
        let (deadline, mut next) = (Instant::now() + EMPTY_TIMEOUT, from);
        loop {
            let bytes = match self
                .source
                .read(self.leader.get(), self.partition, from, max_bytes as i32)
                .await
            {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    let topics = SourceTopics::new(
                        self.source.metadata(Some(&[&self.partition.topic])).await?,
                    );
                    let partition = topics.partition(self.partition).ok_or(error)?;
                    self.leader.update(|it| partition.leader.unwrap_or(it));
                    Bytes::new()
                }
                read => read?,
            };
            // The last batch may be cut off.
            for batch in split_batches(&bytes).map_while(Result::ok) {
                batch.verify_crc()?;
                next = next.max(batch.next_offset());
                if !batch.is_control() {
                    for record in batch.records(&mut Vec::new(), MAX_DECOMPRESSED_BYTES)? {
                        let record = record?;
                        if record.offset >= from {
                            look(&record);
                        }
                    }
                }
            }
            if next > from {
                return Ok(next);
            } else if Instant::now() >= deadline {
                bail!(
                    "the source sends no records from offset {from}: check its quota and its object store"
                );
            }
            sleep(EMPTY_PAUSE).await;
        }
    }
}
