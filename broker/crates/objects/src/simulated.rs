//! An object store in memory, for the deterministic simulation.
//!
//! The fault model: a call is slow, is refused, or takes effect and loses its answer; a put takes
//! effect long after it failed; a download has a flipped bit; a delete fails for some of its keys.
//! A store may also lack conditions, ranges, copies or deletes.
//! An object never appears in part, and a listing shows every put that has taken effect.
//!
//! The store belongs to no machine and reads no clock, so it outlives crashes, disks and simulators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, mem};

use bytes::Bytes;
use corelog_collections::InsertAll;
use corelog_runtime::sleep;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::store::{Deletions, PAGE_KEYS, Part, Validator, below};
use crate::{Entry, ErrorKind, Fetched, StoreError};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The chance that a late put takes effect before a given later call.
const LATE_PUT_ARRIVES: f64 = 0.05;

/// A test's handle to a simulated store; `ObjectStore::from` makes the broker's. Clones share it.
#[derive(Clone)]
pub struct SimulatedStore(Arc<Mutex<State>>);

/// What goes wrong. Chances are from 0 to 1, for each call. By default nothing does, and no call
/// waits, so that it needs no executor.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct StoreFaults {
    /// The time of a call. It takes effect halfway.
    pub latency: RangeInclusive<Duration>,
    /// Every call times out, after 60 s.
    pub is_away: bool,
    /// Every call is [`ErrorKind::Denied`].
    pub denies: bool,
    /// A call, or one key of a delete, is refused as [`ErrorKind::Unavailable`].
    pub throttle_chance: f64,
    /// A call takes effect, and fails.
    pub lost_answer_chance: f64,
    /// A put fails, and takes effect some twenty calls later.
    pub late_put_chance: f64,
    /// One bit of a download is wrong. The stored object stays intact.
    pub bit_flip_chance: f64,
    /// A conditional put is carried out whatever its condition.
    pub ignores_conditions: bool,
    /// A conditional put fails as not implemented.
    pub refuses_conditions: bool,
    /// A get of a range or suffix fails.
    pub fails_ranges: bool,
    /// A get of a range or suffix brings as many bytes from the object's start.
    pub shifts_ranges: bool,
    /// The store is full: every put and copy fails.
    pub refuses_puts: bool,
    /// A copy is [`ErrorKind::Denied`].
    pub refuses_copies: bool,
    /// A delete is [`ErrorKind::Denied`].
    pub refuses_deletes: bool,
}

impl Default for StoreFaults {
    fn default() -> Self {
        Self {
            latency: Duration::ZERO..=Duration::ZERO,
            is_away: false,
            denies: false,
            throttle_chance: 0.0,
            lost_answer_chance: 0.0,
            late_put_chance: 0.0,
            bit_flip_chance: 0.0,
            ignores_conditions: false,
            refuses_conditions: false,
            fails_ranges: false,
            shifts_ranges: false,
            refuses_puts: false,
            refuses_copies: false,
            refuses_deletes: false,
        }
    }
}

/// The requests so far, failed ones included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallCounts {
    pub puts: u64,
    pub gets: u64,
    pub lists: u64,
    pub copies: u64,
    pub deletes: u64,
    pub bytes_put: u64,
    pub bytes_got: u64,
}

/// The kind of a call, for [`SimulatedStore::set_hook`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Call {
    Put,
    Get,
    List,
    Copy,
    Delete,
}

type Hook = Box<dyn FnMut(Call, &str) + Send>;

struct Put {
    key: String,
    bytes: Bytes,
    condition: Condition,
}

enum Condition {
    Always,
    /// `None` stands for an object that does not exist.
    Matches(Option<Validator>),
}

struct State {
    objects: BTreeMap<String, Bytes>,
    late_puts: Vec<Put>,
    hook: Hook,
    faults: StoreFaults,
    counts: CallCounts,
    random: StdRng,
}

