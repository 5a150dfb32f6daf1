//! A producer whose transactions append numbers to several lists, poll, and then commit or abort.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::{
    Delivery, PartitionIndex, ProduceError, Producer, ProducerRecord, RecordMetadata, Remedy,
    TransactionError,
};
use corelog_testbed::payload::Payloads;
use futures_util::FutureExt;
use rand::RngExt;
use rand::rngs::StdRng;

use super::client::{ClientCommand, ClientControl, ClientExit};
use super::history::{Number, Outcome, Owner, TransactionId};
use super::reader::Reader;
use super::supervisor::Role;
use super::{Run, TIMEOUT, Topic, value_of};

/// Numbers of one transaction, at most.
const LONGEST: usize = 8;
/// The share of transactions that are aborted on purpose.
const ABORTED: f64 = 0.2;
/// The share that wait for their deliveries before they end; the others end with records in
/// progress.
const AWAITED: f64 = 0.5;
/// An appender polls this many lists,
const POLLED_LISTS: usize = 2;
/// and begins up to this many offsets before their ends: mostly inside others' transactions.
const POLLED_AGAIN: u64 = 2_000;
/// Maximum yields before a crash during commit, so that it may come before or after the request is
/// sent.
const TURNS_BEFORE_CRASH: u32 = 8;

struct Appender<'a> {
    run: &'a Run,
    link: &'a ClientControl,
    owner: Owner,
    producer: Producer,
    reader: Reader,
    payloads: Payloads,
    random: StdRng,
    /// The open transaction's deliveries that are not yet in the history.
    deliveries: Vec<(Number, Delivery)>,
    /// Some record of the open transaction is in the log.
    has_written: bool,
    /// When the records sent so far were due.
    due: Instant,
}

pub(super) async fn work(run: &Run, owner: Owner, link: &ClientControl) -> Result<ClientExit> {
    let id = Role::Appender.transactional_id(owner.id);
    let mut random = run.random(&format!("{id} {}", owner.generation));
    let reader = start_reader(run, &mut random).await?;
    let config = run
        .config()
        .set("transactional.id", id)
        .set("transaction.timeout.ms", TIMEOUT.as_millis())
        .set("linger.ms", 0);
    let producer = Producer::new(&config).await;
    let producer = producer.context("cannot start a producer")?;
    link.got_its_id();
    let mut appender = Appender {
        run,
        link,
        owner,
        producer,
        reader,
        payloads: run.payloads.clone(),
        random,
        deliveries: Vec::new(),
        has_written: false,
        due: Instant::now(),
    };
    while link.order() != Some(ClientCommand::Finish) {
        match appender.transact().await {
            Ok(None) => {}
            Ok(Some(ending)) => return Ok(ending),
            Err(error) => {
                return match error.downcast_ref() {
                    Some(TransactionError::Fenced { .. }) => Ok(ClientExit::Fenced),
                    _ => Err(error),
                };
            }
        }
    }
    Ok(ClientExit::Finished)
}

async fn start_reader(run: &Run, random: &mut StdRng) -> Result<Reader> {
    let ends = run.history().read_until();
    let lists = rand::seq::index::sample(random, ends.len(), POLLED_LISTS.min(ends.len()));
    let place = |list: usize| {
        let back = random.random_range(0..POLLED_AGAIN);
        (list, ends[list].saturating_sub(back))
    };
    let places: Vec<_> = lists.into_iter().map(place).collect();
    Reader::of_lists(run, random, &places).await
}

