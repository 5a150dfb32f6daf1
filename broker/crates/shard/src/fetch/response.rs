//! Assembles one response from the reads of all shards that have new records or offsets.
//!
//! Reads take memory only if it is free, so none waits while the response holds some. If the first
//! partition with records gets none, it is *starved*: the next attempt starts by waiting for its
//! memory alone.

use bytes::Bytes;
use corelog_log::{FetchPermit, MemoryWait};
use corelog_protocol::{ErrorCode, ShardId};
use corelog_replica::partition::{
    CopiedData, FetchOutcome, Fetched, FetchedData, Outcome, ReadFrom, RecordLocations,
    SharedRecords,
};
use corelog_runtime::{Instant, now};
use corelog_types::TopicPartition;

use super::entries::Entry;
use super::handles::{EntryResult, ReadOptions, ShardRead};
use super::plan::{Plan, PlannedRead};
use super::session::FetchSession;
use crate::routing::backpressure::with_route_hint;
use crate::routing::follower_fetch::PreferredReplica;
use crate::routing::router::{PartitionLocation, not_leader_outcome};

pub(super) struct Response {
    /// The slot and outcome of each listed entry, in the order in which they are served.
    pub(super) outcomes: Vec<(usize, FetchOutcome)>,
    pub(super) bytes: usize,
    max_bytes: usize,
    /// A partition has an error, divergence or a preferred read replica.
    pub(super) is_urgent: bool,
}

impl Response {
    fn remaining_bytes(&self) -> usize {
        self.max_bytes.saturating_sub(self.bytes)
    }

    fn has_records_at(&self, place: usize) -> bool {
        self.outcomes[place]
            .1
            .result
            .as_ref()
            .is_ok_and(|it| !it.data.is_empty())
    }
}

impl FetchSession {
    /// Reads what is there for the sorted entries. The response has `tail_bytes` already.
    /// `attached` has the records that came with reports, by slot.
    pub(super) async fn read(
        &mut self,
        options: ReadOptions,
        tail_bytes: usize,
        max_bytes: usize,
        attached: Vec<(usize, Bytes)>,
    ) -> Response {
        let unchanged = |entry: &Entry| (entry.key.slot(), self.without_records(entry));
        let mut outcomes = self.spares().outcomes.take();
        outcomes.extend(self.entries.listed().map(unchanged));
        let mut response = Response {
            outcomes,
            bytes: tail_bytes,
            max_bytes,
            is_urgent: false,
        };
        match self
            .starved
            .take()
            .and_then(|slot| self.entries.place_of(slot))
        {
            Some(place) => {
                drop(attached);
                // Boxed, so that this rare wait does not enlarge every fetch's future.
                Box::pin(self.read_starved(&mut response, place, options)).await;
            }
            None => self.add_attached(&mut response, attached),
        }
        let mut plan = Plan::new(
            options,
            response.remaining_bytes(),
            response.bytes > 0,
            self.spares(),
        );
        for place in 0..response.outcomes.len() {
            if !response.has_records_at(place) {
                self.plan(&mut plan, &mut response, place);
            }
        }
        for (shard, key) in self.entries.removed.drain(..) {
            plan.read_of(shard).read.removed.push(key);
        }
        let mut results = self.read_shards(plan.finish(self.spares())).await;
        if results.is_empty() && tail_bytes == 0 {
            // Partitions count their reads, and this request read none.
            self.router.metrics().fetch_requests.add(1);
        }
        results.sort_unstable_by_key(|it| it.place);
        for result in results.drain(..) {
            self.add(&mut response, result, options);
        }
        self.spares().results.put(results);
        response
    }

    /// The outcome of a validated entry that is not read.
    pub(super) fn without_records(&self, entry: &Entry) -> FetchOutcome {
        let elsewhere = entry.owner.filter(|it| *it != self.router.shard_id());
        Outcome {
            result: Ok(Fetched::default()),
            marks: entry.offsets,
            hint: elsewhere.map(|owner| self.router.hint(owner)),
        }
    }

