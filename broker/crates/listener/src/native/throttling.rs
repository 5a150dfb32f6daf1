//! Delays a request that is over its quota, and tells the client so. Otherwise the client would time
//! out and resend, which adds to its debt.

use std::pin::pin;
use std::time::Duration;

use corelog_protocol::native::ApiKey;
use corelog_runtime::{now, timeout};

use super::connection::Connection;
use super::outbox::{Outgoing, Reply};
use crate::access::Throttle;

/// The least time between two notices on a connection.
const NOTICE_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn delay(connection: &Connection, throttle: Throttle) {
    let Connection {
        access,
        flow,
        outbox,
        next_throttle_notice,
        ..
    } = connection;
    let mut wait = pin!(access.wait_out(throttle, flow));
    while timeout(NOTICE_INTERVAL, wait.as_mut()).await.is_err() {
        // Notices cannot pile up: no request is polled while a write is blocked.
        if !flow.is_closing() && next_throttle_notice.get() <= now() {
            next_throttle_notice.set(now() + NOTICE_INTERVAL);
            outbox.push(Outgoing::new(
                (ApiKey::Produce.code(), 0),
                Reply::ThrottleNotice,
                None,
            ));
            flow.task.wake();
        }
    }
}
