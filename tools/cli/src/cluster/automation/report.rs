//! The output of `corelog cluster automation`, as text and as JSON.

use std::io;
use std::time::Duration;

use corelog_client::{AutomationPlan, AutomationStatus, ControllerAction, Timestamp};
use corelog_telemetry::TroubleKind;
use indicatif::HumanDuration;
use serde::Serialize;

use super::PAUSE_MAX;
use crate::moment::readable;
use crate::output::TextWriter;
use crate::table::Table;

#[derive(Serialize)]
pub(super) struct Report<T> {
    #[serde(flatten)]
    pub pause: Pause,
    #[serde(flatten)]
    pub details: T,
}

/// Both fields are `None` without a pause.
#[derive(Default, Serialize)]
pub(super) struct Pause {
    paused_until_ms: Option<i64>,
    paused_for_ms: Option<u64>,
}

#[derive(Serialize)]
pub(super) struct Plan {
    planned: Vec<Planned>,
    omitted: u64,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct Planned {
    kind: String,
    what: String,
    waits_for: Option<String>,
}

#[derive(Serialize)]
pub(super) struct Actions {
    actions: Vec<Taken>,
    /// Names each voter that could not be asked.
    pub missing: Vec<String>,
}

#[derive(Serialize)]
struct Taken {
    time_ms: Option<i64>,
    kind: String,
    what: String,
}

impl Pause {
    pub(super) fn new(until_ms: Option<i64>, now_ms: i64) -> Self {
        Self {
            paused_until_ms: until_ms,
            paused_for_ms: until_ms.map(|it| it.abs_diff(now_ms)),
        }
    }

    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let Some(left) = self.paused_for_ms else {
            return Ok(());
        };
        let length = match Duration::from_millis(left) {
            left if left > PAUSE_MAX => "more than a year".to_owned(),
            left => format!(
                "{}, until {}",
                HumanDuration(left),
                time(self.paused_until_ms)
            ),
        };
        writeln!(
            out,
            "automatic actions are paused for {length}; `corelog cluster automation resume` ends that"
        )
    }
}

impl From<&AutomationStatus> for Pause {
    fn from(status: &AutomationStatus) -> Self {
        Self::new(status.paused_until.map(Timestamp::get), status.time_ms)
    }
}

impl Plan {
    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let mut table = Table::new(&["KIND", "WAITS FOR", "ACTION"]);
        for it in &self.planned {
            let waits_for = it.waits_for.as_deref().unwrap_or("-");
            table.row([it.kind.clone(), waits_for.to_owned(), it.what.clone()]);
        }
        match self.planned.is_empty() {
            true => writeln!(out, "the controller would do nothing now")?,
            false => table.write(out, "")?,
        }
        if self.omitted > 0 {
            writeln!(out, "and {} more moves", self.omitted)?;
        }
        self.notes
            .iter()
            .try_for_each(|note| writeln!(out, "note: {note}"))
    }
}

impl From<AutomationPlan> for Plan {
    fn from(plan: AutomationPlan) -> Self {
        let planned = plan.actions.into_iter().map(|it| Planned {
            kind: it.kind,
            what: it.what,
            waits_for: it.waits_for,
        });
        Self {
            planned: planned.collect(),
            omitted: plan.omitted,
            notes: plan.notes,
        }
    }
}

impl Actions {
    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        for voter in &self.missing {
            writeln!(out, "the list may be incomplete: {voter}")?;
        }
        if self.actions.is_empty() {
            return writeln!(
                out,
                "the voters that respond have taken no action since they started"
            );
        }
        let mut table = Table::new(&["TIME", "KIND", "ACTION"]);
        for it in &self.actions {
            table.row([time(it.time_ms), it.kind.clone(), it.what.clone()]);
        }
        table.write(out, "")
    }
}

impl From<Vec<ControllerAction>> for Actions {
    fn from(actions: Vec<ControllerAction>) -> Self {
        let (missing, actions): (Vec<_>, Vec<_>) = actions
            .into_iter()
            .partition(|it| it.kind == TroubleKind::Unreported.name());
        let taken = actions.into_iter().map(|it| Taken {
            time_ms: it.time.map(Timestamp::get),
            kind: it.kind,
            what: it.what,
        });
        Self {
            actions: taken.collect(),
            missing: missing.into_iter().map(|it| it.what).collect(),
        }
    }
}

fn time(millis: Option<i64>) -> String {
    millis
        .map(Timestamp::new)
        .and_then(readable)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_was_not_asked_is_missing_and_no_action() {
        let entries = [("move", "t-0"), ("unreported", "voter 3")].map(|(kind, what)| {
            let mut it = ControllerAction::default();
            (it.kind, it.what) = (kind.to_owned(), what.to_owned());
            it
        });
        let report = Actions::from(Vec::from(entries));
        assert_eq!(report.actions.len(), 1);
        assert_eq!(report.missing, ["voter 3"]);
    }
}
