//! Implements the object store's operations with the `object_store` crate. Runs on the store's
//! thread.

use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    GetOptions, GetRange, GetResult, GetResultPayload, ObjectStoreExt, UpdateVersion,
};

use super::checksum::Signer;
use super::failure::Secrets;
use super::transport::Download;
use super::upload::UnsignedPayloads;
use super::{folder, walk};
use crate::store::{Deletions, PAGE_KEYS, Part, Validator, below};
use crate::{Entry, ErrorKind, Fetched, StoreError};

/// The rest of a listing. It asks the store for a page only when it is polled.
pub(crate) type EntryStream = BoxStream<'static, Result<Entry, StoreError>>;

pub(super) struct Client {
    pub(super) store: Arc<dyn object_store::ObjectStore>,
    pub(super) medium: Medium,
    /// The prefix in the bucket that keys are relative to.
    pub(super) root: String,
    pub(super) gets_suffixes: bool,
    /// `None` if uploads carry no `Content-MD5`.
    pub(super) signer: Option<Signer>,
    pub(super) unsigned: Option<UnsignedPayloads>,
    /// MinIO ignores `If-Match` for an object that does not exist.
    pub(super) reads_before_updates: bool,
    pub(super) secrets: Secrets,
}

pub(super) enum Medium {
    Cloud(Arc<dyn PaginatedListStore>),
    Folder(PathBuf),
}

impl Client {
    /// The library takes a folder that has gone for an empty one, and would create it again.
    pub(super) async fn check_folder(&self) -> Result<(), StoreError> {
        let Medium::Folder(root) = &self.medium else {
            return Ok(());
        };
        let root = root.clone();
        folder::blocking(move || folder::prepare(&root, false)).await
    }

    pub(super) async fn get_versioned(
        &self,
        key: &str,
        limit: u64,
    ) -> Result<(Bytes, Validator), StoreError> {
        let answer = self.open(&self.path(key)?, None).await?;
        let (e_tag, version) = (answer.meta.e_tag.clone(), answer.meta.version.clone());
        let bytes = self.download(answer, limit).await?;
        let validator = match self.medium {
            Medium::Cloud(_) => Validator::Cloud(UpdateVersion { e_tag, version }),
            Medium::Folder(_) => Validator::Contents(bytes.clone()),
        };
        Ok((bytes, validator))
    }

    pub(super) async fn get(&self, key: &str, part: Part) -> Result<Fetched, StoreError> {
        let path = self.path(key)?;
        let (range, limit) = match part {
            Part::Whole { limit } => (None, limit),
            Part::Range(range) => {
                let length = range.end.saturating_sub(range.start);
                (Some(GetRange::Bounded(range)), length)
            }
            Part::Suffix(length) if self.gets_suffixes => (Some(GetRange::Suffix(length)), length),
            Part::Suffix(length) => {
                let size = self.explained(self.store.head(&path).await)?.size;
                (Some((size.saturating_sub(length)..size).into()), length)
            }
        };
        let answer = self.open(&path, range).await?;
        let object_size = answer.meta.size;
        let bytes = self.download(answer, limit).await?;
        Ok(Fetched { bytes, object_size })
    }

    pub(super) async fn open(
        &self,
        path: &Path,
        range: Option<GetRange>,
    ) -> Result<GetResult, StoreError> {
        let mut options = GetOptions::new().with_range(range);
        options.extensions.insert(Download);
        match self.store.get_opts(path, options).await {
            Ok(answer) => Ok(answer),
            Err(error) => Err(self.explain_for(path, &error).await),
        }
    }

    /// Older versions of Ceph deny access to a key that does not exist. A listing tells that from a
    /// lacking right.
    async fn explain_for(&self, path: &Path, error: &object_store::Error) -> StoreError {
        let error = self.secrets.explain(error);
        let (ErrorKind::Denied, Medium::Cloud(pages)) = (error.kind(), &self.medium) else {
            return error;
        };
        let options = PaginatedListOptions::default();
        let page = pages.list_paginated(Some(path.as_ref()), options).await;
        let is_absent = page.is_ok_and(|page| {
            page.page_token.is_none_or(|token| token.is_empty())
                && page.result.objects.iter().all(|it| it.location != *path)
        });
        match is_absent {
            true => StoreError::new(ErrorKind::NotFound, "the store lists no such object"),
            false => error,
        }
    }

