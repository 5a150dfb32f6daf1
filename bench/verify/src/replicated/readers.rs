//! Standalone consumers, group members, and an observer of end offsets and committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{
    Admin, CommittedOffset, Consumer, ConsumerRecord, GroupConsumer, Listening, Offset, Rebalance,
    RebalanceListener, SeekTo, TopicPartition,
};
use corelog_collections::InsertAll;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use super::errors::ReaderError;
use crate::cluster::{ClusterPlan, SEEK_INTERVAL};
use crate::faults::FaultKind;
use crate::history::{ReaderId, ReaderKind};
use crate::records::{POLL, Run};
use crate::{index, place, position};

/// Interval between the observer's requests, and between a member's commits.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
/// Partitions whose ends are asked for, at most.
const OBSERVED: usize = 16;
/// A member that polls this many records is lagging and skips its pause.
const BEHIND: usize = 200;

pub(super) async fn start(run: &Arc<Run>) -> Result<JoinSet<Result<()>>> {
    let mut readers = JoinSet::new();
    // The second reads from broker 2 while that is in sync, whoever leads.
    for config in [run.config(), run.config().set("client.rack", "rack-2")] {
        let consumer = run.reader(config).await?;
        readers.spawn(read_alone(Arc::clone(run), consumer, false));
    }
    if run.plan.is_tiered() {
        let consumer = run.reader(run.config()).await?;
        readers.spawn(read_alone(Arc::clone(run), consumer, true));
    }
    for _ in 0..run.plan.group {
        let config = run
            .config()
            .set("group.id", &run.plan.topic)
            .set("enable.auto.commit", false)
            .set("auto.offset.reset", "earliest");
        let member = GroupConsumer::new(&config).await;
        let member = member.context("cannot start a member")?;
        readers.spawn(read_as_member(Arc::clone(run), member));
    }
    let consumer = Consumer::new(&run.config()).await;
    let consumer = consumer.context("cannot start the observer")?;
    readers.spawn(observe_ends(Arc::clone(run), consumer));
    let admin = Admin::new(&run.config()).await;
    let admin = admin.context("cannot start the observer")?;
    readers.spawn(observe_commits(Arc::clone(run), admin));
    Ok(readers)
}

fn reads_on(run: &Run) -> bool {
    !run.caught_up.load(Ordering::Relaxed)
}

/// Most readers stay near the end. One that `seeks` keeps going to random offsets during the load,
/// so that faults meet reads from the store.
async fn read_alone(run: Arc<Run>, mut consumer: Consumer, seeks: bool) -> Result<()> {
    let reader = run.history().add_reader(ReaderKind::Alone);
    let (mut random, mut sought) = (StdRng::seed_from_u64(run.plan.seed), Instant::now());
    while reads_on(&run) {
        if seeks && sought.elapsed() > SEEK_INTERVAL && !run.is_over() {
            for (index, partition) in run.partitions(&run.plan.topic).iter().enumerate() {
                let choose = |end| random.random_range(0..=end);
                let offset = run.history().seek(reader, index, choose);
                let to = SeekTo::Offset(Offset::new(offset.try_into()?));
                consumer.seek(partition, to).await?;
            }
            sought = Instant::now();
        }
        match consumer.poll(POLL).await {
            Ok(records) => note_poll(&run, reader, &records),
            Err(error) => note_error(&run, "poll", error).await,
        }
    }
    Ok(())
}

async fn read_as_member(run: Arc<Run>, mut member: GroupConsumer) -> Result<()> {
    let reader = run.history().add_reader(ReaderKind::Member);
    member.set_rebalance_listener(Listener(Arc::clone(&run), reader));
    member
        .subscribe([run.plan.topic.as_str()])
        .context("cannot subscribe")?;
    while reads_on(&run) {
        match member.poll(POLL).await {
            Ok(records) => {
                note_poll(&run, reader, &records);
                commit(&run, &mut member, &records).await;
                if records.len() < BEHIND {
                    tokio::time::sleep(REQUEST_INTERVAL).await;
                }
            }
            Err(error) => note_error(&run, "member's poll", error).await,
        }
    }
    member.close().await.context("a member cannot leave")
}

