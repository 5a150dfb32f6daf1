//! Appends a share-partition's dead letters to the group's dead-letter topic (KIP-1191).
//!
//! A record first becomes a dead letter in the durable state, and is done only after the append.
//! So a new leader appends the remaining ones when a member next fetches, and may repeat some. While
//! the topic refuses appends with a retriable error, its dead letters count against the limit of locks.

mod batch;

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::share::DeadLetters;
use corelog_metadata::command::NewTopic;
use corelog_peer::Call;
use corelog_protocol::{Acks, ErrorCode, IsolationLevel, Offset, PartitionIndex};
use corelog_replica::partition::{FetchCommand, FetchedData, ProduceCommand, not_leader};
use corelog_runtime::{now, sleep, spawn, yield_now};
use corelog_types::{ApiError, TopicPartition};
use serde::{Deserialize, Serialize};

use super::batches::Batches;
use super::leader::SharePartitionLeader;
use super::metrics::Warning;
use crate::Router;
use crate::coordination::transactions::{RemoteError, unreachable_broker};
use crate::fetch::redirect_if_corrupt;
use batch::{DeadLetterBatch, FULL_BYTES};

const TOPIC_SETTING: &str = "errors.deadletterqueue.group.enable";

/// The pause after a retriable error doubles from the first to the second. Then a warning is logged.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The most runs of dead letters in one append.
const MAX_RUNS: usize = 1024;

/// A share-partition collects its dropped dead letters for this long, and logs them in one line.
const DROP_LOG_DELAY: Duration = Duration::from_secs(1);

/// Dropped dead letters that are not logged yet.
#[derive(Clone, Copy)]
pub(super) struct DroppedLetters {
    count: i64,
    first_offset: i64,
    last_offset: i64,
}

/// One batch of dead letters for the broker that leads their partition.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AppendDeadLetters {
    partition: TopicPartition,
    batch: Bytes,
}

impl Call for AppendDeadLetters {
    const KIND: u16 = 47;
    type Answer = Result<(), RemoteError>;
}

impl AppendDeadLetters {
    pub(super) async fn execute(self, router: &Router) -> Result<(), ApiError> {
        let command = ProduceCommand {
            topic_partition: self.partition,
            leader_epoch: None,
            acks: Acks::All,
            batches: self.batch,
            deadline: now() + router.call_timeout(),
        };
        router.produce(command, None).await.result.map(drop)
    }

    async fn send(self, router: &Router) -> Result<(), ApiError> {
        let leader = router.shard.leader_of(&router.image(), self.partition);
        let to = leader.ok_or_else(|| not_leader(None))?;
        if to.broker == router.broker_id() {
            return self.execute(router).await;
        }
        let response = router.call_leader(to, &[self.partition], &self).await;
        Ok(response.map_err(|error| unreachable_broker(to, &error))??)
    }
}

impl SharePartitionLeader {
    /// Starts the task that appends dead letters, if it has work and is not running.
    pub(super) fn start_dead_letters(self: &Rc<Self>) {
        if !self.is_sending_dead_letters.get() && self.due_dead_letters().is_some() {
            self.is_sending_dead_letters.set(true);
            spawn(Rc::clone(self).send_dead_letters()).detach();
        }
    }

    /// With the name of their topic.
    fn due_dead_letters(&self) -> Option<(String, Vec<DeadLetters>)> {
        let (config, state) = (self.config.borrow(), self.state.get()?.borrow());
        let topic = config.dead_letter_topic.as_ref()?;
        let mut letters = state.dead_letters(self.writes.durable_revision.get());
        letters.truncate(MAX_RUNS);
        letters.shrink_to_fit();
        (!letters.is_empty()).then(|| (topic.clone(), letters))
    }

    async fn send_dead_letters(self: Rc<Self>) {
        let (metrics, mut backoff) = (&self.groups().metrics, MIN_BACKOFF);
        let mut sends_singly = false;
        while self.is_serving()
            && let Some((topic, mut letters)) = self.due_dead_letters()
        {
            if sends_singly {
                let end = Offset::new(letters[0].offsets.start.get() + 1);
                keep_below(&mut letters, end);
            }
            let counter = match self.append_first(&topic, &mut letters).await {
                Ok(()) => &metrics.dead_letters,
                Err(error) if error.code.is_retriable() => {
                    if backoff == MAX_BACKOFF {
                        self.warn(Warning::DeadLettersDelayed, &error);
                    }
                    drop(letters);
                    sleep(backoff).await;
                    backoff = MAX_BACKOFF.min(2 * backoff);
                    continue;
                }
                // A compacted topic refuses a whole batch for one dead letter without a key.
                Err(error) if error.code == ErrorCode::InvalidRecord && !sends_singly => {
                    sends_singly = true;
                    continue;
                }
                Err(error) => {
                    self.log_dropped(&letters, error);
                    &metrics.dead_letters_dropped
                }
            };
            self.change(&mut |state| {
                for DeadLetters { offsets, .. } in &letters {
                    counter.add(offsets.end.distance_from(offsets.start).unsigned_abs());
                    state.finish_dead_letters(offsets.clone());
                }
            });
            self.offer_records();
            backoff = MIN_BACKOFF;
            yield_now().await;
        }
        self.is_sending_dead_letters.set(false);
        self.writes.wake_writer();
    }

