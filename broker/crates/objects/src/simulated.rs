//! A store in memory, for the deterministic simulation.
//!
//! The fault model: a call is slow, is refused, or takes effect and loses its answer; a put takes
//! effect long after it failed; a download has a flipped bit; a delete fails for some of its keys.
//! An object never appears in part, and a listing shows every put that has taken effect.
//!
//! The store belongs to no machine and reads no clock, so it outlives crashes, disks and simulators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, mem};

use bytes::Bytes;
use corelog_runtime::sleep;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::store::{Deletions, PAGE_KEYS, Part, below};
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
}

struct State {
    objects: BTreeMap<String, Bytes>,
    late_puts: Vec<(String, Bytes)>,
    faults: StoreFaults,
    counts: CallCounts,
    random: StdRng,
}

impl SimulatedStore {
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            objects: BTreeMap::new(),
            late_puts: Vec::new(),
            faults: StoreFaults::default(),
            counts: CallCounts::default(),
            random: StdRng::seed_from_u64(seed),
        })))
    }

    pub fn change_faults(&self, change: impl FnOnce(&mut StoreFaults)) {
        change(&mut self.state().faults);
    }

    /// Ends all faults, and carries out the puts that are late.
    pub fn heal(&self) {
        let state = &mut *self.state();
        state.faults = StoreFaults::default();
        state.objects.extend(state.late_puts.drain(..));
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
        self.state().counts.puts += 1;
        self.call(|state| state.store(key, chunks.concat().into()))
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
            let names: BTreeSet<_> = state
                .below(prefix, prefix)
                .filter_map(|(key, _)| Some(below(prefix, key)?.split_once('/')?.0))
                .collect();
            if names.len() > limit {
                return Err(StoreError::too_many(limit));
            }
            Ok(names.into_iter().map(str::to_owned).collect())
        })
        .await
    }

    pub(crate) async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        self.state().counts.copies += 1;
        self.call(|state| state.store(to, state.object(from)?))
            .await
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<Deletions, StoreError> {
        self.state().counts.deletes += 1;
        self.call(|state| {
            let delete = |key| {
                state.throttle()?;
                state.objects.remove::<String>(key);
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
        for (key, bytes) in mem::take(&mut self.late_puts) {
            if self.random.random_bool(LATE_PUT_ARRIVES) {
                self.objects.insert(key, bytes);
            } else {
                self.late_puts.push((key, bytes));
            }
        }
        if self.faults.denies {
            return Err(StoreError::new(ErrorKind::Denied, "AccessDenied"));
        }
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

    fn store(&mut self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        if self.random.random_bool(self.faults.late_put_chance) {
            self.late_puts.push((key.to_owned(), bytes));
            return Err(connection_lost());
        }
        self.objects.insert(key.to_owned(), bytes);
        Ok(())
    }

    fn object(&self, key: &str) -> Result<Bytes, StoreError> {
        let missing = || StoreError::new(ErrorKind::NotFound, "NoSuchKey");
        self.objects.get(key).cloned().ok_or_else(missing)
    }

    fn download(&mut self, key: &str, part: Part) -> Result<Fetched, StoreError> {
        let object = self.object(key)?;
        let size = object.len() as u64;
        let range = match part {
            Part::Whole { limit } if size > limit => {
                return Err(StoreError::too_large(size, limit));
            }
            Part::Whole { .. } => 0..size,
            Part::Range(range) if range.start >= range.end.min(size) => {
                return Err(StoreError::other("InvalidRange"));
            }
            Part::Range(range) => range.start..range.end.min(size),
            Part::Suffix(length) => size.saturating_sub(length)..size,
        };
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
