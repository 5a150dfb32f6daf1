//! A member's share session with this broker. The listener checks its epochs and its rights.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use corelog_config::ShareGroupConfig;
use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::{ErrorCode, ShardId, TopicId};
use corelog_runtime::remote::{self, ReplyReceiver, ReplySender};
use corelog_runtime::{Instant, now};
use corelog_types::{ApiError, GroupId, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::ShareGroups;
use super::acknowledge::AcknowledgeRequest;
use super::fetch::Fetch;
use super::limits::{
    SESSION_PARTITION_BYTES, SESSION_PERMIT_BYTES, SessionPermit, ShareSessionCounts, out_of_memory,
};
use super::message::{Request, stopping};
use super::reports::SessionHandle;
use super::request::{Outcomes, ShareFetchParams, ShareResponse};
use crate::Router;

/// How many more partitions a session may have than the cluster: topics may be new, or just deleted.
const MAX_UNKNOWN_PARTITIONS: usize = 256;

/// About the memory of a session without partitions, with the longest group id and member id.
const BASE_BYTES: usize = 3 << 10;

/// Holds nothing of its shard, so it can migrate with its connection. Dropping it on any thread
/// releases its records.
pub struct ShareSession {
    pub(super) handle: Arc<SessionHandle>,
    pub(super) entries: BTreeMap<TopicPartition, Entry>,
    /// The partitions that may have records, in the order in which a fetch asks them. All others
    /// will report.
    pub(super) ready: VecDeque<TopicPartition>,
    /// Partitions that were removed since the last request.
    forgotten: Vec<TopicPartition>,
    /// For each shard that was asked for records. A task there waits for the sender's drop.
    close_signals: Vec<(ShardId, ReplySender<()>)>,
    /// With the offset of the image that it is from.
    config: Option<(i64, ShareGroupConfig)>,
    last_fetch_end: Instant,
    /// Never empty.
    permits: Vec<SessionPermit>,
    counts: Arc<ShareSessionCounts>,
}

pub(super) struct Entry {
    /// It is in [`ShareSession::ready`], or will be when the current fetch ends.
    pub(super) is_ready: bool,
    /// It gets no records until its leader has checked that the group was not reset.
    pub(super) is_new: bool,
    /// Its leader should check that too, but delivers meanwhile. A slow member would otherwise get
    /// only the records of the partition whose check ends first.
    pub(super) may_be_reset: bool,
    /// Its records have waited for `min_bytes` during a whole fetch.
    pub(super) is_overdue: bool,
}

impl Router {
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED.
    pub fn open_share_session(&self, group: GroupId) -> Result<ShareSession, ApiError> {
        let groups = &self.shard.share_groups;
        let broker = groups.broker();
        // A member has a session with each node, and each shard may be advertised as one.
        let nodes = if broker.config.kafka_shard_listeners {
            self.shards()
        } else {
            1
        };
        let limit = broker.config.group_share_max_share_sessions as usize * usize::from(nodes);
        let permit = groups.session_permit(&group)?;
        if !broker.counts.increment_below(limit) {
            let cause = format!(
                "this broker has {limit} share sessions: raise `group.share.max.share.sessions`"
            );
            return Err(groups.refuse_session(&group, &cause));
        }
        groups.last_session_number.update(|it| it + 1);
        let holder =
            groups.last_session_number.get() << u16::BITS | u64::from(self.shard_id().get());
        Ok(ShareSession {
            handle: Arc::new(SessionHandle::new(group, holder)),
            entries: BTreeMap::new(),
            ready: VecDeque::new(),
            forgotten: Vec::new(),
            close_signals: Vec::new(),
            config: None,
            last_fetch_end: now(),
            permits: vec![permit],
            counts: Arc::clone(&broker.counts),
        })
    }

    /// Applies the acknowledgements, waits until they are durable, and then fetches. The partitions
    /// of a topic that `check_read` refuses get its error, and stay in the session. No
    /// partition may occur twice in `acknowledgements`.
    ///
    /// Not cancel safe: drop the session with the future.
    pub fn share_request<'a>(
        &'a self,
        session: &'a mut ShareSession,
        acknowledgements: Vec<(TopicPartition, Vec<Acknowledgement>)>,
        is_renew: bool,
        fetch: Option<ShareFetchParams>,
        check_read: &'a dyn Fn(TopicId) -> Result<(), ApiError>,
    ) -> LocalBoxFuture<'a, ShareResponse> {
        Box::pin(async move {
            let (received_at, mut outcomes) = (now(), Outcomes::default());
            let fetch = fetch.filter(|it| it.max_records > 0);
            let mut left = session.take_forgotten(&acknowledgements);
            if fetch.is_some() {
                session.deny(check_read, &mut left, &mut outcomes);
                session.suspect_reset_if_silent(self, received_at);
            }
            let requests = session.split(self, acknowledgements, is_renew, left);
            self.acknowledge_on_shards(requests, &mut outcomes).await;
            if let Some(params) = fetch {
                Fetch::new(self, session, params, received_at, &mut outcomes)
                    .run()
                    .await;
                session.last_fetch_end = now();
            }
            ShareResponse {
                lock_duration: session.config(self).record_lock_duration,
                partitions: outcomes.0.into_values().collect(),
            }
        })
    }

    /// Like dropping the session, but returns only when other members can acquire its records.
    pub fn close_share_session(&self, session: ShareSession) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            for (shard, _) in &session.close_signals {
                let handle = Arc::clone(&session.handle);
                if *shard == self.shard_id() {
                    self.shard.share_groups.detach_everywhere(&handle);
                } else {
                    self.send_share(*shard, |reply| Request::Close(handle, reply))
                        .await;
                }
            }
        })
    }

    /// The shards work concurrently, so that their writes can share an fsync.
    async fn acknowledge_on_shards(
        &self,
        requests: Vec<(ShardId, AcknowledgeRequest)>,
        outcomes: &mut Outcomes,
    ) {
        let (mut local, mut forwarded) = (None, Vec::new());
        for (shard, request) in requests {
            for (id, _) in &request.partitions {
                // It stays only if the shard does not respond.
                outcomes.of(*id).acknowledge_error = Some(stopping());
            }
            if shard == self.shard_id() {
                local = Some(request);
            } else {
                forwarded
                    .push(self.send_share(shard, |reply| Request::Acknowledge(request, reply)));
            }
        }
        let mut results = match local {
            Some(request) => request.execute(self).await,
            None => Vec::new(),
        };
        for response in forwarded {
            results.extend(response.await.unwrap_or_default());
        }
        for (id, result) in results {
            outcomes.of(id).acknowledge_error = result.err();
        }
    }
}

