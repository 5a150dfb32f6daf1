//! A topology for each operator, with its model. `Fixtures.java` has twins of the same names.

use std::time::Duration;

use corelog_streams::{
    BoxError, InitContext, JoinWindows, KGroupedTable, KeyValueStore, Processor, ProcessorContext,
    PunctuationType, Schedule, SessionWindows, SlidingWindows, Text, TimeWindows, WindowedTable,
};

use super::functions::{copies, foreign_key, is_kept, other_key, pair};
use super::model::joins::Join::{Inner, Left, Outer};
use super::model::streams::stateless;
use super::model::{Expected, joins, streams, tables, windows};
use super::run::{LATE, STORE, Stream, Wiring};
use super::scenario::{Input, Scenario};

pub(super) struct Case {
    pub(super) name: &'static str,
    /// The topology of `Fixtures.java` that must give the same results.
    pub(super) fixture: &'static str,
    pub(super) topology: fn(&Wiring),
    pub(super) model: fn(&Scenario) -> Expected,
}

/// Declares a module with the two tests of each case. `as` names a twin of another name.
macro_rules! cases {
    ($($name:ident $(as $fixture:ident)?: $topology:expr, $model:expr;)*) => {$(
        pub(super) mod $name {
            use super::*;

            pub(in crate::semantics) const CASE: Case = Case {
                name: stringify!($name),
                fixture: [$(stringify!($fixture),)? stringify!($name)][0],
                topology: $topology,
                model: $model,
            };

            #[test]
            fn agrees_with_its_model() {
                crate::semantics::properties::check(&CASE);
            }

            #[test]
            fn agrees_with_kafka() {
                crate::semantics::kafka::check(&CASE);
            }
        }
    )*};
}

pub(super) use cases;

