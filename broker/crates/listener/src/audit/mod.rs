//! The audit log: log-ins, missing rights and changes, as JSON lines in `audit.file` or else in the
//! broker's log.
//!
//! Each listener of each shard merges its own equal events, so a client that repeats a denied request
//! causes one line a minute there.

mod event;
mod file;
#[cfg(test)]
mod tests;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{Task, sleep, spawn, unix_millis};
use corelog_telemetry::metrics::ShardMetrics;

pub(crate) use event::{Action, Event, bounded};
pub use file::AuditFile;

const MERGE_INTERVAL: Duration = Duration::from_secs(60);
/// The distinct events of one class in one interval. Further ones are lost.
const EVENTS_MAX: usize = 4096;
/// Keeps one principal from hiding the others' missing rights.
const DENIALS_PER_PRINCIPAL_MAX: usize = EVENTS_MAX / 4;

pub(crate) struct AuditLog {
    file: Option<Arc<AuditFile>>,
    metrics: Rc<ShardMetrics>,
    /// How often each recent event has recurred since its last line. Each class has its own limit,
    /// so that a flood of failed log-ins hides nothing else.
    recent: [RefCell<BTreeMap<Event, u64>>; 4],
    /// The number of denials in `recent`.
    denials_by_principal: RefCell<BTreeMap<Option<String>, usize>>,
    /// Started by the first event.
    flusher: OnceCell<Task<()>>,
}

impl AuditLog {
    pub(crate) fn new(file: Option<Arc<AuditFile>>, metrics: Rc<ShardMetrics>) -> Rc<Self> {
        Rc::new(Self {
            file,
            metrics,
            recent: Default::default(),
            denials_by_principal: RefCell::default(),
            flusher: OnceCell::new(),
        })
    }

    /// Writes a new event at once, and its repetitions at the end of the interval.
    pub(crate) fn count(self: &Rc<Self>, event: Event) {
        self.flusher
            .get_or_init(|| spawn(flush_periodically(Rc::downgrade(self))));
        let [logins, failed_logins, denials, changes] = &self.recent;
        let class = match event.action {
            Action::Login { reason: None, .. } => logins,
            Action::Login { .. } => failed_logins,
            Action::Authorization { .. } => denials,
            Action::Change { .. } => changes,
        };
        let mut recent = class.borrow_mut();
        if let Some(repetitions) = recent.get_mut(&event) {
            *repetitions += 1;
        } else if recent.len() < EVENTS_MAX && self.admit_for_principal(&event) {
            self.write(&event, 1);
            recent.insert(event, 0);
        } else {
            self.metrics.audit_lost.increment();
        }
    }

    pub(crate) fn write(&self, event: &Event, count: u64) {
        let line = event.line(unix_millis(), count);
        match &self.file {
            Some(file) => file.append(line, count),
            None => tracing::info!("{line}"),
        }
        self.collect_lost();
    }

    /// Writes the repetitions, and forgets the events that had none.
    pub(crate) fn flush(&self) {
        self.denials_by_principal.take();
        for class in &self.recent {
            let mut recent = class.borrow_mut();
            recent.retain(|event, repetitions| *repetitions > 0 && self.admit_for_principal(event));
            for (event, repetitions) in &mut *recent {
                self.write(event, std::mem::take(repetitions));
            }
        }
        self.collect_lost();
    }

    fn admit_for_principal(&self, event: &Event) -> bool {
        if !matches!(event.action, Action::Authorization { .. }) {
            return true;
        }
        let mut counts = self.denials_by_principal.borrow_mut();
        let count = counts.entry(event.principal.clone()).or_default();
        *count += 1;
        *count <= DENIALS_PER_PRINCIPAL_MAX
    }

    fn collect_lost(&self) {
        if let Some(file) = &self.file {
            self.metrics.audit_lost.add(file.take_lost());
        }
    }
}

async fn flush_periodically(log: Weak<AuditLog>) {
    loop {
        sleep(MERGE_INTERVAL).await;
        let Some(log) = log.upgrade() else { return };
        log.flush();
    }
}
