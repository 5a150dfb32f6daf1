//! Serves a request in its share session.

use std::pin::pin;
use std::sync::Arc;

use corelog_collections::DynSort;
use corelog_coordinator::share::Acknowledgement;
use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_runtime::sleep;
use corelog_security::Operation;
use corelog_shard::Router;
use corelog_shard::share::{ShareOutcome, ShareSession};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{Either, select};

use super::request::{NamedPartition, SessionChange, ShareRequest, invalid};
use super::response::Served;
use super::sessions::{CLOSING_EPOCH, OPENING_EPOCH, OwnedSessions, ShareSessions};
use crate::access::Access;
use crate::flow::FlowControl;
use crate::response_part::Part;

/// What a request needs of its connection.
pub(crate) struct Member<'a> {
    pub(crate) access: &'a Access,
    pub(crate) flow: &'a FlowControl,
    pub(crate) owned: &'a OwnedSessions,
    pub(crate) index: &'a Arc<ShareSessions>,
}

impl Member<'_> {
    /// Returns `None` for a fetch whose connection closes. It would otherwise lock records for a
    /// member that has gone, and delay the release of those that the member holds.
    pub(crate) async fn serve(&self, request: ShareRequest) -> Option<Result<Served, ApiError>> {
        let max_wait = request.fetch.as_ref().map(|it| it.max_wait);
        let serving = pin!(self.serve_in_session(request));
        let Some(max_wait) = max_wait else {
            return Some(serving.await);
        };
        let serving = pin!(async {
            let result = serving.await;
            // Clients repeat such a fetch without a backoff.
            if matches!(&result, Err(error) if error.code == ErrorCode::ShareSessionLimitReached) {
                sleep(max_wait).await;
            }
            result
        });
        match select(serving, pin!(self.owned.closing(self.flow))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        }
    }

    async fn serve_in_session(&self, mut request: ShareRequest) -> Result<Served, ApiError> {
        let (access, router, epoch) = (self.access, self.access.router(), request.epoch);
        if epoch == OPENING_EPOCH && request.partitions.iter().any(|it| !it.batches.is_empty()) {
            return Err(invalid(
                "a fetch that opens a share session cannot acknowledge records",
            ));
        }
        request.merge_duplicates();
        let (mut session, guard) = self.owned.take(router, self.index, &request.key, epoch)?;
        let updated = match epoch {
            CLOSING_EPOCH => Ok(()),
            _ => update_partitions(router, &mut session, &mut request),
        };
        let mut served = Served::default();
        let acknowledgements =
            permitted_acknowledgements(access, request.partitions, epoch, &mut served);
        // Over its quota a member acquires nothing, but its acknowledgements count.
        let owed = request
            .fetch
            .as_ref()
            .and_then(|_| access.throttle_unless_waited());
        let fetch = request.fetch.filter(|_| owed.is_none() && updated.is_ok());
        let check_read = |topic| access.check_topic_id(Operation::Read, topic);
        let response = router
            .share_request(
                &mut session,
                acknowledgements,
                request.is_renew,
                fetch,
                &check_read,
            )
            .await;
        // A session that lacks a partition must end, but the finished jobs need not repeat.
        updated?;
        match epoch {
            CLOSING_EPOCH => router.close_share_session(*session).await,
            _ => guard.put_back(session, epoch),
        }
        served.lock_duration = response.lock_duration;
        let mut bytes = 0;
        for outcome in response.partitions {
            bytes += add_outcome(access, outcome, &mut served);
        }
        served.throttle = match bytes {
            0 => owed,
            _ => access.charge_fetch(bytes),
        };
        served.finish(access);
        Ok(served)
    }
}

fn update_partitions(
    router: &Router,
    session: &mut ShareSession,
    request: &mut ShareRequest,
) -> Result<(), ApiError> {
    match &mut request.change {
        SessionChange::None => {}
        // Adds first, because a member names a partition that it leaves in order to acknowledge
        // records.
        SessionChange::AddAndForget(forgotten) => {
            let named = request.partitions.iter();
            for id in named.filter_map(|it| partition_id(it.topic_id, it.index)) {
                session.add(router, id)?;
            }
            for topic in forgotten {
                let indexes = topic.partitions.iter();
                for id in indexes.filter_map(|it| partition_id(topic.topic_id, *it)) {
                    session.forget(id);
                }
            }
        }
        SessionChange::Replace(wanted) => {
            wanted.dyn_sort_by(Ord::cmp);
            let unwanted = session
                .partitions()
                .filter(|it| wanted.binary_search(it).is_err());
            for id in Vec::from_iter(unwanted) {
                session.forget(id);
            }
            wanted.iter().try_for_each(|id| session.add(router, *id))?;
        }
    }
    Ok(())
}

/// Answers the other acknowledgements in `served`.
fn permitted_acknowledgements(
    access: &Access,
    partitions: Vec<NamedPartition>,
    epoch: i32,
    served: &mut Served,
) -> Vec<(TopicPartition, Vec<Acknowledgement>)> {
    let mut permitted = Vec::new();
    for NamedPartition {
        topic_id,
        index,
        batches,
    } in partitions
    {
        let acknowledges = !batches.is_empty();
        match partition_id(topic_id, index) {
            None => {
                let error = ApiError::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "the partition index is negative",
                );
                let partition = served.add(topic_id, index);
                partition.acknowledge_error = acknowledges.then(|| error.clone());
                partition.fetch_error = Some(error);
            }
            Some(id) if acknowledges => match access.check_topic_id(Operation::Read, topic_id) {
                Ok(()) => permitted.push((id, batches)),
                Err(denial) => served.add(topic_id, index).acknowledge_error = Some(denial),
            },
            // A session's first response has all its partitions.
            Some(_) if epoch == OPENING_EPOCH => _ = served.add(topic_id, index),
            Some(_) => {}
        }
    }
    permitted
}

/// Returns the size of the records that will be sent.
fn add_outcome(access: &Access, outcome: ShareOutcome, served: &mut Served) -> usize {
    let id = outcome.id;
    let records = (outcome.extract).map_or(Part::Records(id, outcome.data), Part::Encoded);
    let bytes = records.len();
    let partition = served.add(id.topic_id, id.partition.get());
    partition.acknowledge_error = outcome.acknowledge_error;
    partition.fetch_error = outcome.fetch_error;
    if bytes == 0 {
        return 0;
    }
    // The right may have been withdrawn during the wait. The records' locks then expire.
    if let Err(denial) = access.recheck_read(id.topic_id) {
        partition.fetch_error = Some(denial);
        return 0;
    }
    partition.acquired = outcome.acquired;
    partition.records = Some(records);
    bytes
}

fn partition_id(topic_id: TopicId, index: i32) -> Option<TopicPartition> {
    let partition = PartitionIndex::from_sentinel(index)?;
    Some(TopicPartition {
        topic_id,
        partition,
    })
}
