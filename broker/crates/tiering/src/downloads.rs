//! Brings pieces from the store into the cache: the one that a reader awaits, and ranges ahead of a
//! reader that reads on. Readers of one piece share its download.

use std::rc::Rc;

use corelog_objects::{ErrorKind, StoreError};
use corelog_protocol::Offset;
use corelog_remote::{ObjectList, ObjectName, RemoteObject, Trailer, TrailerError};
use corelog_runtime::{Permit, now, spawn, yield_now};

use crate::cache::{CachedPiece, Claim, Lookup, ObjectKey};
use crate::failure::Failure;
use crate::leader::Leader;

/// How many ranges are read ahead of the one that is being served.
const RANGES_AHEAD: usize = 7;
/// A range takes at most this part of the shard's cache, so that one reader leaves half of it.
const RANGE_MEMORY_DIVISOR: usize = 2 * (RANGES_AHEAD + 1);
/// Bytes may be damaged on their way, so an object counts as damaged only the second time.
const ATTEMPTS: usize = 2;

impl Leader {
    pub(crate) fn cache_key(&self, name: ObjectName) -> ObjectKey {
        ObjectKey {
            log_id: self.log_id,
            partition: self.id.partition,
            name,
        }
    }

    /// The object that holds `offset`, if the list is loaded and has one.
    pub(crate) fn known_object(&self, offset: Offset) -> Option<ObjectKey> {
        let name = self.list.borrow().as_ref()?.containing(offset)?.name;
        Some(self.cache_key(name))
    }

    /// The object that holds a recorded offset.
    pub(crate) async fn object_at(&self, offset: Offset) -> Result<ObjectKey, Failure> {
        if self.with_list(|it| it.containing(offset).is_none()).await? {
            // The operator may have put it back.
            self.list_objects().await?;
        }
        if let Some(object) = self.known_object(offset) {
            return Ok(object);
        }
        if offset < self.wanted_start.get() {
            // It was deleted on purpose, and the reader is about to be out of range.
            self.advance_start(self.wanted_start.get()).await?;
            return Err(Failure::Deleted(offset));
        }
        let end = self.led()?.range.end;
        let gap = |list: &ObjectList| list.gaps(offset..end).first().map(|it| it.end);
        let prefix = self.prefix.partition(self.id.partition);
        Err(Failure::Lost {
            cause: format!("no object in {prefix} holds offset {offset}"),
            end: self.with_list(gap).await?.unwrap_or(end),
        })
    }

    /// The piece of `object` that holds `offset`. It stays in the cache until it is read.
    pub(crate) async fn piece(
        &self,
        object: ObjectKey,
        offset: Offset,
    ) -> Result<CachedPiece, Failure> {
        let cache = &self.shard.cache;
        loop {
            cache.mark_awaited(object, offset);
            match cache.lookup(object, offset) {
                Lookup::Ready(piece) => return Ok(piece),
                Lookup::Downloading => cache.changed().await,
                Lookup::Missing => self.download_piece(object, offset).await?,
            }
        }
    }

    async fn download_piece(&self, object: ObjectKey, offset: Offset) -> Result<(), Failure> {
        let cache = &self.shard.cache;
        let trailer = self.trailer(object).await?;
        let index = trailer.piece_containing(offset);
        let index = index.expect("a trailer covers its object's offsets");
        let before = Offset::from_sentinel(trailer.pieces()[index].offsets.start.get() - 1);
        let is_cached = |at| {
            Some(matches!(
                cache.lookup(self.known_object(at)?, at),
                Lookup::Ready(_)
            ))
        };
        let reads_on = before.and_then(is_cached) == Some(true);
        let next_range = reads_on.then(|| self.doubled(self.shard.store.limits.piece_bytes));
        let Some(claim) = cache.claim((object, &trailer), index, 0, next_range) else {
            return Ok(());
        };
        cache.mark_awaited(object, offset);
        let memory = cache.reserve(&claim).await;
        self.download(claim, memory).await
    }

    fn doubled(&self, range_bytes: usize) -> usize {
        let largest = self.shard.cache.limit() / RANGE_MEMORY_DIVISOR;
        (2 * range_bytes).min(largest.min(self.shard.store.limits.range_bytes))
    }

