//! Aggregations by key, of streams and of tables.

use std::rc::Rc;

use super::drops_null_key;
use super::table::Table;
use crate::topology::{Recipe, recipe};
use crate::working_set::unshared;
use crate::{Change, Key};

/// Adds a record to an aggregate, which it creates if there is none.
pub(crate) trait Fold<K, V, A>:
    Fn(&K, &V, &mut Option<Rc<A>>) + Send + Sync + 'static
{
}

impl<K, V, A, F: Fn(&K, &V, &mut Option<Rc<A>>) + Send + Sync + 'static> Fold<K, V, A> for F {}

pub(crate) fn from_default<K, V, A: Default + 'static>(
    add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
) -> impl Fold<K, V, A> {
    from_initial(A::default, add)
}

pub(crate) fn from_initial<K, V, A>(
    init: impl Fn() -> A + Send + Sync + 'static,
    add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
) -> impl Fold<K, V, A> {
    move |key: &K, value: &V, aggregate: &mut Option<Rc<A>>| {
        add(
            key,
            value,
            unshared(aggregate.get_or_insert_with(|| Rc::new(init()))),
        );
    }
}

pub(crate) fn from_first<K, V: Clone>(
    reduce: impl Fn(&mut V, &V) + Send + Sync + 'static,
) -> impl Fold<K, V, V> {
    move |_: &K, value: &V, aggregate: &mut Option<Rc<V>>| match aggregate {
        Some(aggregate) => reduce(unshared(aggregate), value),
        None => *aggregate = Some(Rc::new(value.clone())),
    }
}

/// Turns a fold of rows into one of their changes.
pub(crate) fn of_changes<K, V, A>(
    add: impl Fold<K, V, A>,
    subtract: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
) -> impl Fold<K, Change<V>, A> {
    move |key: &K, change: &Change<V>, aggregate: &mut Option<Rc<A>>| {
        if let (Some(old), Some(aggregate)) = (&change.old, aggregate.as_mut()) {
            subtract(key, old, unshared(aggregate));
        }
        if let Some(new) = &change.new {
            add(key, new, aggregate);
        }
    }
}

pub(crate) fn by_key<K: Key, V: 'static, A: 'static>(
    store: usize,
    fold: impl Fold<K, V, A>,
) -> Recipe {
    recipe(fold, move |fold, wiring| {
        let table = Table::new(wiring, store);
        wiring.on_record::<K, V>(0, move |cx, key, value, time| {
            if drops_null_key(cx, &*key) || cx.drops_oversized(&*key, || Ok(0))? {
                return Ok(());
            }
            table.fold(cx, &*key, time, |aggregate| fold(&key, &value, aggregate))
        });
    })
}
