//! How far a long piece of work has come: told by the threads that do it, read by those who are asked.

use std::fmt::{self, Display, Formatter};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A clone tells of the same work.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    step: &'static str,
    /// Stands for the step while the work waits for others.
    waiting: Option<String>,
    done: usize,
    /// None while it is not known, or one.
    total: usize,
    is_over: bool,
}

impl Progress {
    /// The work comes to its next step, which consists of so many equal parts; of none, if they are not
    /// counted.
    pub fn begin(&self, step: &'static str, total: usize) {
        *self.state() = State {
            step,
            waiting: None,
            done: 0,
            total,
            is_over: false,
        };
    }

    /// Until its next step the work waits for others, which may never come. The words say for whom.
    #[doc(hidden)]
    pub fn wait(&self, words: String) {
        self.state().waiting = Some(words);
    }

    #[doc(hidden)]
    pub fn is_waiting(&self) -> bool {
        self.state().waiting.is_some()
    }

    /// So many parts of the present step are done.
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
        if let Some(words) = &state.waiting {
            return f.write_str(words);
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
        let told = progress.clone();
        told.begin("reading", 0);
        assert_eq!(progress.to_string(), "reading");
        told.begin("opening", 1000);
        told.advance(12);
        assert_eq!(progress.to_string(), "opening, 12 of 1000");
        assert!(!progress.is_over());
        told.end();
        assert!(progress.is_over());
    }
}
