//! The operations that every kind of object store offers.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use corelog_collections::DynSort;
use futures_util::future::LocalBoxFuture;

use crate::real::RealStore;
use crate::{DeleteError, Entry, ErrorKind, Listing, SimulatedStore, StoreConfig, StoreError};

/// The most keys in a page of a listing or in one request to delete, as in S3.
pub(crate) const PAGE_KEYS: usize = 1000;

/// A handle to a store, for any thread. Clones share its threads, which end with the last.
///
/// A *key* is names joined by `/`. A *prefix* is a key that stands for everything below it, or is
/// empty for the whole store: `a/b` covers `a/b/c`, but not `a/bc`.
///
/// A call retries a few times within a few seconds; longer retries are the caller's. Dropping its
/// future cancels it, though a change may still take effect.
#[derive(Debug, Clone)]
pub struct ObjectStore(pub(crate) Backend);

#[derive(Debug, Clone)]
pub(crate) enum Backend {
    Real(Arc<RealStore>),
    Simulated(SimulatedStore),
}

/// A part of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fetched {
    pub bytes: Bytes,
    /// The size of the whole object.
    pub object_size: u64,
}

/// The state of an object, as the condition of a write. It may depend on the contents alone, so a
/// writer must never repeat them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version(pub(crate) Validator);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Validator {
    /// The ETag for S3 and Azure, and the generation for GCS.
    Cloud(object_store::UpdateVersion),
    /// For a folder, whose times and inode numbers repeat, and for the simulation.
    Contents(Bytes),
}

/// Which bytes to get.
#[derive(Debug, Clone)]
pub(crate) enum Part {
    Whole { limit: u64 },
    Range(Range<u64>),
    Suffix(u64),
}

/// The outcome for each key of a request to delete.
pub(crate) type Deletions = Vec<Result<(), StoreError>>;

impl ObjectStore {
    /// Does no I/O: the first call starts the thread and loads the credentials.
    pub fn new(config: StoreConfig) -> Self {
        Self(Backend::Real(Arc::new(RealStore::new(config))))
    }

    /// Whether it is a folder. A copy in one passes through memory.
    pub fn is_folder(&self) -> bool {
        matches!(&self.0, Backend::Real(store) if store.is_folder())
    }