impl ShareGroups {
    fn session_permit(&self, group: &GroupId) -> Result<SessionPermit, ApiError> {
        let permit = self.memory.session_permit();
        permit.ok_or_else(|| self.refuse_session(group, &out_of_memory().message))
    }

    #[cold]
    fn refuse_session(&self, group: &GroupId, cause: &str) -> ApiError {
        if self.metrics.session_warning.is_due() {
            tracing::warn!(group = ?group.as_str(), "a share session is refused: {cause}");
        }
        ApiError::new(ErrorCode::ShareSessionLimitReached, cause.to_owned())
    }
}

impl ShareSession {
    /// Covers the session's ids, for a caller that keeps them longer than the session.
    pub fn base_permit(&self) -> SessionPermit {
        self.permits[0].clone()
    }

    /// Adds a partition, which need not exist: clients name a partition only once, and this broker
    /// may not know its topic yet.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED, if this session has too many partitions or gets no memory.
    pub fn add(&mut self, router: &Router, id: TopicPartition) -> Result<(), ApiError> {
        if self.entries.contains_key(&id) {
            return Ok(());
        }
        if self.entries.len()
            >= router.with_image(|it| it.partition_count()) + MAX_UNKNOWN_PARTITIONS
        {
            return Err(ApiError::new(
                ErrorCode::ShareSessionLimitReached,
                "the share session has more partitions than the cluster: fetch only assigned ones",
            ));
        }
        if self.permits.len() < permits_for(self.entries.len() + 1) {
            let permit = router
                .shard
                .share_groups
                .session_permit(&self.handle.group)?;
            self.permits.push(permit);
        }
        let entry = Entry {
            is_ready: true,
            is_new: true,
            may_be_reset: false,
            is_overdue: false,
        };
        self.entries.insert(id, entry);
        self.ready.push_back(id);
        Ok(())
    }

    /// Stops fetching from a partition. The records that the session holds there stay locked.
    pub fn forget(&mut self, id: TopicPartition) {
        if self.entries.remove(&id).is_some() {
            self.permits.truncate(permits_for(self.entries.len()));
            self.forgotten.push(id);
        }
    }

