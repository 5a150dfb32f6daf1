//! Copies the batches of the partitions that one broker of the source leads.
//!
//! A response becomes one request for each shard of the target, and the next response is fetched
//! meanwhile. Only the batches' headers are read, and their bytes are sent from the response.

use std::collections::HashMap;
use std::time::Duration;

use corelog_client::{BrokerId, ErrorCode, MirrorAppend, MirrorAppended, TopicId, TopicPartition};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::partition::{Append, Fault, FetchContext, Partition};
use super::topic::Topic;
use super::{Copier, print_event};
use crate::mirror::now;
use crate::mirror::problem::describe_skipped;
use crate::mirror::source::fetch::{FetchPosition, FetchSession, Fetched, FetchedPartition};
use crate::mirror::state::{Change, Key, Skipped, SourceEpoch, State};
use crate::output;

/// All fetchers together hold this much, in two responses each. A batch above a fetcher's share
/// takes the rest from the memory of `source::large_batches`.
const BUFFER_BYTES: usize = 32 << 20;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// With `--rate`, responses are so small that each fetcher gets this many in a second.
const RESPONSES_PER_SECOND: usize = 10;
/// A resumed partition waits this long for its session's next request.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// How often the partitions that no response names are visited.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

struct Fetcher<'a> {
    copier: &'a Copier<'a>,
    broker: BrokerId,
    session: FetchSession,
    /// The session's partitions, with their mirrors' ids.
    positions: HashMap<TopicPartition, (TopicId, FetchPosition)>,
    /// The copier's generation when `positions` was last compared with its topics.
    generation: Option<u64>,
}

/// What one response writes to the target.
#[derive(Default)]
struct Writes {
    state: Vec<Change>,
    appends: Vec<MirrorAppend>,
    skipped: Vec<Option<Skipped>>,
}

/// Returns once the broker leads no partition that is being copied.
pub(super) async fn run(copier: &Copier<'_>, broker: BrokerId) {
    let mut fetcher = Fetcher {
        copier,
        broker,
        session: FetchSession::new(broker),
        positions: HashMap::new(),
        generation: None,
    };
    let (mut writes, mut due, mut next_sweep) = (Writes::default(), None, Instant::now());
    let mut had_room = true;
    loop {
        fetcher.update_session();
        if fetcher.positions.is_empty() {
            copier.fetchers.borrow_mut().remove(&broker);
            return writes.send(copier).await;
        }
        let ((), fetched) = tokio::join!(writes.send(copier), fetcher.fetch(due));
        writes = Writes::default();
        match fetched {
            Ok(fetched) => {
                let bytes = fetched.partitions.iter().map(|it| it.records.len()).sum();
                due = copier
                    .limiter
                    .as_ref()
                    .map(|it| it.charge(bytes, Instant::now()));
                fetcher.accept(&fetched.partitions, bytes, &mut writes);
                had_room &= bytes <= fetcher.response_bytes() / 2;
                if Instant::now() >= next_sweep {
                    fetcher.sweep(
                        fetched.is_throttled,
                        std::mem::replace(&mut had_room, true),
                        &mut writes,
                    );
                    next_sweep = Instant::now() + SWEEP_INTERVAL;
                }
                if fetched.excess.is_some() {
                    std::mem::take(&mut writes).send(copier).await;
                }
            }
            Err(error) => fetcher.suspend_all(&output::chain(
                &error.context("cannot fetch from the source"),
            )),
        }
    }
}

impl<'a> Fetcher<'a> {
    fn buffer_share(&self) -> usize {
        (BUFFER_BYTES / 2 / self.copier.fetchers.borrow().len()).min(MAX_RESPONSE_BYTES)
    }

    fn response_bytes(&self) -> usize {
        let rate = self
            .copier
            .arguments
            .rate
            .map_or(usize::MAX, |it| it as usize);
        let by_rate = rate / RESPONSES_PER_SECOND / self.copier.fetchers.borrow().len();
        self.buffer_share().min(by_rate).max(1)
    }

