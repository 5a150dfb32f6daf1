//! Compaction of transactions that span many segments, with a tiny offset map, `read_committed`
//! readers and power losses.
//!
//! The canary's scenario: if a marker is removed before its records, they become part of the
//! producer's next transaction and share its outcome, or stay open forever.

use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_protocol::record::{BatchView, EndMarker, ProducerStamp};
use corelog_protocol::{ProducerEpoch, ProducerId, Sequence};

use super::*;
use crate::testing::rig::synced;
use crate::{MemoryWait, ReadLimits};

/// Producers with an odd id bump their epoch with every marker.
const PRODUCERS: i64 = 4;

/// What was appended at one offset.
#[derive(Clone)]
enum Entry {
    /// With the producer whose transaction it belongs to.
    Record(Sent, Option<ProducerId>),
    Marker(ProducerId, TransactionOutcome),
}

#[derive(Default)]
struct History {
    entries: Vec<Entry>,
    acknowledged: usize,
}

impl History {
    /// The offset and the outcome of the first marker of a producer after `place`.
    fn ending(&self, producer: ProducerId, place: usize) -> Option<(usize, TransactionOutcome)> {
        let mut later = self.entries.iter().enumerate().skip(place);
        later.find_map(|(at, entry)| match entry {
            Entry::Marker(id, outcome) if *id == producer => Some((at, *outcome)),
            _ => None,
        })
    }

    /// The record at `place`, if committed readers may see it.
    fn visible(&self, place: usize) -> Option<&Sent> {
        let Entry::Record(sent, producer) = self.entries.get(place)? else {
            return None;
        };
        let is_committed = |id| matches!(self.ending(id, place), Some((_, Commit)));
        producer.is_none_or(is_committed).then_some(sent)
    }

    fn first_open(&self) -> Option<usize> {
        let mut entries = self.entries.iter().enumerate();
        entries.position(|(place, entry)| {
            matches!(entry, Entry::Record(_, Some(id)) if self.ending(*id, place).is_none())
        })
    }
}

fn offset(place: usize) -> Offset {
    Offset::new(i64::try_from(place).unwrap())
}

fn place(offset: Offset) -> usize {
    usize::try_from(offset.get()).unwrap()
}

fn stable_end(log: &PartitionLog) -> usize {
    let synced = log.end_offset_at(Durability::Sync);
    place(log.first_unstable_offset().unwrap_or(synced).min(synced))
}

/// Appends to one log, and notes it.
struct Writer<'a>(&'a PartitionLog, &'a RefCell<History>);

