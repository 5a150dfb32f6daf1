//! The active controller watches, claims and renews the lease that lets this cluster write to the
//! object store. The other nodes learn the result from the metadata.

use std::time::Duration;

use corelog_metadata::{LeaseRenewal, MetadataImage, StoreLease};
use corelog_protocol::LeaderEpoch;
use corelog_remote::LeaseFile;
use corelog_runtime::{now, random_u64, sleep};
use futures_util::future::LocalBoxFuture;

use super::access::LeaseTrouble;
use super::hold::Conflicts;
use super::stored::{Content, Stored};
use super::takeover::{StoredEpochs, delete_backups};
use super::{CatchUp, WATCHED_INTERVALS};
use crate::RemoteStore;
use crate::failure::Failure;
use crate::store::lock;

/// How often in an interval the lease is read while it is not held.
const POLLS_PER_INTERVAL: u32 = 4;
/// After this many watches in which the store took nobody's renewal, the cluster goes on without
/// one: a full store refuses every put, and only deletions make room.
const WATCHES_UNTIL_UNRENEWED: u32 = 10;

/// A node's part in the lease. Each call returns the pause that must pass before the next.
pub struct LeaseKeeper<'a> {
    store: &'a RemoteStore,
    catch_up: CatchUp<'a>,
    /// What this process has drawn as the controller.
    holder: Option<u64>,
    /// The last content, and for how long the store has shown it. An outage does not count.
    watched: Option<(Content, Duration)>,
    /// The last intact lease. Another cluster's still counts after its object is lost.
    last_file: Option<LeaseFile>,
    stored_epochs: StoredEpochs,
    conflicts: Conflicts<'a>,
    /// Later revisions were recorded while this process was running.
    followed_revision: u64,
    has_failed: bool,
}

/// Whose the stored lease is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// This cluster's, or that of an original from which it was copied a moment ago.
    Recorded,
    /// None was seen, or it is older than the metadata remembers.
    Unknown,
    /// Another cluster's, which the operator has named for a takeover.
    Named,
}

impl<'a> LeaseKeeper<'a> {
    /// `image` must have all that was committed before this process started.
    pub fn new(store: &'a RemoteStore, image: &MetadataImage, catch_up: CatchUp<'a>) -> Self {
        Self {
            store,
            catch_up,
            holder: None,
            watched: None,
            last_file: None,
            stored_epochs: StoredEpochs::default(),
            conflicts: Conflicts::new(store),
            followed_revision: image.remote.lease().revision,
            has_failed: false,
        }
    }

