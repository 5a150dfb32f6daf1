//! Gives a node's threads access to the object store for a put or a delete, after checking that
//! this cluster holds the lease to write there.

use std::time::Duration;

use corelog_metadata::{MetadataImage, STORE_LEASE_LEVEL};
use corelog_objects::{ErrorKind, ObjectStore};
use corelog_remote::LeaseFile;
use corelog_runtime::{Instant, now, sleep};

use super::WATCHED_INTERVALS;
use super::stored::{Content, NO_HOLDER};
use crate::canary::{Canary, is_planted};
use crate::failure::Failure;
use crate::store::lock;
use crate::{RemoteStore, SnapshotWriter};

/// What a node's [`LeaseKeeper`](super::LeaseKeeper) has found.
#[derive(Default)]
pub(crate) struct LeaseAccess {
    pub(super) confirmed_holder: Option<u64>,
    /// What the store has shown last, and when it was asked.
    pub(super) seen: Option<(Content, Instant)>,
    /// The last renewal that held deletions, and since when this node knows that.
    pub(super) hold: Option<(LeaseFile, Instant)>,
    pub(crate) trouble: Option<LeaseTrouble>,
}

#[derive(Clone)]
pub(crate) struct LeaseTrouble {
    pub(crate) began: Instant,
    pub(crate) message: String,
    /// Another cluster has the lease, which explains all other failures.
    pub(crate) is_lost: bool,
}

impl RemoteStore {
    /// Whether the cluster takes a lease once it has a remote log.
    pub fn supports_lease(&self, image: &MetadataImage) -> bool {
        self.may_be_shared && image.feature_level >= STORE_LEASE_LEVEL
    }

    pub fn needs_lease(&self, image: &MetadataImage) -> bool {
        self.supports_lease(image) && SnapshotWriter::is_needed(image)
    }

    /// Whether only its feature level keeps the cluster from needing a lease.
    pub fn is_below_lease_level(&self, image: &MetadataImage) -> bool {
        self.may_be_shared && !self.supports_lease(image) && SnapshotWriter::is_needed(image)
    }

    /// The handle for one put or copy, if the cluster holds the lease and the store has passed this
    /// node's probe. After a start or a failover it waits for the controller.
    pub(crate) async fn writable(&self, image: &MetadataImage) -> Result<&ObjectStore, Failure> {
        if self.capabilities().is_none() {
            let objects = self.for_deleting(image).await?;
            Box::pin(self.probe(image, objects)).await?;
        }
        self.for_deleting(image).await
    }

    /// Like [`RemoteStore::writable`] without the probe, which a full store fails.
    pub(crate) async fn for_deleting(
        &self,
        image: &MetadataImage,
    ) -> Result<&ObjectStore, Failure> {
        let objects = self.objects(image)?;
        if is_planted(Canary::LeaseIgnored) {
            return Ok(objects);
        }
        if self.needs_lease(image) {
            Box::pin(self.await_lease(image)).await?;
        } else if self.is_below_lease_level(image) {
            Box::pin(self.check_no_lease(image)).await?;
        }
        Ok(objects)
    }

    /// Passes `handle` on, but needs no lease for a store that has nothing of this cluster. After
    /// the loss of its bucket, a cluster must be able to begin new logs and to forget the old ones.
    pub(crate) async fn or_unclaimed<'a>(
        &'a self,
        image: &MetadataImage,
        handle: Result<&'a ObjectStore, Failure>,
    ) -> Result<&'a ObjectStore, Failure> {
        let is_unclaimed = matches!(handle, Err(Failure::NoLease | Failure::Lease(_)))
            && self.read_lease(image).await?.content == Content::Missing
            && !self.has_own_files(image).await?;
        match is_unclaimed {
            true => self.objects(image),
            false => handle,
        }
    }

    /// For how long a node relies on its last read of the lease.
    pub(super) fn lease_check_interval(&self) -> Duration {
        self.limits.interval.min(self.limits.lease_interval)
    }

    /// Below the lease's level, a lease proves that `image` is older than the store. The keeper
    /// finds out whether the cluster's metadata is too.
    async fn check_no_lease(&self, image: &MetadataImage) -> Result<(), Failure> {
        match self.stored_content(image).await {
            Ok(Content::Missing | Content::Damaged) => Ok(()),
            Ok(Content::Intact(_)) => Box::pin(self.await_lease(image)).await,
            // Keys need no rights on the lease before the upgrade is finalized.
            Err(Failure::Store(error)) if error.kind() == ErrorKind::Denied => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    async fn store_shows(&self, image: &MetadataImage, holder: u64) -> Result<bool, Failure> {
        let content = self.stored_content(image).await?;
        if content == Content::Missing
            && (holder != NO_HOLDER || !self.has_own_files(image).await?)
        {
            return Err(Failure::NoLease);
        }
        Ok(content.holder() == holder)
    }

    async fn stored_content(&self, image: &MetadataImage) -> Result<Content, Failure> {
        let (seen, asked_at) = (lock(&self.lease).seen, now());
        // The first claim follows the raising of the level at once.
        if let Some((content, at)) = seen
            && at.elapsed() < self.lease_check_interval()
            && (content != Content::Missing || !self.supports_lease(image))
        {
            return Ok(content);
        }
        let content = self.read_lease(image).await?.content;
        lock(&self.lease).seen = Some((content, asked_at));
        Ok(content)
    }

    /// Each node reads the lease itself, because its URL may name another store than the controller's.
    async fn await_lease(&self, image: &MetadataImage) -> Result<(), Failure> {
        let deadline = now() + 2 * WATCHED_INTERVALS * self.limits.lease_interval;
        loop {
            let holder = lock(&self.lease).confirmed_holder;
            if let Some(holder) = holder
                && self.store_shows(image, holder).await?
            {
                return Ok(());
            }
            if let Some(trouble) = &lock(&self.lease).trouble {
                return Err(Failure::Lease(trouble.message.clone()));
            }
            if now() >= deadline {
                return Err(Failure::LeaseUnconfirmed);
            }
            sleep(self.lease_check_interval()).await;
        }
    }
}
