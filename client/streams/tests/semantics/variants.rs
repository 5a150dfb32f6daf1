//! Cases for the other forms of the operators: fallible, keyed, with an initializer, and the
//! remaining ways into and out of a topology.

use std::fmt;

use corelog_streams::{
    BoxError, ErrorResponse, FixedKeyProcessor, FixedKeyProcessorContext, KeyValueStore, Nullable,
    SessionWindows, SlidingWindows, Text, TimeWindows, Timestamp, WindowedKey, WindowedStream,
    WindowedTable, Windows,
};
use serde::{Deserialize, Serialize};

use super::cases::{Case, cases, cut, own_key, regrouped, session, tumbling, tumbling_windows};
use super::functions::{copies, is_kept, letter, pair};
use super::model::streams::stateless;
use super::model::{Expected, streams, tables, windows};
use super::run::{LATE, OUTPUT, STORE, Stream, Wiring, key_in};
use super::scenario::{Output, Scenario};

cases! {
    try_filter as filter:
        |w| w.sink(skipping(w).try_filter(|_, it| checked(it.clone()).map(|_| true))),
        filtered;
    try_map as filter:
        |w| w.sink(skipping(w).try_map(|key, it| checked(it).map(|it| (key, it)))),
        filtered;
    try_flat_map as filter:
        |w| w.sink(skipping(w).try_flat_map(|key, it| checked(it).map(|it| [(key, it)]))),
        filtered;
    try_map_values as filter: |w| w.sink(skipping(w).try_map_values(checked)), filtered;
    try_map_values_with_key as filter:
        |w| w.sink(skipping(w).try_map_values_with_key(|_, it| checked(it))),
        filtered;
    try_flat_map_values as filter:
        |w| w.sink(skipping(w).try_flat_map_values(|it| checked(it).map(Some))),
        filtered;
    try_flat_map_values_with_key as filter:
        |w| w.sink(skipping(w).try_flat_map_values_with_key(|_, it| checked(it).map(Some))),
        filtered;

    map_values_with_key:
        |w| w.sink(w.stream().map_values_with_key(|key, it| it + key)),
        |s| stateless(s, |key, it| [(key.clone(), it + &key)]);
    flat_map_values_with_key:
        |w| w.sink(w.stream().flat_map_values_with_key(|key, it| copies(&(it + key)))),
        |s| stateless(s, |key, it| std::iter::repeat(key.clone()).zip(copies(&(it + &key))));
    table_map_values_with_key:
        |w| w.sink_table(w.table().map_values_with_key(|key, it| pair(it, key))),
        |s| tables::map(s, |it| pair(&it.value, &it.key));
    process_values:
        |w| {
            w.builder.add_store::<String, String>(STORE);
            w.sink(w.stream().process_values("it", &[STORE], |it| it.store(STORE).map(Previous)));
        },
        streams::process_values;
    mark_as_partitioned as count:
        |w| {
            let mapped = w.stream().map(|key, _| (key, ())).mark_as_partitioned();
            w.sink_table(mapped.group_by_key().count(STORE));
        },
        |s| streams::aggregate(s, own_key).counted();

    aggregate_with as reduce:
        |w| w.sink_table(w.stream().group_by_key().aggregate_with(STORE, empty, add)),
        |s| streams::aggregate(s, own_key).of_another_type();
    table_aggregate_with as table_aggregate:
        |w| {
            let subtract = |_: &String, it: &String, all: &mut Letters| cut(&mut all.0, it);
            w.sink_table(regrouped(w).aggregate_with(STORE, empty, add, subtract));
        },
        |s| tables::aggregate(s).of_another_type();
    tumbling_aggregate_with as tumbling:
        |w| w.sink_changes(windowed(w, tumbling_windows(w)).aggregate_with(STORE, empty, add)),
        |s| windows::updates(s, windows::tumbling).of_another_type();
    sliding_aggregate_with as sliding:
        |w| w.sink_changes(sliding(w).aggregate_with(STORE, empty, add)),
        |s| windows::sliding_updates(s).of_another_type();
    session_aggregate_with as session:
        |w| {
            let merge = |_: &String, later: Letters, all: &mut Letters| all.0 += &later.0;
            w.sink_changes(sessions(w).aggregate_with(STORE, empty, add, merge));
        },
        |s| windows::session_updates(s).of_another_type();
    sliding_count:
        |w| w.sink_changes(sliding(w).count(STORE)),
        |s| windows::sliding_updates(s).counted();
    session_count:
        |w| w.sink_changes(sessions(w).count(STORE)),
        |s| windows::session_updates(s).counted();
    sliding_reduce as sliding:
        |w| w.sink_changes(sliding(w).reduce(STORE, |all, it| *all += it)),
        windows::sliding_updates;
    session_reduce as session:
        |w| w.sink_changes(sessions(w).reduce(STORE, |all, it| *all += it)),
        windows::session_updates;

    stream_with_time:
        |w| {
            let time_of = |_: &String, it: &String| Timestamp::new(letter(it).into());
            w.sink(w.builder.stream_with_time(w.add_source(false), Text, time_of));
        },
        streams::timed_by_letter;
    for_each as filter:
        |w| {
            let (kept, others) = w.stream().branch(|_, it| is_kept(it));
            let outputs = w.side_effects.clone();
            kept.process_values("timed", &[], |_| Ok(Timed)).for_each(move |key, (it, time)| {
                outputs.send(Output::new(&key, &it, time)).unwrap();
            });
            // A run reads the output topic, so there must be one.
            w.sink(others.filter(|_, _| false));
        },
        filtered;
    to_table_without_deletions as merge_and_peek:
        |w| w.sink_table(w.stream().to_table(STORE)),
        |s| stateless(s, |key, it| [(key, it)]).materialized();
    table_changes as to_table:
        |w| {
            let changes = w.table().emit_every_update().changes();
            changes.map_values(|it| it.new).to(OUTPUT, Nullable(Text));
        },
        |s| tables::map(s, |it| it.value.clone());
    table_at_most_every:
        |w| w.table().emit_every_update().at_most_every(w.size, "held").to(OUTPUT, Text),
        |s| streams::at_most_every(s, tables::map(s, |it| it.value.clone()));
    tumbling_updates as tumbling:
        |w| sink_updates(w, tumbling(w)),
        |s| windows::updates(s, windows::tumbling);
    tumbling_at_most_every:
        |w| sink_updates(w, tumbling(w).at_most_every(w.size, "held")),
        |s| streams::at_most_every(s, windows::updates(s, windows::tumbling));
    session_to as session:
        |w| {
            session(w).emit_every_update().to("rows", Text);
            w.builder
                .stream::<WindowedKey<String>, Option<String>>("rows", Nullable(Text))
                .select_key(|it, _| key_in(&it.key, it.window))
                .to(OUTPUT, Nullable(Text));
        },
        windows::session_updates;
}