    /// Names the offsets, so that the operator can find the records.
    fn log_dropped(self: &Rc<Self>, letters: &[DeadLetters], cause: ApiError) {
        let mut dropped = self.dropped_letters.get().unwrap_or(DroppedLetters {
            count: 0,
            first_offset: i64::MAX,
            last_offset: 0,
        });
        for DeadLetters { offsets, .. } in letters {
            dropped.count += offsets.end.distance_from(offsets.start);
            dropped.first_offset = dropped.first_offset.min(offsets.start.get());
            dropped.last_offset = dropped.last_offset.max(offsets.end.get() - 1);
        }
        if self.dropped_letters.replace(Some(dropped)).is_some() {
            return;
        }
        let leader = Rc::clone(self);
        let log = async move {
            sleep(DROP_LOG_DELAY).await;
            let all = leader.dropped_letters.take().unwrap_or(dropped);
            leader.log_warning(&format!(
                "a share group's dead letters are dropped, {} from offset {} to {}: {}",
                all.count, all.first_offset, all.last_offset, cause.message
            ));
        };
        spawn(log).detach();
    }

    /// Appends one batch. Shortens `letters` to those that the result is about.
    async fn append_first(
        &self,
        topic: &str,
        letters: &mut Vec<DeadLetters>,
    ) -> Result<(), ApiError> {
        let bytes = letters.capacity() * size_of::<DeadLetters>();
        let memory = self.groups().memory.admit_dead_letters(bytes)?;
        let (partition, max_bytes) = self.dead_letter_partition(topic).await?;
        let mut records = FetchedData::Empty;
        if self.config.borrow().dead_letter_copy_record {
            let end;
            (records, end) = self.read_originals(letters[0].offsets.start).await?;
            keep_below(letters, end);
        }
        let max_bytes = max_bytes.min(self.groups().memory.reserve());
        let (batch, end) = DeadLetterBatch::build(self, letters, records, max_bytes);
        keep_below(letters, end);
        letters.shrink_to_fit();
        drop(memory);
        let bytes = size_of_val(&**letters) + batch.len();
        let _memory = self.groups().memory.admit_dead_letters(bytes)?;
        AppendDeadLetters { partition, batch }
            .send(&self.router)
            .await
    }

    /// Returns the batches from an offset on, and the end of the offsets that they stand for.
    async fn read_originals(&self, from: Offset) -> Result<(FetchedData, Offset), ApiError> {
        let command = FetchCommand {
            isolation: IsolationLevel::ReadUncommitted,
            ..self.read_command(from, FULL_BYTES)
        };
        let mut error = match self.partition.fetch(command).await.result {
            Ok(fetched) => match Batches::of(from, &fetched).offsets.end {
                end if from < end => return Ok((fetched.data, end)),
                _ => ApiError::new(
                    ErrorCode::OffsetNotAvailable,
                    "their records cannot be read yet",
                ),
            },
            Err(error) => error,
        };
        redirect_if_corrupt(&self.router.shard, self.id, &mut error);
        if error.code.is_retriable() && error.code != ErrorCode::CorruptMessage {
            return Err(error);
        }
        self.warn(Warning::DeadLetterIncomplete, &error);
        let log_start = self.partition.offsets().log_start_offset;
        Ok((
            FetchedData::Empty,
            log_start.max(Offset::new(from.get() + 1)),
        ))
    }

    /// Where this partition's dead letters go, and the largest batch that is allowed there.
    async fn dead_letter_partition(&self, name: &str) -> Result<(TopicPartition, usize), ApiError> {
        let unusable =
            |why: &str| ApiError::new(ErrorCode::InvalidConfig, format!("topic {name:?} {why}"));
        let config = &self.groups().broker().config;
        if let Some(prefix) = &config.errors_deadletterqueue_topic_name_prefix
            && !name.starts_with(prefix)
        {
            return Err(unusable(&format!(
                "must begin with `{prefix}` (`errors.deadletterqueue.topic.name.prefix`)"
            )));
        }
        if config.errors_deadletterqueue_auto_create_topics_enable {
            let new_topic = || NewTopic {
                name: name.to_owned(),
                partitions: None,
                replication_factor: None,
                assignment: None,
                configs: vec![(TOPIC_SETTING.to_owned(), "true".to_owned())],
                id: None,
            };
            self.router.ensure_internal_topic(name, new_topic).await?;
        }
        if self.router.image().topic(name).is_none() && !self.router.catch_up_with_metadata().await
        {
            let unknown = format!("this broker does not know yet whether topic {name:?} exists");
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, unknown));
        }
        let image = self.router.image();
        let Some(topic) = image.topic(name) else {
            return Err(unusable(&format!(
                "does not exist: create it with `{TOPIC_SETTING}=true`"
            )));
        };
        if !topic.config.errors_deadletterqueue_group_enable {
            return Err(unusable(&format!("needs `{TOPIC_SETTING}=true`")));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: PartitionIndex::new(self.id.partition.get() % count),
        };
        Ok((partition, topic.config.max_message_bytes.as_usize()))
    }
}

fn keep_below(letters: &mut Vec<DeadLetters>, end: Offset) {
    letters.retain_mut(|it| {
        it.offsets.end = it.offsets.end.min(end);
        !it.offsets.is_empty()
    });
}