cases! {
    filter:
        |w| w.sink(w.stream().filter(|_, value| is_kept(value))),
        |s| stateless(s, |key, value| is_kept(&value).then_some((key, value)));
    map:
        |w| w.sink(w.stream().map(|key, value| (other_key(&value), key))),
        |s| stateless(s, |key, value| [(other_key(&value), key)]);
    map_values:
        |w| w.sink(w.stream().map_values(|value| value.repeat(2))),
        |s| stateless(s, |key, value| [(key, value.repeat(2))]);
    flat_map:
        |w| w.sink(w.stream().flat_map(copies_as_keys)),
        |s| stateless(s, copies_as_keys);
    flat_map_values:
        |w| w.sink(w.stream().flat_map_values(|value| copies(&value))),
        |s| stateless(s, |key, value| std::iter::repeat(key).zip(copies(&value)));
    select_key_and_repartition:
        |w| w.sink(w.stream().select_key(|_, value| other_key(value)).repartition("keyed")),
        |s| stateless(s, |_, value| [(other_key(&value), value)]);
    merge_and_peek:
        |w| w.sink(w.stream().merge(w.stream()).peek(|_, _| {})),
        |s| stateless(s, |key, value| [(key, value)]);
    branch:
        |w| {
            let (kept, others) = w.stream().branch(|_, value| is_kept(value));
            w.sink(kept.merge(others.map_values(|value| value.repeat(2))));
        },
        |s| stateless(s, |key, value| [(key, value.repeat(if is_kept(&value) { 1 } else { 2 }))]);
    process:
        |w| w.sink(Previous::add_to(w)),
        streams::process;

    count:
        |w| w.sink_table(w.stream().group_by_key().count(STORE)),
        |s| streams::aggregate(s, own_key).counted();
    reduce:
        |w| w.sink_table(w.stream().group_by_key().reduce(STORE, |all, it| *all += it)),
        |s| streams::aggregate(s, own_key);
    group_by_and_aggregate:
        |w| {
            let grouped = w.stream().group_by("grouped", |_, value| other_key(value));
            w.sink_table(grouped.aggregate(STORE, append));
        },
        |s| streams::aggregate(s, |it| other_key(&it.value));

    tumbling_count:
        |w| {
            let windowed = w.stream().group_by_key().windowed_by(tumbling_windows(w));
            w.sink_changes(windowed.late_to(LATE, Text).count(STORE));
        },
        |s| windows::updates(s, windows::tumbling).counted();
    tumbling: |w| w.sink_changes(tumbling(w)), |s| windows::updates(s, windows::tumbling);
    tumbling_final: |w| w.sink_finals(tumbling(w)), |s| windows::finals(s, windows::tumbling);
    hopping: |w| w.sink_changes(hopping(w)), |s| windows::updates(s, windows::hopping);
    hopping_final: |w| w.sink_finals(hopping(w)), |s| windows::finals(s, windows::hopping);
    sliding: |w| w.sink_changes(sliding(w)), windows::sliding_updates;
    sliding_final: |w| w.sink_finals(sliding(w)), |s| windows::finals(s, windows::sliding);
    session: |w| w.sink_changes(session(w)), windows::session_updates;
    session_final: |w| w.sink_finals(session(w)), |s| windows::finals(s, windows::sessions);

    stream_join:
        |w| w.sink(side(w).join(side(w), join_windows(w), STORE, |_, l, r| pair(l, r))),
        |s| joins::streams(s, Inner);
    stream_left_join:
        |w| w.sink(side(w).left_join(side(w), join_windows(w), STORE, |_, l, r| pair(l, r))),
        |s| joins::streams(s, Left);
    stream_outer_join:
        |w| w.sink(side(w).outer_join(side(w), join_windows(w), STORE, |_, l, r| pair(l, r))),
        |s| joins::streams(s, Outer);
    stream_table_join:
        |w| w.sink(w.stream().join_table(&w.table(), |_, l, r| pair(&l, r))),
        |s| joins::stream_table(s, Inner, own_key);
    stream_table_left_join:
        |w| w.sink(w.stream().left_join_table(&w.table(), |_, l, r| pair(&l, r))),
        |s| joins::stream_table(s, Left, own_key);
    global_join:
        |w| w.sink(w.stream().join_global(&w.global(), |_, l| other_key(l), |_, l, r| pair(&l, r))),
        |s| joins::stream_table(s, Inner, |it| other_key(&it.value));
    global_left_join:
        |w| {
            let (stream, table) = (w.stream(), w.global());
            w.sink(stream.left_join_global(&table, |_, l| other_key(l), |_, l, r| pair(&l, r)));
        },
        |s| joins::stream_table(s, Left, |it| other_key(&it.value));

    to_table:
        |w| w.sink_table(w.stream_with_tombstones().to_table_with_deletions(STORE)),
        |s| tables::map(s, |it| it.value.clone()).materialized();
    table_filter:
        |w| w.sink_table(w.table().filter(|_, value| is_kept(value))),
        tables::filter;
    table_map_values:
        |w| w.sink_table(w.table().map_values(|value| value.repeat(2))),
        |s| tables::map(s, |it| it.value.repeat(2));
    table_count:
        |w| w.sink_table(regrouped(w).count(STORE)),
        |s| tables::aggregate(s).counted();
    table_reduce:
        |w| w.sink_table(regrouped(w).reduce(STORE, |all, it| *all += it, |all, it| cut(all, it))),
        tables::aggregate;
    table_aggregate:
        |w| w.sink_table(regrouped(w).aggregate(STORE, append, |_, it, all| cut(all, it))),
        tables::aggregate;
    at_most_every:
        |w| {
            let table = w.stream().group_by_key().reduce(STORE, |all, it| *all += it);
            w.sink(table.emit_every_update().at_most_every(w.size, "held").updates());
        },
        |s| streams::at_most_every(s, streams::aggregate(s, own_key));
    table_join:
        |w| w.sink_table(w.table().join(w.table(), STORE, |_, l, r| pair(l, r))),
        |s| joins::tables(s, Inner);
    table_left_join:
        |w| w.sink_table(w.table().left_join(w.table(), STORE, |_, l, r| pair(l, r))),
        |s| joins::tables(s, Left);
    table_outer_join:
        |w| w.sink_table(w.table().outer_join(w.table(), STORE, |_, l, r| pair(l, r))),
        |s| joins::tables(s, Outer);
    foreign_key_join:
        |w| {
            let (left, right) = (w.table(), w.table());
            let joined = left.join_on(right, STORE, |_, l| foreign_key(l), |_, l, r| pair(l, r));
            w.sink_eventual_table(joined);
        },
        |s| joins::tables_on_foreign_key(s, Inner);
    foreign_key_left_join:
        |w| {
            let (left, right) = (w.table(), w.table());
            let all = left.left_join_on(right, STORE, |_, l| foreign_key(l), |_, l, r| pair(l, r));
            w.sink_eventual_table(all);
        },
        |s| joins::tables_on_foreign_key(s, Left);
}