impl SimulatedStore {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            objects: BTreeMap::new(),
            late_puts: Vec::new(),
            hook: Box::new(|_, _| {}),
            faults: StoreFaults::default(),
            counts: CallCounts::default(),
            random: StdRng::seed_from_u64(seed),
        })))
    }

    pub fn change_faults(&self, change: impl FnOnce(&mut StoreFaults)) {
        change(&mut self.state().faults);
    }

    /// Calls `hook` in the caller's task when the store serves a call, with its key, prefix or
    /// target; for a delete, with each key. The hook must not use the store.
    pub fn set_hook(&self, hook: impl FnMut(Call, &str) + Send + 'static) {
        self.state().hook = Box::new(hook);
    }

    /// Ends all faults, and carries out the puts that are late.
    pub fn heal(&self) {
        let state = &mut *self.state();
        state.faults = StoreFaults::default();
        for put in mem::take(&mut state.late_puts) {
            state.apply(put);
        }
    }

    /// A copy of the contents, by key.
    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.state().objects.clone()
    }

    /// Adds, damages or removes objects behind the broker's back.
    pub fn change_objects(&self, change: impl FnOnce(&mut BTreeMap<String, Bytes>)) {
        change(&mut self.state().objects);
    }

    pub fn counts(&self) -> CallCounts {
        self.state().counts
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        let bytes = Bytes::from(chunks.concat());
        self.count_put(&bytes);
        self.call(|state| state.store(Call::Put, key, bytes, Condition::Always))
            .await
    }

    pub(crate) async fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<Validator>,
    ) -> Result<(), StoreError> {
        self.count_put(&bytes);
        self.call(|state| {
            if state.faults.refuses_conditions {
                return Err(StoreError::other("NotImplemented"));
            }
            let condition = match state.faults.ignores_conditions {
                true => Condition::Always,
                false => Condition::Matches(expected),
            };
            state.store(Call::Put, key, bytes, condition)
        })
        .await
    }

    fn count_put(&self, bytes: &Bytes) {
        let counts = &mut self.state().counts;
        counts.puts += 1;
        counts.bytes_put += bytes.len() as u64;
    }

    pub(crate) async fn get_versioned(
        &self,
        key: &str,
        limit: u64,
    ) -> Result<(Bytes, Validator), StoreError> {
        self.state().counts.gets += 1;
        self.call(|state| {
            let fetched = state.download(key, Part::Whole { limit })?;
            Ok((fetched.bytes, Validator::Contents(state.object(key)?)))
        })
        .await
    }

    pub(crate) async fn get(&self, key: &str, part: Part) -> Result<Fetched, StoreError> {
        self.state().counts.gets += 1;
        self.call(|state| state.download(key, part)).await
    }

    pub(crate) async fn list(&self, prefix: &str, after: &str) -> Result<Vec<Entry>, StoreError> {
        self.state().counts.lists += 1;
        let entry = |(key, bytes): (&String, &Bytes)| Entry {
            key: key.clone(),
            size: bytes.len() as u64,
        };
        self.call(|state| {
            (state.hook)(Call::List, prefix);
            Ok(state
                .below(prefix, after)
                .take(PAGE_KEYS)
                .map(entry)
                .collect())
        })
        .await
    }

    pub(crate) async fn list_prefixes(
        &self,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<String>, StoreError> {
        self.state().counts.lists += 1;
        self.call(|state| {
            (state.hook)(Call::List, prefix);
            let names: BTreeSet<_> = state
                .below(prefix, prefix)
                .filter_map(|(key, _)| Some(below(prefix, key)?.split_once('/')?.0))
                .insert_all();
            if names.len() > limit {
                return Err(StoreError::too_many(limit));
            }
            Ok(names.into_iter().map(str::to_owned).collect())
        })
        .await
    }

    pub(crate) async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        self.state().counts.copies += 1;
        self.call(|state| {
            deny_if(state.faults.refuses_copies)?;
            state.store(Call::Copy, to, state.object(from)?, Condition::Always)
        })
        .await
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<Deletions, StoreError> {
        self.state().counts.deletes += 1;
        self.call(|state| {
            deny_if(state.faults.refuses_deletes)?;
            let delete = |key: &String| {
                state.throttle()?;
                (state.hook)(Call::Delete, key);
                state.objects.remove(key);
                Ok(())
            };
            Ok(keys.iter().map(delete).collect())
        })
        .await
    }

    async fn call<T>(
        &self,
        effect: impl FnOnce(&mut State) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let latency = {
            let state = &mut *self.state();
            state.random.random_range(state.faults.latency.clone())
        };
        let half = latency.min(TIMEOUT) / 2;
        wait(half).await;
        let result = {
            let mut state = self.state();
            (!state.faults.is_away).then(|| state.serve(effect))
        };
        match result {
            Some(result) if latency <= TIMEOUT => {
                wait(half).await;
                result
            }
            _ => {
                wait(TIMEOUT - half).await;
                Err(StoreError::timed_out(TIMEOUT))
            }
        }
    }
}

