//! Finds and caches the coordinator of a group or transactional id, and rediscovers it when it
//! moves.

use std::sync::{Arc, Mutex, PoisonError};

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    ConsumerGroupHeartbeatResponse, DeleteGroupsResponse, DescribeGroupsResponse,
    EndTransactionResponse, FindCoordinatorRequest, FindTransactionCoordinatorRequest,
    InitTransactionsResponse, ListGroupsResponse, MirrorOffsetCommitResponse, OffsetCommitResponse,
    OffsetDeleteResponse, OffsetFetchResponse, RouteHint, ShareGroupHeartbeatResponse,
    StableOffsetFetchResponse, TransactionOffsetCommitResponse,
};
use futures_util::future::BoxFuture;
use tracing::debug;

use crate::cluster::{Cluster, Node};
use crate::connection::Request;
use crate::error::{RequestError, message_or_default};

pub(crate) struct Coordinator {
    cluster: Arc<Cluster>,
    subject: Subject,
    node: Mutex<Option<Node>>,
}

/// The coordinator key.
#[derive(Debug)]
enum Subject {
    Group(String),
    Transactions(String),
}

/// The fields common to all coordinator responses.
pub(crate) trait CoordinatorResponse {
    fn error(&self) -> ErrorCode;
    fn error_message(&self) -> Option<&str>;
    fn hint(&self) -> Option<RouteHint>;
}

macro_rules! from_coordinator {
    ($($response:ty,)*) => {
        $(impl CoordinatorResponse for $response {
            fn error(&self) -> ErrorCode {
                self.error
            }

            fn error_message(&self) -> Option<&str> {
                self.error_message.as_deref()
            }

            fn hint(&self) -> Option<RouteHint> {
                self.hint
            }
        })*
    };
}

from_coordinator! {
    ConsumerGroupHeartbeatResponse,
    ShareGroupHeartbeatResponse,
    OffsetCommitResponse,
    OffsetFetchResponse,
    OffsetDeleteResponse,
    InitTransactionsResponse,
    EndTransactionResponse,
}

/// For responses that are newtypes of another response.
macro_rules! from_coordinator_within {
    ($($response:ty,)*) => {
        $(impl CoordinatorResponse for $response {
            fn error(&self) -> ErrorCode {
                self.0.error()
            }

            fn error_message(&self) -> Option<&str> {
                self.0.error_message()
            }

            fn hint(&self) -> Option<RouteHint> {
                self.0.hint()
            }
        })*
    };
}

from_coordinator_within! {
    MirrorOffsetCommitResponse,
    StableOffsetFetchResponse,
    TransactionOffsetCommitResponse,
}

impl CoordinatorResponse for ListGroupsResponse {
    fn error(&self) -> ErrorCode {
        self.error
    }

    fn error_message(&self) -> Option<&str> {
        self.error_message.as_deref()
    }

    fn hint(&self) -> Option<RouteHint> {
        None
    }
}

/// For batched responses to a request for a single group.
macro_rules! from_coordinator_of_one {
    ($($response:ty,)*) => {
        $(impl CoordinatorResponse for $response {
            fn error(&self) -> ErrorCode {
                self.groups.first().map_or(ErrorCode::None, |group| group.error)
            }

            fn error_message(&self) -> Option<&str> {
                self.groups.first()?.error_message.as_deref()
            }

            fn hint(&self) -> Option<RouteHint> {
                None
            }
        })*
    };
}

from_coordinator_of_one! {
    DescribeGroupsResponse,
    DeleteGroupsResponse,
}

impl Coordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, group: String) -> Self {
        Self::of(cluster, Subject::Group(group))
    }

    pub(crate) fn of_transactions(cluster: Arc<Cluster>, transactional_id: String) -> Self {
        Self::of(cluster, Subject::Transactions(transactional_id))
    }

    fn of(cluster: Arc<Cluster>, subject: Subject) -> Self {
        Self {
            cluster,
            subject,
            node: Mutex::new(None),
        }
    }

    /// Sends one request to the coordinator. The response may carry an error code; if the
    /// coordinator has moved, the next call rediscovers it.
    pub(crate) async fn call<R>(&self, request: &R) -> Result<R::Response, RequestError>
    where
        R: Request<Response: CoordinatorResponse>,
    {
        self.call_tracking_send(request, &mut false).await
    }

    /// Like [`call`](Self::call), but sets `sent` before any byte of the request can be written.
    pub(crate) async fn call_tracking_send<R>(
        &self,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError>
    where
        R: Request<Response: CoordinatorResponse>,
    {
        let node = self.find().await?;
        let reply = match self.cluster.reach(node).await {
            Ok(connection) => {
                *sent = true;
                connection.call(request).await
            }
            Err(error) => Err(error),
        };
        match &reply {
            Ok(response) if has_moved(response.error()) => self.forget(node),
            Ok(response) => {
                if let Some(hint) = response.hint() {
                    self.set(Some(Node {
                        broker: hint.broker,
                        shard: hint.shard,
                    }));
                }
            }
            Err(_) => self.forget(node),
        }
        reply
    }

    /// Returns the cached coordinator, or looks it up through any broker.
    pub(crate) async fn find(&self) -> Result<Node, RequestError> {
        if let Some(node) = *self.node.lock().unwrap_or_else(PoisonError::into_inner) {
            return Ok(node);
        }
        self.look_up().await
    }

    fn look_up(&self) -> BoxFuture<'_, Result<Node, RequestError>> {
        Box::pin(async move {
            let (request, found) = match &self.subject {
                Subject::Group(group) => {
                    let groups = vec![group.clone()];
                    let found = self
                        .cluster
                        .call_any(&FindCoordinatorRequest { groups })
                        .await?;
                    let mine = found.coordinators.into_iter().find(|it| it.group == *group);
                    let mine = mine.map(|it| (it.error, it.error_message, it.broker, it.shard));
                    ("FindCoordinator", mine)
                }
                Subject::Transactions(id) => {
                    let request = FindTransactionCoordinatorRequest {
                        transactional_ids: vec![id.clone()],
                    };
                    let mut found = self
                        .cluster
                        .call_any(&request)
                        .await?
                        .coordinators
                        .into_iter();
                    let mine = found.find(|it| it.transactional_id == *id);
                    let mine = mine.map(|it| (it.error, it.error_message, it.broker, it.shard));
                    ("FindTransactionCoordinator", mine)
                }
            };
            let refused = |code, message| RequestError::Broker {
                request,
                code,
                message,
            };
            let (error, message, broker, shard) = found.ok_or_else(|| {
                let what = "the broker's response omits it";
                refused(ErrorCode::CoordinatorNotAvailable, what.to_owned())
            })?;
            if error != ErrorCode::None {
                return Err(refused(error, message_or_default(error, message)));
            }
            let node = Node { broker, shard };
            debug!(subject = ?self.subject, %node, "coordinator found");
            self.set(Some(node));
            Ok(node)
        })
    }

    fn set(&self, node: Option<Node>) {
        *self.node.lock().unwrap_or_else(PoisonError::into_inner) = node;
    }

    /// Clears the cache, unless another call has already found a different coordinator.
    fn forget(&self, failed: Node) {
        let mut node = self.node.lock().unwrap_or_else(PoisonError::into_inner);
        if *node == Some(failed) {
            *node = None;
        }
    }
}

fn has_moved(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable
    )
}
