//! Interactive queries. The owning worker answers with stored bytes, which the caller decodes.

mod error;
mod key_samples;
mod route;

use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Weak};

use corelog_client::{IsolationLevel, PartitionIndex, Timestamp};

pub use error::QueryError;

use crate::instance::Instance;
use crate::topology::Layout;
use crate::working_set::split_value;
use crate::{Codec, Key, StreamPartitioner, Windowed};
pub(crate) use key_samples::KeySamples;
use route::Route;

/// The entries that a range takes from a worker at a time.
const PORTION: usize = 256;

/// Reads a store of a running instance as of the last commit, from any thread. Clones are cheap.
///
/// ```no_run
/// # async fn example(streams: corelog_streams::Streams) -> Result<(), corelog_streams::QueryError> {
/// let counts = streams.store::<String, u64>("counts")?;
/// println!("{:?}", counts.get(&"apple".to_owned()).await?);
///
/// let mut all = counts.range(..)?;
/// while let Some((word, count)) = all.next().await? {
///     println!("{word}: {count}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// A query waits while its worker commits, which during an outage of the brokers takes as long as
/// the outage. All queries are cancel safe, so they can be given a timeout.
pub struct ReadOnlyStore<K, V> {
    route: Route,
    codec: Arc<dyn Codec<V>>,
    key: PhantomData<fn(K) -> K>,
}

/// Reads the windows of a running instance, as [`ReadOnlyStore`] reads keys.
pub struct ReadOnlyWindowStore<K, V>(ReadOnlyStore<K, V>);

/// What [`ReadOnlyStore::range`] returns.
#[must_use = "call `next`"]
pub struct StoreRange<K, V> {
    store: ReadOnlyStore<K, V>,
    /// Each remaining partition, and the key at which it continues.
    partitions: VecDeque<(PartitionIndex, Vec<u8>)>,
    to: Option<Vec<u8>>,
    portion: VecDeque<(Vec<u8>, Vec<u8>)>,
}

impl<K: Key, V: 'static> ReadOnlyStore<K, V> {
    pub(crate) fn find(instance: &Weak<Instance>, name: &str) -> Result<Self, QueryError> {
        Self::find_kind(instance, name, false)
    }

    fn find_kind(
        instance: &Weak<Instance>,
        name: &str,
        wants_windows: bool,
    ) -> Result<Self, QueryError> {
        let instance = instance.upgrade().ok_or(QueryError::Closed)?;
        let stores = || {
            instance
                .topology
                .stores()
                .iter()
                .enumerate()
                .filter(|(_, it)| it.queryable)
        };
        let store = name.to_owned();
        let Some((id, spec)) = stores().find(|(_, it)| it.name == name) else {
            return Err(QueryError::UnknownStore {
                store,
                known: stores().map(|(_, it)| it.name.clone()).collect(),
            });
        };
        let has_windows = spec.layout != Layout::KeyValue;
        let Some(codec) = spec
            .codec::<K, V>()
            .filter(|_| has_windows == wants_windows)
        else {
            let method = if has_windows { "window_store" } else { "store" };
            return Err(QueryError::WrongType {
                store,
                expected: format!("{method}::{}", spec.types),
            });
        };
        Ok(Self {
            route: Route::new(&instance, id),
            codec,
            key: PhantomData,
        })
    }

    /// Seeks keys where this partitioner puts them, instead of the
    /// [one of the store's input](crate#partitioners).
    #[must_use]
    pub fn with_partitioner(mut self, partitioner: StreamPartitioner) -> Self {
        self.route.partitioner = partitioner;
        self
    }

    /// Queries only this partition, as a processor needs that stores other keys than those of its
    /// input. A global store ignores it.
    #[must_use]
    pub fn with_partition(mut self, partition: PartitionIndex) -> Self {
        self.route.partition = Some(partition);
        self
    }

    /// With `ReadCommitted`, the default, queries see a task as of its last commit, like a reader of
    /// its output. With `ReadUncommitted`, as in Kafka Streams, they also see the changes since,
    /// which an abort may take back. A global store has only committed records.
    #[must_use]
    pub fn with_isolation(mut self, isolation: IsolationLevel) -> Self {
        self.route.isolation = isolation;
        self
    }

    /// The value of a key.
    ///
    /// # Errors
    /// The key's task is not running on this instance, its worker is busy, or the store's keys are
    /// placed by another partitioner.
    pub async fn get(&self, key: &K) -> Result<Option<V>, QueryError> {
        let key = self.encode(key)?;
        let found = self
            .route
            .ask(self.route.partition_of(&key), move |it| it.get(&key))
            .await?;
        if found.is_none() {
            self.route.check_partitioner().await?;
        }
        found.map(|it| self.decode(&it)).transpose()
    }

    /// The entries of the partitions that this instance has now, one partition after the
    /// other. Keys are compared and ordered by their bytes. It is no snapshot: processing goes on.
    ///
    /// # Errors
    /// A bound cannot be encoded, or the instance has ended.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Result<StoreRange<K, V>, QueryError> {
        let from = match keys.start_bound() {
            Bound::Included(key) => self.encode(key)?,
            Bound::Excluded(key) => successor(&self.encode(key)?),
            Bound::Unbounded => Vec::new(),
        };
        let to = match keys.end_bound() {
            Bound::Included(key) => Some(successor(&self.encode(key)?)),
            Bound::Excluded(key) => Some(self.encode(key)?),
            Bound::Unbounded => None,
        };
        let partitions = self.route.local_partitions()?.into_iter();
        Ok(StoreRange {
            store: self.clone(),
            partitions: partitions.map(|it| (it, from.clone())).collect(),
            to,
            portion: VecDeque::new(),
        })
    }

    fn encode(&self, key: &K) -> Result<Vec<u8>, QueryError> {
        let mut bytes = Vec::new();
        key.encode(&mut bytes)
            .map_err(|cause| self.route.failed(cause))?;
        Ok(bytes)
    }

    fn decode(&self, stored: &[u8]) -> Result<V, QueryError> {
        let value = split_value(stored).and_then(|(_, bytes)| self.codec.decode(bytes));
        value.map_err(|cause| self.route.failed(cause))
    }
}

