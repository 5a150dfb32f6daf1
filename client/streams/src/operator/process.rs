//! Operators that the program writes itself.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use corelog_client::{Header, RecordHeader};
use corelog_protocol::{PartitionIndex, Timestamp};

use super::FixedKeyProcessorContext;
use super::key_value_store::{Call, KeyValueStore};
use crate::task::{Context, Flow, Next, Wiring};
use crate::time::{Timer, check_time, millis};
use crate::topology::{Recipe, recipe};
use crate::{BoxError, Key, PunctuationType, RecordPosition, Schedule, TaskErrorKind};

/// An operator with stores and punctuations of its own, for [`KStream::process`](crate::KStream::process).
///
/// Each task has its own, and creates it anew after a rebalance or an aborted transaction. Only
/// what is in a store outlasts that.
///
/// ```
/// use corelog_streams::*;
///
/// /// Forwards a value only if it differs from the last one of its key.
/// struct Distinct {
///     last: KeyValueStore<String, i64>,
/// }
///
/// impl Processor<String, i64> for Distinct {
///     type Key = String;
///     type Value = i64;
///
///     fn process(
///         &mut self,
///         key: String,
///         value: i64,
///         context: &mut ProcessorContext<'_, String, i64>,
///     ) -> Result<(), BoxError> {
///         if self.last.get(&key)? != Some(value) {
///             self.last.put(key.clone(), value)?;
///             context.forward(key, value);
///         }
///         Ok(())
///     }
/// }
///
/// let builder = StreamsBuilder::new();
/// builder.add_store::<String, i64>("last");
/// builder
///     .stream::<String, i64>("readings", Text)
///     .process("distinct", &["last"], |init| Ok(Distinct { last: init.store("last")? }))
///     .to("changes", Text);
/// # TestDriver::new(builder.build()?)?;
/// # Ok::<(), BoxError>(())
/// ```
pub trait Processor<K, V>: 'static {
    /// The key of the records that it forwards.
    type Key: Key;
    /// Their value.
    type Value: 'static;

    /// Takes one record. An error goes to [`on_process_error`](crate::StreamsBuilder::on_process_error).
    fn process(
        &mut self,
        key: K,
        value: V,
        context: &mut ProcessorContext<'_, Self::Key, Self::Value>,
    ) -> Result<(), BoxError>;

    /// Runs when a punctuation from [`InitContext::schedule`] is due. Errors are handled alike.
    fn punctuate(
        &mut self,
        _schedule: Schedule,
        _context: &mut ProcessorContext<'_, Self::Key, Self::Value>,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Gives a new [`Processor`] its stores and punctuations.
pub struct InitContext<'a> {
    wiring: &'a Wiring<'a>,
    call: Rc<Call>,
    timers: Vec<Timer>,
}

impl InitContext<'_> {
    /// The task's part of a store, restored already.
    ///
    /// # Errors
    /// The store was not named in [`process`](crate::KStream::process), or has other types.
    pub fn store<K: Key, V: 'static>(&self, name: &str) -> Result<KeyValueStore<K, V>, BoxError> {
        let specs = self.wiring.params.topology.stores();
        let mut connected = self.wiring.node().stores.iter();
        let &store = connected
            .find(|&&store| specs[store].name == name)
            .ok_or_else(|| format!("store {name} is not connected: name it in `process`"))?;
        let set = self
            .wiring
            .try_store(store)
            .ok_or_else(|| format!("store {name} has the types {}", specs[store].types))?;
        Ok(KeyValueStore {
            name: name.into(),
            set,
            call: Rc::clone(&self.call),
        })
    }

    /// Has [`Processor::punctuate`] called once per `interval`, which is at least a millisecond.
    pub fn schedule(&mut self, interval: Duration, kind: PunctuationType) -> Schedule {
        let (stream_time, now) = (self.wiring.task_time, self.wiring.params.now.get());
        self.timers
            .push(Timer::new(kind, millis(interval).max(1), stream_time, now));
        Schedule(self.timers.len() - 1)
    }

    /// The partition that the task reads of each of its topics.
    pub fn partition(&self) -> PartitionIndex {
        self.wiring.params.partition
    }
}

/// Tells a [`Processor`] about the present record, and takes its results.
pub struct ProcessorContext<'a, K: Key, V> {
    cx: Context<'a>,
    next: &'a Next<K, V>,
    time: i64,
    headers: Option<Vec<RecordHeader>>,
    /// A failure downstream is kept from the processor, which could swallow it.
    downstream: Flow,
}

