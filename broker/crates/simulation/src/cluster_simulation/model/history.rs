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
pub(super) struct Stretch {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// Each epoch with its start offset. Empty if compaction may have moved those offsets.
    pub(super) epochs: Vec<(LeaderEpoch, Offset)>,
}

/// The offsets that the leader of one epoch has exposed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reign {
    /// In global time.
    pub(super) began: Duration,
    /// The log end offset when it became leader.
    pub(super) inherited_end: Offset,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}

/// Records committed before `epoch` may be lost from offset `kept` on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Break {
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
    pub(super) committed: Stretch,
    /// Only those since the last loss point.
    pub(super) reigns: BTreeMap<LeaderEpoch, Reign>,
    pub(super) breaks: Vec<Break>,
}

impl Stretch {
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
        let reigns = self.reigns.range(..=epoch).map(|(_, it)| it);
        reigns.fold((Offset::ZERO, Offset::ZERO), |(start, end), it| {
            (start.max(it.log_start), end.max(it.high_watermark))
        })
    }

    /// Checks that `log` has every record committed up to `epoch`, and none that was reported as
    /// deleted.
    pub(super) fn check_holds(&self, log: &Stretch, epoch: LeaderEpoch) -> Result<(), String> {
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
    pub(super) fn break_at(&mut self, epoch: LeaderEpoch, log: Stretch, cause: Cause) {
        let kept = self.committed.agrees_until(&log);
        self.breaks.push(Break { epoch, kept, cause });
        self.committed = log.until(kept);
        self.reigns.clear();
    }

    pub(super) fn begin(&mut self, epoch: LeaderEpoch, inherited_end: Offset, now: Duration) {
        let is_break = self.breaks.last().is_some_and(|it| it.epoch == epoch);
        let reign = Reign {
            began: now,
            inherited_end,
            log_start: Offset::ZERO,
            high_watermark: match is_break {
                true => self.committed.end,
                false => Offset::ZERO,
            },
        };
        self.reigns.insert(epoch, reign);
    }

    /// Records what the leader of `epoch` exposes to consumers, and returns whether either offset
    /// advanced. Call `begin` first.
    pub(super) fn show(
        &mut self,
        epoch: LeaderEpoch,
        shown: Stretch,
        told_start: Offset,
    ) -> Result<bool, String> {
        let reign = self.reigns.get_mut(&epoch).unwrap();
        if told_start <= reign.log_start && shown.end <= reign.high_watermark {
            return Ok(false);
        }
        reign.log_start = reign.log_start.max(told_start);
        reign.high_watermark = reign.high_watermark.max(shown.end);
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
        let later = self.reigns.iter().filter(|(it, _)| **it > epoch);
        later.map(|(_, reign)| reign.began).min()
    }
}
