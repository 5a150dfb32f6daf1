//! What all threads of a node share: the object store's client, the limits, and what `/health`
//! reports.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize};
use corelog_metadata::MetadataImage;
use corelog_objects::{ErrorKind, ObjectStore, StoreConfig};
use corelog_remote::{LogPrefix, OBJECT_BYTES, PIECE_BYTES, SNAPSHOT_INTERVAL, TopicFile};
use corelog_runtime::{Instant, RateLimiter, now, sleep_until};

use crate::failure::{Backoff, Failure};
use crate::lease::LeaseAccess;
use crate::pace::UploadCredit;
use crate::probing::Probing;
use crate::slots::{SLOTS_MIN, UploadSlots};

/// The least time between two logged troubles: an outage hits every partition.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How often a wait for a rate limit checks whether the limit has changed.
const RATE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Within these bounds the lease is renewed as often as retention is checked.
const LEASE_INTERVAL_MIN: Duration = Duration::from_millis(500);
const LEASE_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// One of the store's threads moves about 1 GB/s.
const SHARDS_PER_THREAD: usize = 8;

/// A node's object store. Its client and threads begin with the first call.
pub struct RemoteStore {
    pub(crate) config: Arc<BrokerConfig>,
    pub(crate) limits: Limits,
    threads: usize,
    shard_cpus: Vec<usize>,
    objects: OnceLock<ObjectStore>,
    pub(crate) upload_slots: UploadSlots,
    upload_credit: Mutex<UploadCredit>,
    pub(crate) copy_rate: Rate,
    pub(crate) fetch_rate: Rate,
    troubles: Mutex<Troubles>,
    /// Whether a copy of this node would reach the same objects.
    pub(crate) may_be_shared: bool,
    pub(crate) lease: Mutex<LeaseAccess>,
    pub(crate) probing: Mutex<Probing>,
}

/// The sizes and times that have no setting. A simulation lowers them.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    pub object_bytes: usize,
    pub piece_bytes: usize,
    /// The largest download of a reader that reads on.
    pub range_bytes: usize,
    /// How often leaders look for records to upload, and a shard proposes their ends.
    pub interval: Duration,
    /// The time between two sweeps of a partition, or of a dropped log.
    pub sweep_interval: Duration,
    /// The longest that changed topics or groups' offsets wait to be written to the store.
    pub snapshot_interval: Duration,
    /// A partition with no more objects merges none.
    pub merge_above: usize,
    /// The memory for all lists of objects.
    pub list_bytes: usize,
    /// The time between two renewals of the store's lease.
    pub lease_interval: Duration,
}

impl Limits {
    pub fn new(config: &BrokerConfig) -> Self {
        let upload_bytes = config.remote_log_memory_bytes.as_usize() / 2;
        Self {
            object_bytes: OBJECT_BYTES.min(upload_bytes / SLOTS_MIN),
            piece_bytes: PIECE_BYTES,
            range_bytes: 4 * PIECE_BYTES,
            interval: Duration::from_secs(1).min(config.log_retention_check_interval),
            sweep_interval: Duration::from_secs(24 * 60 * 60),
            snapshot_interval: SNAPSHOT_INTERVAL,
            merge_above: 32,
            list_bytes: config.remote_log_memory_bytes.as_usize() / 4,
            lease_interval: (config.log_retention_check_interval)
                .clamp(LEASE_INTERVAL_MIN, LEASE_INTERVAL_MAX),
        }
    }
}

impl RemoteStore {
    /// The store that `config` names. Its threads avoid `shard_cpus`, to which shards are pinned.
    pub fn new(config: Arc<BrokerConfig>, shards: u16, shard_cpus: Vec<usize>) -> Self {
        let limits = Limits::new(&config);
        let threads = usize::from(shards).div_ceil(SHARDS_PER_THREAD).max(1);
        Self {
            limits,
            threads,
            upload_slots: UploadSlots::new(config.remote_log_memory_bytes.as_usize() / 2, threads),
            upload_credit: Mutex::new(UploadCredit::new(limits.interval)),
            may_be_shared: config.may_share_remote_store(),
            config,
            shard_cpus,
            objects: OnceLock::new(),
            copy_rate: Rate::default(),
            fetch_rate: Rate::default(),
            troubles: Mutex::default(),
            lease: Mutex::default(),
            probing: Mutex::default(),
        }
    }

    /// For a simulation: uses `objects`, whatever `config` names.
    pub fn with_objects(config: Arc<BrokerConfig>, objects: ObjectStore, limits: Limits) -> Self {
        Self {
            objects: objects.into(),
            upload_slots: UploadSlots::new(SLOTS_MIN * limits.object_bytes, 1),
            may_be_shared: true,
            limits,
            ..Self::new(config, 1, Vec::new())
        }
    }

    /// Checks the store's URL and options, without I/O.
    pub fn check(config: &BrokerConfig) -> Result<(), String> {
        let url = config.remote_log_storage_url.as_ref();
        url.map_or(Ok(()), |url| store_config(config, url).map(drop))
    }

    /// The memory that uploads and merges have reserved.
    pub fn upload_bytes(&self) -> usize {
        self.upload_slots.taken_bytes()
    }

    /// The memory for the downloads of each of `shards`.
    pub(crate) fn download_bytes(&self, shards: u16) -> usize {
        self.config.remote_log_memory_bytes.as_usize() / 2 / usize::from(shards)
    }