impl Appender<'_> {
    /// Runs one transaction. Returns `Some` if the client must crash.
    async fn transact(&mut self) -> Result<Option<ClientExit>> {
        let lists = u16::try_from(self.run.plan.partitions).context("partitions")?;
        let lists: Vec<u16> = (0..self.random.random_range(1..=LONGEST))
            .map(|_| self.random.random_range(0..lists))
            .collect();
        self.producer.begin().context("cannot begin")?;
        self.has_written = false;
        let (transaction, numbers) = self.run.history().begin(&lists);
        // Pause inside the transaction, so that injected faults find it open.
        let pause_after = self.random.random_range(numbers.clone());
        let mut is_whole = true;
        for (number, &list) in numbers.zip(&lists) {
            // The abort will report why a send failed.
            is_whole = is_whole && self.send(number, list).await.is_ok();
            if number == pause_after {
                self.keep_pace(lists.len()).await;
                self.reader.poll(self.run, Duration::ZERO).await?;
            }
        }
        let order = self.link.order();
        if order.is_some() || self.random.random_bool(AWAITED) {
            for (number, delivery) in std::mem::take(&mut self.deliveries) {
                self.note(number, delivery.await);
            }
        }
        match order {
            Some(ClientCommand::Abandon) if self.has_written => {
                return Ok(Some(ClientExit::Crashed));
            }
            _ if !is_whole => self.abort_unwillingly(transaction).await?,
            Some(ClientCommand::CrashInCommit) => return self.crash_in_commit(transaction).await,
            _ if self.random.random_bool(ABORTED) => self.abort(transaction).await?,
            _ => self.commit(transaction).await?,
        }
        Ok(None)
    }

    async fn send(&mut self, number: Number, list: u16) -> Result<(), ProduceError> {
        let record = ProducerRecord::to(Topic::Lists.name())
            .partition(PartitionIndex::new(list.into()))
            .value(value_of(&mut self.payloads, number));
        let delivery = self.producer.send(record).await?;
        self.deliveries.push((number, delivery));
        Ok(())
    }

    /// Limits the rate, without bursting to catch up.
    async fn keep_pace(&mut self, records: usize) {
        let rate = self.run.plan.rate as f64 / self.run.plan.producers as f64;
        let share = Duration::from_secs_f64(records as f64 / rate);
        self.due = (self.due + share).max(Instant::now());
        tokio::time::sleep_until(self.due.into()).await;
    }

    fn note(&mut self, number: Number, delivered: Result<RecordMetadata, ProduceError>) {
        let offset = delivered.ok().and_then(|metadata| metadata.offset);
        if let Some(offset) = offset.and_then(|offset| u64::try_from(offset.get()).ok()) {
            self.run.history().acknowledged(number, offset);
            self.has_written = true;
        }
    }

    fn note_settled(&mut self) {
        for (number, delivery) in std::mem::take(&mut self.deliveries) {
            if let Some(delivered) = delivery.now_or_never() {
                self.note(number, delivered);
            }
        }
    }

    async fn commit(&mut self, transaction: TransactionId) -> Result<()> {
        self.run.history().commit_asked(transaction, self.owner);
        let committed = persist(|| self.producer.commit()).await;
        self.note_settled();
        let outcome = match committed {
            Ok(()) => Outcome::Committed,
            Err(error) if error.remedy() == Remedy::Abort => {
                return self.abort_unwillingly(transaction).await;
            }
            Err(error) => {
                // The client says that the transaction cannot have committed, so record an abort.
                if let TransactionError::Fenced {
                    may_be_committed: false,
                    ..
                } = error
                {
                    let mut history = self.run.history();
                    history.ended(transaction, self.owner, Outcome::Aborted);
                }
                return Err(error).context("cannot commit");
            }
        };
        self.run.history().ended(transaction, self.owner, outcome);
        self.run.events().commits += 1;
        self.run.acknowledged.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns `None` if the commit finished first, in which case the next transaction tries again.
    async fn crash_in_commit(&mut self, transaction: TransactionId) -> Result<Option<ClientExit>> {
        let (run, turns) = (self.run, self.random.random_range(0..TURNS_BEFORE_CRASH));
        let crash = async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            committed = self.commit(transaction) => committed.map(|()| None),
            () = crash => {
                run.events().crashes_in_commit += 1;
                Ok(Some(ClientExit::Crashed))
            }
        }
    }

    async fn abort_unwillingly(&mut self, transaction: TransactionId) -> Result<()> {
        self.abort(transaction).await?;
        self.run.events().aborts_forced += 1;
        Ok(())
    }

    async fn abort(&mut self, transaction: TransactionId) -> Result<()> {
        let (owner, outcome) = (self.owner, Outcome::Aborted);
        self.run.history().ended(transaction, owner, outcome);
        let aborted = persist(|| self.producer.abort()).await;
        self.note_settled();
        self.run.events().aborts_with_records += u64::from(self.has_written);
        aborted.context("cannot abort")
    }
}

/// Repeats a call while its error is retriable. The supervisor's timeout bounds the loop.
async fn persist<F>(call: impl Fn() -> F) -> Result<(), TransactionError>
where
    F: Future<Output = Result<(), TransactionError>>,
{
    loop {
        match call().await {
            Err(error) if error.remedy() == Remedy::Retry => {}
            ended => return ended,
        }
    }
}