    /// Plans an entry's read, or rejects it if no shard here has the partition.
    fn plan(&mut self, plan: &mut Plan, response: &mut Response, place: usize) {
        let (slot, outcome) = &mut response.outcomes[place];
        let entry = self.entries.get_mut(*slot).expect("it is listed");
        if let Some(owner) = entry.owner.filter(|_| entry.is_validated) {
            return plan.add(place, entry, owner);
        }
        let (router, id) = (&self.router, entry.id());
        entry.preferred_replica = self
            .reader
            .as_ref()
            .and_then(|it| router.near_at(it, id, entry.position.fetch_offset));
        let source = match entry.preferred_replica {
            Some(PreferredReplica::ThisBroker) => ReadFrom::AnyReplica,
            _ => ReadFrom::Leader,
        };
        let mut reject = |rejected| (*outcome, response.is_urgent) = (rejected, true);
        let owner = match router.find_replica(source, id) {
            PartitionLocation::Local(_) => router.shard_id(),
            PartitionLocation::OtherShard(owner) => owner,
            PartitionLocation::NotLeader(leader) => return reject(not_leader_outcome(leader)),
            PartitionLocation::Unavailable(error) => return reject(Outcome::rejected(error, None)),
        };
        let former = entry.owner.replace(owner).filter(|it| *it != owner);
        let former = former.map(|shard| (shard, entry.key));
        plan.add(place, entry, owner);
        self.entries.removed.extend(former);
    }

    /// Adds a result. Several shards may each return an oversized batch, so the response's limit is
    /// applied here again.
    fn add(&mut self, response: &mut Response, mut result: EntryResult, options: ReadOptions) {
        let slot = response.outcomes[result.place].0;
        let entry = self.entries.get_mut(slot).expect("it is listed");
        let remaining = response.remaining_bytes();
        let may_exceed = response.bytes == 0
            || (result.is_oversized && !options.only_first_exceeds && remaining > 0);
        if result.bytes() > remaining.min(entry.max_bytes()) && !may_exceed {
            result.drop_records();
        }
        response.bytes += result.bytes();
        let mut outcome = result.outcome;
        entry.record_read(&outcome, result.unread_bytes);
        if let (Some(PreferredReplica::Other(replica)), Ok(fetched)) =
            (entry.preferred_replica, &outcome.result)
            && fetched.diverging_epoch.is_none()
        {
            outcome.hint = Some(replica);
        }
        if response.bytes == 0 && remaining > 0 && entry.expected_bytes() > 0 {
            self.starved.get_or_insert(slot);
        }
        let has_store_failed = outcome.error_code() == ErrorCode::KafkaStorageError
            && self.router.remote_end(entry.id()).is_some();
        response.is_urgent |= !entry.is_validated && !has_store_failed;
        if has_store_failed {
            self.entries.failed_in_store.insert(slot);
        }
        response.outcomes[result.place].1 = outcome;
    }

    /// Records that do not fit are left to a read.
    fn add_attached(&mut self, response: &mut Response, attached: Vec<(usize, Bytes)>) {
        for (slot, records) in attached {
            let place = self.entries.place_of(slot).expect("its report listed it");
            let limit = self.entries.get(slot).map_or(0, Entry::max_bytes);
            let outcome_limit = limit.min(response.remaining_bytes());
            let outcome = &mut response.outcomes[place].1;
            if records.len() <= outcome_limit
                && let Ok(fetched) = &mut outcome.result
                && let Some(data) =
                    self.charge(SharedRecords::Copy(records), &mut FetchPermit::default())
                && let Some(entry) = self.entries.get_mut(slot)
            {
                response.bytes += data.len();
                fetched.data = data;
                entry.record_read(outcome, 0);
                self.router.metrics().mesh_hops.increment();
            }
        }
    }

    /// Sends the other shards their reads, and executes this shard's meanwhile.
    async fn read_shards(&mut self, mut reads: Vec<PlannedRead>) -> Vec<EntryResult> {
        let (mut local, mut forwarded) = (None, Vec::new());
        for PlannedRead {
            shard, mut read, ..
        } in reads.drain(..)
        {
            if shard == self.router.shard_id() {
                local = Some(read);
                continue;
            }
            let permit = self.router.fetch_memory().try_acquire_bytes(read.max_bytes);
            if permit.is_none() {
                read.max_bytes = 0;
            }
            forwarded.push((self.forward(shard, read), permit.unwrap_or_default()));
        }
        self.spares().reads.put(reads);
        let mut results = match local {
            Some(read) => self.handles.read(&self.router.shard, read).await,
            None => Vec::new(),
        };
        for (copies, mut permit) in forwarded {
            let copies = copies.await.into_iter();
            results.extend(copies.map(|copy| self.charge_result(copy, &mut permit)));
        }
        results
    }

