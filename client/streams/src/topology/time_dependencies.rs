//! Finds whose stream time depends on whom.
//!
//! Final results, join records without a partner and suppressed changes leave later than their
//! times say. An operator downstream that would drop them as late *waits* for their store.

use std::collections::{BTreeSet, HashSet};

use super::{Graph, Port, Subtopology};
use crate::time::WindowKind;

pub(crate) struct TimeDependencies {
    pub(crate) waits: Vec<Wait>,
    /// For each sub-topology, the stores of its writers for which it, or one downstream, waits.
    pub(crate) held_by: Vec<BTreeSet<usize>>,
}

pub(crate) struct Wait {
    pub(crate) upstream: usize,
    pub(crate) downstream: usize,
    pub(crate) is_within_task: bool,
    /// `downstream` takes no record that is further than this behind its stream time.
    pub(crate) late_after: i64,
}

impl TimeDependencies {
    pub(super) fn of(graph: &Graph, subtopologies: &[Subtopology]) -> Self {
        let mut found = Self {
            waits: Vec::new(),
            held_by: vec![BTreeSet::new(); subtopologies.len()],
        };
        for node in 0..graph.nodes.len() {
            for (store, kind) in windowed_stores(graph, node) {
                if let Some((span, grace)) = kind.late_after().zip(graph.stores[store].grace) {
                    found.add_waits(graph, subtopologies, node, store, span + grace);
                }
            }
        }
        found
    }

    fn add_waits(
        &mut self,
        graph: &Graph,
        subtopologies: &[Subtopology],
        node: usize,
        downstream: usize,
        late_after: i64,
    ) {
        // Each output comes with the next sub-topology on the way from there to `node`.
        let inputs =
            |node: usize, reader| graph.nodes[node].inputs.iter().map(move |&it| (it, reader));
        let mut pending: Vec<(Port, Option<usize>)> = inputs(node, None).collect();
        let mut visited = HashSet::new();
        while let Some((port, reader)) = pending.pop() {
            if !visited.insert((port, reader)) {
                continue;
            }
            for (upstream, kind) in windowed_stores(graph, port.node) {
                if kind.delayed_output() == Some(port.output) {
                    self.waits.push(Wait {
                        upstream,
                        downstream,
                        is_within_task: reader.is_none(),
                        late_after,
                    });
                    if let Some(reader) = reader {
                        self.held_by[reader].insert(upstream);
                    }
                }
            }
            pending.extend(inputs(port.node, reader));
            if let Some(topic) = graph.nodes[port.node].reads
                && let Some(reader) = subtopologies
                    .iter()
                    .position(|it| it.is_held_through(topic))
            {
                pending.extend(
                    graph
                        .internal_writers(topic)
                        .flat_map(|it| inputs(it, Some(reader))),
                );
            }
        }
    }
}

/// The windowed stores that the node writes. Those that only read one come later in the graph.
fn windowed_stores(graph: &Graph, node: usize) -> impl Iterator<Item = (usize, WindowKind)> {
    let stores = graph.nodes[node].stores.iter();
    stores
        .filter(move |store| {
            !graph.nodes[..node]
                .iter()
                .any(|it| it.stores.contains(store))
        })
        .filter_map(|&store| Some((store, graph.stores[store].kind?)))
}
