//! Tracks each node's restarts and crashes, and which durability levels survive them.

use std::collections::BTreeMap;

use corelog_metadata::Incarnation;
use corelog_protocol::Durability;

use super::super::plan::Node;

/// One run of a node's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Life {
    pub(crate) node: Node,
    number: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    Stop,
    Kill,
    PowerCut,
}

struct Course {
    incarnation: Incarnation,
    has_started: bool,
    /// The most severe exit before the next run.
    ending: Option<Ending>,
    /// Killed while its disk was failing, so the next startup trusts only fsynced data.
    had_a_failing_disk: bool,
}

#[derive(Default)]
pub(crate) struct Lives(BTreeMap<Node, Vec<Course>>);

impl Lives {
    pub(crate) fn begin(&mut self, node: Node, incarnation: Incarnation) {
        self.0.entry(node).or_default().push(Course {
            incarnation,
            has_started: false,
            ending: None,
            had_a_failing_disk: false,
        });
    }

    pub(crate) fn has_started(&mut self, node: Node) {
        self.latest_mut(node).unwrap().has_started = true;
    }

    pub(crate) fn is_killed_on_a_failing_disk(&mut self, node: Node) {
        if let Some(course) = self.latest_mut(node) {
            course.had_a_failing_disk = true;
        }
    }

    pub(super) fn end(&mut self, node: Node, ending: Ending) {
        if let Some(course) = self.latest_mut(node)
            && course.ending != Some(Ending::PowerCut)
            && (course.ending != Some(Ending::Stop) || !course.has_started)
        {
            course.ending = Some(ending);
        }
    }

    fn of(&self, node: Node) -> &[Course] {
        self.0.get(&node).map_or(&[], Vec::as_slice)
    }

    fn latest_mut(&mut self, node: Node) -> Option<&mut Course> {
        self.0.get_mut(&node)?.last_mut()
    }

    /// The node's latest run.
    pub(crate) fn now(&self, node: Node) -> Life {
        let number = self.of(node).len().saturating_sub(1);
        Life { node, number }
    }

    pub(crate) fn incarnation(&self, node: Node) -> Option<Incarnation> {
        Some(self.of(node).last()?.incarnation)
    }

    pub(crate) fn has_never_run(&self, node: Node) -> bool {
        self.of(node).is_empty()
    }

    pub(crate) fn serves(&self, node: Node) -> bool {
        let latest = self.of(node).last();
        latest.is_some_and(|it| it.has_started && it.ending.is_none())
    }

    /// Whether any of the node's runs ended in a way that may lose data at this durability, or that
    /// the broker must treat as such.
    pub(super) fn may_have_lost(&self, node: Node, durability: Durability) -> bool {
        self.of(node).iter().enumerate().any(|(number, course)| {
            !self.keep(Life { node, number }, durability)
                || course.had_a_failing_disk && durability != Durability::Sync
        })
    }

    /// Whether data acknowledged in this run must have survived everything since. A clean shutdown
    /// fsyncs all data, and so does a completed startup.
    pub(super) fn keep(&self, life: Life, durability: Durability) -> bool {
        let mut courses = self.of(life.node)[life.number..].iter();
        let first = courses.next().unwrap().ending;
        match (durability, first) {
            (Durability::Sync, _) | (_, None | Some(Ending::Stop)) => true,
            (Durability::Written, Some(Ending::Kill)) => {
                let mut unflushed = courses.take_while(|it| !it.has_started);
                unflushed.all(|it| it.ending != Some(Ending::PowerCut))
            }
            _ => false,
        }
    }
}
