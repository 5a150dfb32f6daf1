//! The starts and ends of each node, and what a record outlives of them.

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

#[derive(Clone, Default)]
struct Course {
    has_started: bool,
    /// The worst that happened before the next life.
    ending: Option<Ending>,
}

pub(crate) struct Lives(Vec<Vec<Course>>);

impl Lives {
    pub(super) fn new(nodes: usize) -> Self {
        Self(vec![Vec::new(); nodes])
    }

    pub(crate) fn begin(&mut self, node: Node) {
        self.0[node].push(Course::default());
    }

    pub(crate) fn has_started(&mut self, node: Node) {
        self.0[node].last_mut().unwrap().has_started = true;
    }

    pub(crate) fn end(&mut self, node: Node, ending: Ending) {
        if let Some(course) = self.0[node].last_mut()
            && course.ending != Some(Ending::PowerCut)
            && (course.ending != Some(Ending::Stop) || !course.has_started)
        {
            course.ending = Some(ending);
        }
    }

    /// Its latest life.
    pub(crate) fn now(&self, node: Node) -> Life {
        let number = self.0[node].len().saturating_sub(1);
        Life { node, number }
    }

    pub(crate) fn has_never_run(&self, node: Node) -> bool {
        self.0[node].is_empty()
    }

    pub(crate) fn serves(&self, node: Node) -> bool {
        let latest = self.0[node].last();
        latest.is_some_and(|it| it.has_started && it.ending.is_none())
    }

    /// Whether what was acknowledged in this life was promised to outlive all that has happened since. A clean
    /// stop flushes everything, and so does a start with what it finds.
    pub(super) fn keep(&self, life: Life, durability: Durability) -> bool {
        let mut courses = self.0[life.node][life.number..].iter();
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