impl State {
    fn serve<T>(
        &mut self,
        effect: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        for put in mem::take(&mut self.late_puts) {
            if self.random.random_bool(LATE_PUT_ARRIVES) {
                self.apply(put);
            } else {
                self.late_puts.push(put);
            }
        }
        deny_if(self.faults.denies)?;
        self.throttle()?;
        let result = effect(self);
        if self.random.random_bool(self.faults.lost_answer_chance) {
            return Err(connection_lost());
        }
        result
    }

    fn throttle(&mut self) -> Result<(), StoreError> {
        if self.random.random_bool(self.faults.throttle_chance) {
            return Err(StoreError::new(ErrorKind::Unavailable, "SlowDown"));
        }
        Ok(())
    }

    fn store(
        &mut self,
        call: Call,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> Result<(), StoreError> {
        if self.faults.refuses_puts {
            return Err(StoreError::other("the object store is full"));
        }
        (self.hook)(call, key);
        let put = Put {
            key: key.to_owned(),
            bytes,
            condition,
        };
        if self.random.random_bool(self.faults.late_put_chance) {
            self.late_puts.push(put);
            return Err(connection_lost());
        }
        self.apply(put)
            .then_some(())
            .ok_or_else(StoreError::conflict)
    }

    /// Returns whether the condition held.
    fn apply(&mut self, put: Put) -> bool {
        if let Condition::Matches(expected) = put.condition
            && expected != self.objects.get(&put.key).cloned().map(Validator::Contents)
        {
            return false;
        }
        self.objects.insert(put.key, put.bytes);
        true
    }

    fn object(&self, key: &str) -> Result<Bytes, StoreError> {
        let missing = || StoreError::new(ErrorKind::NotFound, "NoSuchKey");
        self.objects.get(key).cloned().ok_or_else(missing)
    }

    fn download(&mut self, key: &str, part: Part) -> Result<Fetched, StoreError> {
        (self.hook)(Call::Get, key);
        let object = self.object(key)?;
        let size = object.len() as u64;
        let mut range = match part {
            Part::Whole { limit } if size > limit => {
                return Err(StoreError::too_large(size, limit));
            }
            Part::Whole { .. } => 0..size,
            _ if self.faults.fails_ranges => return Err(StoreError::other("NotImplemented")),
            Part::Range(range) if range.start >= range.end.min(size) => {
                return Err(StoreError::other("InvalidRange"));
            }
            Part::Range(range) => range.start..range.end.min(size),
            Part::Suffix(length) => size.saturating_sub(length)..size,
        };
        if self.faults.shifts_ranges {
            range = 0..range.end - range.start;
        }
        self.counts.bytes_got += range.end - range.start;
        let mut bytes = object.slice(range.start as usize..range.end as usize);
        if !bytes.is_empty() && self.random.random_bool(self.faults.bit_flip_chance) {
            let mut flipped = bytes.to_vec();
            let bit = self.random.random_range(0..flipped.len() * 8);
            flipped[bit / 8] ^= 1 << (bit % 8);
            bytes = flipped.into();
        }
        Ok(Fetched {
            bytes,
            object_size: size,
        })
    }

    /// The objects below `prefix` whose keys follow `after`.
    fn below(&self, prefix: &str, after: &str) -> impl Iterator<Item = (&String, &Bytes)> {
        self.objects
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .filter(move |(key, _)| below(prefix, key).is_some())
    }
}

fn deny_if(denies: bool) -> Result<(), StoreError> {
    match denies {
        true => Err(StoreError::new(ErrorKind::Denied, "AccessDenied")),
        false => Ok(()),
    }
}

fn connection_lost() -> StoreError {
    StoreError::new(ErrorKind::Unavailable, "the connection was lost")
}

async fn wait(duration: Duration) {
    if !duration.is_zero() {
        sleep(duration).await;
    }
}

impl fmt::Debug for SimulatedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulatedStore").finish_non_exhaustive()
    }
}
