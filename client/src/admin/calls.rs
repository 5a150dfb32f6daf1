//! Routes admin requests, and retries them until they succeed or time out.

use std::future::Future;
use std::time::Duration;

use corelog_protocol::native::{ApiKey, StableOffsetFetchRequest, StableOffsetFetchResponse};
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use futures_util::future::try_join_all;
use tokio::time::Instant;

use super::Admin;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, LIVENESS_CHECK_INTERVAL, Node};
use crate::connection::Request;
use crate::coordinator::{Coordinator, CoordinatorResponse};
use crate::error::{AdminError, ConnectionError, RequestError, message_or_default};

/// Whether a request may safely be executed twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RetrySafety {
    /// Repeating it has no side effects.
    AlwaysSafe,
    /// It changes the cluster, but repeating it gives the same result.
    Idempotent,
    /// A repeat may conflict with, or undo, a concurrent change.
    NonIdempotent,
}

/// Where a request is sent.
pub(super) trait Destination<R: Request> {
    /// Makes one attempt. Sets `sent` before any byte of the request can be written.
    fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> impl Future<Output = Result<R::Response, RequestError>> + Send;
}

/// Any broker, hedged to a second one if the first is slow. For read-only requests.
struct AnyBroker;

impl<R: Request> Destination<R> for AnyBroker {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        cluster.any().await?;
        *sent = true;
        cluster.call_any(request).await
    }
}

/// The controller, through any broker.
struct Controller {
    /// The response timeout.
    within: Duration,
}

impl<R: Request> Destination<R> for Controller {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        let mut connection = cluster.any().await?;
        let image = cluster.image();
        if image.has_other_brokers(connection.broker()) {
            // A change cannot be hedged to a second broker. A metadata refresh can, so use one to
            // find a responsive broker first.
            cluster.refresh(image.version).await?;
            connection = cluster.any().await?;
        }
        *sent = true;
        connection.call_within(request, self.within).await
    }
}

/// Any shard of one broker.
pub(super) struct OneBroker(pub(super) BrokerId);

impl<R: Request> Destination<R> for OneBroker {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        let node = Node {
            broker: self.0,
            shard: ShardId::default(),
        };
        node.ask(cluster, request, sent).await
    }
}

impl<R: Request> Destination<R> for Node {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        let asking = async {
            let connection = cluster.reach(*self).await?;
            *sent = true;
            connection.call(request).await
        };
        cluster.while_live(self.broker, asking).await
    }
}

/// Like [`OneBroker`], but also retries on retriable error codes in the response.
impl<R: Request<Response: CoordinatorResponse>> Destination<R> for BrokerId {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        fail_if_retriable::<R>(OneBroker(*self).ask(cluster, request, sent).await?)
    }
}

impl<R: Request<Response: CoordinatorResponse>> Destination<R> for Coordinator {
    async fn ask(
        &self,
        _cluster: &Cluster,
        request: &R,
        sent: &mut bool,
    ) -> Result<R::Response, RequestError> {
        fail_if_retriable::<R>(self.call_tracking_send(request, sent).await?)
    }
}

/// A group coordinator. Retries on `UNSTABLE_OFFSET_COMMIT`.
pub(super) struct UntilStable(pub(super) Coordinator);

impl Destination<StableOffsetFetchRequest> for UntilStable {
    async fn ask(
        &self,
        cluster: &Cluster,
        request: &StableOffsetFetchRequest,
        sent: &mut bool,
    ) -> Result<StableOffsetFetchResponse, RequestError> {
        let code = ErrorCode::UnstableOffsetCommit;
        let response = self.0.ask(cluster, request, sent).await?;
        for topic in &response.0.topics {
            if let Some(held) = topic.partitions.iter().find(|it| it.error == code) {
                return Err(RequestError::Broker {
                    request: ApiKey::StableOffsetFetch.name(),
                    code,
                    message: format!(
                        "an open transaction holds the offset of {}-{}",
                        topic.name, held.partition
                    ),
                });
            }
        }
        Ok(response)
    }
}

/// Turns a retriable error code into `Err`, so that the request is retried.
fn fail_if_retriable<R: Request<Response: CoordinatorResponse>>(
    response: R::Response,
) -> Result<R::Response, RequestError> {
    let code = response.error();
    if !code.is_retriable() {
        return Ok(response);
    }
    Err(RequestError::Broker {
        request: R::API.name(),
        code,
        message: message_or_default(code, response.error_message()),
    })
}

