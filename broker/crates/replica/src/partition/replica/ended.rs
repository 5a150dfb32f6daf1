//! Transactions whose markers are in the log and not committed yet.
//!
//! The log takes a transaction for ended when its marker is flushed here. Readers go by what every replica in
//! sync has: the next leader may not have that marker, and would hold back what this one has shown. After a
//! start nothing is known of them, which shows nobody a wrong record: an outcome is final before its markers
//! are written.

use std::collections::VecDeque;

use corelog_protocol::Offset;

use super::LogMarks;

#[derive(Debug, Default)]
pub(super) struct EndedTransactions {
    /// The log's first unstable offset at the last look.
    seen: Option<Offset>,
    /// Where each began, and an offset behind its marker. There are no more than markers above the high watermark.
    ended: VecDeque<(Offset, Offset)>,
}

impl EndedTransactions {
    /// Where the earliest transaction begins that is open, or whose marker is not committed.
    pub(super) fn first_unstable(
        &mut self,
        log: LogMarks,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let in_log = log.first_unstable_offset;
        if let Some(before) = std::mem::replace(&mut self.seen, in_log)
            && in_log.is_none_or(|now| before < now)
        {
            self.ended.push_back((before, log.log_end_offset));
        }
        // The log may have been cut since.
        let is_committed = |(_, end): &(_, Offset)| log.log_end_offset.min(*end) <= high_watermark;
        while self.ended.front().is_some_and(is_committed) {
            self.ended.pop_front();
        }
        let ended = self.ended.front().map(|(first, _)| *first);
        ended.into_iter().chain(in_log).min()
    }
}
