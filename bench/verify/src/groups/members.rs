//! Members of the two consumer groups: one commits after processing, the other stores offsets with
//! its results.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{
    ConsumerRecord, GroupConsumer, GroupError, Listening, Offset, Rebalance, RebalanceListener,
    SeekTo, TopicPartition,
};

use super::Groups;
use crate::faults::FaultKind;
use crate::history::{RecordId, Stream};
use crate::records::{POLL, Run};
use crate::{index, lock, place};

/// `max.poll.interval.ms` of every member.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Long enough for a stalled member to lose its partitions and resume with records that it no
/// longer owns.
const STALL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    /// Commits after processing: at least once.
    Committing,
    /// Stores offsets with results: exactly once.
    Storing,
}

impl Group {
    pub(super) const ALL: [Self; 2] = [Self::Committing, Self::Storing];

    pub(super) fn id(self) -> &'static str {
        match self {
            Self::Committing => "verify-committing",
            Self::Storing => "verify-storing",
        }
    }
}

/// Commands for a member.
#[derive(Default)]
pub(super) struct MemberControl {
    pub(super) leave: AtomicBool,
    pub(super) stall: AtomicBool,
}

/// The partitions that a member has, and the offset that comes next in each; `None` before the
/// first.
type AssignedPositions = Arc<Mutex<HashMap<i32, Option<usize>>>>;

/// Reads as a member until it is told to leave.
pub(super) async fn run(
    groups: Arc<Groups>,
    group: Group,
    orders: Arc<MemberControl>,
) -> Result<()> {
    let run = &groups.run;
    let config = run
        .config()
        .set("group.id", group.id())
        // With it, a dropped member stays in its group, as after a crash.
        .set(
            "group.member.id",
            format!("{:032x}", rand::random::<u128>()),
        )
        .set("enable.auto.commit", false)
        .set("auto.offset.reset", "earliest")
        .set("max.poll.interval.ms", MAX_POLL_INTERVAL.as_millis());
    let mut consumer = GroupConsumer::new(&config)
        .await
        .context("cannot start a consumer")?;
    let held = AssignedPositions::default();
    consumer.set_rebalance_listener(Listener {
        groups: Arc::clone(&groups),
        group,
        held: Arc::clone(&held),
    });
    consumer
        .subscribe([run.plan.topic.as_str()])
        .context("cannot subscribe")?;
    while !orders.leave.load(Ordering::Relaxed) {
        let records = match consumer.poll(POLL).await {
            Ok(records) => records,
            Err(error) => {
                note_error(run, &error);
                continue;
            }
        };
        if orders.stall.swap(false, Ordering::Relaxed) {
            tokio::time::sleep(STALL).await;
        }
        match group {
            Group::Storing => store(&groups, &records),
            Group::Committing => {
                process(&groups, &held, &records);
                // A rejected commit is not a fault: the records are processed again.
                if !records.is_empty()
                    && let Err(error) = consumer.commit().await
                {
                    run.counts().commits_refused += 1;
                    tracing::debug!(%error, "a commit was refused");
                }
            }
        }
    }
    if let Err(error) = consumer.close().await {
        note_error(run, &error);
    }
    Ok(())
}

fn note_error(run: &Run, error: &GroupError) {
    match error.is_retriable() {
        true => *run.counts().errors.entry("retriable".into()).or_default() += 1,
        false => run.fault(FaultKind::ConsumerFailed, || error.to_string()),
    }
}

fn process(groups: &Groups, held: &AssignedPositions, records: &[ConsumerRecord]) {
    let mut held = lock(held);
    let mut processed = lock(&groups.processed);
    for record in records {
        let (partition, offset) = place(record);
        let next = held.get_mut(&record.partition.get());
        let is_due = match &next {
            Some(next) => next.is_none_or(|next| next == offset),
            None => false,
        };
        if !is_due {
            processed.wrong_delivery(|| {
                format!("partition {partition}, offset {offset}, where {next:?} was due")
            });
        }
        if let Some(next) = next {
            if next.is_none() {
                processed.begin(partition, offset);
            }
            *next = Some(offset + 1);
        }
        processed.process(partition, offset);
    }
}

fn store(groups: &Groups, records: &[ConsumerRecord]) {
    let mut store = lock(&groups.store);
    for record in records {
        let (partition, offset) = place(record);
        if let Some(RecordId { stream, number }) = groups.run.id_in(record)
            && let Stream::Key(key) = stream
        {
            store.store(partition, offset, key, number.into());
        } else {
            let what = || format!("partition {partition}, offset {offset}, as delivered");
            groups.run.fault(FaultKind::Stranger, what);
        }
    }
}

struct Listener {
    groups: Arc<Groups>,
    group: Group,
    held: AssignedPositions,
}

impl Listener {
    fn let_go(&self, partitions: &[TopicPartition]) {
        let mut held = lock(&self.held);
        for partition in partitions {
            held.remove(&partition.partition.get());
        }
    }
}

impl RebalanceListener for Listener {
    fn assigned<'a>(
        &'a mut self,
        mut rebalance: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        Box::pin(async move {
            self.groups.run.counts().rebalances += 1;
            for partition in partitions {
                lock(&self.held).insert(partition.partition.get(), None);
                if self.group == Group::Committing {
                    continue;
                }
                let next = lock(&self.groups.store).next(index(partition.partition));
                let at = SeekTo::Offset(Offset::new(next as i64));
                if let Err(error) = rebalance.seek(partition, at).await {
                    note_error(&self.groups.run, &error);
                }
            }
        })
    }

    fn revoked<'a>(
        &'a mut self,
        _: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        self.let_go(partitions);
        Box::pin(std::future::ready(()))
    }

    fn lost<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Listening<'a> {
        self.let_go(partitions);
        Box::pin(std::future::ready(()))
    }
}