    /// Stores `chunks`, joined, as one object, which appears whole and durable or not at all. It
    /// replaces one of the same key.
    pub fn put<'a>(
        &'a self,
        key: &'a str,
        chunks: Vec<Bytes>,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            check_key(key)?;
            let result = match &self.0 {
                Backend::Real(store) => store.put(key, chunks).await,
                Backend::Simulated(store) => store.put(key, chunks).await,
            };
            result.map_err(|error| error.during("put", key))
        })
    }

    /// Puts a small object if its version is `expected`, or with `None` if it does not exist.
    /// Otherwise the error is [`ErrorKind::Conflict`]. Even then the object may hold `bytes`,
    /// because a retry conflicts with its own first try.
    ///
    /// Only a [probe](Self::probe) tells whether a store honours the condition. In a folder it
    /// excludes only other conditional writes. GCS and R2 take one write a second to a key.
    pub fn put_if<'a>(
        &'a self,
        key: &'a str,
        bytes: Bytes,
        expected: Option<&'a Version>,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            check_key(key)?;
            let expected = expected.map(|it| it.0.clone());
            let result = match &self.0 {
                Backend::Real(store) => store.put_if(key, bytes, expected).await,
                Backend::Simulated(store) => store.put_if(key, bytes, expected).await,
            };
            result.map_err(|error| error.during("put", key))
        })
    }

    /// As [`get`](Self::get), with the version of these bytes.
    pub fn get_versioned<'a>(
        &'a self,
        key: &'a str,
        limit: u64,
    ) -> LocalBoxFuture<'a, Result<(Bytes, Version), StoreError>> {
        Box::pin(async move {
            check_key(key)?;
            let result = match &self.0 {
                Backend::Real(store) => store.get_versioned(key, limit).await,
                Backend::Simulated(store) => store.get_versioned(key, limit).await,
            };
            let (bytes, validator) = result.map_err(|error| error.during("get", key))?;
            Ok((bytes, Version(validator)))
        })
    }

    /// A whole object. It is an error if it has more than `limit` bytes.
    pub async fn get(&self, key: &str, limit: u64) -> Result<Bytes, StoreError> {
        Ok(self.get_part(key, Part::Whole { limit }).await?.bytes)
    }

    /// The bytes of `range`, or fewer if the object ends within it. It is an error if that leaves
    /// none.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Fetched, StoreError> {
        self.get_part(key, Part::Range(range)).await
    }

    /// The last `length` bytes, or all of a shorter object. Azure needs two requests for this, so
    /// prefer a range if the size is known.
    pub async fn get_suffix(&self, key: &str, length: u64) -> Result<Fetched, StoreError> {
        self.get_part(key, Part::Suffix(length)).await
    }

    fn get_part<'a>(
        &'a self,
        key: &'a str,
        part: Part,
    ) -> LocalBoxFuture<'a, Result<Fetched, StoreError>> {
        Box::pin(async move {
            check_key(key)?;
            let result = match &self.0 {
                Backend::Real(store) => store.get(key, part).await,
                Backend::Simulated(store) => store.get(key, part).await,
            };
            result.map_err(|error| error.during("get", key))
        })
    }

    /// All objects below `prefix`, at any depth, a page at a time and in no order.
    pub fn list(&self, prefix: &str) -> Listing {
        Listing::new(self, prefix)
    }

    /// All pages of [`list`](Self::list), sorted by key. More than `limit` objects are an error.
    pub fn list_all<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> LocalBoxFuture<'a, Result<Vec<Entry>, StoreError>> {
        Box::pin(async move {
            let (mut listing, mut entries) = (self.list(prefix), Vec::new());
            while let Some(page) = listing.next_page().await? {
                entries.extend(page);
                if entries.len() > limit {
                    return Err(StoreError::too_many(limit).during("list", prefix));
                }
            }
            entries.dyn_sort();
            Ok(entries)
        })
    }

    /// The sorted names directly below `prefix` that are prefixes themselves. More than `limit`
    /// are an error. In a folder, one may be empty until [`clean`](Self::clean) removes it.
    pub fn list_prefixes<'a>(
        &'a self,
        prefix: &'a str,
        limit: usize,
    ) -> LocalBoxFuture<'a, Result<Vec<String>, StoreError>> {
        Box::pin(async move {
            check_prefix(prefix)?;
            let result = match &self.0 {
                Backend::Real(store) => store.list_prefixes(prefix, limit).await,
                Backend::Simulated(store) => store.list_prefixes(prefix, limit).await,
            };
            let mut names = result.map_err(|error| error.during("list", prefix))?;
            names.dyn_sort();
            Ok(names)
        })
    }

    /// Has the store copy an object, which replaces one at `to`.
    pub fn copy<'a>(
        &'a self,
        from: &'a str,
        to: &'a str,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            check_key(from)?;
            check_key(to)?;
            let result = match &self.0 {
                Backend::Real(store) => store.copy(from, to).await,
                Backend::Simulated(store) => store.copy(from, to).await,
            };
            result.map_err(|error| error.during("copy", from))
        })
    }

    /// Deletes objects, a thousand in a request, each request with its own timeout. One that does
    /// not exist counts as deleted. A key that is refused does not keep the others.
    pub fn delete<'a>(&'a self, keys: &'a [String]) -> LocalBoxFuture<'a, Result<(), DeleteError>> {
        Box::pin(async move {
            if let Err(cause) = keys.iter().try_for_each(|key| check_key(key)) {
                let remaining = keys.to_vec();
                return Err(DeleteError { remaining, cause });
            }
            let (mut remaining, mut first_failure) = (Vec::new(), None);
            let mut pages = keys.chunks(PAGE_KEYS);
            while let Some(page) = pages.next() {
                let result = match &self.0 {
                    Backend::Real(store) => store.delete(page).await,
                    Backend::Simulated(store) => store.delete(page).await,
                };
                let outcomes = result.unwrap_or_else(|error| vec![Err(error); page.len()]);
                let mut is_unavailable = false;
                for (key, outcome) in page.iter().zip(outcomes) {
                    let Err(error) = outcome else { continue };
                    is_unavailable |= error.kind() == ErrorKind::Unavailable;
                    first_failure.get_or_insert_with(|| error.during("delete", key));
                    remaining.push(key.clone());
                }
                if is_unavailable {
                    remaining.extend(pages.by_ref().flatten().cloned());
                }
            }
            first_failure.map_or(Ok(()), |cause| Err(DeleteError { remaining, cause }))
        })
    }

    /// Removes what no listing shows below `prefix` of a folder: the temporary files of puts that a
    /// crash ended over an hour ago, and empty directories. Other stores have neither.
    pub fn clean<'a>(&'a self, prefix: &'a str) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            check_key(prefix)?;
            let result = match &self.0 {
                Backend::Real(store) => store.clean(prefix).await,
                Backend::Simulated(_) => Ok(()),
            };
            result.map_err(|error| error.during("clean", prefix))
        })
    }
}

impl From<SimulatedStore> for ObjectStore {
    fn from(store: SimulatedStore) -> Self {
        Self(Backend::Simulated(store))
    }
}

pub(crate) fn is_key(key: &str) -> bool {
    let is_name = |name| !matches!(name, "" | "." | "..");
    key.split('/').all(is_name) && !key.contains(|it: char| it.is_ascii_control())
}

fn check_key(key: &str) -> Result<(), StoreError> {
    let invalid = || StoreError::other(format!("{key:?} is not a valid key"));
    is_key(key).then_some(()).ok_or_else(invalid)
}

pub(crate) fn check_prefix(prefix: &str) -> Result<(), StoreError> {
    if prefix.is_empty() {
        Ok(())
    } else {
        check_key(prefix)
    }
}

/// What follows `prefix` and its slash in `key`.
pub(crate) fn below<'a>(prefix: &str, key: &'a str) -> Option<&'a str> {
    match prefix {
        "" => Some(key),
        _ => key.strip_prefix(prefix)?.strip_prefix('/'),
    }
}
