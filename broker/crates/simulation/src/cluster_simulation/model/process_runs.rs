//! Tracks each node's restarts and crashes, and which durability levels survive them.

use std::collections::BTreeMap;

use corelog_metadata::Incarnation;
use corelog_protocol::Durability;

use super::super::plan::Node;

/// One run of a node's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ProcessRun {
    pub(crate) node: Node,
    number: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExitKind {
    Stop,
    Kill,
    PowerCut,
}

struct RunState {
    incarnation: Incarnation,
    has_started: bool,
    /// The most severe exit before the next run.
    exit_kind: Option<ExitKind>,
    /// Killed while its disk was failing, so the next startup trusts only fsynced data.
    had_a_failing_disk: bool,
    /// Missing in `last_runs`, so the next startup cannot rule out an older copy of the directory.
    is_unrecorded: bool,
}

#[derive(Default)]
pub(crate) struct ProcessRuns(BTreeMap<Node, Vec<RunState>>);

impl ProcessRuns {
    pub(crate) fn begin(&mut self, node: Node, incarnation: Incarnation) {
        self.0.entry(node).or_default().push(RunState {
            incarnation,
            has_started: false,
            exit_kind: None,
            had_a_failing_disk: false,
            is_unrecorded: false,
        });
    }

    pub(crate) fn has_started(&mut self, node: Node) {
        self.latest_mut(node).unwrap().has_started = true;
    }

    pub(crate) fn is_killed_on_a_failing_disk(&mut self, node: Node) {
        if let Some(run_state) = self.latest_mut(node) {
            run_state.had_a_failing_disk = true;
        }
    }

    /// Notes whether a node that started on a failing disk could write this run to `last_runs`.
    pub(crate) fn read_last_runs(&mut self, node: Node, last_runs: &[u8]) {
        let run_state = self.latest_mut(node).unwrap();
        let incarnation = run_state.incarnation.to_string();
        run_state.is_unrecorded = !last_runs.starts_with(incarnation.as_bytes());
    }

    pub(super) fn end(&mut self, node: Node, exit_kind: ExitKind) {
        if let Some(run_state) = self.latest_mut(node)
            && run_state.exit_kind != Some(ExitKind::PowerCut)
            && (run_state.exit_kind != Some(ExitKind::Stop) || !run_state.has_started)
        {
            run_state.exit_kind = Some(exit_kind);
        }
    }

    fn of(&self, node: Node) -> &[RunState] {
        self.0.get(&node).map_or(&[], Vec::as_slice)
    }

    fn latest_mut(&mut self, node: Node) -> Option<&mut RunState> {
        self.0.get_mut(&node)?.last_mut()
    }

    /// The node's latest run.
    pub(crate) fn now(&self, node: Node) -> ProcessRun {
        let number = self.of(node).len().saturating_sub(1);
        ProcessRun { node, number }
    }

    pub(crate) fn incarnation(&self, node: Node) -> Option<Incarnation> {
        Some(self.of(node).last()?.incarnation)
    }

    pub(crate) fn has_never_run(&self, node: Node) -> bool {
        self.of(node).is_empty()
    }

    pub(crate) fn serves(&self, node: Node) -> bool {
        let latest = self.of(node).last();
        latest.is_some_and(|it| it.has_started && it.exit_kind.is_none())
    }

    /// Whether any of the node's runs ended in a way that may lose data at this durability, or that
    /// the broker must treat as such.
    pub(super) fn may_have_lost(&self, node: Node, durability: Durability) -> bool {
        self.of(node).iter().enumerate().any(|(number, run_state)| {
            !self.keep(ProcessRun { node, number }, durability)
                || run_state.is_unrecorded
                || run_state.had_a_failing_disk && durability != Durability::Sync
        })
    }

    /// Whether data acknowledged in this run must have survived everything since. A clean shutdown
    /// fsyncs all data, and so does a completed startup.
    pub(super) fn keep(&self, process_run: ProcessRun, durability: Durability) -> bool {
        let mut run_states = self.of(process_run.node)[process_run.number..].iter();
        let first = run_states.next().unwrap().exit_kind;
        match (durability, first) {
            (Durability::Sync, _) | (_, None | Some(ExitKind::Stop)) => true,
            (Durability::Written, Some(ExitKind::Kill)) => {
                let mut unflushed = run_states.take_while(|it| !it.has_started);
                unflushed.all(|it| it.exit_kind != Some(ExitKind::PowerCut))
            }
            _ => false,
        }
    }
}