impl<K: Key, V: 'static> StoreRange<K, V> {
    /// The next entry, or `None` at the end.
    ///
    /// # Errors
    /// See [`ReadOnlyStore::get`]. After a retriable error, another call continues at the same entry.
    pub async fn next(&mut self) -> Result<Option<(K, V)>, QueryError> {
        let route = &self.store.route;
        while self.portion.is_empty()
            && let Some((partition, next)) = self.partitions.front_mut()
        {
            let (from, to) = (next.clone(), self.to.clone());
            self.portion = route
                .ask(*partition, move |it| {
                    it.range(&from, to.as_deref(), PORTION)
                })
                .await?
                .into();
            match self.portion.get(PORTION - 1) {
                Some((last, _)) => *next = successor(last),
                None => drop(self.partitions.pop_front()),
            }
        }
        let Some((key, value)) = self.portion.pop_front() else {
            return Ok(None);
        };
        let key = K::decode(&key).map_err(|cause| route.failed(cause))?;
        Ok(Some((key, self.store.decode(&value)?)))
    }
}

impl<K: Key, V: 'static> ReadOnlyWindowStore<K, V> {
    pub(crate) fn find(instance: &Weak<Instance>, name: &str) -> Result<Self, QueryError> {
        ReadOnlyStore::find_kind(instance, name, true).map(Self)
    }

    /// See [`ReadOnlyStore::with_partitioner`].
    #[must_use]
    pub fn with_partitioner(self, partitioner: StreamPartitioner) -> Self {
        Self(self.0.with_partitioner(partitioner))
    }

    /// See [`ReadOnlyStore::with_partition`].
    #[must_use]
    pub fn with_partition(self, partition: PartitionIndex) -> Self {
        Self(self.0.with_partition(partition))
    }

    /// See [`ReadOnlyStore::with_isolation`].
    #[must_use]
    pub fn with_isolation(self, isolation: IsolationLevel) -> Self {
        Self(self.0.with_isolation(isolation))
    }

    /// A key's open or retained windows that start in a range, the earliest first.
    ///
    /// # Errors
    /// See [`ReadOnlyStore::get`].
    pub async fn fetch(
        &self,
        key: &K,
        starts: impl RangeBounds<Timestamp>,
    ) -> Result<Vec<Windowed<V>>, QueryError> {
        let inclusive = |bound: Bound<&Timestamp>, step, unbounded| match bound {
            Bound::Included(time) => time.get(),
            Bound::Excluded(time) => time.get().saturating_add(step),
            Bound::Unbounded => unbounded,
        };
        let starts =
            inclusive(starts.start_bound(), 1, 0)..=inclusive(starts.end_bound(), -1, i64::MAX);
        let (key, route) = (self.0.encode(key)?, &self.0.route);
        let windows = route
            .ask(route.partition_of(&key), move |it| it.windows(&key, starts))
            .await?;
        if windows.is_empty() {
            route.check_partitioner().await?;
        }
        let windows = windows
            .into_iter()
            .map(|(window, value)| Ok(Windowed::new(window, self.0.decode(&value)?)));
        windows.collect()
    }
}

/// The first key after this one.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl<K, V> Clone for ReadOnlyStore<K, V> {
    fn clone(&self) -> Self {
        Self {
            route: self.route.clone(),
            codec: Arc::clone(&self.codec),
            key: PhantomData,
        }
    }
}

impl<K, V> Clone for ReadOnlyWindowStore<K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V> fmt::Debug for ReadOnlyStore<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReadOnlyStore({})", self.route.name)
    }
}

impl<K, V> fmt::Debug for ReadOnlyWindowStore<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReadOnlyWindowStore({})", self.0.route.name)
    }
}

impl<K, V> fmt::Debug for StoreRange<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoreRange({})", self.store.route.name)
    }
}
