//! Runs a topology's real tasks and commits in the calling thread, without a broker.

mod error;
mod record;
mod storage;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_client::{ClientConfig, Headers, Record};
use corelog_collections::InsertAll;
use corelog_protocol::{Offset, PartitionIndex, Timestamp};

pub use error::TestDriverError;
pub use record::TestRecord;
use record::{RawRecord, batch_of};
use storage::{TestStore, Transaction};

use crate::task::{CommittedTask, CommittedTimes, Task, TaskMetadata, TaskParams, TaskSettings};
use crate::time::{MAX_TIME, millis};
use crate::working_set::{CommittedStore, split_value};
use crate::{
    BoxError, Codec, Decode, DropReason, Encode, Key, RecordPosition, TaskError, Topology, Windowed,
};

/// 2100-01-01, so that no record of a test is refused as ahead of the clock by accident.
const CLOCK_START: Timestamp = Timestamp::new(4_102_444_800_000);

/// Tests a topology without a broker, like Kafka's `TopologyTestDriver`. The [guide](crate) shows one.
///
/// Every topic has one partition. Times are milliseconds since 1970. The driver's own clock starts
/// on 2100-01-01, and moves only by [`advance_clock`](Self::advance_clock).
pub struct TestDriver {
    topology: Topology,
    settings: TaskSettings,
    clock: Timestamp,
    auto_commit: bool,
    topics: HashMap<String, Topic>,
    stores: Vec<Rc<TestStore>>,
    /// For each sub-topology, as it was committed.
    metadata: Vec<String>,
    holds: Vec<Option<Timestamp>>,
    /// Each topic in a cycle, with its hold.
    cycle_holds: Vec<(usize, i64)>,
    /// What a restart reads again, in the order in which it was piped.
    uncommitted_input: Vec<Input>,
    /// As of the last commit, and of the last restart.
    dropped: [u64; DropReason::ALL.len()],
    dropped_at_restart: [u64; DropReason::ALL.len()],
    tasks: Vec<Task>,
    transaction: Transaction,
    failure: Option<TaskError>,
}

#[derive(Default)]
struct Topic {
    reader: Option<Reader>,
    end_offset: i64,
    /// `None` if the topology does not write the topic.
    unread: Option<Vec<RawRecord>>,
}

#[derive(Clone, Copy)]
enum Reader {
    Task { task: usize, source: usize },
    Global { store: usize },
}

#[derive(Clone)]
struct Input {
    task: usize,
    source: usize,
    offset: Offset,
    batch: Bytes,
}

impl TestDriver {
    /// A driver with the default settings.
    pub fn new(topology: Topology) -> Result<Self, TestDriverError> {
        Self::with_config(topology, &ClientConfig::new())
    }

    /// A driver with an application's settings, of which none is required. Those about time and
    /// dead letters take effect.
    pub fn with_config(topology: Topology, config: &ClientConfig) -> Result<Self, TestDriverError> {
        let settings = crate::settings::task_settings(config)?;
        topology.check_dead_letter_topic(&settings)?;
        let mut driver = Self {
            clock: CLOCK_START,
            auto_commit: true,
            topics: topics_of(&topology, &settings),
            stores: topology
                .stores()
                .iter()
                .map(|store| Rc::new(TestStore::new(store.layout)))
                .collect(),
            metadata: vec![String::new(); topology.subtopologies().len()],
            holds: Vec::new(),
            cycle_holds: Vec::new(),
            uncommitted_input: Vec::new(),
            dropped: Default::default(),
            dropped_at_restart: Default::default(),
            tasks: Vec::new(),
            transaction: Transaction::default(),
            failure: None,
            topology,
            settings,
        };
        driver.holds = driver.committed_holds();
        driver.cycle_holds = driver.committed_cycle_holds();
        driver.restart()?;
        Ok(driver)
    }

    /// Appends a record to a topic, processes it, and [commits](Self::commit).
    ///
    /// For a tombstone, pass a [`Nullable`](crate::Nullable) codec and `None`.
    pub fn pipe<K: Key, V>(
        &mut self,
        topic: &str,
        codec: impl Encode<V>,
        key: K,
        value: V,
        time: i64,
    ) -> Result<(), TestDriverError> {
        self.pipe_record(topic, codec, TestRecord::new(key, value, time))
    }