    /// `None` unless the partition is to be fetched from this broker.
    fn position(
        &self,
        name: &TopicPartition,
        topic: &Topic,
        state: &State,
    ) -> Option<FetchPosition> {
        let partition = &topic.partitions[name.partition.get() as usize];
        let (_, current_leader_epoch) = partition.leader.filter(|it| it.0 == self.broker)?;
        let offset = partition.fetch_offset();
        let epoch = state.epoch_below(topic.mirror.id, name.partition, offset);
        let limits = [partition.append_limit, partition.fetch_limit];
        Some(FetchPosition {
            topic_id: Some(topic.mirror.source_topic_id).filter(|it| !it.is_zero()),
            offset,
            current_leader_epoch,
            last_fetched_epoch: epoch
                .map(|it| it.epoch)
                .max(partition.fetched_epoch)
                .filter(|_| partition.overlaps_source()),
            max_bytes: limits
                .into_iter()
                .flatten()
                .fold(MAX_RESPONSE_BYTES, Ord::min) as i32,
        })
    }

    fn update_session(&mut self) {
        let generation = self.copier.generation.get();
        if self.generation.replace(generation) == Some(generation) {
            return;
        }
        let mut old = std::mem::take(&mut self.positions);
        let (topics, state) = (self.copier.topics.borrow(), self.copier.state.get());
        for (name, topic, _) in topics.partitions() {
            if let Some(position) = self.position(&name, topic, &state) {
                old.remove(&name);
                self.session.set(&name, position);
                self.positions.insert(name, (topic.mirror.id, position));
            }
        }
        old.keys().for_each(|it| self.session.forget(it));
    }

    async fn fetch(&mut self, due: Option<Instant>) -> anyhow::Result<Fetched<'a>> {
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let (max_bytes, buffer_bytes) = (self.response_bytes() as i32, self.buffer_share());
        let mut fetched = self
            .session
            .fetch(&self.copier.source, max_bytes, buffer_bytes, MAX_WAIT)
            .await?;
        // Before Kafka 3.1, a recreated topic answers in place of the old one.
        if !self.session.by_id() && !fetched.partitions.is_empty() {
            let mut names =
                Vec::from_iter(fetched.partitions.iter().map(|it| &*it.partition.topic));
            names.dedup();
            let topics = self.copier.source_topics(Some(&names)).await?;
            for it in &mut fetched.partitions {
                let id = self.positions[&it.partition].1.topic_id.unwrap_or_default();
                if !topics.has_id(&it.partition.topic, id) {
                    it.error = Some(ErrorCode::UnknownTopicId);
                }
            }
        }
        Ok(fetched)
    }

    /// Whether the response is for where the partition stands now. An append may have failed since.
    fn is_current(&self, partition: &Partition, sent: &FetchPosition) -> bool {
        partition.leader == Some((self.broker, sent.current_leader_epoch))
            && partition.fetch_offset() == sent.offset
    }

    fn accept(&mut self, fetched: &[FetchedPartition], bytes: usize, writes: &mut Writes) {
        let (mut topics, state, now) = (
            self.copier.topics.borrow_mut(),
            self.copier.state.get(),
            now(),
        );
        for response in fetched {
            let name = &response.partition;
            let (id, sent) = self.positions[name];
            let Some(topic) = topics.copying(name, id) else {
                continue;
            };
            let context = FetchContext {
                now,
                last_epoch: state
                    .epoch_below(id, name.partition, sent.offset)
                    .map(|it| it.epoch),
                delete_retention: topic.delete_retention,
                tombstone_horizon: state.tombstone_horizon(id),
                is_alone: response.records.len() == bytes,
            };
            let partition = topic.partition(name);
            if !self.is_current(partition, &sent) {
                continue;
            }
            match partition.accept(response, context) {
                Ok(Some(append)) => writes.push(name, id, partition, append, &state),
                Ok(None) => {}
                Err(fault) => self.copier.fail(topic, name, fault),
            }
            if let Some(position) = self.position(name, topic, &state) {
                self.session.set(name, position);
                self.positions.insert(name.clone(), (id, position));
            }
        }
    }

    fn sweep(&self, is_throttled: bool, had_room: bool, writes: &mut Writes) {
        let (mut topics, state, now) = (
            self.copier.topics.borrow_mut(),
            self.copier.state.get(),
            now(),
        );
        for (name, (id, sent)) in &self.positions {
            if let Some(partition) = topics.copying(name, *id).map(|it| it.partition(name))
                && self.is_current(partition, sent)
            {
                if !is_throttled {
                    partition.reached(now);
                }
                if had_room && partition.starve_if_waiting(now) {
                    self.copier.partitions_changed();
                }
                if let Some(append) = partition.follow_start() {
                    writes.push(name, *id, partition, append, &state);
                }
            }
        }
    }

    fn suspend_all(&self, error: &str) {
        let mut topics = self.copier.topics.borrow_mut();
        for (name, (id, sent)) in &self.positions {
            if let Some(topic) = topics.copying(name, *id)
                && self.is_current(topic.partition(name), sent)
            {
                self.copier.fail(topic, name, Fault::from(error.to_owned()));
            }
        }
    }
}

