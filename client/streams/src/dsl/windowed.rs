//! Aggregations in windows, and their results.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::change::Changes;
use super::grouped::count;
use super::{Change, KStream, Materialized, StoreOptions};
use crate::operator::aggregate::{Fold, from_default, from_first, from_initial};
use crate::operator::session::Sessions;
use crate::operator::windowed::{self, Windowing};
use crate::time::WindowKind;
use crate::time::WindowedKey;
use crate::topology::StoreSpec;
use crate::working_set::TimelineSpans;
use crate::{Encode, Key, SessionWindows, SlidingWindows, TimeWindows, Windowed};

/// The kinds of windows that [`windowed_by`](crate::KGroupedStream::windowed_by) takes. Sealed.
pub trait Windows: Sealed {}

/// The kinds of windows whose bounds never change: all but sessions. Sealed.
#[diagnostic::on_unimplemented(
    note = "a longer session replaces shorter ones: use `changes`, `to` or `on_window_close`"
)]
pub trait FixedWindows: Windows {}

pub trait Sealed {}

impl Sealed for TimeWindows {}
impl Sealed for SlidingWindows {}
impl Sealed for SessionWindows {}
impl Windows for TimeWindows {}
impl Windows for SlidingWindows {}
impl Windows for SessionWindows {}
impl FixedWindows for TimeWindows {}
impl FixedWindows for SlidingWindows {}

/// A stream that is grouped by key and window.
///
/// A record is added to those of its windows that are open. If none is, it is *late*, and dropped.
#[must_use = "a grouping does nothing until it is aggregated"]
pub struct WindowedStream<K, V, W> {
    pub(super) stream: KStream<K, V>,
    pub(super) windows: W,
}

impl<K: Key, V: 'static, W: Windows> WindowedStream<K, V, W> {
    /// Writes late records to a topic.
    pub fn late_to(self, topic: &str, codec: impl Encode<V>) -> Self {
        Self {
            stream: self.stream.late_to(topic, codec),
            ..self
        }
    }

    fn into_table<A: 'static>(
        self,
        kind: &str,
        spec: StoreSpec,
        windowing: impl Windowing<K, A>,
        fold: impl Fold<K, V, A>,
    ) -> WindowedTable<K, A, W> {
        let mut stream = self.stream;
        stream.require_every_update();
        let (store, late_topic) = (stream.draft.graph().add_store(spec), stream.late_topic());
        let recipe = windowed::aggregate(store, windowing, fold, stream.late.take());
        let changes = Changes::of(
            &stream.draft,
            stream
                .stateful_consumer(kind, store, recipe)
                .writing(late_topic),
        );
        WindowedTable {
            finals: KStream::at(&stream.draft, changes.port.second()).with_window_in_value(),
            changes,
            windows: PhantomData,
        }
    }
}

impl<K: Key, V: 'static> WindowedStream<K, V, TimeWindows> {
    /// Counts the records of each key and window.
    pub fn count(self, store: impl Materialized<u64>) -> WindowedTable<K, u64> {
        self.fold("count", store.store_options(), from_default(count))
    }

    /// Starts with a window's first value, and combines the later ones into it.
    pub fn reduce(
        self,
        store: impl Materialized<V>,
        reduce: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, V>
    where
        V: Clone,
    {
        self.fold("reduce", store.store_options(), from_first(reduce))
    }

    /// Starts a window with `A::default()`, and adds each record to that, in place.
    pub fn aggregate<A: Default + 'static>(
        self,
        store: impl Materialized<A>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.aggregate_with(store, A::default, add)
    }

    /// Like [`aggregate`](Self::aggregate), starting with what `init` gives.
    pub fn aggregate_with<A: 'static>(
        self,
        store: impl Materialized<A>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.fold("aggregate", store.store_options(), from_initial(init, add))
    }

    fn fold<A: 'static>(
        self,
        kind: &str,
        options: StoreOptions<A>,
        fold: impl Fold<K, V, A>,
    ) -> WindowedTable<K, A> {
        let (draft, windows) = (&self.stream.draft, self.windows);
        draft.require(
            windows.size > 0,
            &options.name,
            "the window size must be at least 1 ms",
        );
        draft.require(
            (1..=windows.size).contains(&windows.advance),
            &options.name,
            "the advance must be from 1 ms to the window size",
        );
        let retention = draft.retention(&options, windows.size + windows.grace);
        self.into_table(
            kind,
            StoreSpec::windows::<K, A>(options, windows, retention),
            windows,
            fold,
        )
    }
}