    /// Like [`pipe`](Self::pipe), for a record that may have headers.
    pub fn pipe_record<K: Key, V>(
        &mut self,
        topic: &str,
        codec: impl Encode<V>,
        record: TestRecord<K, V>,
    ) -> Result<(), TestDriverError> {
        if self
            .topics
            .get(topic)
            .is_none_or(|topic| topic.reader.is_none())
        {
            return Err(TestDriverError::topic(
                topic,
                "the topology does not read it",
            ));
        }
        let record = RawRecord::encode(topic, record, &codec)
            .map_err(|cause| TestDriverError::topic(topic, cause))?;
        self.step(|driver| driver.deliver(vec![(topic.to_owned(), record)]))
    }

    /// Takes what the topology has committed to a topic since the last call.
    pub fn read<K: Key, V: 'static>(
        &mut self,
        topic: &str,
        codec: impl Decode<V>,
    ) -> Result<Vec<TestRecord<K, V>>, TestDriverError> {
        let unread = self
            .topics
            .get_mut(topic)
            .and_then(|topic| topic.unread.as_mut());
        let unread = unread
            .ok_or_else(|| TestDriverError::topic(topic, "the topology does not write it"))?;
        let records: Result<_, _> = unread
            .iter()
            .map(|record| record.decode(topic, &codec))
            .collect();
        let records = records.map_err(|cause| TestDriverError::topic(topic, cause))?;
        unread.clear();
        Ok(records)
    }

    /// With `false`, only [`commit`](Self::commit) commits. Tables then send one change for
    /// several records, as they do in production.
    pub fn set_auto_commit(&mut self, auto_commit: bool) {
        self.auto_commit = auto_commit;
    }

    /// Commits, then processes and commits what that has put into the topology's own sources,
    /// until nothing is left.
    pub fn commit(&mut self) -> Result<(), TestDriverError> {
        self.step(Self::commit_all)
    }

    /// The driver's clock.
    pub fn clock(&self) -> i64 {
        self.clock.get()
    }

    /// Moves the clock, runs what becomes due, and commits.
    pub fn advance_clock(&mut self, by: Duration) -> Result<(), TestDriverError> {
        self.clock = self
            .clock
            .saturating_add(millis(by))
            .min(Timestamp::new(MAX_TIME));
        self.step(|driver| {
            // Results reach the tasks downstream before the clock moves their stream time too.
            for task in driver.topology.upstream_first() {
                let idle_times = driver.committed_times().idle_times();
                let (task, transaction) = (&mut driver.tasks[task], &mut driver.transaction);
                run(task, transaction, driver.clock)?;
                if task.is_exhausted() {
                    task.note_drained(driver.clock.get(), &idle_times);
                }
                task.punctuate(transaction, driver.clock)?;
                run(task, transaction, driver.clock)?;
                if driver.auto_commit {
                    driver.commit_all()?;
                }
            }
            Ok(())
        })
    }

    /// Acts as a crash and a new start: all that was not committed is lost, and the input since the
    /// last commit is processed again.
    pub fn restart(&mut self) -> Result<(), TestDriverError> {
        self.failure = None;
        self.transaction = Transaction::default();
        self.dropped_at_restart = self.dropped;
        self.step(|driver| {
            driver.tasks = (0..driver.metadata.len())
                .map(|task| driver.start_task(task))
                .collect::<Result<_, _>>()?;
            driver.process_from(0)
        })
    }

    /// Empties the caches, so that values are decoded from their stores again.
    pub fn evict(&mut self) {
        if self.failure.is_none() {
            self.tasks.iter_mut().for_each(|task| task.evict(0));
        }
    }

    /// How many records all operators have dropped for this reason, as of the last commit.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.dropped[reason as usize]
    }

    /// All entries of a store without windows, in the order of their keys' bytes.
    pub fn store<K: Key, V: 'static>(&self, name: &str) -> Result<Vec<(K, V)>, TestDriverError> {
        self.query::<K, V, _>(name, |store, task, codec| {
            let entries = match task {
                Some(task) => task.range(store, &[], None, usize::MAX)?,
                None => self.stores[store]
                    .entries
                    .borrow()
                    .clone()
                    .into_iter()
                    .collect(),
            };
            entries
                .iter()
                .map(|(key, value)| Ok((K::decode(key)?, codec.decode(split_value(value)?.1)?)))
                .collect()
        })
    }

    /// A key's windows that are open or [retained](crate::Store::retention), the earliest first.
    pub fn windows<K: Key, V: 'static>(
        &self,
        name: &str,
        key: &K,
    ) -> Result<Vec<Windowed<V>>, TestDriverError> {
        self.query::<K, V, _>(name, |store, task, codec| {
            let mut bytes = Vec::new();
            key.encode(&mut bytes)?;
            let windows = task.ok_or("a global table has no windows")?.windows(
                store,
                &bytes,
                0..=i64::MAX,
            )?;
            windows
                .iter()
                .map(|(window, value)| {
                    Ok(Windowed::new(*window, codec.decode(split_value(value)?.1)?))
                })
                .collect()
        })
    }

    fn query<K: Key, V: 'static, T>(
        &self,
        name: &str,
        query: impl FnOnce(usize, Option<&Task>, &dyn Codec<V>) -> Result<T, BoxError>,
    ) -> Result<T, TestDriverError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let mut stores = self.topology.stores().iter().enumerate();
        let (store, spec) = stores
            .find(|(_, spec)| spec.queryable && spec.name == name)
            .ok_or_else(|| TestDriverError::store(name, "no table or processor has it"))?;
        let codec = spec
            .codec::<K, V>()
            .ok_or_else(|| TestDriverError::store(name, format!("its types are {}", spec.types)))?;
        query(
            store,
            spec.subtopology.map(|task| &self.tasks[task]),
            &*codec,
        )
        .map_err(|cause| TestDriverError::store(name, cause))
    }

    /// Does some work and the automatic commit, unless a task has failed.
    fn step(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<(), TestDriverError>,
    ) -> Result<(), TestDriverError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let mut outcome = work(self);
        if outcome.is_ok() && self.auto_commit {
            outcome = self.commit_all();
        }
        if let Err(TestDriverError::Task(error)) = &outcome {
            self.failure = Some(error.clone());
        }
        outcome
    }

    fn start_task(&self, subtopology: usize) -> Result<Task, TaskError> {
        let mut task = Task::new(TaskParams {
            topology: &self.topology,
            subtopology,
            partition: PartitionIndex::ZERO,
            partitions: 1,
            settings: &self.settings,
            metadata: TaskMetadata::parse(&self.metadata[subtopology]),
            now: self.clock,
            stores: &|store| self.stores[store].clone(),
            running: Arc::default(),
        })?;
        task.hold_time_at(self.holds[subtopology]);
        for &(topic, hold) in &self.cycle_holds {
            task.hold_cycle_at(topic, hold);
        }
        for source in 0..self.topology.subtopologies()[subtopology].sources.len() {
            task.set_caught_up(source, true);
        }
        Ok(task)
    }

    /// Appends records to their topics, and has those processed that the topology reads.
    fn deliver(&mut self, records: Vec<(String, RawRecord)>) -> Result<(), TestDriverError> {
        let first = self.uncommitted_input.len();
        for (name, record) in records {
            let topic = self.topics.get_mut(&name).expect("all topics are listed");
            let offset = Offset::new(topic.end_offset);
            topic.end_offset += 1;
            match topic.reader {
                Some(Reader::Task { task, source }) => {
                    let batch = batch_of(&[record], offset)
                        .map_err(|cause| TestDriverError::topic(&name, cause))?;
                    self.uncommitted_input.push(Input {
                        task,
                        source,
                        offset,
                        batch,
                    });
                }
                Some(Reader::Global { store }) => {
                    self.feed_global(store, &name, offset, &record)?
                }
                None => {}
            }
        }
        self.process_from(first)
    }

    fn feed_global(
        &mut self,
        store: usize,
        topic: &str,
        offset: Offset,
        record: &RawRecord,
    ) -> Result<(), TaskError> {
        let record = Record {
            offset,
            timestamp: Timestamp::new(record.time),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: Headers::default(),
        };
        let latest = self
            .clock
            .saturating_add(millis(self.settings.max_timestamp_ahead));
        match self.topology.stores()[store].entry_of(&record, latest) {
            Ok(Some((key, value))) => {
                let times = self.stores[store].global_times();
                times.note_change(&key, record.timestamp.get(), value.is_none());
                self.stores[store].put(key, value);
            }
            Ok(None) => self.count_global_drop(DropReason::NullKey),
            Err(cause) => {
                let position = RecordPosition {
                    topic: topic.into(),
                    partition: PartitionIndex::ZERO,
                    offset,
                };
                self.topology
                    .reject_row(store, position, cause, &self.settings)?;
                self.count_global_drop(DropReason::Skipped);
            }
        }
        Ok(())
    }

    fn count_global_drop(&mut self, reason: DropReason) {
        self.dropped[reason as usize] += 1;
        self.dropped_at_restart[reason as usize] += 1;
    }

    fn process_from(&mut self, first: usize) -> Result<(), TestDriverError> {
        for input in &self.uncommitted_input[first..] {
            let task = &mut self.tasks[input.task];
            task.push(input.source, input.batch.clone(), input.offset);
            run(task, &mut self.transaction, self.clock)?;
        }
        Ok(())
    }

    /// With one partition no task is behind another, so only open windows hold stream time.
    fn committed_times(&self) -> CommittedTimes<'_> {
        let tasks = self.metadata.iter().map(|text| {
            let metadata = TaskMetadata::parse(text).unwrap_or_default();
            vec![CommittedTask {
                metadata,
                is_idle: true,
            }]
        });
        CommittedTimes::new(&self.topology, tasks.collect())
    }

    fn committed_cycle_holds(&self) -> Vec<(usize, i64)> {
        let (times, feeds) = (self.committed_times(), self.topology.feeds());
        let holds = feeds.cycles.iter().map(|&it| (it, times.cycle_hold(it)));
        holds.insert_all()
    }

    fn committed_holds(&self) -> Vec<Option<Timestamp>> {
        let times = self.committed_times();
        let slowest = (0..self.metadata.len()).map(|task| times.slowest_before(task));
        slowest.map(|it| Some(Timestamp::new(it?.time))).collect()
    }

    fn commit_all(&mut self) -> Result<(), TestDriverError> {
        loop {
            for task in self.tasks.iter_mut().filter(|it| it.is_closing()) {
                run(task, &mut self.transaction, self.clock)?;
            }
            if self.tasks.iter().any(Task::needs_commit) {
                let records = self.commit_once()?;
                self.deliver(records)?;
                continue;
            }
            let (holds, cycle_holds) = (self.committed_holds(), self.committed_cycle_holds());
            if holds == self.holds && cycle_holds == self.cycle_holds {
                return Ok(());
            }
            for &(topic, hold) in &cycle_holds {
                self.tasks[self.topology.feeds().readers[&topic]].hold_cycle_at(topic, hold);
            }
            self.cycle_holds = cycle_holds;
            for (task, &hold) in self.tasks.iter_mut().zip(&holds) {
                task.hold_time_at(hold);
            }
            self.holds = holds;
        }
    }

    /// Returns the transaction's records.
    fn commit_once(&mut self) -> Result<Vec<(String, RawRecord)>, TaskError> {
        let flush =
            |task: &mut Task| Ok(task.flush(&mut self.transaction, self.clock)?.to_string());
        self.metadata = self
            .tasks
            .iter_mut()
            .map(flush)
            .collect::<Result<_, TaskError>>()?;
        let Transaction { records, changes } = std::mem::take(&mut self.transaction);
        for (store, key, value) in changes {
            self.stores[store].put(key, value);
        }
        for (store, spec) in self.topology.stores().iter().enumerate() {
            if let Some(time) = spec
                .subtopology
                .and_then(|task| self.tasks[task].expired_before(store))
            {
                self.stores[store].expire_before(time);
            }
        }
        self.dropped = std::array::from_fn(|reason| {
            let counters = self.tasks.iter().flat_map(Task::counters);
            self.dropped_at_restart[reason]
                + counters
                    .map(|(_, counters)| counters.dropped[reason])
                    .sum::<u64>()
        });
        self.uncommitted_input.retain(|input| {
            self.tasks[input.task]
                .next_offset(input.source)
                .is_some_and(|next| input.offset >= next)
        });
        for (topic, record) in &records {
            if let Some(Topic {
                unread: Some(unread),
                ..
            }) = self.topics.get_mut(topic)
            {
                unread.push(record.clone());
            }
        }
        Ok(records)
    }
}

