//! Brings ranges of objects, and the objects' indexes (trailers), from the object store into the
//! cache. Their readers share each download. A small object comes in one request, with its trailer.

use std::rc::Rc;

use bytes::Bytes;
use corelog_objects::{ErrorKind, StoreError};
use corelog_protocol::Offset;
use corelog_remote::{ObjectList, ObjectName, RemoteObject, Trailer, TrailerError};
use corelog_runtime::yield_now;

use crate::cache::{CachedPiece, Claim, Download, Lookup, ObjectKey, Priority, Reservation};
use crate::failure::Failure;
use crate::leader::Leader;

/// Bytes may be damaged on their way, so an object counts as damaged only the second time.
const ATTEMPTS: usize = 2;

impl Leader {
    pub(crate) fn cache_key(&self, RemoteObject { name, size }: RemoteObject) -> ObjectKey {
        ObjectKey {
            log_id: self.log_id,
            partition: self.id.partition,
            name,
            size,
        }
    }

    /// The object that holds `offset`, if the list is loaded and has one.
    pub(crate) fn known_object(&self, offset: Offset) -> Option<ObjectKey> {
        let object = self.with_loaded_list(|list| list.containing(offset).copied())??;
        Some(self.cache_key(object))
    }

    /// Up to this size an object is downloaded whole: it has about one piece.
    pub(crate) fn small_object_bytes(&self) -> usize {
        let piece_bytes = self.shard.store.limits.piece_bytes;
        piece_bytes + piece_bytes / 16
    }

    /// The object that holds a recorded offset.
    pub(crate) async fn object_at(&self, offset: Offset) -> Result<ObjectKey, Failure> {
        let containing = |list: &ObjectList| list.containing(offset).copied();
        let mut found = self.with_list(containing).await?;
        if found.is_none() {
            // The operator may have put it back.
            self.list_objects().await?;
            found = self.with_list(containing).await?;
        }
        if let Some(object) = found {
            return Ok(self.cache_key(object));
        }
        if offset < self.wanted_start.get() {
            // It was deleted on purpose, and the reader is about to be out of range.
            self.advance_start(self.wanted_start.get()).await?;
            return Err(Failure::Deleted(offset));
        }
        let range = self
            .shard
            .image()
            .remote
            .range(self.id.topic_id, self.id.partition);
        let end = range.ok_or(Failure::NotLeader)?.end;
        let gap = |list: &ObjectList| list.gaps(offset..end).first().map(|it| it.end);
        let prefix = self.prefix.partition(self.id.partition);
        Err(Failure::Lost {
            cause: format!("the object of offset {offset} in {prefix} is missing"),
            end: self.with_list(gap).await?.unwrap_or(end),
        })
    }

    /// The piece that holds `offset`, and its object. It stays in the cache until it is read.
    pub(crate) async fn await_piece(
        &self,
        offset: Offset,
        priority: Priority,
    ) -> Result<(ObjectKey, CachedPiece), Failure> {
        let (cache, mut object) = (&self.shard.cache, self.object_at(offset).await?);
        let mut failed = Vec::new();
        loop {
            cache.mark_awaited(object, offset);
            match cache.lookup(object, offset) {
                Lookup::Ready(piece) => return Ok((object, piece)),
                Lookup::Downloading => cache.changed().await,
                Lookup::Missing => match self.download_piece(object, offset, priority).await {
                    Err(Failure::Replaced) => {
                        object = self.successor(object, offset, &mut failed).await?;
                    }
                    downloaded => downloaded?,
                },
            }
        }
    }

    /// The piece that holds `offset`, for a caller that does not come back for it.
    pub(crate) async fn read_piece(
        &self,
        offset: Offset,
        priority: Priority,
    ) -> Result<CachedPiece, Failure> {
        let (object, piece) = self.await_piece(offset, priority).await?;
        self.shard.cache.mark_read(object, offset);
        self.shard.cache.wake_line();
        Ok(piece)
    }

    /// The object that holds `offset` instead of `replaced`, which joins the objects that have
    /// `failed` this read. A merged object and its source replace each other if both are damaged.
    pub(crate) async fn successor(
        &self,
        replaced: ObjectKey,
        offset: Offset,
        failed: &mut Vec<ObjectKey>,
    ) -> Result<ObjectKey, Failure> {
        let object = self.object_at(offset).await?;
        if object == replaced {
            return Err(Failure::Replaced);
        }
        if failed.contains(&object) {
            let [one, other] = [replaced, object].map(|it| self.key_of(&it.name));
            return Err(Failure::Lost {
                cause: format!("neither {one} nor {other} can be read"),
                end: replaced.name.end_offset.min(object.name.end_offset),
            });
        }
        failed.push(replaced);
        Ok(object)
    }

