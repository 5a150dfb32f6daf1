//! Plays a scenario on the test driver.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use corelog_streams::{
    GlobalKTable, KStream, KTable, Nullable, StreamsBuilder, TestDriver, Text, Window,
    WindowedTable, Windows,
};

use super::cases::Case;
use super::scenario::{Input, Output, Side, Spans, windowed_key};

pub(super) const STORE: &str = "store";
pub(super) const LATE: &str = "late";
const SOURCES: [&str; 2] = ["left", "right"];
pub(super) const OUTPUT: &str = "output";

pub(super) type Stream = KStream<String, String>;

pub(super) struct Run {
    pub(super) driver: TestDriver,
    /// For each source, whether it takes tombstones.
    sources: Vec<bool>,
    pub(super) emission: Emission,
    side_effects: Receiver<Output>,
}

/// What a commit of several records emits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Emission {
    EveryUpdate,
    OnePerKey,
    /// Any changes that lead to the right table.
    Eventual,
}

impl Run {
    pub(super) fn new(case: &Case, spans: Spans, every_update: bool) -> Self {
        let duration = |millis: i64| Duration::from_millis(millis.unsigned_abs());
        let (sender, side_effects) = channel();
        let wiring = Wiring {
            builder: StreamsBuilder::new(),
            size: duration(spans.size),
            advance: duration(spans.advance),
            grace: duration(spans.grace),
            every_update,
            side_effects: sender,
            sources: RefCell::default(),
            emission: Cell::new(Emission::EveryUpdate),
        };
        (case.topology)(&wiring);
        Self {
            driver: TestDriver::new(wiring.builder.build().unwrap()).unwrap(),
            side_effects,
            sources: wiring.sources.take(),
            emission: wiring.emission.get(),
        }
    }

    pub(super) fn pipe(&mut self, input: &Input) {
        let source = match input.side {
            Side::Left => 0,
            Side::Right => self.sources.len() - 1,
        };
        let is_tombstone = input.deletes && self.sources[source];
        let (key, value) = (
            input.key.clone(),
            (!is_tombstone).then(|| input.value.clone()),
        );
        self.driver
            .pipe(SOURCES[source], Nullable(Text), key, value, input.time)
            .unwrap();
    }

    pub(super) fn read(&mut self) -> Vec<Output> {
        let records = self
            .driver
            .read(OUTPUT, Nullable(Text))
            .unwrap()
            .into_iter();
        records
            .map(|it| Output {
                key: it.key,
                value: it.value,
                time: it.time,
            })
            .chain(self.side_effects.try_iter())
            .collect()
    }
}

/// The sources, sink and parameters of a case's topology. The first source is the left one.
pub(super) struct Wiring {
    pub(super) builder: StreamsBuilder,
    pub(super) size: Duration,
    pub(super) advance: Duration,
    pub(super) grace: Duration,
    /// Takes outputs that go to no topic.
    pub(super) side_effects: Sender<Output>,
    every_update: bool,
    sources: RefCell<Vec<bool>>,
    emission: Cell<Emission>,
}

impl Wiring {
    pub(super) fn add_source(&self, takes_tombstones: bool) -> &'static str {
        let mut sources = self.sources.borrow_mut();
        sources.push(takes_tombstones);
        SOURCES[sources.len() - 1]
    }

    pub(super) fn stream(&self) -> Stream {
        self.builder.stream(self.add_source(false), Text)
    }

    pub(super) fn stream_with_tombstones(&self) -> KStream<String, Option<String>> {
        self.builder.stream(self.add_source(true), Nullable(Text))
    }

    pub(super) fn table(&self) -> KTable<String, String> {
        let topic = self.add_source(true);
        self.builder.table(topic, Text, topic)
    }

    pub(super) fn global(&self) -> GlobalKTable<String, String> {
        let topic = self.add_source(true);
        self.builder.global_table(topic, Text, topic)
    }

    pub(super) fn sink(&self, stream: Stream) {
        stream.to(OUTPUT, Text);
    }

    pub(super) fn sink_table<V: Clone + Display + 'static>(&self, mut table: KTable<String, V>) {
        match self.every_update {
            true => table = table.emit_every_update(),
            false => self.emission.set(Emission::OnePerKey),
        }
        table.to(OUTPUT, Text);
    }

    pub(super) fn sink_eventual_table(&self, table: KTable<String, String>) {
        self.sink_table(table);
        self.emission.set(Emission::Eventual);
    }

    pub(super) fn sink_changes<V: Clone + Display + 'static>(
        &self,
        mut table: WindowedTable<String, V, impl Windows>,
    ) {
        match self.every_update {
            true => table = table.emit_every_update(),
            false => self.emission.set(Emission::OnePerKey),
        }
        let changes = table
            .changes()
            .map(|key, it| (key_in(&key, it.window), it.value.new));
        changes.to(OUTPUT, Nullable(Text));
    }

    pub(super) fn sink_finals(&self, table: WindowedTable<String, String, impl Windows>) {
        self.sink(
            table
                .on_window_close()
                .map(|key, it| (key_in(&key, it.window), it.value)),
        );
    }
}

pub(super) fn key_in(key: &str, window: Window) -> String {
    windowed_key(key, window.start.get(), window.end.get())
}