async fn commit(run: &Run, member: &mut GroupConsumer, records: &[ConsumerRecord]) {
    let newest: BTreeMap<_, _> = records.iter().map(|it| (it.partition, it)).insert_all();
    if newest.is_empty() {
        return;
    }
    let (mut offsets, mut places) = (Vec::new(), Vec::new());
    for record in newest.into_values() {
        let partition = TopicPartition::new(Arc::clone(&record.topic), record.partition);
        offsets.push((partition, CommittedOffset::after(record)));
        let (partition, offset) = place(record);
        run.history().commit(partition, offset + 1);
        places.push((partition, offset));
    }
    let response = member.commit_offsets(&offsets).await;
    for (partition, offset) in places {
        match response {
            Ok(()) => run.history().confirm_commit(partition, offset + 1),
            Err(_) => run.history().mark_commit_in_doubt(partition, offset + 1),
        }
    }
    match response {
        Ok(()) => run.counts().commits += 1,
        Err(error) => note_error(run, "commit", error).await,
    }
}

struct Listener(Arc<Run>, ReaderId);

impl RebalanceListener for Listener {
    fn assigned<'a>(&'a mut self, _: Rebalance<'a>, given: &'a [TopicPartition]) -> Listening<'a> {
        for partition in given {
            self.0.history().assign(self.1, index(partition.partition));
        }
        Box::pin(std::future::ready(()))
    }
}

/// Queries each partition separately, so that one blocked leader does not hide another's response.
async fn observe_ends(run: Arc<Run>, consumer: Consumer) -> Result<()> {
    let observe = async |partition: TopicPartition| {
        while reads_on(&run) {
            let known = run
                .history()
                .begin_end_offset_query(index(partition.partition));
            match consumer.end_offsets(std::slice::from_ref(&partition)).await {
                Ok(ends) => {
                    let end = ends.get(&partition).copied().map_or(0, position);
                    run.history().finish_end_offset_query(known, end, run.now());
                    run.counts().end_offset_responses += 1;
                }
                Err(error) => note_error(&run, "end offsets", error).await,
            }
            tokio::time::sleep(2 * REQUEST_INTERVAL).await;
        }
    };
    let partitions = run.partitions(&run.plan.topic).into_iter();
    futures_util::future::join_all(partitions.take(OBSERVED).map(observe)).await;
    Ok(())
}

async fn observe_commits(run: Arc<Run>, admin: Admin) -> Result<()> {
    let partitions = run.partitions(&run.plan.topic);
    while reads_on(&run) {
        let asked = (0..partitions.len()).map(|index| run.history().begin_committed_query(index));
        let asked: Vec<_> = asked.collect();
        match admin.group_offsets(&run.plan.topic).await {
            Ok(offsets) => {
                for (partition, known) in partitions.iter().zip(asked) {
                    let committed = offsets.get(partition).map_or(0, |it| position(it.offset));
                    run.history()
                        .finish_committed_query(known, committed, run.now());
                }
                run.counts().committed_offset_responses += 1;
            }
            Err(error) => note_error(&run, "group offsets", error).await,
        }
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
    Ok(())
}

fn note_poll(run: &Run, reader: ReaderId, records: &[ConsumerRecord]) {
    let (mut history, now) = (run.history(), run.now());
    for record in records {
        history.poll(reader, place(record), run.id_in(record), now);
    }
}

/// An error that has reached a client's caller.
async fn note_error(run: &Run, call: &str, error: impl ReaderError) {
    let kind = format!("{call}: {}", error.kind());
    *run.counts().errors.entry(kind).or_default() += 1;
    let is_gentle = run.plan.cluster.iter().any(ClusterPlan::is_gentle);
    if !error.passes() || (is_gentle && run.plan.brokers.is_none()) {
        run.fault_now(FaultKind::ConsumerFailed, error);
    }
    tokio::time::sleep(POLL).await;
}
