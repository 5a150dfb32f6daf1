//! A broker's disk as the planner sees it: how full a plan may make it, and the sizes to report
//! when a replica does not fit.

use std::fmt;

use corelog_metadata::DiskUsage;
use corelog_protocol::BrokerId;

/// No plan fills a disk further, unless the high limit is above this. A broker stops its copies a
/// little later, and a replica takes more space than its log's size.
pub(crate) const CEILING_PERCENT: u16 = 90;
/// A broker stops its copies when less than 5 % and less than 1 GiB are free. Whatever the limits,
/// a plan leaves a little more than the smaller of these.
const LEFT_FREE_PERCENT: u16 = 6;
const LEFT_FREE_BYTES: i128 = 1_280 << 20;
/// A disk is exhausted if it has less free space than both of these.
const EXHAUSTED_PERCENT: u16 = 2;
const EXHAUSTED_BYTES: i128 = 64 << 20;

pub(crate) const MAKE_ROOM: &str =
    "add a broker, enlarge the disks, or lower the topics' retention";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Disk {
    pub usage: DiskUsage,
    /// It has exceeded the high limit, and has not fallen to the low one since.
    pub is_full: bool,
}

/// `balance.disk.high.percent` and `balance.disk.low.percent`.
#[derive(Clone, Copy, Debug)]
pub struct DiskLimits {
    pub high_percent: u16,
    pub low_percent: u16,
}

/// A disk cannot take the replicas that a command would put on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub struct NoRoom {
    pub(crate) broker: BrokerId,
    pub(crate) used_bytes: i128,
    pub(crate) total_bytes: i128,
    /// The use with all copies, and at the topics' retention.
    pub(crate) peak_bytes: i128,
    pub(crate) grown_bytes: i128,
    pub(crate) limit_percent: i128,
    /// Another broker has room, but the partition would lose a rack there.
    pub(crate) is_for_rack: bool,
}

impl Disk {
    pub(crate) fn bytes_at(&self, percent: u16) -> i128 {
        let total = i128::from(self.usage.used_bytes) + i128::from(self.usage.free_bytes);
        total * i128::from(percent) / 100
    }

    pub(crate) fn is_above(&self, percent: u16) -> bool {
        i128::from(self.usage.used_bytes) > self.bytes_at(percent)
    }

    /// Whether its broker refuses records, or is about to.
    pub(crate) fn is_exhausted(&self) -> bool {
        i128::from(self.usage.free_bytes) < self.bytes_at(EXHAUSTED_PERCENT).min(EXHAUSTED_BYTES)
    }

    /// With a high limit near 100 %, a disk is exhausted first.
    pub(crate) fn is_above_ceiling(&self, limits: DiskLimits) -> bool {
        self.is_above(limits.ceiling_percent()) || self.is_exhausted()
    }

    /// The use up to which copies to it complete.
    pub(crate) fn copy_limit(&self) -> i128 {
        self.bytes_at(100) - self.bytes_at(LEFT_FREE_PERCENT).min(LEFT_FREE_BYTES)
    }

    /// How far an operator may fill it now, and at the topics' retention. A hundredth of the free
    /// space may be added above the ceiling, so that small partitions can move on a large disk that
    /// other programs have nearly filled.
    pub(crate) fn operator_limits(&self, limits: DiskLimits) -> [i128; 2] {
        let now = i128::from(self.usage.used_bytes) + i128::from(self.usage.free_bytes / 100);
        [now, now + i128::from(self.usage.growth_bytes)]
            .map(|it| it.max(self.bytes_at(limits.ceiling_percent())))
    }
}

impl DiskLimits {
    pub(crate) fn ceiling_percent(self) -> u16 {
        self.high_percent.max(CEILING_PERCENT)
    }
}

/// Only the ceiling applies where the settings are unknown.
impl Default for DiskLimits {
    fn default() -> Self {
        Self {
            high_percent: CEILING_PERCENT,
            low_percent: CEILING_PERCENT,
        }
    }
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Rounds up, as `df` does.
        let percent = |bytes: i128| (bytes * 100 + self.total_bytes - 1) / self.total_bytes.max(1);
        let share = |bytes| format!("{} ({} %)", rounded(bytes), percent(bytes));
        let (broker, total) = (self.broker, rounded(self.total_bytes));
        write!(
            f,
            "broker {broker} uses {} of {total}",
            share(self.used_bytes)
        )?;
        if self.peak_bytes > self.used_bytes {
            write!(f, ", would use {} with the copies", share(self.peak_bytes))?;
        }
        if self.grown_bytes > self.peak_bytes {
            write!(
                f,
                ", would grow to {} at the topics' retention",
                share(self.grown_bytes)
            )?;
        }
        write!(
            f,
            ", and may be filled to {} %: {MAKE_ROOM}",
            self.limit_percent
        )?;
        if self.is_for_rack {
            f.write_str(". The brokers with room share a rack with another replica: to accept that, name one with `corelog topic reassign --replicas`")?;
        }
        Ok(())
    }
}

fn rounded(bytes: i128) -> String {
    let mut units = [("TiB", 40), ("GiB", 30), ("MiB", 20)].into_iter();
    let (unit, shift) = units
        .find(|(_, shift)| bytes >> shift > 0)
        .unwrap_or(("KiB", 10));
    format!("{:.1} {unit}", bytes as f64 / (1u64 << shift) as f64)
}
