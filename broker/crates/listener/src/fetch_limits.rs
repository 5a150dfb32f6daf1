//! The broker's limits on a Fetch request, in both protocols.

use std::time::Duration;

use corelog_shard::{FetchParams, Reservation, Router};

use super::options::ListenerOptions;

/// The cap on `max_wait`.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(5 * 60);

/// A fetch for which the shard has no session memory cannot wait for records. If it finds none, its
/// response is delayed by up to this long, so that the client does not poll in a tight loop.
const POLL_DELAY: Duration = Duration::from_millis(100);

pub(super) fn limit(
    params: FetchParams,
    router: &Router,
    options: &ListenerOptions,
) -> FetchParams {
    FetchParams {
        max_bytes: max_bytes(params.max_bytes, router, options),
        max_wait: params.max_wait.min(MAX_WAIT),
        ..params
    }
}

#[inline]
pub(super) fn max_bytes(requested: usize, router: &Router, options: &ListenerOptions) -> usize {
    requested
        .min(options.max_fetch_bytes)
        .min(router.fetch_memory().max_response_bytes())
}

/// Turns the wait of a fetch without a reservation into the delay of its empty response.
pub(super) fn poll_delay(reservation: Reservation, params: &mut FetchParams) -> Option<Duration> {
    (reservation == Reservation::Refused)
        .then(|| std::mem::take(&mut params.max_wait).min(POLL_DELAY))
}

/// Whether a connection's last sessionless fetch is too large to be reused for `partitions`.
pub(super) fn is_oversized(slots: usize, partitions: usize) -> bool {
    slots > 4 * partitions.max(64)
}