    /// One step of any node below the lease's feature level. If a writer has found a lease, either
    /// the upgrade has just been finalized, or the cluster was started from a backup.
    pub fn check_level(
        store: &'a RemoteStore,
        catch_up: CatchUp<'a>,
    ) -> LocalBoxFuture<'a, Duration> {
        Box::pin(async move {
            let has_found_lease = matches!(lock(&store.lease).seen, Some((Content::Intact(_), _)));
            let is_from_backup = has_found_lease
                && (catch_up().await).is_ok_and(|latest| store.is_below_lease_level(&latest));
            let mut access = lock(&store.lease);
            let before = access.trouble.take();
            access.trouble = is_from_backup.then(|| LeaseTrouble {
                began: before.map_or_else(now, |it| it.began),
                message: Failure::LeaseAboveLevel.to_string(),
                is_lost: false,
            });
            store.limits.lease_interval / POLLS_PER_INTERVAL
        })
    }

    /// One step of the active controller. `record` succeeds only if the metadata has its argument.
    pub async fn keep(
        &mut self,
        image: &MetadataImage,
        record: &impl AsyncFn(StoreLease) -> Result<(), String>,
    ) -> Duration {
        let began = now();
        let renewed = self.renew_if_allowed(image, record).await;
        match (&renewed, self.last_file) {
            (Ok(true), _) => self.conflicts.check(image).await,
            (Err(Failure::LeaseLost { .. }), Some(file)) if self.is_lost() => {
                self.conflicts = Conflicts::new(self.store);
                // At random, so that no third cluster replaces each marker before it is read.
                if random_u64().is_multiple_of(2) {
                    self.conflicts.announce(image, file.holder).await;
                }
            }
            _ => {}
        }
        let pause = match renewed {
            Ok(true) => (self.store.limits.lease_interval).saturating_sub(began.elapsed()),
            _ => Duration::ZERO,
        };
        // `/health` keeps a lost lease until its takeover is complete.
        if !(matches!(renewed, Ok(false)) && self.is_lost()) {
            self.report(renewed.err());
        }
        pause.max(self.poll_interval())
    }

    /// One step of another node, which may also come early. It reads the store only for `/health`,
    /// while it may not write.
    pub fn follow<'b>(&'b mut self, image: &'b MetadataImage) -> LocalBoxFuture<'b, Duration> {
        Box::pin(async move {
            (self.holder, self.watched) = (None, None);
            self.conflicts = Conflicts::new(self.store);
            self.stored_epochs = StoredEpochs::default();
            self.learn_holder(image.remote.lease());
            let mut failure = None;
            if self.confirmed_holder().is_none() {
                failure = self.check_stored(image).await.err();
                if failure.is_none() && self.is_lost() {
                    return self.poll_interval();
                }
            } else {
                self.last_file = None;
            }
            self.report(failure);
            self.poll_interval()
        })
    }

    /// For a cluster without remote logs.
    pub fn rest(&mut self) {
        self.watched = None;
        self.conflicts = Conflicts::new(self.store);
        self.report(None);
    }

    fn learn_holder(&mut self, lease: &StoreLease) {
        if lease.revision > self.followed_revision {
            self.followed_revision = lease.revision;
            lock(&self.store.lease).confirmed_holder = lease.confirmed_holder;
        }
    }

    async fn check_stored(&mut self, image: &MetadataImage) -> Result<(), Failure> {
        let stored = self.store.read_lease(image).await?;
        match self.origin(image, stored.content) {
            Err(lost) if !self.is_stale(image).await? => Err(lost),
            _ => Ok(()),
        }
    }

    /// Whether the cluster has recorded a change of the lease that `image` lacks.
    async fn is_stale(&self, image: &MetadataImage) -> Result<bool, Failure> {
        let latest = (self.catch_up)().await.map_err(Failure::LeaseUnchecked)?;
        Ok(latest.remote.lease().revision != image.remote.lease().revision)
    }

    /// Returns false while it watches.
    async fn renew_if_allowed(
        &mut self,
        image: &MetadataImage,
        record: &impl AsyncFn(StoreLease) -> Result<(), String>,
    ) -> Result<bool, Failure> {
        let mut lease = image.remote.lease().clone();
        self.learn_holder(&lease);
        let stored = self.store.read_lease(image).await?;
        if stored.content == Content::Missing && !self.store.has_own_files(image).await? {
            return Err(Failure::NoLease);
        }
        let watches = self.watch(stored.content);
        let origin = self.origin(image, stored.content);
        if matches!(origin, Err(_) | Ok(Origin::Named)) {
            lock(&self.store.lease).confirmed_holder = None;
            self.stored_epochs = StoredEpochs::default();
            // A deposed controller finds the lease of its successor.
            if self.is_stale(image).await? {
                return Ok(false);
            }
            if lease.confirmed_holder.is_some() {
                self.record(&mut lease, None, record).await?;
            }
        }
        let origin = origin?;
        let may_be_copy = !self.may_skip_watch(&lease, stored.content, origin);
        if watches == 0 && may_be_copy {
            return Ok(false);
        }
        lease.is_taking_over |= origin == Origin::Named;
        let mut file = self.next_renewal(&mut lease, &stored);
        if !lease.is_taking_over {
            file.hold_ms = self.next_hold(image, may_be_copy).as_millis() as u64;
        }
        (self.record(&mut lease, self.confirmed_holder(), record)).await?;
        if let Err(failure) = self.store.replace_lease(image, &stored, file).await {
            let last_holder = Some(stored.content.holder());
            if watches >= WATCHES_UNTIL_UNRENEWED
                && !lease.is_taking_over
                && self.confirmed_holder() != last_holder
            {
                self.record(&mut lease, last_holder, record).await?;
            }
            return Err(failure);
        }
        (self.watched, self.last_file) = (None, Some(file));
        if may_be_copy && file.hold_ms > 0 {
            tracing::info!(
                "tiered storage: no records are deleted from the store for {} s, in case this cluster is a copy. A lower `remote.log.delete.delay.ms` shortens that",
                file.hold_ms / 1000
            );
        }
        if self.confirmed_holder() == Some(file.holder) {
            return Ok(true);
        }
        // Nodes may still rely on the former holder. And where the store ignores conditions, the
        // later of two claims wins.
        if stored.content != Content::Missing {
            sleep(self.store.lease_check_interval()).await;
        }
        if self.store.read_lease(image).await?.content != Content::Intact(file) {
            return Ok(false);
        }
        if lease.is_taking_over {
            let objects = self.store.objects(image)?;
            delete_backups(objects, image).await?;
            let highest = self.stored_epochs.highest(objects, image).await?;
            // It rises with each takeover, which tells the writers of the deleted files.
            let least = lease
                .taken_over_epoch
                .map_or(0, |it| it.get().saturating_add(1));
            lease.taken_over_epoch = highest.max(Some(LeaderEpoch::new(least)));
            lease.is_taking_over = false;
            tracing::warn!(
                "tiered storage: this cluster takes over the store's lease, and its uploads replace the other cluster's later records"
            );
        }
        self.record(&mut lease, Some(file.holder), record).await?;
        Ok(true)
    }

    fn origin(&mut self, image: &MetadataImage, content: Content) -> Result<Origin, Failure> {
        self.last_file = content.file().or(self.last_file);
        let Some(file) = self.last_file else {
            return Ok(Origin::Unknown);
        };
        let lease = image.remote.lease();
        let (found, code) = (
            LeaseRenewal::new(file.holder, file.sequence),
            file.takeover_code(),
        );
        if lease.has_recorded(found) {
            Ok(Origin::Recorded)
        } else if self
            .store
            .settings(image)
            .remote_log_lease_takeover
            .as_ref()
            == Some(&code)
        {
            Ok(Origin::Named)
        } else if lease.may_have_forgotten(found) {
            Ok(Origin::Unknown)
        } else {
            Err(Failure::LeaseLost { code })
        }
    }

    /// Returns for how many whole watches the store has shown `content`.
    fn watch(&mut self, content: Content) -> u32 {
        let same = self.watched.filter(|(last, _)| *last == content);
        let unchanged = same.map_or(Duration::ZERO, |(_, time)| time + self.poll_interval());
        self.watched = Some((content, unchanged));
        let stated = Duration::from_millis(content.file().map_or(0, |it| it.interval_ms));
        let interval = stated.max(self.store.limits.lease_interval);
        unchanged.div_duration_f64(interval) as u32 / WATCHED_INTERVALS
    }

    /// Whether this process knows that it is no fresh copy, or no cluster has had the lease yet.
    fn may_skip_watch(&self, lease: &StoreLease, content: Content, origin: Origin) -> bool {
        let is_confirmed = self.confirmed_holder().is_some();
        match content {
            Content::Intact(file) => {
                origin == Origin::Recorded && (is_confirmed || self.holder == Some(file.holder))
            }
            Content::Missing => {
                let is_first = (lease.renewals.iter()).all(|it| Some(it.holder) == self.holder);
                is_confirmed || (is_first && self.last_file.is_none())
            }
            Content::Damaged => is_confirmed,
        }
    }

    /// Each renewal takes one interval off the hold.
    fn next_hold(&self, image: &MetadataImage, may_be_copy: bool) -> Duration {
        let full = self.store.full_hold(image);
        let left_ms = self
            .last_file
            .map_or(0, |it| it.hold_ms.saturating_sub(it.interval_ms));
        match may_be_copy {
            true => full,
            false => full
                .min(Duration::from_millis(left_ms))
                .max(self.conflicts.hold(image)),
        }
    }

    fn next_renewal(&mut self, lease: &mut StoreLease, stored: &Stored) -> LeaseFile {
        let holder = *self.holder.get_or_insert_with(random_u64);
        let renewal = lease.renew(holder, stored.content.file().map_or(0, |it| it.sequence));
        let interval_ms = self.store.limits.lease_interval.as_millis() as u64;
        LeaseFile::new(holder, renewal.sequence, interval_ms)
    }

    async fn record(
        &self,
        lease: &mut StoreLease,
        confirmed_holder: Option<u64>,
        record: &impl AsyncFn(StoreLease) -> Result<(), String>,
    ) -> Result<(), Failure> {
        lease.revision += 1;
        lease.confirmed_holder = confirmed_holder;
        (record(lease.clone()).await).map_err(Failure::LeaseUnrecorded)?;
        lock(&self.store.lease).confirmed_holder = confirmed_holder;
        Ok(())
    }

    /// A single failure is not shown, because an ordinary failover causes one.
    fn report(&mut self, failure: Option<Failure>) {
        let had_failed = std::mem::replace(&mut self.has_failed, failure.is_some());
        let mut access = lock(&self.store.lease);
        let before = access.trouble.take();
        let Some(failure) = failure.filter(|_| had_failed) else {
            return;
        };
        let is_lost = matches!(failure, Failure::LeaseLost { .. });
        let message = match failure {
            Failure::LeaseLost { .. } | Failure::LeaseUnchecked(_) => failure.to_string(),
            _ => format!("the store's lease is not renewed: {failure}"),
        };
        if before.as_ref().is_none_or(|it| it.is_lost != is_lost) {
            tracing::warn!("tiered storage: {message}");
        }
        access.trouble = Some(LeaseTrouble {
            began: before.map_or_else(now, |it| it.began),
            message,
            is_lost,
        });
    }

    fn is_lost(&self) -> bool {
        (lock(&self.store.lease).trouble.as_ref()).is_some_and(|it| it.is_lost)
    }

    fn confirmed_holder(&self) -> Option<u64> {
        lock(&self.store.lease).confirmed_holder
    }

    fn poll_interval(&self) -> Duration {
        self.store.limits.lease_interval / POLLS_PER_INTERVAL
    }
}