    /// Sorted by id.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.entries.keys().copied()
    }

    pub(super) fn mark_ready(&mut self, id: TopicPartition) {
        if let Some(entry) = self.entries.get_mut(&id)
            && !std::mem::replace(&mut entry.is_ready, true)
        {
            self.ready.push_back(id);
        }
    }

    /// Resolves when the session is dropped. `None` if `shard` has got its signal before.
    pub(super) fn close_signal_for(&mut self, shard: ShardId) -> Option<ReplyReceiver<()>> {
        if self.close_signals.iter().any(|it| it.0 == shard) {
            return None;
        }
        let (sender, receiver) = remote::channel();
        self.close_signals.push((shard, sender));
        Some(receiver)
    }

    /// A forgotten partition keeps the session until its last record there is acknowledged.
    fn take_forgotten(
        &mut self,
        acknowledgements: &[(TopicPartition, Vec<Acknowledgement>)],
    ) -> Vec<TopicPartition> {
        let mut forgotten = std::mem::take(&mut self.forgotten);
        if !forgotten.is_empty() {
            self.rebuild_ready();
        }
        forgotten.extend(acknowledgements.iter().map(|it| it.0));
        forgotten.retain(|id| !self.entries.contains_key(id));
        forgotten
    }

    /// Fails the partitions that may not be read. Their shards forget the session, which would
    /// otherwise be woken for records in place of another.
    fn deny(
        &mut self,
        check_read: &dyn Fn(TopicId) -> Result<(), ApiError>,
        forgotten: &mut Vec<TopicPartition>,
        outcomes: &mut Outcomes,
    ) {
        let (mut topic, mut denial) = (None, None);
        for (id, entry) in &mut self.entries {
            if topic.replace(id.topic_id) != Some(id.topic_id) {
                denial = check_read(id.topic_id).err();
            }
            if denial.is_some() {
                outcomes.of(*id).fetch_error.clone_from(&denial);
                forgotten.extend((!entry.is_new).then_some(*id));
                (entry.is_ready, entry.is_new) = (true, true);
            }
        }
        if !outcomes.0.is_empty() {
            self.ready.retain(|id| !outcomes.0.contains_key(id));
        }
    }

    /// Divides the acknowledgements and the forgotten partitions among their shards.
    fn split(
        &mut self,
        router: &Router,
        acknowledgements: Vec<(TopicPartition, Vec<Acknowledgement>)>,
        is_renew: bool,
        forgotten: Vec<TopicPartition>,
    ) -> Vec<(ShardId, AcknowledgeRequest)> {
        let mut requests = Vec::new();
        for (id, batches) in acknowledgements {
            let request = self.request_for(&mut requests, id, router);
            request.is_renew = is_renew;
            request.partitions.push((id, batches));
        }
        for id in forgotten {
            self.request_for(&mut requests, id, router)
                .forgotten
                .push(id);
        }
        requests
    }

    fn request_for<'a>(
        &self,
        requests: &'a mut Vec<(ShardId, AcknowledgeRequest)>,
        id: TopicPartition,
        router: &Router,
    ) -> &'a mut AcknowledgeRequest {
        let shard = router.owner_of(id);
        let index = requests.iter().position(|it| it.0 == shard);
        let index = index.unwrap_or_else(|| {
            requests.push((shard, AcknowledgeRequest::new(Arc::clone(&self.handle))));
            requests.len() - 1
        });
        &mut requests[index].1
    }

    /// Drops forgotten partitions, and the second place of those that were added again.
    fn rebuild_ready(&mut self) {
        self.entries.values_mut().for_each(|it| it.is_ready = false);
        for id in std::mem::take(&mut self.ready) {
            self.mark_ready(id);
        }
    }

    /// A silent member may have been removed from its group, which could then be reset.
    fn suspect_reset_if_silent(&mut self, router: &Router, time: Instant) {
        if time.duration_since(self.last_fetch_end) > self.config(router).session_timeout / 2 {
            for (id, entry) in &mut self.entries {
                self.ready.extend((!entry.is_ready).then_some(*id));
                (entry.is_ready, entry.may_be_reset) = (true, true);
            }
        }
    }

    fn config(&mut self, router: &Router) -> &ShareGroupConfig {
        let (groups, offset) = (
            &router.shard.share_groups,
            router.with_image(|it| it.offset),
        );
        self.config.take_if(|it| it.0 != offset);
        let look_up = || {
            (
                offset,
                groups.config_of(&self.handle.group, &router.image()),
            )
        };
        &self.config.get_or_insert_with(look_up).1
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.handle.close();
        self.counts.decrement();
    }
}

fn permits_for(partitions: usize) -> usize {
    (BASE_BYTES + partitions * SESSION_PARTITION_BYTES).div_ceil(SESSION_PERMIT_BYTES)
}
