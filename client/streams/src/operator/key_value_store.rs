//! A processor's access to a store.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::sync::Arc;

use crate::working_set::{KeyValueSet, Scan, unshared};
use crate::{BoxError, Key, StateError};

const IN_USE: &str = "it is used while the closure of an `update` of it runs; forward records and use \
                      the store after `update` has returned";

/// One task's part of a store, from [`InitContext::store`](crate::InitContext::store).
///
/// Writes are committed with the task's output and offsets. They are not undone if the processor
/// then returns an error that a handler skips. After a [`StateError`] the task fails, whatever the
/// processor makes of it. A null key is never present, and writing one is such an error.
pub struct KeyValueStore<K, V> {
    pub(super) name: Arc<str>,
    pub(super) set: Rc<RefCell<KeyValueSet<K, V>>>,
    pub(super) call: Rc<Call>,
}

/// What a processor's stores share with the call that is running.
#[derive(Default)]
pub(super) struct Call {
    pub(super) time: Cell<i64>,
    pub(super) failure: Cell<Option<StateError>>,
}

impl<K: Key, V: 'static> KeyValueStore<K, V> {
    fn access<T>(
        &self,
        access: impl FnOnce(&mut KeyValueSet<K, V>) -> Result<T, StateError>,
    ) -> Result<T, StateError> {
        self.set
            .try_borrow_mut()
            .map_err(|_| StateError {
                store: Arc::clone(&self.name),
                cause: BoxError::from(IN_USE).into(),
            })
            .and_then(|mut set| access(&mut set))
            .inspect_err(|error| self.call.failure.set(Some(error.clone())))
    }

    /// A clone of the key's value.
    pub fn get(&self, key: &K) -> Result<Option<V>, StateError>
    where
        V: Clone,
    {
        if key.is_null() {
            return Ok(None);
        }
        Ok(self
            .access(|set| set.get(key))?
            .map(|row| V::clone(&row.value)))
    }

    /// Sets the key's value.
    pub fn put(&mut self, key: K, value: V) -> Result<(), StateError> {
        self.access(|set| set.put(&key, Some(value), self.call.time.get()).map(drop))
    }

    /// Removes the key, if it is present.
    pub fn delete(&mut self, key: &K) -> Result<(), StateError> {
        self.access(|set| set.put(key, None, self.call.time.get()).map(drop))
    }

    /// Changes the key's value in place, starting from the default if there is none.
    ///
    /// While `change` runs, any other use of the store fails, also by a processor downstream.
    pub fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> Result<R, StateError>
    where
        V: Default,
    {
        self.access(|set| {
            set.update(key, |entry, _| {
                entry.time = self.call.time.get();
                change(unshared(entry.value.get_or_insert_default()))
            })
        })
    }

    /// The entries within `keys`, where keys are compared by their bytes, as in Kafka: negative
    /// numbers come after positive ones.
    ///
    /// The store may be written meanwhile. The iterator may or may not show writes ahead of it.
    pub fn range<B: RangeBounds<K>>(
        &self,
        keys: B,
    ) -> impl Iterator<Item = Result<(K, V), StateError>> + use<K, V, B> {
        let store = Self {
            name: Arc::clone(&self.name),
            set: Rc::clone(&self.set),
            call: Rc::clone(&self.call),
        };
        let mut state = Some(self.scan(&keys));
        std::iter::from_fn(move || {
            let step = state.take()?.and_then(|mut scan| {
                let entry = store.access(|set| scan.next(set))?;
                state = Some(Ok(scan));
                Ok(entry.map(|(key, value, _)| (key, value)))
            });
            step.transpose()
        })
    }

    fn scan(&self, keys: &impl RangeBounds<K>) -> Result<Scan, StateError> {
        // A key followed by a zero is the first one after it.
        let bytes = |key: &K, suffix: &[u8]| {
            let mut bytes = Vec::new();
            self.access(|set| set.backing().encode_key(key, &mut bytes))?;
            bytes.extend_from_slice(suffix);
            Ok(bytes)
        };
        let from = match keys.start_bound() {
            Bound::Included(key) => bytes(key, &[])?,
            Bound::Excluded(key) => bytes(key, &[0])?,
            Bound::Unbounded => Vec::new(),
        };
        let to = match keys.end_bound() {
            Bound::Included(key) => Some(bytes(key, &[0])?),
            Bound::Excluded(key) => Some(bytes(key, &[])?),
            Bound::Unbounded => None,
        };
        Ok(Scan::new(from, to))
    }
}

impl<K, V> fmt::Debug for KeyValueStore<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValueStore").finish_non_exhaustive()
    }
}