impl<K: Key, V> ProcessorContext<'_, K, V> {
    /// Passes a record to the next operators, with the present [`timestamp`](Self::timestamp).
    pub fn forward(&mut self, key: K, value: V) {
        self.forward_at(key, value, self.timestamp());
    }

    /// Like [`forward`](Self::forward), with another time. It is checked like an input record's.
    pub fn forward_at(&mut self, key: K, value: V, timestamp: Timestamp) {
        self.send(Cow::Owned(key), value, timestamp);
    }

    pub(super) fn send(&mut self, key: Cow<'_, K>, value: V, timestamp: Timestamp) {
        if self.downstream.is_err() {
            return;
        }
        let mut cx = self.cx.reborrow();
        cx.replaced_headers = self.headers.as_deref().or(cx.replaced_headers);
        self.downstream = match check_time(timestamp.get(), cx.latest_time().max(self.time)) {
            Ok(()) => self.next.send(&mut cx, key, value, timestamp.get()),
            Err(cause) => cx.reject(TaskErrorKind::Timestamp, cause),
        };
    }

    /// The record's time; in a punctuation, the stream time or clock time that made it due.
    pub fn timestamp(&self) -> Timestamp {
        Timestamp::new(self.time)
    }

    /// The task's stream time, once it has one.
    pub fn stream_time(&self) -> Option<Timestamp> {
        self.cx.task_time().progress().timestamp()
    }

    /// The clock as the worker last read it, or that of the test driver.
    pub fn wall_clock_time(&self) -> Timestamp {
        Timestamp::new(self.cx.now)
    }

    /// The input record. Results of a commit, a punctuation or a closing window have none.
    pub fn position(&self) -> Option<RecordPosition> {
        self.cx.position()
    }

    /// The headers with which the record arrived.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        // The closure shortens the headers' lifetime.
        self.cx
            .headers()
            .map(|Header { key, value }| Header { key, value })
    }

    /// Replaces the headers of what is forwarded during the rest of this call.
    pub fn set_headers(&mut self, headers: impl IntoIterator<Item = RecordHeader>) {
        self.headers = Some(headers.into_iter().collect());
    }

    /// Runs a whole call with a context that can forward only under `key`.
    pub(super) fn with_fixed_key<T>(
        &mut self,
        key: &K,
        call: impl FnOnce(&mut FixedKeyProcessorContext<'_, K, V>) -> T,
    ) -> T {
        let context = ProcessorContext {
            cx: self.cx.reborrow(),
            next: self.next,
            time: self.time,
            headers: None,
            downstream: Ok(()),
        };
        let mut fixed = FixedKeyProcessorContext { context, key };
        let outcome = call(&mut fixed);
        self.downstream = fixed.context.downstream;
        outcome
    }
}

pub(crate) fn process<K: Key, V: 'static, P: Processor<K, V>>(
    create: impl Fn(&mut InitContext<'_>) -> Result<P, BoxError> + Send + Sync + 'static,
) -> Recipe {
    recipe(create, |create, wiring| {
        let mut init = InitContext {
            wiring,
            call: Rc::default(),
            timers: Vec::new(),
        };
        init.call.time.set(wiring.params.now.get());
        let created = create(&mut init);
        let InitContext { call, timers, .. } = init;
        let processor = match call
            .failure
            .take()
            .map_or(created, |failure| Err(failure.into()))
        {
            Ok(processor) => RefCell::new(processor),
            Err(cause) => return wiring.fail(cause),
        };
        let has_timers = !timers.is_empty();
        let operator = Rc::new(Operator {
            processor,
            timers: RefCell::new(timers),
            call,
            next: wiring.next(0),
        });
        if has_timers {
            let this = Rc::clone(&operator);
            wiring.after_record(move |cx| this.punctuate(cx, PunctuationType::StreamTime));
            let this = Rc::clone(&operator);
            wiring.on_tick(move |cx| {
                this.punctuate(cx, PunctuationType::StreamTime)?;
                this.punctuate(cx, PunctuationType::WallClockTime)
            });
        }
        wiring.on_record::<K, V>(0, move |cx, key, value, time| {
            operator.run(cx, time, |processor, context| {
                processor.process(key.into_owned(), value, context)
            })
        });
    })
}

struct Operator<K, V, P: Processor<K, V>> {
    processor: RefCell<P>,
    timers: RefCell<Vec<Timer>>,
    call: Rc<Call>,
    next: Next<P::Key, P::Value>,
}

impl<K, V, P: Processor<K, V>> Operator<K, V, P> {
    fn run(
        &self,
        cx: &mut Context<'_>,
        time: i64,
        run: impl FnOnce(&mut P, &mut ProcessorContext<'_, P::Key, P::Value>) -> Result<(), BoxError>,
    ) -> Flow {
        self.call.time.set(time);
        let mut context = ProcessorContext {
            cx: cx.reborrow(),
            next: &self.next,
            time,
            headers: None,
            downstream: Ok(()),
        };
        let outcome = run(&mut self.processor.borrow_mut(), &mut context);
        context.downstream?;
        if let Some(failure) = self.call.failure.take() {
            return Err(failure.into());
        }
        outcome.or_else(|cause| cx.reject(TaskErrorKind::Process, cause))
    }

    fn punctuate(&self, cx: &mut Context<'_>, kind: PunctuationType) -> Flow {
        let time = match kind {
            PunctuationType::StreamTime => cx.task_time().horizon(),
            PunctuationType::WallClockTime => cx.now,
        };
        for (index, timer) in self.timers.borrow_mut().iter_mut().enumerate() {
            if timer.kind == kind && timer.fire(time) {
                self.run(cx, time, |processor, context| {
                    processor.punctuate(Schedule(index), context)
                })?;
            }
        }
        Ok(())
    }
}
