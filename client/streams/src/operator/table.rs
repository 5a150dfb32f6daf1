//! A table in a store: how it is written and read, and when its changes go downstream.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use super::drops_null_key;
use super::versions::{LookupAt, Reader, Version, VersionKeeper, lookup_at};
use crate::task::{Context, Flow, NextTable, Wiring};
use crate::time::NO_TIME;
use crate::topology::Recipe;
use crate::working_set::{Backing, Entry, KeyValueSet, Row, Update, Updates};
use crate::{Key, StateError};

pub(super) struct Table<K, V> {
    set: Rc<RefCell<KeyValueSet<K, V>>>,
    emitter: Rc<Emitter<K, V>>,
    versions: Option<VersionKeeper<K, V>>,
    has_ordered_changes: bool,
}

impl<K: Key, V: 'static> Table<K, V> {
    pub(super) fn new(wiring: &mut Wiring<'_>, store: usize) -> Self {
        Self {
            set: wiring.store(store),
            emitter: Emitter::new(wiring, store, KeyValueSet::updates),
            versions: VersionKeeper::of(wiring, store),
            has_ordered_changes: wiring.node().has_ordered_changes,
        }
    }

    /// Sets or deletes a row.
    pub(super) fn put(
        &self,
        cx: &mut Context<'_>,
        key: &K,
        value: Option<V>,
        mut time: i64,
    ) -> Flow {
        if self.has_ordered_changes
            && let Some(old) = self.set.borrow_mut().get(key)?
        {
            time = time.max(old.time);
        }
        if let Some(versions) = &self.versions {
            versions.before_change(cx, key, time, false)?;
        }
        let mut set = self.set.borrow_mut();
        if !self.emitter.every_update {
            set.put(key, value, time)?;
            return Ok(());
        }
        let needs_old = self.emitter.with_old || value.is_none();
        let old = if needs_old { set.get(key)? } else { None };
        let update = Update::new(old.map(|row| row.value), set.put(key, value, time)?);
        drop(set);
        self.emitter.send(cx, key, &update)
    }

    /// Like [`put`](Self::put), but sends no tombstone for an absent key.
    pub(super) fn put_without_redundant_tombstone(
        &self,
        cx: &mut Context<'_>,
        key: &K,
        value: Option<V>,
        time: i64,
    ) -> Flow {
        if value.is_none() && self.emitter.every_update && self.set.borrow_mut().get(key)?.is_none()
        {
            if self.versions.is_some() {
                // A row may have come and gone, so an earlier record must not rely on its absence.
                self.set.borrow_mut().put(key, None, time)?;
            }
            return self.emitter.next.send_or_recheck(cx, key, None, time);
        }
        self.put(cx, key, value, time)
    }

    /// Reports a row that came too late to be sorted before its key's present one. `latest` is the
    /// time of the table's last change, and spares the read for rows that are in order.
    fn check_sorted(&self, cx: &mut Context<'_>, key: &K, time: i64, latest: &Cell<i64>) -> Flow {
        latest.set(latest.get().max(cx.task_time().progress().seen).max(time));
        if time < latest.get() {
            let (_, changed_at) = self.set.borrow_mut().look_up(key, NO_TIME)?;
            if time < changed_at {
                cx.report_unsorted_row(time, changed_at);
            }
        }
        Ok(())
    }

    /// Changes an aggregate in place.
    pub(super) fn fold(
        &self,
        cx: &mut Context<'_>,
        key: &K,
        time: i64,
        fold: impl FnOnce(&mut Option<Rc<V>>),
    ) -> Flow {
        if let Some(versions) = &self.versions {
            versions.before_change(cx, key, time, true)?;
        }
        let update = self
            .set
            .borrow_mut()
            .update(key, self.emitter.folding(time, fold))??;
        update.map_or(Ok(()), |update| self.emitter.send(cx, key, &update))
    }
}

/// The recipe of a table that keeps each key's last value, where `None` deletes.
pub(crate) fn latest<K: Key, I: 'static, V: 'static>(
    store: usize,
    row_of: fn(I) -> Option<V>,
) -> Recipe {
    Arc::new(move |wiring| {
        let table = Table::new(wiring, store);
        let spec = &wiring.params.topology.stores()[store];
        let limit = spec.max_entry_bytes(wiring.params.settings.max_record_bytes);
        let topology = wiring.params.topology;
        let mut topics = topology.feeds().of_nodes[wiring.operator()].iter();
        let latest = topics
            .any(|&it| topology.is_sorted(it))
            .then(|| Cell::new(NO_TIME));
        wiring.on_record::<K, I>(0, move |cx, key, value, time| {
            if drops_null_key(cx, &*key) {
                return Ok(());
            }
            let row = row_of(value);
            let measure = |row| table.set.borrow().backing().stored_bytes(row);
            if cx.drops_above(limit, &*key, || row.as_ref().map_or(Ok(0), measure))? {
                return Ok(());
            }
            if let Some(latest) = &latest {
                table.check_sorted(cx, &*key, time, latest)?;
            }
            table.put(cx, &*key, row, time)
        });
    })
}

/// Sends a store's changes downstream: each as it happens, or the last of each key at a commit.
pub(super) struct Emitter<K, V> {
    next: NextTable<K, V>,
    pub(super) every_update: bool,
    with_old: bool,
}

/// Lists a working set's changes since the last commit, with or without the old values.
pub(super) type ListUpdates<S, K, V> = fn(&mut S, bool) -> Result<Updates<K, V>, StateError>;