pub(super) fn own_key(input: &Input) -> String {
    input.key.clone()
}

fn copies_as_keys(key: String, value: String) -> Vec<(String, String)> {
    copies(&value)
        .into_iter()
        .zip(std::iter::repeat(key))
        .collect()
}

fn append<T: AsRef<str>>(_key: &T, value: &T, all: &mut String) {
    all.push_str(value.as_ref());
}

pub(super) fn cut(all: &mut String, value: &str) {
    all.remove(all.find(value).expect("only what was added is subtracted"));
}

/// Without every update, the order within a group would depend on the commits.
pub(super) fn regrouped(wiring: &Wiring) -> KGroupedTable<String, String> {
    let table = wiring.table().emit_every_update();
    table.group_by("grouped", |_, value| (other_key(value), value.clone()))
}

pub(super) fn tumbling_windows(wiring: &Wiring) -> TimeWindows {
    TimeWindows::tumbling(wiring.size).grace(wiring.grace)
}

pub(super) fn tumbling(wiring: &Wiring) -> WindowedTable<String, String> {
    let windowed = wiring
        .stream()
        .group_by_key()
        .windowed_by(tumbling_windows(wiring));
    windowed
        .late_to(LATE, Text)
        .reduce(STORE, |all, it| *all += it)
}

fn hopping(wiring: &Wiring) -> WindowedTable<String, String> {
    let windows = TimeWindows::hopping(wiring.size, wiring.advance.min(wiring.size));
    let windowed = wiring
        .stream()
        .group_by_key()
        .windowed_by(windows.grace(wiring.grace));
    windowed.late_to(LATE, Text).aggregate(STORE, append)
}

fn sliding(wiring: &Wiring) -> WindowedTable<String, String, SlidingWindows> {
    let windows = SlidingWindows::with_difference(wiring.size).grace(wiring.grace);
    let windowed = wiring.stream().group_by_key().windowed_by(windows);
    windowed.late_to(LATE, Text).aggregate(STORE, append)
}

pub(super) fn session(wiring: &Wiring) -> WindowedTable<String, String, SessionWindows> {
    let windows = SessionWindows::with_gap(wiring.size).grace(wiring.grace);
    let windowed = wiring.stream().group_by_key().windowed_by(windows);
    windowed
        .late_to(LATE, Text)
        .aggregate(STORE, append, |_, later, earlier| *earlier += &later)
}

fn side(wiring: &Wiring) -> Stream {
    wiring.stream().late_to(LATE, Text)
}

fn join_windows(wiring: &Wiring) -> JoinWindows {
    JoinWindows::within(Duration::ZERO)
        .before(wiring.size)
        .after(wiring.advance)
        .grace(wiring.grace)
}

/// Forwards each key's previous value, and the whole store at each punctuation.
struct Previous(KeyValueStore<String, String>);

impl Previous {
    fn add_to(wiring: &Wiring) -> Stream {
        let interval = wiring.size;
        wiring.builder.add_store::<String, String>(STORE);
        wiring
            .stream()
            .process("previous", &[STORE], move |init: &mut InitContext<'_>| {
                init.schedule(interval, PunctuationType::StreamTime);
                Ok(Self(init.store(STORE)?))
            })
    }
}

impl Processor<String, String> for Previous {
    type Key = String;
    type Value = String;

    fn process(
        &mut self,
        key: String,
        value: String,
        context: &mut ProcessorContext<'_, String, String>,
    ) -> Result<(), BoxError> {
        context.forward(key.clone(), pair(&self.0.get(&key)?, &value));
        if is_kept(&value) {
            self.0.put(key, value)?;
        } else {
            self.0.delete(&key)?;
        }
        Ok(())
    }

    fn punctuate(
        &mut self,
        _: Schedule,
        context: &mut ProcessorContext<'_, String, String>,
    ) -> Result<(), BoxError> {
        for entry in self.0.range(..) {
            let (key, value) = entry?;
            context.forward(key, value);
        }
        Ok(())
    }
}