    /// Reads one entry, and waits for its memory.
    async fn read_starved(
        &mut self,
        response: &mut Response,
        place: usize,
        mut options: ReadOptions,
    ) {
        if self.entries.slots() > 1 {
            // The records and errors of other partitions must not wait for the fetch's deadline.
            options.memory_deadline = now();
        }
        options.memory_wait = MemoryWait::Awaited;
        let mut plan = Plan::new(options, response.max_bytes, false, self.spares());
        self.plan(&mut plan, response, place);
        let Some(PlannedRead { shard, read, .. }) = plan.finish(self.spares()).pop() else {
            return;
        };
        let result = if shard == self.router.shard_id() {
            self.handles.read(&self.router.shard, read).await.remove(0)
        } else {
            let copy = self.forward(shard, read).await.remove(0);
            let entry = self
                .entries
                .get(response.outcomes[place].0)
                .expect("it is listed");
            self.charge_or_wait(entry.id(), copy, options.memory_deadline)
                .await
        };
        self.add(response, result, options);
    }

    /// Charges a copy. If that takes a wait, the records are released meanwhile and read again.
    async fn charge_or_wait(
        &self,
        id: TopicPartition,
        mut copy: EntryResult<SharedRecords>,
        deadline: Instant,
    ) -> EntryResult {
        let (memory, mut permit) = (self.router.fetch_memory(), None);
        if let Ok(fetched) = &mut copy.outcome.result
            && !fetched.data.is_empty()
        {
            let bytes = fetched.data.len();
            permit = memory.try_acquire_bytes(bytes);
            if permit.is_none() {
                let locations =
                    RecordLocations::new(|| fetched.data.slices().iter().map(|it| &it[..]));
                fetched.data = SharedRecords::default();
                permit = memory.acquire_bytes_until(bytes, Some(deadline)).await;
                if permit.is_some()
                    && let Some(records) = self.router.reread_at_once(id, &locations).await
                {
                    fetched.data = SharedRecords::Copy(records);
                } else {
                    fetched.aborted.clear();
                    copy.unread_bytes += bytes;
                }
            }
        }
        self.charge_result(copy, &mut permit.unwrap_or_default())
    }

    /// The read is sent when this returns.
    fn forward(
        &mut self,
        shard: ShardId,
        read: ShardRead,
    ) -> impl Future<Output = Vec<EntryResult<SharedRecords>>> + use<> {
        let places: Vec<usize> = read.entries.iter().map(|it| it.place).collect();
        let hint = self.router.hint(shard);
        self.router.metrics().mesh_hops.add(places.len() as u64);
        self.other_shards.insert(shard);
        let reply = self.send(shard, Some(read));
        async move {
            let Some(results) = reply.await else {
                let stopped =
                    |place| EntryResult::without_records(place, with_route_hint(None, hint));
                return places.into_iter().map(stopped).collect();
            };
            let with_hint = |result: EntryResult<SharedRecords>| EntryResult {
                outcome: with_route_hint(Some(result.outcome), hint),
                ..result
            };
            results.into_iter().map(with_hint).collect()
        }
    }

    /// Drops the records if there is no memory for them.
    fn charge_result(
        &self,
        copy: EntryResult<SharedRecords>,
        permit: &mut FetchPermit,
    ) -> EntryResult {
        let bytes = copy.outcome.result.as_ref().map_or(0, |it| it.data.len());
        let mut result = copy.map(|records| self.charge(records, permit).unwrap_or_default());
        if result.bytes() < bytes {
            result.unread_bytes += bytes;
            result.drop_records();
        }
        result
    }

    /// Charges a copy to this shard, out of `permit` as far as that goes.
    fn charge(&self, records: SharedRecords, permit: &mut FetchPermit) -> Option<FetchedData> {
        if records.is_empty() {
            return None;
        }
        let log = self.router.shard.storage.log();
        let permit = log
            .fetch_memory()
            .try_resize_permit(permit.split_off(records.len()), records.len())?;
        let charge = log.charge_copy(records.held_bytes());
        Some(FetchedData::Forwarded(CopiedData::shared(
            records, permit, charge,
        )))
    }
}
