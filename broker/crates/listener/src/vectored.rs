//! Vectored socket writes of bounded size.

use std::io::{self, IoSlice};

use corelog_runtime::WriteHalf;

use super::flow::FlowControl;

/// The most bytes per write, unless a single slice is longer. The peer must read this much within
/// the send timeout.
pub(super) const BATCH_BYTES: usize = 1024 * 1024;
/// Linux takes at most this many slices in one call: `UIO_MAXIOV`, readv(2).
pub(super) const MAX_SLICES: usize = 1024;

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
            let sent = socket.write_vectored(now).await?;
            flow.record_progress();
            IoSlice::advance_slices(&mut now, sent);
        }
        rest = later;
    }
    socket.flush().await
}
