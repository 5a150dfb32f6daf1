//! Transactions whose markers are in the log but above the high watermark.
//!
//! The log treats a transaction as ended once its marker is fsynced locally. The last stable offset
//! must wait for the whole ISR: a new leader without the marker would hide records that this one
//! has exposed. This state is lost on restart, which exposes no wrong record, because an outcome is
//! final before its markers are written.

use std::collections::VecDeque;

use corelog_protocol::Offset;

use super::LogOffsets;

#[derive(Debug, Default)]
pub(super) struct EndedTransactions {
    /// The log's first unstable offset at the previous call.
    seen: Option<Offset>,
    /// Each transaction's first offset, and an offset past its marker. At most one entry per marker
    /// above the high watermark.
    ended: VecDeque<(Offset, Offset)>,
}

impl EndedTransactions {
    /// The first offset of the earliest transaction that is open or whose marker is not committed.
    pub(super) fn first_unstable(
        &mut self,
        log: LogOffsets,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let in_log = log.first_unstable_offset;
        if let Some(before) = std::mem::replace(&mut self.seen, in_log)
            && in_log.is_none_or(|now| before < now)
        {
            self.ended.push_back((before, log.log_end_offset));
        }
        // The log may have been truncated since.
        let is_committed = |(_, end): &(_, Offset)| log.log_end_offset.min(*end) <= high_watermark;
        while self.ended.front().is_some_and(is_committed) {
            self.ended.pop_front();
        }
        let ended = self.ended.front().map(|(first, _)| *first);
        ended.into_iter().chain(in_log).min()
    }
}
