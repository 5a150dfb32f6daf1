//! Vectored socket writes of bounded size.

use std::io::{self, IoSlice};
use std::time::Duration;

use corelog_runtime::{WriteHalf, timeout};

use super::flow::FlowControl;

/// The most bytes per write, unless a single slice is longer. The peer must read this much within
/// the send timeout.
pub(super) const BATCH_BYTES: usize = 1024 * 1024;
/// Linux takes at most this many slices in one call: `UIO_MAXIOV`, readv(2).
pub(super) const MAX_SLICES: usize = 1024;

/// How often a blocked write checks whether the peer reads.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Writes the slices in order. The send timeout restarts for each batch.
///
/// # Errors
/// The socket write failed.
pub(super) async fn send_slices(
    flow: &FlowControl,
    socket: &mut WriteHalf,
    slices: &mut [IoSlice<'_>],
) -> io::Result<()> {
    let mut rest = slices;
    let mut queued = None;
    while !rest.is_empty() {
        let mut bytes = 0;
        let count = rest
            .iter()
            .take(MAX_SLICES)
            .take_while(|slice| {
                let is_first = bytes == 0;
                bytes += slice.len();
                is_first || bytes <= BATCH_BYTES
            })
            .count();
        let (mut now, later) = rest.split_at_mut(count);
        flow.record_sending(true);
        while !now.is_empty() {
            match timeout(PROGRESS_INTERVAL, socket.write_vectored(now)).await {
                Ok(sent) => {
                    IoSlice::advance_slices(&mut now, sent?);
                    flow.record_progress();
                    queued = None;
                }
                Err(_) => check_progress(flow, socket, &mut queued),
            }
        }
        rest = later;
    }
    loop {
        match timeout(PROGRESS_INTERVAL, socket.flush()).await {
            Ok(flushed) => return flushed,
            Err(_) => check_progress(flow, socket, &mut queued),
        }
    }
}

/// Linux reports a socket as writable only once a third of its buffer is free, which takes a slow
/// reader seconds. The length of the send queue shows that it reads meanwhile.
fn check_progress(flow: &FlowControl, socket: &WriteHalf, queued: &mut Option<usize>) {
    let before = std::mem::replace(queued, socket.unacknowledged_bytes());
    if before.is_some() && before != *queued {
        flow.record_progress();
    }
}
