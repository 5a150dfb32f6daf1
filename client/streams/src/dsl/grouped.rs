//! Aggregations without windows.

use super::{Change, KStream, KTable, Materialized, StoreOptions, WindowedStream, Windows};
use crate::Key;
use crate::operator::aggregate::{
    Fold, by_key, from_default, from_first, from_initial, of_changes,
};

/// A stream that is grouped by key. An aggregate has the time of its latest record.
#[must_use = "a grouping does nothing until it is aggregated"]
pub struct KGroupedStream<K, V>(pub(super) KStream<K, V>);

impl<K, V: Clone + 'static> Clone for KGroupedStream<K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K: Key, V: 'static> KGroupedStream<K, V> {
    /// Counts each key's records.
    pub fn count(self, store: impl Materialized<u64>) -> KTable<K, u64> {
        fold(self.0, "count", store.store_options(), from_default(count))
    }

    /// Starts with each key's first value, and combines the later ones into it.
    pub fn reduce(
        self,
        store: impl Materialized<V>,
        reduce: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        fold(self.0, "reduce", store.store_options(), from_first(reduce))
    }

    /// Starts each key with `A::default()`, and adds each record to that, in place.
    pub fn aggregate<A: Default + 'static>(
        self,
        store: impl Materialized<A>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> KTable<K, A> {
        self.aggregate_with(store, A::default, add)
    }

    /// Like [`aggregate`](Self::aggregate), starting with what `init` gives.
    pub fn aggregate_with<A: 'static>(
        self,
        store: impl Materialized<A>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> KTable<K, A> {
        fold(
            self.0,
            "aggregate",
            store.store_options(),
            from_initial(init, add),
        )
    }

    /// Aggregates by key and window.
    pub fn windowed_by<W: Windows>(self, windows: W) -> WindowedStream<K, V, W> {
        WindowedStream {
            stream: self.0,
            windows,
        }
    }
}

/// A table's rows in groups. A change subtracts the old row from its group, then adds the new one
/// to its own. As in Kafka, a group keeps its aggregate when its last row leaves.
#[must_use = "a grouping does nothing until it is aggregated"]
pub struct KGroupedTable<K, V> {
    pub(super) changes: KStream<K, Change<V>>,
    /// The stores that hold the rows.
    pub(super) tables: Vec<usize>,
}

impl<K, V: Clone + 'static> Clone for KGroupedTable<K, V> {
    fn clone(&self) -> Self {
        Self {
            changes: self.changes.clone(),
            tables: self.tables.clone(),
        }
    }
}

impl<K: Key, V: 'static> KGroupedTable<K, V> {
    /// Counts each group's rows.
    pub fn count(self, store: impl Materialized<u64>) -> KTable<K, u64> {
        let counter = of_changes(from_default(count), |_, _, count| {
            *count = count.saturating_sub(1)
        });
        self.fold("count", store.store_options(), counter)
    }

    /// Starts with each group's first value, and adds and subtracts the later ones.
    pub fn reduce(
        self,
        store: impl Materialized<V>,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
        subtract: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        let reducer = of_changes(from_first(add), move |_, row, total| subtract(total, row));
        self.fold("reduce", store.store_options(), reducer)
    }

    /// Starts each group with `A::default()`, and adds and subtracts its rows, in place.
    pub fn aggregate<A: Default + 'static>(
        self,
        store: impl Materialized<A>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        subtract: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> KTable<K, A> {
        self.aggregate_with(store, A::default, add, subtract)
    }

    /// Like [`aggregate`](Self::aggregate), starting with what `init` gives.
    pub fn aggregate_with<A: 'static>(
        self,
        store: impl Materialized<A>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        subtract: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> KTable<K, A> {
        self.fold(
            "aggregate",
            store.store_options(),
            of_changes(from_initial(init, add), subtract),
        )
    }

    fn fold<A: 'static>(
        self,
        kind: &str,
        options: StoreOptions<A>,
        fold: impl Fold<K, Change<V>, A>,
    ) -> KTable<K, A> {
        let Self { changes, tables } = self;
        let store = changes.draft.add_table_store::<K, A>(options);
        changes.draft.graph().stores[store].follows = tables;
        changes.into_table(kind, store, by_key(store, fold))
    }
}

pub(super) fn count<K, V>(_: &K, _: &V, count: &mut u64) {
    *count += 1;
}

fn fold<K: Key, V: 'static, A: 'static>(
    stream: KStream<K, V>,
    kind: &str,
    options: StoreOptions<A>,
    fold: impl Fold<K, V, A>,
) -> KTable<K, A> {
    let store = stream.draft.add_table_store::<K, A>(options);
    stream.into_table(kind, store, by_key(store, fold))
}
