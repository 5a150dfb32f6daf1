//! Incremental fetch sessions (KIP-227).
//!
//! Each connection has at most one session, which ends with it. A client whose session is gone gets
//! FETCH_SESSION_ID_NOT_FOUND and starts a new one. So there is no eviction, only limits on size.
//! A connection also keeps its last sessionless fetch, since the next one is mostly the same.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::FetchRequest;
use corelog_protocol::kafka::messages::fetch::FetchPartition;
use corelog_security::canary::{Canary, is_planted};
use corelog_shard::Reservation;

use super::fetch_partitions::{FetchPartitions, MigratedPartitions};
use super::topic_list::TopicList;
use crate::access::Access;
use crate::fetch_limits::is_oversized;

/// Larger fetches get no session.
const PARTITIONS_MAX: usize = 64 * 1024;

/// The epochs of full fetches: 0 creates a session, -1 closes it or uses none.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// What a connection keeps between its fetches.
#[derive(Default)]
pub(super) struct FetchSessions {
    session: Option<Fetch>,
    sessionless: Option<Fetch>,
}

/// A request, resolved against its session.
pub(super) struct Fetch {
    /// 0 if there is no session.
    pub(super) session_id: i32,
    next_epoch: i32,
    /// Whether unchanged partitions are omitted from the response.
    pub(super) is_incremental: bool,
    pub(super) reservation: Reservation,
    pub(super) partitions: Box<FetchPartitions>,
}

/// A session on its way to another shard.
pub(super) struct MigratedSession {
    id: i32,
    next_epoch: i32,
    partitions: MigratedPartitions,
}

impl FetchSessions {
    /// Resolves a request, creating, updating or closing the session. `new_id` allocates a session
    /// id. The session continues only if the fetch is passed to [`FetchSessions::end`].
    ///
    /// # Errors
    /// A session error, after which the client sends a full fetch.
    pub(super) fn begin(
        &mut self,
        request: &FetchRequest<'_>,
        topics: &TopicList<FetchPartition>,
        names_topics_by_id: bool,
        access: &Access,
        new_id: impl FnOnce() -> i32,
    ) -> Result<Fetch, ErrorCode> {
        if !matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            return self.begin_incremental(request, topics, names_topics_by_id, access);
        }
        let count = topics.partitions().len();
        let wants_session =
            request.session_epoch == INITIAL_EPOCH && (1..=PARTITIONS_MAX).contains(&count);
        let closed = self
            .session
            .take_if(|it| wants_session || it.session_id == request.session_id);
        let mut partitions = closed
            .or(self.sessionless.take())
            .map(|last| last.partitions)
            .filter(|it| {
                it.names_topics_by_id == names_topics_by_id && !is_oversized(it.slots(), count)
            })
            .unwrap_or_else(|| FetchPartitions::new(access.router(), names_topics_by_id));
        partitions.replace(topics, access);
        let reservation = partitions.reserve();
        Ok(Fetch {
            session_id: if wants_session && reservation == Reservation::Kept {
                new_id()
            } else {
                0
            },
            next_epoch: 1,
            is_incremental: false,
            reservation,
            partitions,
        })
    }

    fn begin_incremental(
        &mut self,
        request: &FetchRequest<'_>,
        topics: &TopicList<FetchPartition>,
        names_topics_by_id: bool,
        access: &Access,
    ) -> Result<Fetch, ErrorCode> {
        let session = self
            .session
            .as_ref()
            .filter(|it| it.session_id == request.session_id);
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.partitions.names_topics_by_id != names_topics_by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let mut fetch = self.session.take().expect("it was just checked");
        fetch.next_epoch = fetch.next_epoch.checked_add(1).unwrap_or(1);
        fetch.is_incremental = true;
        let partitions = &mut fetch.partitions;
        partitions.update(topics, &request.forgotten_topics_data, access);
        if !is_planted(Canary::FetchSessionUnchecked) {
            partitions.check_topics(access);
        }
        match partitions.len() <= PARTITIONS_MAX && partitions.reserve() == Reservation::Kept {
            true => Ok(fetch),
            false => Err(ErrorCode::FetchSessionIdNotFound),
        }
    }

    pub(super) fn export(&self) -> Option<MigratedSession> {
        self.session.as_ref().map(|session| MigratedSession {
            id: session.session_id,
            next_epoch: session.next_epoch,
            partitions: session.partitions.export(),
        })
    }

    /// Continues a session, if this shard has the memory.
    pub(super) fn import(&mut self, session: MigratedSession, access: &Access) {
        let mut partitions = FetchPartitions::import(session.partitions, access);
        let reservation = partitions.reserve();
        self.session = (reservation == Reservation::Kept).then_some(Fetch {
            session_id: session.id,
            next_epoch: session.next_epoch,
            is_incremental: true,
            reservation,
            partitions,
        });
    }

    /// Keeps an answered fetch for the next one.
    pub(super) fn end(&mut self, fetch: Fetch) {
        match fetch.session_id {
            0 => self.sessionless = (fetch.reservation == Reservation::Kept).then_some(fetch),
            _ => self.session = Some(fetch),
        }
    }
}
