//! The classes of background I/O, and how they divide the device's time that other I/O leaves.

/// Background I/O. Commits, write-outs, the metadata log and a fetch's reads other than read-ahead
/// have no class, and never wait for one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoClass {
    /// For consumers of old records.
    ReadAhead,
    /// Reads and writes for followers that catch up, and for repairs.
    Replication,
    Compaction,
    /// Frees the space of deleted segments.
    Removal,
    /// Checks segments that nobody reads.
    Scrub,
    /// Reads segments for the object store.
    Upload,
}

/// The shares, in the order of [`IoClass`].
const SHARES: [f64; 6] = [20.0, 20.0, 10.0, 8.0, 2.0, 10.0];
pub(super) const CLASSES: usize = SHARES.len();

/// What a class did in the last window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClassUsage {
    /// The part of the device's time that it took.
    pub(super) used: f64,
    pub(super) has_waited: bool,
}

/// The part of the device's time that each class may take, if they have `budget` together. Classes
/// that have waited divide by their shares what the others did not use.
pub(super) fn divide(budget: f64, usage: &[ClassUsage; CLASSES]) -> [f64; CLASSES] {
    std::array::from_fn(|class| {
        let (mut left, mut shares) = (budget, SHARES[class]);
        for other in (0..CLASSES).filter(|other| *other != class) {
            match usage[other].has_waited {
                true => shares += SHARES[other],
                false => left -= usage[other].used,
            }
        }
        let guaranteed = budget / SHARES.iter().sum::<f64>();
        SHARES[class] * guaranteed.max(left / shares)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAITING: ClassUsage = ClassUsage {
        used: 0.1,
        has_waited: true,
    };

    fn percent(usage: [ClassUsage; CLASSES]) -> [u32; CLASSES] {
        divide(0.5, &usage).map(|part| (part * 100.0).round() as u32)
    }

    #[test]
    fn classes_that_all_wait_get_their_shares() {
        assert_eq!(percent([WAITING; CLASSES]), [14, 14, 7, 6, 1, 7]);
    }

    #[test]
    fn an_unused_share_goes_to_the_others() {
        let mut usage = [ClassUsage::default(); CLASSES];
        assert_eq!(percent(usage), [50; CLASSES]);
        usage[IoClass::Upload as usize].used = 0.2;
        usage[IoClass::ReadAhead as usize] = WAITING;
        usage[IoClass::Compaction as usize] = WAITING;
        let parts = percent(usage);
        assert_eq!(parts[IoClass::ReadAhead as usize], 20);
        assert_eq!(parts[IoClass::Compaction as usize], 10);
    }

    #[test]
    fn no_class_starves() {
        let mut usage = [WAITING; CLASSES];
        usage[IoClass::ReadAhead as usize] = ClassUsage {
            used: 1.0,
            has_waited: false,
        };
        assert_eq!(percent(usage)[1..], [14, 7, 6, 1, 7]);
    }
}