/// Processes all input that can be, and sends all results that are due.
fn run(task: &mut Task, transaction: &mut Transaction, clock: Timestamp) -> Result<(), TaskError> {
    loop {
        task.process(transaction, clock, usize::MAX)?;
        if !task.is_closing() {
            return Ok(());
        }
    }
}

impl fmt::Debug for TestDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestDriver")
            .field("clock", &self.clock)
            .field("failure", &self.failure)
            .finish_non_exhaustive()
    }
}

fn topics_of(topology: &Topology, settings: &TaskSettings) -> HashMap<String, Topic> {
    let name = |topic: usize| topology.topics()[topic].name(&settings.application_id);
    let mut topics = HashMap::<_, Topic>::new();
    for (task, subtopology) in topology.subtopologies().iter().enumerate() {
        for (source, spec) in subtopology.sources.iter().enumerate() {
            topics.entry(name(spec.topic)).or_default().reader =
                Some(Reader::Task { task, source });
        }
        for sink in subtopology
            .sinks
            .iter()
            .copied()
            .map(name)
            .chain(settings.dead_letter_topic.clone())
        {
            topics.entry(sink).or_default().unread = Some(Vec::new());
        }
    }
    for (store, spec) in topology.stores().iter().enumerate() {
        if let Some(topic) = spec.global_topic() {
            topics.entry(name(topic)).or_default().reader = Some(Reader::Global { store });
        }
    }
    topics
}