impl<K: Key, V: 'static> Emitter<K, V> {
    pub(super) fn new<S: 'static>(
        wiring: &mut Wiring<'_>,
        store: usize,
        list: ListUpdates<S, K, V>,
    ) -> Rc<Self> {
        let (node, next) = (wiring.node(), wiring.next_table());
        let is_read = !next.is_empty();
        let emitter = Rc::new(Self {
            next,
            every_update: is_read && node.every_update,
            with_old: node.sends_old,
        });
        if is_read && !node.every_update {
            let (emitter, set) = (Rc::clone(&emitter), wiring.store::<S>(store));
            wiring.defer_updates_of(store);
            wiring.on_flush(move |cx| {
                let updates = list(&mut set.borrow_mut(), emitter.with_old)?;
                // One commit can span hours of old input, and a window may follow.
                let mut order = Vec::from_iter(updates.iter().map(|(_, it)| it.time).zip(0usize..));
                order.sort(); // indices, so that all tables share one copy of the sort
                order.into_iter().try_for_each(|(_, index)| {
                    let (key, update) = &updates[index];
                    let change = update.change().unless_empty();
                    emitter.next.send_or_recheck(cx, key, change, update.time)
                })
            });
        }
        emitter
    }

    pub(super) fn send(&self, cx: &mut Context<'_>, key: &K, update: &Update<V>) -> Flow {
        self.next.send(cx, key, update.change(), update.time)
    }

    /// The change of an entry that folds a record into it. It gives the update to send now, if any.
    pub(super) fn folding(
        &self,
        time: i64,
        fold: impl FnOnce(&mut Option<Rc<V>>),
    ) -> impl FnOnce(&mut Entry<V>, &Backing<V>) -> Flow<Option<Update<V>>> {
        move |entry, backing| {
            let old = entry
                .value
                .as_ref()
                .filter(|_| self.every_update && self.with_old);
            let old = old
                .map(|value| backing.copy(value).map(Rc::new))
                .transpose()?;
            fold(&mut entry.value);
            entry.time = entry.time.max(time);
            Ok(self.every_update.then(|| Update::new(old, entry)))
        }
    }
}

/// Reads a table's present row, also if its change has not been sent yet.
pub(crate) type Lookup<K, V> = Box<dyn Fn(&K) -> Flow<Option<Row<V>>>>;

type CreateLookup<K, V> = dyn Fn(&Wiring<'_>) -> Lookup<K, V> + Send + Sync;
type CreateLookupAt<K, V> = dyn Fn(&Wiring<'_>, Reader) -> LookupAt<K, V> + Send + Sync;

/// The recipe of a [`Lookup`], and of a [`LookupAt`].
pub(crate) struct View<K, V> {
    /// The stores that it reads.
    pub(crate) stores: Vec<usize>,
    create: Arc<CreateLookup<K, V>>,
    create_at: Arc<CreateLookupAt<K, V>>,
}

impl<K, V> Clone for View<K, V> {
    fn clone(&self) -> Self {
        Self {
            stores: self.stores.clone(),
            create: Arc::clone(&self.create),
            create_at: Arc::clone(&self.create_at),
        }
    }
}

impl<K: Key, V: 'static> View<K, V> {
    pub(super) fn new(
        stores: Vec<usize>,
        create: impl Fn(&Wiring<'_>) -> Lookup<K, V> + Send + Sync + 'static,
        create_at: impl Fn(&Wiring<'_>, Reader) -> LookupAt<K, V> + Send + Sync + 'static,
    ) -> Self {
        Self {
            stores,
            create: Arc::new(create),
            create_at: Arc::new(create_at),
        }
    }

    pub(crate) fn of_store(store: usize) -> Self {
        Self::new(
            vec![store],
            move |wiring| {
                let set = wiring.store::<KeyValueSet<K, V>>(store);
                Box::new(move |key| Ok(set.borrow_mut().get(key)?))
            },
            move |wiring, reader| lookup_at(wiring, store, reader),
        )
    }

    pub(super) fn with_versions(
        self,
        create_at: impl Fn(&Wiring<'_>, Reader) -> LookupAt<K, V> + Send + Sync + 'static,
    ) -> Self {
        Self {
            create_at: Arc::new(create_at),
            ..self
        }
    }

    pub(crate) fn filter_map<W: 'static>(
        self,
        map: impl Fn(&K, Rc<V>) -> Option<Rc<W>> + Clone + Send + Sync + 'static,
    ) -> View<K, W> {
        let (view, map_at) = (self.clone(), map.clone());
        View::new(
            self.stores.clone(),
            move |wiring| {
                let (lookup, map) = (self.lookup(wiring), map.clone());
                Box::new(move |key| {
                    Ok(lookup(key)?.and_then(|row| {
                        Some(Row {
                            value: map(key, row.value)?,
                            time: row.time,
                        })
                    }))
                })
            },
            move |wiring, reader| {
                let (lookup, map) = (view.lookup_at(wiring, reader), map_at.clone());
                Box::new(move |key, time| {
                    let Version {
                        value,
                        since,
                        until,
                    } = lookup(key, time)?;
                    let value = value.and_then(|it| map(key, it));
                    Ok(Version {
                        value,
                        since,
                        until,
                    })
                })
            },
        )
    }

    pub(crate) fn lookup(&self, wiring: &Wiring<'_>) -> Lookup<K, V> {
        (self.create)(wiring)
    }

    pub(super) fn lookup_at(&self, wiring: &Wiring<'_>, reader: Reader) -> LookupAt<K, V> {
        (self.create_at)(wiring, reader)
    }
}