impl<K: Key, V: 'static> WindowedStream<K, V, SlidingWindows> {
    /// Counts the records of each key and window.
    pub fn count(self, store: impl Materialized<u64>) -> WindowedTable<K, u64, SlidingWindows> {
        self.fold("count", store.store_options(), from_default(count))
    }

    /// Starts with a window's first value, and combines the later ones into it.
    pub fn reduce(
        self,
        store: impl Materialized<V>,
        reduce: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, V, SlidingWindows>
    where
        V: Clone,
    {
        self.fold("reduce", store.store_options(), from_first(reduce))
    }

    /// Starts a window with `A::default()`, and adds each record to that, in place.
    pub fn aggregate<A: Default + 'static>(
        self,
        store: impl Materialized<A>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A, SlidingWindows> {
        self.aggregate_with(store, A::default, add)
    }

    /// Like [`aggregate`](Self::aggregate), starting with what `init` gives.
    pub fn aggregate_with<A: 'static>(
        self,
        store: impl Materialized<A>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A, SlidingWindows> {
        self.fold("aggregate", store.store_options(), from_initial(init, add))
    }

    fn fold<A: 'static>(
        self,
        kind: &str,
        options: StoreOptions<A>,
        fold: impl Fold<K, V, A>,
    ) -> WindowedTable<K, A, SlidingWindows> {
        let windows @ SlidingWindows { difference, grace } = self.windows;
        let visible =
            self.stream.draft.retention(&options, difference + grace) - difference - grace;
        // A record's last window ends this far after it, and starts as a copy of one that holds it.
        let ahead = difference + 1;
        let spans = TimelineSpans {
            grace,
            kept: visible.max(ahead),
            visible,
            ahead,
        };
        let spec = StoreSpec::timeline::<K, A, Rc<A>>(
            options,
            &format!("sliding {difference}"),
            spans,
            true,
        )
        .of_kind(WindowKind::Sliding { difference });
        self.into_table(kind, spec, windows, fold)
    }
}

