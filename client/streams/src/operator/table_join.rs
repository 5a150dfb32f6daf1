//! Joins that look a key up in a table: of a stream, and of another table.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use super::drops_null_key;
use super::table::{Lookup, Table, View};
use crate::Key;
use crate::task::Wiring;
use crate::time::NO_TIME;
use crate::topology::{Recipe, recipe};
use crate::working_set::Row;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Outer,
}

/// Any kind of join: it gives `None` where a side that it needs is missing.
pub(crate) trait Joiner<K, V, W, R>:
    Fn(&K, Option<&V>, Option<&W>) -> Option<R> + Send + Sync + 'static
{
}

impl<K, V, W, R, F> Joiner<K, V, W, R> for F where
    F: Fn(&K, Option<&V>, Option<&W>) -> Option<R> + Send + Sync + 'static
{
}

pub(crate) fn stream_with_table<K: Key, V: 'static, W: 'static, R: 'static>(
    table: View<K, W>,
    joiner: impl Fn(&K, V, Option<&W>) -> Option<R> + Send + Sync + 'static,
) -> Recipe {
    recipe(joiner, move |joiner, wiring| {
        let (lookup, next) = (table.lookup(wiring), wiring.next(0));
        let newer_rows = NewerRows::of(wiring);
        wiring.on_record::<K, V>(0, move |cx, key, value, time| {
            let row = if key.is_null() { None } else { lookup(&key)? };
            if let Some(newer_rows) = &newer_rows {
                newer_rows.check(
                    time,
                    row.as_ref().map_or(cx.latest_deletion(), |it| it.time),
                );
            }
            let Some(result) = joiner(&key, value, row.map(|row| row.value).as_deref()) else {
                drops_null_key(cx, &*key);
                return Ok(());
            };
            next.send(cx, key, result, time)
        });
    })
}

/// Reports the records that find their table changed after their time, in a join that cannot wait
/// because a side comes through a cycle. Another run may give them an earlier row.
struct NewerRows {
    operator: String,
    count: Cell<u64>,
}

impl NewerRows {
    fn of(wiring: &Wiring<'_>) -> Option<Self> {
        let (topology, name) = (wiring.params.topology, &wiring.node().name);
        let mut joins = topology.feeds().unordered_joins.iter();
        joins
            .any(|it| topology.operator_name(it.0) == name)
            .then(|| Self {
                operator: name.clone(),
                count: Cell::new(0),
            })
    }

    fn check(&self, time: i64, changed_at: i64) {
        if changed_at <= time {
            return;
        }
        let (operator, count) = (&self.operator, self.count.get() + 1);
        self.count.set(count);
        if count.is_power_of_two() {
            tracing::warn!(
                count,
                "operator {operator} joined a record of time {time} with its table as of {changed_at}, because the record came through a topic that the table's own task feeds; if the row's version matters, give this join a table of its own, from a copy of the topic"
            );
        }
    }
}

/// Another thread writes a global store, so its rows are not cached.
pub(crate) fn stream_with_global<K: Key, V: 'static, G: Key, W: 'static, R: 'static>(
    store: usize,
    key_of: impl Fn(&K, &V) -> G + Send + Sync + 'static,
    joiner: impl Fn(&K, V, Option<&W>) -> Option<R> + Send + Sync + 'static,
) -> Recipe {
    recipe((key_of, joiner), move |shared, wiring| {
        let (table, next) = (wiring.global_store::<G, W>(store), wiring.next(0));
        let stored_key = RefCell::new(Vec::new());
        wiring.on_record::<K, V>(0, move |cx, key, value, time| {
            let (key_of, joiner) = &*shared;
            let table_key = key_of(&key, &value);
            let row = if table_key.is_null() {
                None
            } else {
                let mut stored_key = stored_key.borrow_mut();
                stored_key.clear();
                table.encode_key(&table_key, &mut stored_key)?;
                table.read_value(&stored_key)?
            };
            let Some(result) = joiner(&key, value, row.as_ref()) else {
                drops_null_key(cx, &table_key);
                return Ok(());
            };
            next.send(cx, key, result, time)
        });
    })
}

/// Computes a joined row from the present rows of both sides.
pub(crate) fn joined_view<K: Key, V: 'static, W: 'static, R: 'static>(
    left: View<K, V>,
    right: View<K, W>,
    joiner: impl Joiner<K, V, W, R>,
) -> View<K, R> {
    let joiner = Arc::new(joiner);
    View::new([&left.stores[..], &right.stores].concat(), move |wiring| {
        let (left, right, joiner) = (
            left.lookup(wiring),
            right.lookup(wiring),
            Arc::clone(&joiner),
        );
        Box::new(move |key| {
            let (left, left_time) = left(key)?.map(|row| (row.value, row.time)).unzip();
            let (right, right_time) = right(key)?.map(|row| (row.value, row.time)).unzip();
            let time = left_time.max(right_time).unwrap_or(NO_TIME);
            let result = joiner(key, left.as_deref(), right.as_deref());
            Ok(result.map(|value| Row {
                value: Rc::new(value),
                time,
            }))
        })
    })
}

/// Stores the rows of a [`joined_view`]. When both sides change within one commit, neither's old
/// value tells what was sent last; the store does.
pub(crate) fn table_with_table<K: Key, V: 'static, W: 'static, R: 'static>(
    store: usize,
    (left, right): (View<K, V>, View<K, W>),
    joined: View<K, R>,
) -> Recipe {
    Arc::new(move |wiring| {
        let (table, joined) = (Table::new(wiring, store), joined.lookup(wiring));
        let (left, right) = (left.lookup(wiring), right.lookup(wiring));
        let join = Rc::new(TableJoin { table, joined });
        join.follow::<V, W>(wiring, 0, right);
        join.follow::<W, V>(wiring, 1, left);
    })
}

struct TableJoin<K, R> {
    table: Table<K, R>,
    joined: Lookup<K, R>,
}

impl<K: Key, R: 'static> TableJoin<K, R> {
    /// Updates the result at each change of one side.
    fn follow<V: 'static, W: 'static>(
        self: &Rc<Self>,
        wiring: &mut Wiring<'_>,
        input: usize,
        other: Lookup<K, W>,
    ) {
        let this = Rc::clone(self);
        wiring.on_change_or_recheck::<K, V>(input, move |cx, key, change, time| {
            let Self { table, joined } = &*this;
            if let Some(row) = joined(key)? {
                let result = Rc::into_inner(row.value).expect("a joined row is new");
                return table.put(cx, key, Some(result), time.max(row.time));
            }
            match other(key)? {
                // As in Kafka, a tombstone that meets a row goes on, even if it deletes nothing.
                Some(row) if change.is_some() => table.put(cx, key, None, time.max(row.time)),
                _ => table.put_without_redundant_tombstone(cx, key, None, time),
            }
        });
    }
}