    /// Starts the downloads that are missing within a few ranges after `from`. `None` if it ends
    /// early, which the reader then meets by itself.
    pub(crate) async fn read_ahead(
        self: Rc<Self>,
        mut from: Offset,
        range_bytes: usize,
    ) -> Option<()> {
        let (cache, mut distance) = (&self.shard.cache, 0);
        let end = self
            .led()
            .map(|it| it.range.end.min(it.log.log_start_offset()));
        let end = end.ok()?;
        // Tiny objects count as whole pieces, or one reader would start thousands of requests.
        let piece_bytes = self.shard.store.limits.piece_bytes as u64;
        let mut begun_object = None;
        while from < end && distance < (RANGES_AHEAD * range_bytes) as u64 {
            // It would only queue before the pieces that readers await.
            if self.shard.store.fetch_rate.held_until() > Some(now()) {
                return None;
            }
            let object = self.known_object(from)?;
            let trailer = self.trailer(object).await.ok()?;
            let index = trailer.piece_containing(from)?;
            let next_range = Some(self.doubled(range_bytes));
            let claim = cache.claim((object, &trailer), index, range_bytes, next_range);
            let pieces = claim
                .as_ref()
                .map_or(&trailer.pieces()[index..=index], Claim::pieces);
            for piece in pieces {
                distance += piece_bytes.max(piece.bytes.end - piece.bytes.start);
                from = piece.offsets.end;
            }
            if let Some(claim) = claim {
                let (memory, this) = (cache.reserve_spare(&claim)?, Rc::clone(&self));
                spawn(async move { drop(this.download(claim, memory).await) }).detach();
                if index == 0 {
                    begun_object = Some(object.name);
                }
            }
        }
        // Otherwise the next object's ranges would wait for a round trip.
        if let Some(next) = begun_object.map(|it| it.end_offset).filter(|it| *it < end) {
            self.trailer(self.known_object(next)?).await.ok()?;
        }
        Some(())
    }

    async fn download(&self, claim: Claim, memory: Permit) -> Result<(), Failure> {
        let (shard, name, range) = (&self.shard, claim.object.name, claim.bytes());
        let (key, mut attempts) = (self.key_of(&name), 0);
        loop {
            let limit = || shard.settings().remote_log_fetch_max_bytes_per_second;
            (shard.store.fetch_rate.spend(range.end - range.start, limit)).await;
            let mut rest = match self.objects()?.get_range(&key, range.clone()).await {
                Ok(fetched) => fetched.bytes,
                Err(error) => return Err(self.not_downloaded(&name, error).await),
            };
            shard.stats.fetch_bytes.add(rest.len() as u64);
            let (mut pieces, mut checked) = (Vec::new(), Ok(()));
            for piece in claim.pieces() {
                let length = (piece.bytes.end - piece.bytes.start) as usize;
                let bytes = rest.split_to(length.min(rest.len()));
                checked = checked.and_then(|()| piece.verify(&bytes));
                pieces.push(bytes);
                yield_now().await;
            }
            attempts += 1;
            match checked {
                Ok(()) => {
                    claim.complete(pieces, memory);
                    return Ok(());
                }
                Err(damage) if attempts == ATTEMPTS => {
                    return Err(self.damaged(&name, damage.into()));
                }
                Err(_) => {}
            }
        }
    }

    pub(crate) async fn trailer(&self, object: ObjectKey) -> Result<Rc<Trailer>, Failure> {
        let (cache, name) = (&self.shard.cache, object.name);
        if let Some(trailer) = cache.trailer(object) {
            return Ok(trailer);
        }
        let _turn = self.shard.trailer_downloads.acquire(1).await;
        let (key, mut length, mut attempts) = (self.key_of(&name), Trailer::USUAL_BYTES, 0);
        loop {
            let fetched = match self.objects()?.get_suffix(&key, length).await {
                Ok(fetched) => fetched,
                Err(error) => return Err(self.not_downloaded(&name, error).await),
            };
            let size = fetched.object_size;
            match Trailer::parse(&fetched.bytes, &RemoteObject { name, size }) {
                Ok(trailer) => {
                    let trailer = Rc::new(trailer);
                    cache.keep_trailer(object, &trailer);
                    return Ok(trailer);
                }
                Err(TrailerError::Incomplete(needed)) if needed > length => length = needed,
                Err(error) => {
                    attempts += 1;
                    if attempts == ATTEMPTS {
                        return Err(self.damaged(&name, error));
                    }
                }
            }
        }
    }

    fn damaged(&self, name: &ObjectName, error: TrailerError) -> Failure {
        Failure::Lost {
            cause: format!("{} cannot be read: {error}", self.key_of(name)),
            end: name.end_offset,
        }
    }

    /// An object is lost only if the store is the right one, and is mounted.
    async fn not_downloaded(&self, name: &ObjectName, error: StoreError) -> Failure {
        if error.kind() != ErrorKind::NotFound {
            return error.into();
        }
        let lost = Failure::Lost {
            cause: format!("{} is missing", self.key_of(name)),
            end: name.end_offset,
        };
        self.check_topic_file().await.err().unwrap_or(lost)
    }
}
