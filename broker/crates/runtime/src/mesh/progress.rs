//! The progress of a long operation such as startup, shared between threads.

use std::fmt::{self, Display, Formatter};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A handle for reporting and reading progress. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    step: &'static str,
    /// Displayed instead of the step while waiting for other nodes.
    waiting: Option<String>,
    done: usize,
    /// Zero if the step's parts are not counted.
    total: usize,
    is_over: bool,
}

impl Progress {
    /// Begins a step of `total` equal parts. Pass 0 if they are not counted.
    pub fn begin(&self, step: &'static str, total: usize) {
        *self.state() = State {
            step,
            waiting: None,
            done: 0,
            total,
            is_over: false,
        };
    }

    /// Marks the operation as waiting, possibly forever, until the next step. The text says for
    /// what.
    #[doc(hidden)]
    pub fn wait(&self, reason: String) {
        self.state().waiting = Some(reason);
    }

    #[doc(hidden)]
    pub fn is_waiting(&self) -> bool {
        self.state().waiting.is_some()
    }

    /// Adds completed parts to the current step.
    pub fn advance(&self, parts: usize) {
        self.state().done += parts;
    }

    pub fn end(&self) {
        self.state().is_over = true;
    }

    pub fn is_over(&self) -> bool {
        self.state().is_over
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// As in `opening partitions, 12 of 1000`.
impl Display for Progress {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let state = self.state();
        if let Some(reason) = &state.waiting {
            return f.write_str(reason);
        }
        match state.total {
            0 => f.write_str(state.step),
            total => write!(f, "{}, {} of {total}", state.step, state.done),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_present_step_is_shown_with_its_parts() {
        let progress = Progress::default();
        let reporter = progress.clone();
        reporter.begin("reading", 0);
        assert_eq!(progress.to_string(), "reading");
        reporter.begin("opening", 1000);
        reporter.advance(12);
        assert_eq!(progress.to_string(), "opening, 12 of 1000");
        assert!(!progress.is_over());
        reporter.end();
        assert!(progress.is_over());
    }
}
