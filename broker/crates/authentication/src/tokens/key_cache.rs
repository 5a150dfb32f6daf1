//! The latest key set, and the thread that refreshes it: periodically, and when a token names an
//! unknown key. A failed fetch keeps the previous keys.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{now, remote};
use jsonwebtoken::Header;
use tokio::sync::{mpsc, watch};

use super::key_set::KeySet;
use super::key_source::{KeySource, read_key_file};
use crate::LoginError;

/// The logins that may wait for a fetch. More are told to retry.
const MAX_WAITING: usize = 1024;

/// Asks for a fetch. The reply tells whether one was made and succeeded.
type FetchRequest = remote::ReplySender<bool>;

/// The thread ends when this is dropped.
pub(super) struct KeyCache {
    keys: watch::Receiver<Arc<KeySet>>,
    requests: mpsc::Sender<FetchRequest>,
}

impl KeyCache {
    /// Fails for an unusable file, but not for an unreachable server: its outage must not keep a
    /// broker down.
    pub(super) fn start(
        source: KeySource,
        refresh: Duration,
        min_interval: Duration,
    ) -> io::Result<Self> {
        if let KeySource::File(path) = &source {
            read_key_file(path)?;
        }
        let (publisher, keys) = watch::channel(Arc::default());
        let (requests, receiver) = mpsc::channel(MAX_WAITING);
        let fetcher = Fetcher {
            source,
            publisher,
            refresh,
            min_interval,
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        std::thread::Builder::new()
            .name("token-keys".to_owned())
            .spawn(move || runtime.block_on(fetcher.run(receiver)))?;
        Ok(Self { keys, requests })
    }

    /// The current keys, after a request to refresh them if none fits `header`.
    pub(super) async fn for_token(&self, header: &Header) -> Result<Arc<KeySet>, LoginError> {
        let keys = self.current();
        if keys.candidates(header).next().is_some() {
            return Ok(keys);
        }
        let (request, is_fresh) = remote::channel();
        let is_fresh = self.requests.try_send(request).is_ok() && is_fresh.await.unwrap_or(false);
        let keys = self.current();
        // Only fresh keys justify a final rejection: the issuer may just have rotated its own.
        if is_fresh || keys.candidates(header).next().is_some() {
            return Ok(keys);
        }
        Err(LoginError::KeysUnavailable)
    }

    fn current(&self) -> Arc<KeySet> {
        Arc::clone(&self.keys.borrow())
    }
}

struct Fetcher {
    source: KeySource,
    publisher: watch::Sender<Arc<KeySet>>,
    refresh: Duration,
    min_interval: Duration,
}

impl Fetcher {
    async fn run(self, mut requests: mpsc::Receiver<FetchRequest>) {
        let mut has_succeeded = self.fetch().await;
        let mut fetched_at = now();
        loop {
            let interval = if has_succeeded {
                self.refresh
            } else {
                self.min_interval
            };
            let wait = interval.saturating_sub(fetched_at.elapsed());
            let request = match tokio::time::timeout(wait, requests.recv()).await {
                Ok(None) => return,
                Ok(request) => request,
                Err(_) => None,
            };
            let is_due = request.is_none() || fetched_at.elapsed() >= self.min_interval;
            if is_due {
                has_succeeded = self.fetch().await;
                fetched_at = now();
            }
            if let Some(request) = request {
                let _ = request.send(is_due && has_succeeded);
            }
        }
    }

    async fn fetch(&self) -> bool {
        match self.source.fetch().await {
            Ok(keys) => {
                self.publisher.send_replace(Arc::new(keys));
                true
            }
            Err(error) => {
                tracing::warn!(%error, "cannot fetch the keys that sign tokens, so only those fetched before are accepted: check sasl.oauthbearer.jwks.endpoint.url, and SSL_CERT_FILE for a private certificate authority");
                false
            }
        }
    }
}