    async fn download_piece(
        &self,
        object: ObjectKey,
        offset: Offset,
        priority: Priority,
    ) -> Result<(), Failure> {
        let cache = &self.shard.cache;
        let download = async |claim: Claim| {
            cache.mark_awaited(object, offset);
            let memory = cache.reserve(&claim, priority).await;
            self.download(claim, memory, priority).await
        };
        if (1..=self.small_object_bytes() as u64).contains(&object.size)
            && let Some(claim) = cache.claim_object(object)
        {
            match download(claim).await {
                // The piece may be intact, or the object was put back and has another size.
                Err(Failure::Lost { .. }) => {}
                downloaded => return downloaded,
            }
        }
        let trailer = self.trailer(object).await?;
        match cache.claim_pieces((object, &trailer), offset, 0) {
            Some(claim) => download(claim).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn download(
        &self,
        claim: Claim,
        memory: Reservation,
        priority: Priority,
    ) -> Result<(), Failure> {
        let (shard, name, size) = (&self.shard, claim.object.name, claim.size() as u64);
        let (key, mut attempts) = (self.key_of(&name), 0);
        loop {
            let limit = || shard.settings().remote_log_fetch_max_bytes_per_second;
            if priority != Priority::Failover {
                shard.store.fetch_rate.spend(size, limit).await;
            }
            shard.stats.fetch_requests.increment();
            let fetched = self.objects()?.get_range(&key, claim.bytes.clone()).await;
            let bytes = match fetched {
                Ok(fetched) => fetched.bytes,
                Err(error) => return Err(self.not_downloaded(&name, error).await),
            };
            shard.stats.fetch_bytes.add(bytes.len() as u64);
            attempts += 1;
            match verify(&claim, &bytes).await {
                Ok(trailer) => {
                    let position = claim.bytes.start;
                    let download = Download {
                        bytes,
                        position,
                        trailer,
                    };
                    claim.complete(download, memory);
                    return Ok(());
                }
                Err(error) if attempts == ATTEMPTS => return Err(self.damaged(&name, error).await),
                Err(_) => {}
            }
        }
    }

    pub(crate) async fn trailer(&self, object: ObjectKey) -> Result<Rc<Trailer>, Failure> {
        let (cache, name) = (&self.shard.cache, object.name);
        let _claim = loop {
            if let Some(trailer) = cache.trailer(object) {
                return Ok(trailer);
            }
            if let Some(claim) = cache.claim_trailer(object) {
                break claim;
            }
            cache.changed().await;
        };
        let _turn = self.shard.trailer_downloads.acquire(1).await;
        let (key, mut length, mut attempts) = (self.key_of(&name), Trailer::USUAL_BYTES, 0);
        loop {
            self.shard.stats.fetch_requests.increment();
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
                        return Err(self.damaged(&name, error).await);
                    }
                }
            }
        }
    }

    /// The sources of a merge outlast a merged object that is damaged.
    async fn damaged(&self, name: &ObjectName, error: TrailerError) -> Failure {
        let is_new = self.listing.damaged.borrow_mut().insert(*name);
        let has_successor = self.has_successor(name).await;
        if is_new {
            // The network may be at fault, so only a sweep's check counts for later listings.
            self.listing.damaged.borrow_mut().remove(name);
        }
        if matches!(has_successor, Ok(true)) {
            self.is_swept.set(false);
            return Failure::Replaced;
        }
        Failure::Lost {
            cause: format!("{} cannot be read: {error}", self.key_of(name)),
            end: name.end_offset,
        }
    }

    /// An object is lost only if the store is the right one, and no merge has replaced it.
    async fn not_downloaded(&self, name: &ObjectName, error: StoreError) -> Failure {
        if error.kind() != ErrorKind::NotFound {
            return error.into();
        }
        match self.has_successor(name).await {
            Ok(true) => Failure::Replaced,
            Ok(false) => Failure::Lost {
                cause: format!("{} is missing", self.key_of(name)),
                end: name.end_offset,
            },
            Err(failure) => failure,
        }
    }
}

/// Checks the downloaded `bytes` of a claim, and returns their object's trailer.
async fn verify(claim: &Claim, bytes: &Bytes) -> Result<Rc<Trailer>, TrailerError> {
    let (name, size) = (claim.object.name, bytes.len() as u64);
    let trailer = match &claim.trailer {
        Some(trailer) => Rc::clone(trailer),
        None => Rc::new(Trailer::parse(bytes, &RemoteObject { name, size })?),
    };
    let (pieces, mut rest) = (trailer.pieces().iter(), bytes.clone());
    for piece in pieces.filter(|it| claim.offsets.contains(&it.offsets.start)) {
        let length = (piece.bytes.end - piece.bytes.start) as usize;
        piece.verify(&rest.split_to(length.min(rest.len())))?;
        yield_now().await;
    }
    Ok(trailer)
}