impl<K: Key, V: 'static> WindowedStream<K, V, SessionWindows> {
    /// Counts the records of each session.
    pub fn count(self, store: impl Materialized<u64>) -> WindowedTable<K, u64, SessionWindows> {
        self.fold(
            "count",
            store.store_options(),
            from_default(count),
            |_, later, count| *count += later,
        )
    }

    /// Starts with a session's first value, and combines later values and sessions into it.
    pub fn reduce(
        self,
        store: impl Materialized<V>,
        reduce: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, V, SessionWindows>
    where
        V: Clone,
    {
        let merge = Arc::new(reduce);
        let reduce = Arc::clone(&merge);
        let fold = from_first(move |total, value| reduce(total, value));
        self.fold(
            "reduce",
            store.store_options(),
            fold,
            move |_, later, total| merge(total, &later),
        )
    }

    /// Starts a session with `A::default()`, and adds each record to that, in place. When a record
    /// connects two sessions, `merge` first puts the later one's aggregate into the earlier one's.
    pub fn aggregate<A: Default + 'static>(
        self,
        store: impl Materialized<A>,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        merge: impl Fn(&K, A, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A, SessionWindows> {
        self.aggregate_with(store, A::default, add, merge)
    }

    /// Like [`aggregate`](Self::aggregate), starting with what `init` gives.
    /// Each of two sessions that are merged has started with it.
    pub fn aggregate_with<A: 'static>(
        self,
        store: impl Materialized<A>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
        merge: impl Fn(&K, A, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A, SessionWindows> {
        self.fold(
            "aggregate",
            store.store_options(),
            from_initial(init, add),
            merge,
        )
    }

    fn fold<A: 'static>(
        self,
        kind: &str,
        options: StoreOptions<A>,
        fold: impl Fold<K, V, A>,
        merge: impl Fn(&K, A, &mut A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A, SessionWindows> {
        let SessionWindows { gap, grace } = self.windows;
        let visible = self.stream.draft.retention(&options, gap + grace) - grace;
        let spans = TimelineSpans {
            kept: visible.max(2 * gap),
            ..TimelineSpans::new(grace, visible)
        };
        let spec =
            StoreSpec::timeline::<K, A, Rc<A>>(options, &format!("sessions {gap}"), spans, true)
                .of_kind(WindowKind::Sessions { gap });
        self.into_table(kind, spec, Sessions { gap, merge }, fold)
    }
}

/// An aggregate for each key and window. A result has the time of the latest record in it.
pub struct WindowedTable<K, V, W = TimeWindows> {
    changes: Changes<WindowedKey<K>, V>,
    finals: KStream<K, Windowed<V>>,
    windows: PhantomData<W>,
}

impl<K, V: Clone + 'static, W> Clone for WindowedTable<K, V, W> {
    fn clone(&self) -> Self {
        Self {
            changes: self.changes.clone(),
            finals: self.finals.clone(),
            windows: PhantomData,
        }
    }
}

impl<K: Key, V: 'static, W: Windows> WindowedTable<K, V, W> {
    /// One final result for each key and window, when the window closes.
    ///
    /// Only stream time closes windows: the last ones of a partition wait for a later record,
    /// unless `stream.time.idle.ms` is set. A result keeps the time of its latest record. A join
    /// or window downstream [waits for it](crate#time).
    pub fn on_window_close(self) -> KStream<K, Windowed<V>> {
        self.finals
    }

    /// The running results: one for each changed window and commit.
    ///
    /// Sessions have only [`changes`](Self::changes): without the deletions, a consumer would count
    /// a session again in each that replaces it.
    ///
    /// ```compile_fail,E0277
    /// # use corelog_streams::*;
    /// fn updates(sessions: WindowedTable<String, u64, SessionWindows>) {
    ///     sessions.updates();
    /// }
    /// ```
    pub fn updates(self) -> KStream<K, Windowed<V>>
    where
        V: Clone,
        W: FixedWindows,
    {
        self.changes
            .into_stream("updates", |row, change| {
                Some((&row.key, Windowed::new(row.window, change.new?.clone())))
            })
            .with_window_in_value()
    }

    /// Like [`updates`](Self::updates), with the old values, and with the deletion of each session
    /// that a longer one has replaced.
    pub fn changes(self) -> KStream<K, Windowed<Change<V>>>
    where
        V: Clone,
    {
        self.changes
            .with_old_values()
            .into_stream("changes", |row, change| {
                Some((&row.key, Windowed::new(row.window, change.map(V::clone))))
            })
            .with_window_in_value()
    }

    /// Writes the running results under their [`WindowedKey`], and tombstones for replaced
    /// sessions. A compacted topic then keeps every window; of the streams above, one for each key.
    pub fn to(self, topic: &str, codec: impl Encode<V>) {
        self.changes.into_topic(topic, codec);
    }

    /// See [`KTable::emit_every_update`](crate::KTable::emit_every_update).
    #[must_use]
    pub fn emit_every_update(self) -> Self {
        self.changes.send_every_update();
        self
    }

    /// Limits the running results of each key and window, like
    /// [`KTable::at_most_every`](crate::KTable::at_most_every). Final results do not wait.
    #[must_use]
    pub fn at_most_every(self, interval: Duration, store: impl Materialized<V>) -> Self
    where
        V: Clone,
    {
        Self {
            changes: self.changes.at_most_every(interval, &store.store_options()),
            ..self
        }
    }
}