    /// What is failing now, for `/health`, and for how long.
    pub fn trouble(&self) -> Option<(String, Duration)> {
        let of_lease = lock(&self.lease).trouble.clone();
        let troubles = lock(&self.troubles);
        if let Some(it) = of_lease.filter(|it| it.is_lost || troubles.by_id.is_empty()) {
            return Some((
                format!("tiered storage: {}", it.message),
                it.began.elapsed(),
            ));
        }
        let (_, (began, first)) = troubles.by_id.first_key_value()?;
        let message = match troubles.by_id.len() - 1 {
            0 => format!("tiered storage: {first}"),
            more => format!("tiered storage: {first} (and {more} more failures)"),
        };
        Some((message, began.elapsed()))
    }

    /// The handle for reads. Changes need [`RemoteStore::writable`].
    pub(crate) fn objects(&self, image: &MetadataImage) -> Result<&ObjectStore, Failure> {
        if let Some(objects) = self.objects.get() {
            return Ok(objects);
        }
        let url = image.remote_store_url(&self.config);
        let config = store_config(&self.config, &url.ok_or(Failure::NoStore)?);
        let mut config = config.map_err(Failure::Settings)?;
        config.creates_folder = self.config.remote_log_storage_url.is_none();
        config.threads = self.threads;
        config.shard_cpus.clone_from(&self.shard_cpus);
        Ok(self.objects.get_or_init(|| ObjectStore::new(config)))
    }

    /// Proves that this node has the store to which the controller has written.
    pub(crate) async fn check_topic_file(
        &self,
        image: &MetadataImage,
        log: &LogPrefix,
    ) -> Result<(), Failure> {
        let key = log.topic_file();
        let bytes = self.objects(image)?.get(&key, TopicFile::BYTES_MAX).await;
        let bytes = bytes.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Failure::NoTopicFile(error),
            _ => Failure::Store(error),
        })?;
        TopicFile::parse(&bytes, log)?;
        Ok(())
    }

    /// The settings with the changes that `image` has.
    pub(crate) fn settings(&self, image: &MetadataImage) -> BrokerConfig {
        BrokerConfig::clone(&self.config).with_changed(|name| image.changed(name))
    }

    pub(crate) fn upload_credit(&self) -> MutexGuard<'_, UploadCredit> {
        lock(&self.upload_credit)
    }
}

fn store_config(config: &BrokerConfig, url: &str) -> Result<StoreConfig, String> {
    let options = config.remote_store_options()?;
    let options = options.iter().map(|(name, value)| (name, value.as_str()));
    let checked = url.parse().and_then(|url| StoreConfig::new(url, options));
    checked.map_err(|error| format!("`remote.log.storage.url` or its options: {error}"))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A rate limit whose setting may change.
#[derive(Default)]
pub(crate) struct Rate {
    limit: Mutex<Option<(ByteSize, RateLimiter)>>,
    held_until: Mutex<Option<Instant>>,
}

impl Rate {
    /// The end of the last wait for the limit. It lies ahead while somebody waits.
    pub(crate) fn held_until(&self) -> Option<Instant> {
        *lock(&self.held_until)
    }

    /// Waits until `bytes` are within the `limit` per second, or that has changed.
    pub(crate) async fn spend(&self, bytes: u64, limit: impl Fn() -> Option<ByteSize>) {
        let Some(rate) = limit() else { return };
        let allowed_at = {
            let mut current = lock(&self.limit);
            current.take_if(|(known, _)| *known != rate);
            let (_, limiter) = current.get_or_insert_with(|| (rate, RateLimiter::default()));
            let cost = RateLimiter::cost(bytes, rate.get().max(1) as f64);
            limiter.reserve(cost, Duration::ZERO, now()) + cost
        };
        while now() < allowed_at && limit() == Some(rate) {
            let until = allowed_at.min(now() + RATE_CHECK_INTERVAL);
            let latest = self.held_until().max(Some(until));
            *lock(&self.held_until) = latest;
            sleep_until(until).await;
        }
    }
}

#[derive(Default)]
struct Troubles {
    /// When each began, and its last message. The oldest is first.
    by_id: BTreeMap<u64, (Instant, String)>,
    last_id: u64,
    logged_at: Option<Instant>,
}

/// The failures in a row of one task. `/health` shows the last, until a success or a drop.
pub(crate) struct Trouble<'a> {
    store: &'a RemoteStore,
    id: Option<u64>,
    backoff: Backoff,
}

impl<'a> Trouble<'a> {
    pub(crate) fn new(store: &'a RemoteStore) -> Self {
        Self {
            store,
            id: None,
            backoff: Backoff::default(),
        }
    }

    /// Reports a failure, and returns the pause before the next attempt.
    pub(crate) fn report(&mut self, message: String) -> Duration {
        let mut troubles = lock(&self.store.troubles);
        if (troubles.logged_at).is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            troubles.logged_at = Some(now());
            tracing::warn!("tiered storage: {message}");
        }
        troubles.last_id += 1;
        let id = *self.id.get_or_insert(troubles.last_id);
        let began = troubles.by_id.get(&id).map_or_else(now, |(at, _)| *at);
        troubles.by_id.insert(id, (began, message));
        self.backoff.after_failure()
    }

    pub(crate) fn clear(&mut self) {
        if let Some(id) = self.id.take() {
            lock(&self.store.troubles).by_id.remove(&id);
            self.backoff = Backoff::default();
        }
    }
}

impl Drop for Trouble<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}
