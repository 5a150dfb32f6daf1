//! What the logs ask of the device, and when.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::SimulatedDisk;
use corelog_runtime::now;
use corelog_runtime::sim::Operation;

pub(super) const WINDOW: Duration = Duration::from_millis(100);

/// A read, write or fsync.
pub(super) struct Submission {
    pub(super) at: Duration,
    operation: Operation,
    path: PathBuf,
    pub(super) bytes: u64,
}

/// Records the submissions from now on. `CORELOG_TEST_TRACE=FROM-TO` prints all operations between
/// those seconds.
pub(super) fn record(disk: &SimulatedDisk) -> Rc<RefCell<Vec<Submission>>> {
    let traced = std::env::var("CORELOG_TEST_TRACE").map_or(0.0..0.0, |range| {
        let (from, to) = range.split_once('-').unwrap();
        from.parse::<f64>().unwrap()..to.parse().unwrap()
    });
    let (began, submissions) = (now(), Rc::new(RefCell::new(Vec::new())));
    let recorded = Rc::clone(&submissions);
    disk.observe(move |operation, path, bytes| {
        let at = began.elapsed();
        if traced.contains(&at.as_secs_f64()) {
            println!("{at:.4?} {operation:?} {} {bytes}", path.display());
        }
        if operation.uses_device() {
            recorded.borrow_mut().push(Submission {
                at,
                operation,
                path: path.to_owned(),
                bytes: bytes as u64,
            });
        }
    });
    submissions
}

/// Consecutive submissions. They are displayed by operation and kind of file.
#[derive(Clone, Copy)]
pub(super) struct Demand<'a>(pub(super) &'a [Submission]);

impl Demand<'_> {
    /// The [`WINDOW`] with the highest cost, wherever it begins, and that cost in percent of what
    /// `per_second` allows.
    pub(super) fn peak(self, cost: fn(&Submission) -> u64, per_second: u64) -> (Self, u64) {
        let (mut peak, mut highest, mut first, mut sum) = (0..0, 0, 0, 0);
        for (last, submission) in self.0.iter().enumerate() {
            sum += cost(submission);
            while self.0[first].at + WINDOW <= submission.at {
                sum -= cost(&self.0[first]);
                first += 1;
            }
            if sum > highest {
                (peak, highest) = (first..last + 1, sum);
            }
        }
        let allowed = per_second * WINDOW.as_millis() as u64 / 1000;
        (Demand(&self.0[peak]), (100 * highest).div_ceil(allowed))
    }
}

impl fmt::Display for Demand<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut kinds = BTreeMap::<String, (u64, u64)>::new();
        for it in self.0 {
            let name = it.path.file_name().unwrap_or_default().to_string_lossy();
            let extension = name.find('.').map_or("", |at| &name[at..]);
            let kind = format!("{:?}{extension}", it.operation);
            let (count, bytes) = kinds.entry(kind).or_default();
            (*count, *bytes) = (*count + 1, *bytes + it.bytes);
        }
        let from = self.0.first().map_or(Duration::ZERO, |it| it.at);
        write!(out, "from {from:.3?}")?;
        for (kind, (count, bytes)) in kinds {
            write!(out, ", {count} {kind}")?;
            if bytes > 0 {
                write!(out, " ({} KB)", bytes.div_ceil(1000))?;
            }
        }
        Ok(())
    }
}