impl Writes {
    fn push(
        &mut self,
        name: &TopicPartition,
        id: TopicId,
        partition: &Partition,
        append: Append,
        state: &State,
    ) {
        let (index, caught_up_at) = (name.partition, partition.caught_up_at);
        if !append.epochs.is_empty() {
            self.state
                .extend(state.prune_epochs(id, index, partition.mirror.end));
        }
        for (offset, epoch) in append.epochs {
            self.state
                .push(Key::Epoch(id, index, offset).set(&SourceEpoch {
                    epoch,
                    caught_up_at,
                    is_assumed: false,
                }));
        }
        let skipped = append.skipped.map(|it| Skipped {
            at: Some(now()),
            ..it
        });
        self.state
            .extend(skipped.map(|it| Key::Skipped(id, index).set(&it)));
        let mut request = MirrorAppend::new(name.clone(), id, append.expected_end);
        (request.source_start, request.source_end) = (append.source.start, append.source.end);
        request.batches = append.batches;
        self.appends.push(request);
        self.skipped.push(append.skipped);
    }

    async fn send(self, copier: &Copier<'_>) {
        if self.appends.is_empty() {
            return;
        }
        copier.responses.set(copier.responses.get() + 1);
        let results = match copier.state.write(self.state).await {
            Ok(()) => copier.admin.mirror_append(&self.appends).await,
            Err(error) => {
                let mut failed = MirrorAppended::default();
                (failed.error, failed.error_message) =
                    (ErrorCode::UnknownServerError, Some(output::chain(&error)));
                vec![failed; self.appends.len()]
            }
        };
        let mut topics = copier.topics.borrow_mut();
        for ((append, result), skipped) in self.appends.iter().zip(&results).zip(self.skipped) {
            let name = &append.partition;
            let Some(topic) = topics.get(name, append.topic_id) else {
                continue;
            };
            if let Err(fault) = topic.partition(name).appended(result, &append.batches) {
                copier.fail(topic, name, fault);
                continue;
            }
            topic.copied_bytes += append.batches.len() as u64;
            if let Some(Skipped {
                start_offset,
                end_offset,
                ..
            }) = skipped
            {
                topic.skipped_offsets += end_offset.distance_from(start_offset).unsigned_abs();
                let message = format!("{name}: {}", describe_skipped(start_offset, end_offset));
                print_event(
                    copier.format,
                    "skipped",
                    &message,
                    json!({ "topic": *name.topic }),
                );
            }
        }
    }
}
