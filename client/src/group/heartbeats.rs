//! The heartbeat task, which sends one ConsumerGroupHeartbeat at a time. A heartbeat without
//! changes long-polls at the coordinator, so the member learns of a rebalance immediately.

use std::pin::pin;
use std::sync::Arc;

use corelog_protocol::native::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use tokio::time::Instant;
use tracing::{debug, trace, warn};

use super::membership::Step;
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::error::{RequestError, message_or_default};

/// Runs until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut backoff = Backoff::new(shared.cluster.settings().retry_backoff);
    loop {
        let step = shared.membership().next(Instant::now());
        match step {
            Step::Send(request) => {
                trace!(?request, "heartbeat");
                let Some(answer) = send_heartbeat(&shared, &request).await else {
                    trace!(
                        member = request.member_id,
                        "heartbeat cancelled to send changes"
                    );
                    continue;
                };
                trace!(
                    member = request.member_id,
                    ?answer,
                    "heartbeat response received"
                );
                let now = Instant::now();
                report_stall(&shared, &request.group, &answer);
                let mut membership = shared.membership();
                let goes_on = match answer {
                    Ok(response) => {
                        if response.error.is_error() {
                            debug!(group = request.group, code = %response.error, message = ?response.error_message,
                                "heartbeat refused");
                        }
                        membership.handle_response(&response, now)
                    }
                    Err(error) if error.is_retriable() => {
                        debug!(group = request.group, %error, "no heartbeat response");
                        membership.on_request_failure(error.to_string());
                        false
                    }
                    Err(error) => {
                        warn!(group = request.group, %error, "heartbeat failed with a fatal error");
                        membership.fail(error.into());
                        true
                    }
                };
                if goes_on {
                    backoff.reset();
                } else {
                    membership.retry_at(now + backoff.next_wait());
                }
                drop(membership);
                shared.changed();
            }
            Step::WaitUntil(time) => tokio::select! {
                () = tokio::time::sleep_until(time) => {}
                () = shared.wake_heartbeat.notified() => {}
            },
            Step::Wait => {
                // `next` may have marked the partitions lost because the poll deadline passed.
                shared.changed();
                shared.wake_heartbeat.notified().await;
            }
        }
    }
}

/// Reports retriable heartbeat errors, which would otherwise leave the member silently waiting
/// without partitions.
fn report_stall(
    shared: &Shared,
    group: &str,
    answer: &Result<ConsumerGroupHeartbeatResponse, RequestError>,
) {
    let stalls = shared.cluster.stalls();
    let what = format_args!("group {group}");
    match answer {
        Ok(response) if response.error.is_retriable() => {
            let message = message_or_default(response.error, response.error_message.as_ref());
            stalls.record_rejection(&what, &format_args!("{}: {message}", response.error));
        }
        Ok(response) if response.error.is_error() => {}
        Ok(_) => stalls.served(&what),
        Err(error @ RequestError::Broker { .. }) if error.is_retriable() => {
            stalls.record_rejection(&what, error);
        }
        Err(_) => {}
    }
}

/// Sends a heartbeat. Returns `None` if its long poll is cancelled because the member has changes
/// to send.
async fn send_heartbeat(
    shared: &Shared,
    request: &ConsumerGroupHeartbeatRequest,
) -> Option<Result<ConsumerGroupHeartbeatResponse, RequestError>> {
    let mut answer = pin!(shared.coordinator.call(request));
    loop {
        let poll_deadline = shared.membership().poll_deadline(Instant::now());
        tokio::select! {
            answer = &mut answer => return Some(answer),
            () = shared.wake_heartbeat.notified(), if request.wait_ms > 0 => {}
            () = tokio::time::sleep_until(poll_deadline), if request.wait_ms > 0 => {}
        }
        if shared.membership().cancel_long_poll(Instant::now()) {
            shared.changed();
            return None;
        }
    }
}