impl Admin {
    /// Sends a request to any broker, retrying while none is available. A request that may have
    /// been executed is retried only if `repeat` allows it.
    pub(super) async fn call<R: Request>(
        &self,
        action: &'static str,
        request: &R,
        repeat: RetrySafety,
    ) -> Result<R::Response, AdminError> {
        if repeat == RetrySafety::AlwaysSafe {
            return self.call_at(&AnyBroker, action, request, repeat).await;
        }
        let within = self.settings.change_timeout();
        self.call_at(&Controller { within }, action, request, repeat)
            .await
    }

    /// Sends a request to all live brokers concurrently. Skips brokers that are fenced meanwhile.
    pub(super) async fn call_each<R: Request<Response: CoordinatorResponse>>(
        &self,
        action: &'static str,
        request: &R,
    ) -> Result<Vec<R::Response>, AdminError> {
        let brokers = self.describe_cluster().await?.brokers;
        let asking = brokers
            .iter()
            .map(|broker| self.call_live(broker.id, action, request));
        let responses = try_join_all(asking).await?;
        Ok(responses.into_iter().flatten().collect())
    }

    async fn call_live<R: Request<Response: CoordinatorResponse>>(
        &self,
        broker: BrokerId,
        action: &'static str,
        request: &R,
    ) -> Result<Option<R::Response>, AdminError> {
        let seen = self.cluster.image().version;
        let fenced_by_cluster = async {
            loop {
                // Failed connection attempts in `call_at` refresh the metadata.
                tokio::time::sleep(LIVENESS_CHECK_INTERVAL).await;
                let image = self.cluster.image();
                if image.version > seen && !image.brokers.contains_key(&broker) {
                    return;
                }
            }
        };
        let response = tokio::select! {
            answer = self.call_at(&broker, action, request, RetrySafety::AlwaysSafe) => answer?,
            () = fenced_by_cluster => return Ok(None),
        };
        match response.error() {
            ErrorCode::None => Ok(Some(response)),
            code => Err(AdminError::Broker {
                broker: broker.to_string(),
                code,
                message: message_or_default(code, response.error_message()),
            }),
        }
    }

    /// Like [`call`](Self::call), with an explicit destination.
    pub(super) async fn call_at<R: Request>(
        &self,
        destination: &impl Destination<R>,
        action: &'static str,
        request: &R,
        repeat: RetrySafety,
    ) -> Result<R::Response, AdminError> {
        let start = Instant::now();
        let tries_for = self.settings.api_timeout;
        let whole = match repeat {
            RetrySafety::AlwaysSafe => tries_for,
            RetrySafety::Idempotent | RetrySafety::NonIdempotent => {
                tries_for.max(self.settings.change_timeout())
            }
        };
        let mut backoff = Backoff::new(self.settings.connection.retry_backoff);
        let mut reason = "no response came".to_owned();
        loop {
            let left = whole.saturating_sub(start.elapsed());
            let mut sent = false;
            let asking = async {
                self.cluster.refresh_if_old().await?;
                destination.ask(&self.cluster, request, &mut sent).await
            };
            let called = tokio::time::timeout(left, asking).await;
            let response_lost = sent
                && match &called {
                    Ok(Ok(_)) => false,
                    Ok(Err(error)) => is_outcome_unknown(error),
                    Err(_elapsed) => true,
                };
            reason = match called {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) if response_lost || error.is_retriable() => error.to_string(),
                Ok(Err(error)) => return Err(error.into()),
                Err(_elapsed) if response_lost => {
                    format!("no response came within {} ms", start.elapsed().as_millis())
                }
                // The previous error is more informative than the timeout.
                Err(_elapsed) => reason,
            };
            if response_lost && repeat == RetrySafety::NonIdempotent {
                return Err(AdminError::OutcomeUnknown { action, reason });
            }
            let wait = backoff.next_wait();
            if start.elapsed() + wait >= tries_for {
                return Err(AdminError::Timeout {
                    action,
                    waited: start.elapsed(),
                    reason,
                });
            }
            tokio::time::sleep(wait).await;
        }
    }
}

/// Whether a request that was sent and failed with this error may have been executed.
fn is_outcome_unknown(error: &RequestError) -> bool {
    match error {
        RequestError::Connection(ConnectionError::Unsendable { .. }) => false,
        RequestError::Connection(_) => true,
        // The coordinator may have executed the request before it became unavailable.
        RequestError::Broker { code, .. } => matches!(
            code,
            ErrorCode::RequestTimedOut | ErrorCode::CoordinatorNotAvailable
        ),
    }
}
