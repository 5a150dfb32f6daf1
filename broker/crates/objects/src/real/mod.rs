//! A real object store: hands each call to the [`Client`] on one of the store's threads.

mod answers;
mod checksum;
mod client;
mod connect;
mod failure;
mod folder;
mod key_files;
mod reloading;
mod thread;
mod transport;
mod upload;
mod walk;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::{Deletions, Part, Validator};
use crate::{Entry, Fetched, StoreConfig, StoreError};
use client::Client;
pub(crate) use client::EntryStream;
#[cfg(test)]
pub(crate) use reloading::READ_INTERVAL;
use reloading::ReloadingClient;
use thread::StoreThreads;

pub(crate) struct RealStore {
    config: Arc<StoreConfig>,
    client: Arc<ReloadingClient>,
    threads: StoreThreads,
}

impl RealStore {
    pub(crate) fn new(config: StoreConfig) -> Self {
        Self {
            threads: StoreThreads::new(&config),
            config: Arc::new(config),
            client: Arc::default(),
        }
    }

    pub(crate) fn is_folder(&self) -> bool {
        self.config.url.folder().is_some()
    }

    pub(crate) async fn put(&self, key: &str, chunks: Vec<Bytes>) -> Result<(), StoreError> {
        let key = key.to_owned();
        self.call(|client| async move { client.put(&key, chunks).await })
            .await
    }

    pub(crate) async fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<Validator>,
    ) -> Result<(), StoreError> {
        let key = key.to_owned();
        self.call(|client| async move { client.put_if(&key, bytes, expected).await })
            .await
    }

    pub(crate) async fn get_versioned(
        &self,
        key: &str,
        limit: u64,
    ) -> Result<(Bytes, Validator), StoreError> {
        let key = key.to_owned();
        self.call(move |client| async move { client.get_versioned(&key, limit).await })
            .await
    }

    pub(crate) async fn get(&self, key: &str, part: Part) -> Result<Fetched, StoreError> {
        let key = key.to_owned();
        self.call(|client| async move { client.get(&key, part).await })
            .await
    }

    /// The next page of `stream`, or else the first of `prefix`.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        stream: Option<EntryStream>,
    ) -> Result<(Vec<Entry>, EntryStream), StoreError> {
        let prefix = prefix.to_owned();
        self.call(|client| async move { client.list(&prefix, stream).await })
            .await
    }

    pub(crate) async fn list_prefixes(
        &self,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<String>, StoreError> {
        let prefix = prefix.to_owned();
        self.call(move |client| async move { client.list_prefixes(&prefix, limit).await })
            .await
    }

    pub(crate) async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.call(|client| async move { client.copy(&from, &to).await })
            .await
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<Deletions, StoreError> {
        let keys = keys.to_vec();
        self.call(|client| async move { client.delete(&keys).await })
            .await
    }

    pub(crate) async fn clean(&self, prefix: &str) -> Result<(), StoreError> {
        let Some(directory) = self.config.url.folder().map(|root| root.join(prefix)) else {
            return Ok(());
        };
        self.call(|_| folder::blocking(move || folder::clean(&directory)))
            .await
    }

    async fn call<T, F>(
        &self,
        work: impl FnOnce(Arc<Client>) -> F + Send + 'static,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let (config, client) = (Arc::clone(&self.config), Arc::clone(&self.client));
        let call = async move {
            let client = client.get(config).await?;
            client.check_folder().await?;
            work(client).await
        };
        self.threads.run(call).await
    }
}

impl fmt::Debug for RealStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.config.fmt(f)
    }
}
