//! The mappings of a stream's values.

use std::borrow::Cow;
use std::convert::Infallible;

use super::KStream;
use crate::{BoxError, Key, TaskErrorKind, Timestamp};

/// # Mapping values
///
/// These keep the key, so no repartition has to follow.
impl<K: Key, V: 'static> KStream<K, V> {
    /// Replaces each value.
    pub fn map_values<W: 'static>(
        self,
        map: impl Fn(V) -> W + Send + Sync + 'static,
    ) -> KStream<K, W> {
        self.try_map_values(move |value| Ok::<_, Infallible>(map(value)))
    }

    /// A [`map_values`](Self::map_values) that can fail.
    pub fn try_map_values<W: 'static, E: Into<BoxError>>(
        self,
        map: impl Fn(V) -> Result<W, E> + Send + Sync + 'static,
    ) -> KStream<K, W> {
        self.try_map_values_with_key(move |_, value| map(value))
    }

    /// A [`map_values`](Self::map_values) that sees the key.
    pub fn map_values_with_key<W: 'static>(
        self,
        map: impl Fn(&K, V) -> W + Send + Sync + 'static,
    ) -> KStream<K, W> {
        self.try_map_values_with_key(move |key, value| Ok::<_, Infallible>(map(key, value)))
    }

    /// A [`map_values_with_key`](Self::map_values_with_key) that can fail.
    pub fn try_map_values_with_key<W: 'static, E: Into<BoxError>>(
        self,
        map: impl Fn(&K, V) -> Result<W, E> + Send + Sync + 'static,
    ) -> KStream<K, W> {
        self.stateless("map_values", move |cx, next, key, value, time| {
            match map(&key, value) {
                Ok(value) => next.send(cx, key, value, time),
                Err(cause) => cx.reject(TaskErrorKind::Process, cause.into()),
            }
        })
    }

    /// A [`map_values`](Self::map_values) that sees the key and the record's time. To use the time in
    /// a filter, an aggregation or a join, put it into the value with this.
    pub fn map_values_with_time<W: 'static>(
        self,
        map: impl Fn(&K, V, Timestamp) -> W + Send + Sync + 'static,
    ) -> KStream<K, W> {
        self.stateless("map_values", move |cx, next, key, value, time| {
            let value = map(&key, value, Timestamp::new(time));
            next.send(cx, key, value, time)
        })
    }

    /// Replaces each value with any number of them. An `Option` filters and maps at once.
    pub fn flat_map_values<I: IntoIterator<Item: 'static>>(
        self,
        map: impl Fn(V) -> I + Send + Sync + 'static,
    ) -> KStream<K, I::Item> {
        self.try_flat_map_values(move |value| Ok::<_, Infallible>(map(value)))
    }

    /// A [`flat_map_values`](Self::flat_map_values) that can fail.
    pub fn try_flat_map_values<I: IntoIterator<Item: 'static>, E: Into<BoxError>>(
        self,
        map: impl Fn(V) -> Result<I, E> + Send + Sync + 'static,
    ) -> KStream<K, I::Item> {
        self.try_flat_map_values_with_key(move |_, value| map(value))
    }

    /// A [`flat_map_values`](Self::flat_map_values) that sees the key.
    pub fn flat_map_values_with_key<I: IntoIterator<Item: 'static>>(
        self,
        map: impl Fn(&K, V) -> I + Send + Sync + 'static,
    ) -> KStream<K, I::Item> {
        self.try_flat_map_values_with_key(move |key, value| Ok::<_, Infallible>(map(key, value)))
    }

    /// A [`flat_map_values_with_key`](Self::flat_map_values_with_key) that can fail.
    pub fn try_flat_map_values_with_key<I: IntoIterator<Item: 'static>, E: Into<BoxError>>(
        self,
        map: impl Fn(&K, V) -> Result<I, E> + Send + Sync + 'static,
    ) -> KStream<K, I::Item> {
        self.stateless(
            "flat_map_values",
            move |cx, next, key, value, time| match map(&key, value) {
                Ok(values) => values
                    .into_iter()
                    .try_for_each(|value| next.send(cx, Cow::Borrowed(&*key), value, time)),
                Err(cause) => cx.reject(TaskErrorKind::Process, cause.into()),
            },
        )
    }
}
