//! Finds which sources feed which operators and internal topics.
//!
//! Sub-topologies can form cycles, but operators cannot: each comes after all that feed it, also
//! through internal topics. So whatever waits only for its own feeds never waits for itself.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::InsertAll;

use super::subtopology::with_upstream;
use super::{Graph, Subtopology};

pub(crate) struct Feeds {
    /// For each operator, the topics of its own task whose records lead to it.
    pub(crate) of_nodes: Vec<BTreeSet<usize>>,
    /// For each internal topic, those of the operators that write it.
    pub(crate) of_topics: Vec<BTreeSet<usize>>,
    /// The sub-topology that reads each source topic.
    pub(crate) readers: BTreeMap<usize, usize>,
    /// The topics that are in a cycle, each after all that lead to it.
    pub(crate) cycles: Vec<usize>,
}

impl Feeds {
    pub(super) fn of(graph: &Graph, subtopologies: &[Subtopology]) -> Self {
        let mut of_nodes: Vec<BTreeSet<usize>> = Vec::new();
        for node in &graph.nodes {
            let inherited = node.inputs.iter().flat_map(|it| &of_nodes[it.node]);
            of_nodes.push(inherited.copied().chain(node.reads).insert_all());
        }
        let of_topics = (0..graph.topics.len()).map(|topic| {
            let writers = graph.internal_writers(topic);
            writers.flat_map(|it| &of_nodes[it]).copied().insert_all()
        });
        let (mut readers, mut cycles) = (BTreeMap::new(), Vec::new());
        for (reader, subtopology) in subtopologies.iter().enumerate() {
            for source in &subtopology.sources {
                readers.insert(source.topic, reader);
                cycles.extend(source.is_in_cycle().then_some(source.topic));
            }
        }
        cycles.sort_by_cached_key(|it| (with_upstream(subtopologies, &[readers[it]]).len(), *it));
        Self {
            of_topics: of_topics.collect(),
            of_nodes,
            readers,
            cycles,
        }
    }

    pub(crate) fn is_in_cycle(&self, topic: usize) -> bool {
        self.cycles.contains(&topic)
    }
}