    /// The library would allocate whatever length the store claims.
    async fn download(&self, answer: GetResult, limit: u64) -> Result<Bytes, StoreError> {
        let length = answer.range.end.saturating_sub(answer.range.start);
        if length > limit {
            return Err(StoreError::too_large(length, limit));
        }
        let GetResultPayload::Stream(mut chunks) = answer.payload else {
            return self.explained(answer.bytes().await);
        };
        let mut bytes = Vec::with_capacity(length as usize);
        while let Some(chunk) = self.explained(chunks.try_next().await)? {
            let received = (bytes.len() + chunk.len()) as u64;
            if received > length {
                return Err(StoreError::too_large(received, length));
            }
            bytes.extend_from_slice(&chunk);
        }
        if (bytes.len() as u64) < length {
            let message = format!(
                "the object store's response ended after {} of {length} bytes",
                bytes.len()
            );
            return Err(StoreError::new(ErrorKind::Unavailable, message));
        }
        Ok(bytes.into())
    }

    pub(super) async fn list(
        &self,
        prefix: &str,
        stream: Option<EntryStream>,
    ) -> Result<(Vec<Entry>, EntryStream), StoreError> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => self.entries(prefix)?,
        };
        let page: Result<_, _> = stream.by_ref().take(PAGE_KEYS).try_collect().await;
        Ok((page?, stream))
    }

    fn entries(&self, prefix: &str) -> Result<EntryStream, StoreError> {
        if let Medium::Folder(root) = &self.medium {
            return Ok(walk::entries(root.clone(), prefix));
        }
        let (objects, secrets) = (
            self.store.list(Some(&self.path(prefix)?)),
            self.secrets.clone(),
        );
        let objects = objects.map_err(move |error| secrets.explain(&error));
        let (root, prefix) = (self.root.clone(), prefix.to_owned());
        let entries = objects.try_filter_map(move |object| {
            // A console's "folder" is an object that has the name of the prefix itself.
            let key = below(&root, object.location.as_ref());
            let key = key.filter(|key| below(&prefix, key).is_some());
            let size = object.size;
            ready(Ok(key.map(|key| Entry {
                key: key.to_owned(),
                size,
            })))
        });
        Ok(entries.boxed())
    }

    pub(super) async fn list_prefixes(
        &self,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<String>, StoreError> {
        let pages = match &self.medium {
            Medium::Cloud(pages) => pages,
            Medium::Folder(root) => {
                let directory = root.join(prefix);
                return folder::blocking(move || folder::directories(&directory, limit)).await;
            }
        };
        let path = self.path(prefix)?;
        let start = (!path.as_ref().is_empty()).then(|| format!("{path}/"));
        let (mut names, mut page_token) = (Vec::new(), None);
        loop {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.explained(pages.list_paginated(start.as_deref(), options).await)?;
            let found = page.result.common_prefixes.iter();
            names.extend(found.filter_map(Path::filename).map(str::to_owned));
            if names.len() > limit {
                return Err(StoreError::too_many(limit));
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(names);
            }
        }
    }

    pub(super) async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let source = self.path(from)?;
        if let Medium::Cloud(_) = self.medium {
            return match self.store.copy(&source, &self.path(to)?).await {
                Ok(()) => Ok(()),
                Err(error) => Err(self.explain_for(&source, &error).await),
            };
        }
        // The library would make a hard link: some mounts have none, and damage would reach both.
        let file = self.explained(self.store.get(&source).await)?;
        self.put(to, vec![self.explained(file.bytes().await)?])
            .await
    }

    pub(super) async fn delete(&self, keys: &[String]) -> Result<Deletions, StoreError> {
        let paths: Result<Vec<_>, _> = keys.iter().map(|key| self.path(key)).collect();
        let paths = stream::iter(paths?).map(Ok).boxed();
        let results: Vec<_> = self.store.delete_stream(paths).collect().await;
        // The results are in the order of the keys, but a request that fails gives one for many.
        if results.len() != keys.len() {
            let error = results.iter().find_map(|result| result.as_ref().err());
            let unanswered = || StoreError::other("the store did not answer for every key");
            return Err(error.map_or_else(unanswered, |error| self.secrets.explain(error)));
        }
        let (mut outcomes, mut has_failed) = (Vec::new(), false);
        for (key, result) in keys.iter().zip(results) {
            let error = match result {
                Ok(_) => None,
                // A store that refuses all deletes must not get a listing for each key.
                Err(error) if has_failed => Some(self.secrets.explain(&error)),
                Err(error) => Some(self.explain_for(&self.path(key)?, &error).await),
            };
            let error = error.filter(|it| it.kind() != ErrorKind::NotFound);
            has_failed |= error.is_some();
            outcomes.push(error.map_or(Ok(()), Err));
        }
        Ok(outcomes)
    }

    pub(super) fn path(&self, key: &str) -> Result<Path, StoreError> {
        // `parse` drops a slash at either end, where the root or the key is empty.
        let path = Path::parse(format!("{}/{key}", self.root));
        path.map_err(|error| StoreError::other(error.to_string()))
    }

    fn explained<T>(&self, result: object_store::Result<T>) -> Result<T, StoreError> {
        result.map_err(|error| self.secrets.explain(&error))
    }
}
