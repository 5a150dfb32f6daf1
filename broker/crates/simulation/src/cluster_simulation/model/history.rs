//! The committed history of one partition, across its leaders.
//!
//! Logs are compared by leader epoch; `replicas` checks that an offset and epoch identify the same
//! batch everywhere. A history only grows, except at *loss points*, where a leader that may lack
//! committed records takes over.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::{LeaderEpoch, Offset};

use super::super::plan::Node;
use super::ensure;

/// A range of a log, with the leader epochs that wrote it.
#[derive(Clone, Default, Debug)]
pub(super) struct LogRange {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// Each epoch with its start offset. Empty if compaction may have moved those offsets.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
}

/// The offsets that the leader of one epoch has exposed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leadership {
    /// In global time.
    pub(super) began: Duration,
    /// The log end offset when it became leader.
    pub(super) inherited_end: Offset,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}

/// Records committed before `epoch` may be lost from offset `kept` on.
#[derive(Clone, Copy, Debug)]
pub(super) struct LossPoint {
    pub(super) epoch: LeaderEpoch,
    pub(super) kept: Offset,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    /// This node became leader after losing unsynced writes.
    Unflushed(Node),
    /// An unclean election or a lost disk, so any record may be lost.
    Unclean,
}

#[derive(Default, Debug)]
pub(super) struct History {
    /// Ends at the highest high watermark.
    pub(super) committed: LogRange,
    /// Only those since the last loss point.
    pub(super) leaderships: BTreeMap<LeaderEpoch, Leadership>,
    pub(super) breaks: Vec<LossPoint>,
}

impl LogRange {
    /// The offset at which the two diverge, or the shorter one ends. Deleted prefixes are not
    /// compared.
    pub(super) fn agrees_until(&self, other: &Self) -> Offset {
        let compared = self.start.max(other.start)..self.end.min(other.end);
        if self.epochs.is_empty() || other.epochs.is_empty() {
            return compared.end;
        }
        let changes = self.epochs.iter().chain(&other.epochs).map(|it| it.1);
        let places = changes.chain([compared.start]);
        let differ =
            |at: &Offset| compared.contains(at) && self.epoch_at(*at) != other.epoch_at(*at);
        places.filter(differ).min().unwrap_or(compared.end)
    }

    pub(super) fn until(mut self, end: Offset) -> Self {
        self.end = self.end.min(end);
        self
    }

    fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let found = self.epochs.iter().rfind(|(_, start)| *start <= offset);
        found.map(|(epoch, _)| *epoch)
    }
}

impl History {
    /// The epoch of the last loss point. Leaders of earlier epochs are ignored.
    pub(super) fn since(&self) -> LeaderEpoch {
        self.breaks.last().map_or(LeaderEpoch::ZERO, |it| it.epoch)
    }

    /// The highest log start offset and high watermark exposed by leaders up to `epoch`.
    pub(super) fn shown_by(&self, epoch: LeaderEpoch) -> (Offset, Offset) {
        let leaderships = self.leaderships.range(..=epoch).map(|(_, it)| it);
        leaderships.fold((Offset::ZERO, Offset::ZERO), |(start, end), it| {
            (start.max(it.log_start), end.max(it.high_watermark))
        })
    }

    /// Checks that `log` has every record committed up to `epoch`, and none that was reported as
    /// deleted.
    pub(super) fn check_holds(&self, log: &LogRange, epoch: LeaderEpoch) -> Result<(), String> {
        let (start, end) = self.shown_by(epoch);
        let agreed = self.committed.agrees_until(log);
        ensure!(
            agreed >= end || start >= end,
            "lacks committed records from offset {agreed} to {end}: it has {log:?}, and committed is {:?}",
            self.committed
        );
        ensure!(
            log.start >= start,
            "holds deleted records: it starts at {}, and leaders have shown {start}",
            log.start
        );
        Ok(())
    }

    /// Truncates the committed history to its common prefix with `log`.
    pub(super) fn record_loss_point(&mut self, epoch: LeaderEpoch, log: LogRange, cause: Cause) {
        let kept = self.committed.agrees_until(&log);
        self.breaks.push(LossPoint { epoch, kept, cause });
        self.committed = log.until(kept);
        self.leaderships.clear();
    }

    pub(super) fn begin(&mut self, epoch: LeaderEpoch, inherited_end: Offset, now: Duration) {
        let is_loss_point = self.breaks.last().is_some_and(|it| it.epoch == epoch);
        let leadership = Leadership {
            began: now,
            inherited_end,
            log_start: Offset::ZERO,
            high_watermark: match is_loss_point {
                true => self.committed.end,
                false => Offset::ZERO,
            },
        };
        self.leaderships.insert(epoch, leadership);
    }

    /// Records what the leader of `epoch` exposes to consumers, and returns whether either offset
    /// advanced. Call `begin` first.
    pub(super) fn show(
        &mut self,
        epoch: LeaderEpoch,
        shown: LogRange,
        reported_start: Offset,
    ) -> Result<bool, String> {
        let leadership = self.leaderships.get_mut(&epoch).unwrap();
        if reported_start <= leadership.log_start && shown.end <= leadership.high_watermark {
            return Ok(false);
        }
        leadership.log_start = leadership.log_start.max(reported_start);
        leadership.high_watermark = leadership.high_watermark.max(shown.end);
        let agreed = self.committed.agrees_until(&shown);
        ensure!(
            agreed == shown.end.min(self.committed.end),
            "commits other records from offset {agreed} on: it shows {shown:?}, and committed is {:?}",
            self.committed
        );
        if shown.end > self.committed.end {
            self.committed = shown;
        }
        Ok(true)
    }

    /// When the first leader after this epoch took over.
    pub(super) fn deposed_at(&self, epoch: LeaderEpoch) -> Option<Duration> {
        let later = self.leaderships.iter().filter(|(it, _)| **it > epoch);
        later.map(|(_, leadership)| leadership.began).min()
    }
}
