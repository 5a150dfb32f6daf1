//! Cuts a graph into the parts that are connected without a topic in between.

use std::collections::BTreeSet;

use corelog_collections::{DynSort, InsertAll};
use siphasher::sip::SipHasher24;

use super::Graph;

pub(crate) struct Subtopology {
    /// Upstream first.
    pub(crate) nodes: Vec<usize>,
    /// External topics first, then by name. The group subscribes to the first.
    pub(crate) sources: Vec<SourceSpec>,
    /// All but the global ones, by name.
    pub(crate) stores: Vec<usize>,
    pub(crate) sinks: Vec<usize>,
    /// A hash of the sources' names, and of the internal ones' partitioners.
    pub(crate) fingerprint: u64,
}

pub(crate) struct SourceSpec {
    pub(crate) topic: usize,
    /// The sub-topologies that write it, if it is internal.
    pub(crate) writers: Vec<usize>,
    /// Whether the writers hold back the time of the whole task. In a cycle it would wait for itself.
    pub(crate) holds_time: bool,
}

impl SourceSpec {
    /// Whether its reader also feeds it. Such a topic holds only the operators behind it.
    pub(crate) fn is_in_cycle(&self) -> bool {
        !self.writers.is_empty() && !self.holds_time
    }
}

pub(super) fn split(graph: &Graph) -> Vec<Subtopology> {
    let parts = connected_parts(graph);
    let mut subtopologies = parts
        .iter()
        .map(|nodes| Subtopology::new(graph, nodes, &parts))
        .collect::<Vec<_>>();
    for index in 0..subtopologies.len() {
        for source in 0..subtopologies[index].sources.len() {
            let upstream = with_upstream(
                &subtopologies,
                &subtopologies[index].sources[source].writers,
            );
            subtopologies[index].sources[source].holds_time =
                !upstream.is_empty() && !upstream.contains(&index);
        }
    }
    subtopologies
}

/// Groups the nodes that feed one another or share a store that is not global.
fn connected_parts(graph: &Graph) -> Vec<Vec<usize>> {
    let mut parts: Vec<Vec<usize>> = Vec::new();
    for (index, node) in graph.nodes.iter().enumerate() {
        let shares = |&store: &usize| {
            graph.stores[store].global_topic().is_none() && node.stores.contains(&store)
        };
        let touches = |&other: &usize| {
            node.inputs.iter().any(|port| port.node == other)
                || graph.nodes[other].stores.iter().any(shares)
        };
        let mut part: Vec<_> = parts
            .extract_if(.., |part| part.iter().any(touches))
            .flatten()
            .chain([index])
            .collect();
        part.sort_unstable();
        parts.push(part);
    }
    parts.sort_unstable();
    parts
}

/// The sub-topologies `from`, and all that feed them through internal topics.
pub(super) fn with_upstream(subtopologies: &[Subtopology], from: &[usize]) -> BTreeSet<usize> {
    let mut upstream = BTreeSet::new();
    let mut pending = from.to_vec();
    while let Some(writer) = pending.pop() {
        if upstream.insert(writer) {
            pending.extend(
                subtopologies[writer]
                    .sources
                    .iter()
                    .flat_map(|source| &source.writers),
            );
        }
    }
    upstream
}

impl Subtopology {
    fn new(graph: &Graph, nodes: &[usize], parts: &[Vec<usize>]) -> Self {
        let members = || nodes.iter().map(|&node| &graph.nodes[node]);
        let mut topics: Vec<_> = members().filter_map(|node| node.reads).collect();
        topics.dyn_sort_by_key(|&topic| {
            (
                graph.topics[topic].internal,
                &graph.topics[topic].short_name,
            )
        });

        let used: BTreeSet<_> = members()
            .flat_map(|node| &node.stores)
            .copied()
            .insert_all();
        let mut stores: Vec<_> = used
            .into_iter()
            .filter(|&store| graph.stores[store].global_topic().is_none())
            .collect();
        stores.dyn_sort_by_key(|&store| &graph.stores[store].name);

        let source = |&topic: &usize| {
            let writes = |&part: &usize| {
                graph
                    .internal_writers(topic)
                    .any(|node| parts[part].contains(&node))
            };
            SourceSpec {
                topic,
                writers: (0..parts.len()).filter(writes).collect(),
                holds_time: false,
            }
        };
        let sinks: BTreeSet<_> = members()
            .flat_map(|node| &node.writes)
            .copied()
            .insert_all();
        Self {
            nodes: nodes.to_vec(),
            sources: topics.iter().map(source).collect(),
            fingerprint: fingerprint(graph, &topics),
            stores,
            sinks: sinks.into_iter().collect(),
        }
    }
}

fn fingerprint(graph: &Graph, sources: &[usize]) -> u64 {
    let sources = sources.iter().map(|&topic| {
        let topic = &graph.topics[topic];
        // Declaring where others have always put an external topic's keys moves no state.
        match topic.special_partitioner().filter(|_| topic.internal) {
            Some(partitioner) => format!("source {} by {}\n", topic.short_name, partitioner.name()),
            None => format!("source {}\n", topic.short_name),
        }
    });
    SipHasher24::new().hash(sources.collect::<String>().as_bytes())
}
