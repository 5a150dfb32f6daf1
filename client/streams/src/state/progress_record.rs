//! The record that ends each commit in the changelog of a windowed store: its stream time.
//!
//! Tools that reset offsets drop their metadata. Without this copy, closed windows would reopen.

use bytes::Buf;

use crate::time::Progress;

/// Shorter than the key of any entry, which holds a time.
pub(crate) const KEY: &[u8] = b"time";

/// Seen, horizon, closed and sent: 8 bytes each, big-endian.
pub(crate) fn encode(progress: Progress) -> Vec<u8> {
    let times = [progress.seen, progress.horizon, progress.closed].map(i64::to_be_bytes);
    [times.as_flattened(), &progress.sent.to_be_bytes()].concat()
}

pub(super) fn decode(bytes: &mut &[u8]) -> Option<Progress> {
    Some(Progress {
        seen: bytes.try_get_i64().ok()?,
        horizon: bytes.try_get_i64().ok()?,
        closed: bytes.try_get_i64().ok()?,
        sent: bytes.try_get_u64().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_keeps_its_format() {
        let progress = Progress {
            seen: 30,
            horizon: 20,
            closed: -1,
            sent: 7,
        };
        let bytes = [30, 20, -1, 7].map(i64::to_be_bytes).concat();
        assert_eq!(encode(progress), bytes);
        assert_eq!(decode(&mut &bytes[..]), Some(progress));
    }
}