/// A stream in which an operator that fails acts as a filter.
fn skipping(wiring: &Wiring) -> Stream {
    wiring.builder.on_process_error(|_| ErrorResponse::Skip);
    wiring.stream()
}

fn checked(value: String) -> Result<String, &'static str> {
    is_kept(&value).then_some(value).ok_or("refused")
}

fn filtered(scenario: &Scenario) -> Expected {
    stateless(scenario, |key, it| is_kept(&it).then_some((key, it)))
}

fn windowed<W: Windows>(wiring: &Wiring, windows: W) -> WindowedStream<String, String, W> {
    wiring
        .stream()
        .group_by_key()
        .windowed_by(windows)
        .late_to(LATE, Text)
}

fn sliding(wiring: &Wiring) -> WindowedStream<String, String, SlidingWindows> {
    windowed(
        wiring,
        SlidingWindows::with_difference(wiring.size).grace(wiring.grace),
    )
}

fn sessions(wiring: &Wiring) -> WindowedStream<String, String, SessionWindows> {
    windowed(
        wiring,
        SessionWindows::with_gap(wiring.size).grace(wiring.grace),
    )
}

fn sink_updates(wiring: &Wiring, table: WindowedTable<String, String, TimeWindows>) {
    let updates = table.emit_every_update().updates();
    wiring.sink(updates.map(|key, it| (key_in(&key, it.window), it.value)));
}

/// An aggregate without `Default`.
#[derive(Clone, Serialize, Deserialize)]
struct Letters(String);

impl fmt::Display for Letters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

fn empty() -> Letters {
    Letters(String::new())
}

fn add<T: AsRef<str>>(_key: &T, value: &T, all: &mut Letters) {
    all.0.push_str(value.as_ref());
}

/// Forwards each value with its key's previous one.
struct Previous(KeyValueStore<String, String>);

impl FixedKeyProcessor<String, String> for Previous {
    type Value = String;

    fn process(
        &mut self,
        key: &String,
        value: String,
        context: &mut FixedKeyProcessorContext<'_, String, String>,
    ) -> Result<(), BoxError> {
        context.forward(pair(&self.0.get(key)?, &value));
        Ok(self.0.put(key.clone(), value)?)
    }
}

/// Forwards each value with its time.
struct Timed;

impl FixedKeyProcessor<String, String> for Timed {
    type Value = (String, i64);

    fn process(
        &mut self,
        _: &String,
        value: String,
        context: &mut FixedKeyProcessorContext<'_, String, Self::Value>,
    ) -> Result<(), BoxError> {
        context.forward((value, context.timestamp().get()));
        Ok(())
    }
}
