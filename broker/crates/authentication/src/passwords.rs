//! Checks PLAIN passwords against SCRAM credentials, on a thread of its own: each takes
//! milliseconds of CPU.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_protocol::sasl::{ScramCredential, ScramMechanism};
use corelog_runtime::{Instant, now, remote};

use crate::{LoginError, random_bytes};

/// A few seconds of work.
const MAX_WAITING: usize = 512;
const MAX_CACHED: usize = 16_384;
const CACHE_TIME: Duration = Duration::from_secs(5 * 60);

/// The thread ends when this is dropped.
pub(crate) struct PasswordChecker {
    queue: SyncSender<Check>,
    /// Shards read it too, so that a flood of wrong passwords does not delay known clients.
    cache: Arc<Cache>,
    digest_key: [u8; 32],
}

struct Check {
    mechanism: ScramMechanism,
    credential: ScramCredential,
    password: String,
    digest: Vec<u8>,
    reply: remote::ReplySender<bool>,
}

impl PasswordChecker {
    pub(crate) fn start() -> io::Result<Self> {
        let (checker, checks) = Self::new(MAX_WAITING);
        let cache = Arc::clone(&checker.cache);
        std::thread::Builder::new()
            .name("passwords".to_owned())
            .spawn(move || checks.into_iter().for_each(|check| check.run(&cache)))?;
        Ok(checker)
    }

    fn new(max_waiting: usize) -> (Self, Receiver<Check>) {
        let (queue, checks) = sync_channel(max_waiting);
        let checker = Self {
            queue,
            cache: Arc::default(),
            digest_key: random_bytes(),
        };
        (checker, checks)
    }

    pub(crate) async fn matches(
        &self,
        mechanism: ScramMechanism,
        credential: &ScramCredential,
        password: &str,
    ) -> Result<bool, LoginError> {
        // The digest covers the credential, so a changed password finds no entry.
        let key = mechanism.hmac(&self.digest_key, &credential.stored_key);
        let digest = mechanism.hmac(&key, password.as_bytes());
        if self.cache.contains(&digest, now()) {
            return Ok(true);
        }
        let (reply, result) = remote::channel();
        let check = Check {
            mechanism,
            credential: credential.clone(),
            password: password.to_owned(),
            digest,
            reply,
        };
        self.queue.try_send(check).map_err(|_| LoginError::Busy)?;
        result.await.map_err(|_| LoginError::Busy)
    }
}

impl Check {
    fn run(self, cache: &Cache) {
        if self.reply.is_closed() {
            return;
        }
        // The same password may have been ahead in the queue.
        let mut matches = cache.contains(&self.digest, now());
        if !matches
            && self
                .credential
                .matches_password(self.mechanism, self.password.as_bytes())
        {
            cache.insert(self.digest, now());
            matches = true;
        }
        let _ = self.reply.send(matches);
    }
}

/// Keyed digests of correct passwords.
#[derive(Default)]
struct Cache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    expiries: HashMap<Vec<u8>, Instant>,
    /// Oldest first.
    order: VecDeque<Vec<u8>>,
}

impl Cache {
    fn contains(&self, digest: &[u8], now: Instant) -> bool {
        self.lock()
            .expiries
            .get(digest)
            .is_some_and(|expiry| now < *expiry)
    }

    fn insert(&self, digest: Vec<u8>, now: Instant) {
        let Entries { expiries, order } = &mut *self.lock();
        while let Some(oldest) = order.front()
            && (order.len() >= MAX_CACHED || expiries[oldest] <= now)
        {
            expiries.remove(oldest);
            order.pop_front();
        }
        if expiries.insert(digest.clone(), now + CACHE_TIME).is_none() {
            order.push_back(digest);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[tokio::test]
    async fn only_a_cached_password_passes_a_full_queue() {
        let mechanism = ScramMechanism::Sha256;
        let [old, new] =
            [b"old", b"new"].map(|it| ScramCredential::from_password(mechanism, it, b"salt", 1));
        let (checker, checks) = PasswordChecker::new(1);
        let work = async || checks.try_recv().unwrap().run(&checker.cache);
        let (first, ()) = tokio::join!(checker.matches(mechanism, &old, "old"), work());
        assert_eq!(first, Ok(true));
        let (queued, cached, changed, ()) = tokio::join!(
            checker.matches(mechanism, &old, "wrong"),
            checker.matches(mechanism, &old, "old"),
            checker.matches(mechanism, &new, "old"),
            work(),
        );
        assert_eq!(
            [queued, cached, changed],
            [Ok(false), Ok(true), Err(LoginError::Busy)]
        );
    }

    #[test]
    fn the_cache_is_bounded_in_time_and_size() {
        let (cache, now) = (Cache::default(), now());
        cache.insert(vec![1], now);
        assert!(cache.contains(&[1], now));
        assert!(!cache.contains(&[1], now + CACHE_TIME));
        cache.insert(vec![2], now + CACHE_TIME);
        assert_eq!(cache.lock().expiries.len(), 1);
        for digest in 0..MAX_CACHED {
            cache.insert(digest.to_le_bytes().into(), now + CACHE_TIME);
        }
        assert!(!cache.contains(&[2], now + CACHE_TIME));
    }
}