impl Writer<'_> {
    /// Epoch, next sequence, and whether it has a transaction open.
    fn standing(&self, id: ProducerId) -> (ProducerEpoch, Sequence, bool) {
        self.0.with_producers(|producers| match producers.get(id) {
            Some(it) => (it.epoch(), it.next_sequence(), it.open_since().is_some()),
            None => (ProducerEpoch::ZERO, Sequence::ZERO, false),
        })
    }

    async fn append(&self, batch: &[u8]) {
        let appended = self.0.append(batch, self.0.log_end_offset(), EPOCH, None);
        appended.await.unwrap();
    }

    async fn records(&self, producer: Option<ProducerId>, records: Vec<Sent>) {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        for sent in records {
            let value = sent.value.as_deref();
            let appended = builder.append(Timestamp::new(1), Some(&sent.key), value, &[]);
            appended.unwrap();
            let entry = Entry::Record(sent, producer);
            self.1.borrow_mut().entries.push(entry);
        }
        let stamp = producer.map(|id| {
            let (epoch, base_sequence, _) = self.standing(id);
            ProducerStamp {
                id,
                epoch,
                base_sequence,
                transactional: true,
            }
        });
        self.append(&builder.finish(stamp)).await;
    }

    /// Ends the producer's transaction, if it has one.
    async fn end(&self, id: ProducerId, outcome: TransactionOutcome) {
        let (epoch, _, true) = self.standing(id) else {
            return;
        };
        let marker = EndMarker {
            producer_id: id,
            producer_epoch: ProducerEpoch::new(epoch.get() + i16::from(id.get() % 2 == 1)),
            outcome,
            coordinator_epoch: 1,
        };
        self.1.borrow_mut().entries.push(Entry::Marker(id, outcome));
        self.append(&marker.batch(Timestamp::new(1))).await;
    }

    /// Some records or a marker. The higher its id, the longer a producer's transactions.
    async fn anything(&self, keys: u32, random: &mut StdRng) {
        let id = random.random_range(0..=PRODUCERS);
        let producer = (id > 0).then(|| ProducerId::new(id));
        if let Some(producer) = producer
            && random.random_range(0..2 * id) == 0
        {
            let outcome = [Abort, Commit][random.random_range(0..2)];
            return self.end(producer, outcome).await;
        }
        let records = (0..random.random_range(1..4)).map(|_| Sent {
            key: format!("key {}", random.random_range(0..keys)).into_bytes(),
            value: (random.random_range(0..4) > 0)
                .then(|| vec![random.random(); random.random_range(100..900)]),
        });
        let records = records.collect();
        self.records(producer, records).await;
    }

    /// Closes the active segment, and waits until compaction may touch it.
    async fn close_segment(&self, rig: &Rig) {
        self.0.roll_idle();
        synced(self.0).await;
        while self.0.state().checkpointed().segment_base < self.0.log_end_offset() {
            rig.shard.resources().checkpoints.request();
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn records_of(batch: &BatchView<'_>) -> Vec<(usize, Sent)> {
    let mut scratch = Vec::new();
    let records = batch.records(&mut scratch, 1 << 20).unwrap();
    let records = records.map(Result::unwrap).map(|record| {
        let sent = Sent {
            key: record.key.unwrap().to_vec(),
            value: record.value.map(<[u8]>::to_vec),
        };
        (place(record.offset), sent)
    });
    records.collect()
}

/// Reads as a consumer does, which hides a producer's batches from the first offset of an aborted
/// transaction to its marker. It must hide exactly what was aborted.
async fn read_committed(
    log: &PartitionLog,
    history: &RefCell<History>,
    (from, until): (usize, usize),
    max_bytes: usize,
) -> Result<Present, Fault> {
    let portion = ReadLimits {
        room: MemoryWait::Awaited,
        min_bytes: 0,
        max_bytes,
        may_exceed: true,
    };
    let (mut present, mut at) = (Present::new(), from);
    while at < until {
        let read = log.read_committed(portion, offset(at), offset(until)).await;
        let (read, mut aborted) = read.map_err(|it| Fault::Wrong(format!("offset {at}: {it}")))?;
        if read.is_empty() {
            return Err(Fault::Wrong(format!("nothing to read at {at} of {until}")));
        }
        let mut hidden = Vec::new();
        for batch in split_batches(&read.to_bytes()).map(Result::unwrap) {
            at = place(batch.next_offset());
            let begun = aborted.extract_if(.., |it| it.first_offset <= batch.last_offset());
            hidden.extend(begun.map(|it| Some(it.producer_id)));
            if batch.is_control() {
                if EndMarker::of(&batch).is_some_and(|marker| marker.outcome == Abort) {
                    hidden.retain(|id| *id != batch.producer_id());
                }
                continue;
            }
            let is_shown = !hidden.contains(&batch.producer_id());
            for (place, sent) in records_of(&batch) {
                if history.borrow().visible(place) != is_shown.then_some(&sent) {
                    return Err(Fault::Wrong(format!("record {place} is shown: {is_shown}")));
                }
                present.extend(is_shown.then_some((place, sent)));
            }
        }
    }
    Ok(present)
}

/// The whole log as its segments hold it.
async fn bytes_of(log: &PartitionLog) -> Vec<u8> {
    let (mut bytes, mut at) = (Vec::new(), Offset::ZERO);
    while at < log.log_end_offset() {
        let read = log.read(at, log.log_end_offset(), 64 << 10).await.unwrap();
        bytes.extend_from_slice(&read.to_bytes());
        at = read.next_offset;
    }
    bytes
}

/// Every batch of a transaction that has ended is followed by its marker.
async fn check_markers(log: &PartitionLog, history: &RefCell<History>) -> Result<(), Fault> {
    let bytes = bytes_of(log).await;
    let batches: Vec<_> = split_batches(&bytes).map(Result::unwrap).collect();
    let markers = batches.iter().filter(|it| EndMarker::of(it).is_some());
    let markers: Vec<_> = markers.map(|it| place(it.base_offset())).collect();
    for batch in batches.iter().filter(|it| !it.is_control()) {
        let at = place(batch.base_offset());
        let ending = |id| history.borrow().ending(id, at);
        if let Some((marker, _)) = batch.producer_id().and_then(ending)
            && !markers.contains(&marker)
        {
            return Err(Fault::Lost(format!("marker {marker} of batch {at}")));
        }
    }
    Ok(())
}

/// Of every key the newest committed record is read, or none if that is a tombstone. Returns what
/// is read.
async fn check_log(log: &PartitionLog, history: &RefCell<History>) -> Result<Present, Fault> {
    let end = place(log.log_end_offset());
    {
        let mut history = history.borrow_mut();
        if end < history.acknowledged {
            return Err(Fault::Lost(format!("the log ends at {end}")));
        }
        history.entries.truncate(end);
        history.acknowledged = end;
    }
    check_markers(log, history).await?;
    let stable = history.borrow().first_open().unwrap_or(end);
    if stable_end(log) != stable {
        let found = stable_end(log);
        return Err(Fault::Wrong(format!("stable up to {found}, not {stable}")));
    }
    let present = read_committed(log, history, (0, stable), 64 << 10).await?;
    let history = history.borrow();
    let visible = (0..stable).filter_map(|at| history.visible(at).map(|it| (&it.key, (at, it))));
    for (key, (newest, sent)) in visible.collect::<BTreeMap<_, _>>() {
        let of_key = present.iter().filter(|(_, it)| it.key == *key);
        let left: Vec<_> = of_key.map(|(at, _)| *at).collect();
        let found = format!("key {key:?} has {left:?}, the newest is {newest}");
        match (left.last(), &sent.value) {
            (Some(last), _) if *last == newest => {}
            (None, None) => {}
            (Some(_), None) => return Err(Fault::Back(found)),
            _ => return Err(Fault::Lost(found)),
        }
        let clean = place(log.compaction.first_dirty());
        if left.iter().filter(|at| **at < clean).count() > 1 {
            return Err(Fault::NotCompacted(found));
        }
    }
    Ok(present)
}

/// Appends, acknowledges, reads and compacts until the machine stops.
async fn run_load(rig: &Rig, history: &Rc<RefCell<History>>, keys: u32, seed: u64) -> Fault {
    let [mut random, mut writes] = [seed; 2].map(StdRng::seed_from_u64);
    let (log, noted) = (rig.logs[&0].clone(), history.clone());
    let writer = async move {
        loop {
            Writer(&log, &noted).anything(keys, &mut writes).await;
            noted.borrow_mut().acknowledged = place(log.end_offset_at(Durability::Sync));
            sleep(Duration::from_micros(writes.random_range(1..2000))).await;
        }
    };
    spawn(writer).detach();
    let compactor = async {
        loop {
            compact_once(rig).await;
            sleep(Duration::from_millis(1)).await;
        }
    };
    let reader = async {
        loop {
            let until = stable_end(&rig.logs[&0]);
            let range = (random.random_range(0..=until), until);
            let max_bytes = random.random_range(1..20_000);
            if let Err(fault) = read_committed(&rig.logs[&0], history, range, max_bytes).await {
                return fault;
            }
            sleep(Duration::from_micros(random.random_range(1..5000))).await;
        }
    };
    let both = select(Box::pin(compactor), Box::pin(reader));
    both.await.factor_first().0
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 8 << 10,
        compaction: Some(CompactionConfig {
            min_dirty_ratio: 0.0,
            delete_retention: Duration::ZERO,
            ..CompactionConfig::default()
        }),
        ..LogConfig::default()
    }
}

fn value_of(key: &str, value: Option<&str>) -> Vec<Sent> {
    vec![Sent {
        key: key.into(),
        value: value.map(Into::into),
    }]
}

/// Ends all transactions and compacts the whole log, twice: horizons are set, and are then reached.
async fn settle(rig: &Rig, history: &RefCell<History>) {
    let writer = Writer(&rig.logs[&0], history);
    for id in 1..=PRODUCERS {
        writer.end(ProducerId::new(id), Abort).await;
    }
    for _ in 0..2 {
        writer.records(None, value_of("last", Some("1"))).await;
        writer.close_segment(rig).await;
        while compact_once(rig).await {}
    }
}

fn run_transactions(seed: u64, stop: Stop) -> Result<(), Fault> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut plan = plan(&mut random);
    plan.options.compaction.map_bytes = 24 * random.random_range(4..24);
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let history: Rc<RefCell<History>> = Rc::default();
    let start_checked = async || {
        let rig = start_any(disk.clone(), plan.options.clone(), &[config()]).await;
        if let Some(reason) = rig.suspects.get(&0) {
            return Err(Fault::Lost(reason.clone()));
        }
        check_log(&rig.logs[&0], &history).await?;
        Ok(rig)
    };
    for _ in 0..=plan.rounds {
        let (millis, load_seed) = (random.random_range(1..300), random.random());
        let round = async {
            let rig = start_checked().await?;
            Err::<(), _>(run_load(&rig, &history, plan.keys, load_seed).await)
        };
        if let Some(Err(fault)) = simulator.run_until(Duration::from_millis(millis), round) {
            return Err(fault);
        }
        match stop {
            Stop::PowerCut => simulator.crash(),
            Stop::Kill => simulator.kill(),
        }
    }
    simulator.run(async {
        let rig = start_checked().await?;
        settle(&rig, &history).await;
        let present = check_log(&rig.logs[&0], &history).await?;
        let bytes = bytes_of(&rig.logs[&0]).await;
        let batches = split_batches(&bytes).map(Result::unwrap);
        let batches = batches.filter(|it| !it.is_control());
        let records: usize = batches.map(|it| it.record_count() as usize).sum();
        if records > present.len() {
            return Err(Fault::NotCompacted("aborted records are left".to_owned()));
        }
        rig.shard.close().await.unwrap();
        Ok(())
    })
}

#[test]
fn no_crash_during_a_compaction_shows_an_aborted_record_or_hides_a_committed_one() {
    for seed in seeds(SEEDS / 12) {
        for stop in [Stop::PowerCut, Stop::Kill] {
            run_transactions(seed, stop).unwrap_or_else(|it| panic!("seed {seed}, {stop:?}: {it}"));
        }
    }
}

#[test]
fn a_marker_that_goes_before_its_records_is_caught() {
    let run = |seed| run_transactions(seed, Stop::PowerCut);
    let is_lost = |fault: &Fault| matches!(fault, Fault::Lost(_));
    Canary::MarkerCompactedBeforeItsRecords.assert_is_caught(SEEDS, run, is_lost);
}

mod scenarios;
