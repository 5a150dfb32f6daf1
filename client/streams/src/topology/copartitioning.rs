//! Finds the topics whose keys meet in a store, and gives them one partitioner.

use std::collections::BTreeSet;

use corelog_collections::InsertAll;

use super::{Graph, TopologyError};
use crate::StreamPartitioner;

/// Topics that must have each key in one partition, the same in all of them.
#[derive(Default)]
pub(crate) struct Copartitioned {
    pub(crate) topics: BTreeSet<usize>,
    /// Those that the topics' records reach with their keys unchanged.
    pub(crate) stores: Vec<usize>,
    /// `None` if the program neither declares one nor repartitions into one of the topics.
    pub(crate) partitioner: Option<StreamPartitioner>,
    /// Others write one of the topics, so its keys may lie anywhere.
    pub(crate) has_external_topic: bool,
}

/// Also sets the partitioners of the repartition topics among them.
pub(super) fn resolve(graph: &mut Graph) -> Result<Vec<Copartitioned>, TopologyError> {
    check_declarations(graph)?;
    let mut groups = groups(graph);
    for group in &mut groups {
        group.partitioner = declared_partitioner(graph, group)?;
        for &topic in &group.topics {
            let topic = &mut graph.topics[topic];
            if topic.internal {
                topic.partitioner = Some(group.partitioner.get_or_insert_default().clone());
            } else {
                group.has_external_topic = true;
            }
        }
    }
    Ok(groups)
}

/// A misspelled name would leave the topic that was meant with the default.
fn check_declarations(graph: &Graph) -> Result<(), TopologyError> {
    let sinks = graph.nodes.iter().flat_map(|node| &node.writes).copied();
    let used: BTreeSet<_> = graph.source_topics().chain(sinks).insert_all();
    let mut topics = graph.topics.iter().enumerate();
    match topics.find(|(id, topic)| topic.partitioner.is_some() && !used.contains(id)) {
        None => Ok(()),
        Some((_, topic)) => Err(TopologyError::InvalidArgument {
            name: topic.short_name.clone(),
            problem: "the topic has a partitioner, but is neither read nor written".to_owned(),
        }),
    }
}

fn groups(graph: &Graph) -> Vec<Copartitioned> {
    // For each node, the topics whose keys arrive there.
    let mut arriving: Vec<BTreeSet<usize>> = Vec::new();
    for node in &graph.nodes {
        let read = node
            .reads
            .filter(|&topic| !graph.topics[topic].has_explicit_partitions);
        let inputs = node.inputs.iter().map(|port| port.node);
        let passed = inputs
            .filter(|&input| !graph.nodes[input].changes_key)
            .flat_map(|input| &arriving[input]);
        let topics = passed.copied().chain(read).insert_all();
        arriving.push(topics);
    }
    let mut groups: Vec<Copartitioned> = Vec::new();
    for (store, spec) in graph.stores.iter().enumerate() {
        let users = graph.nodes.iter().zip(&arriving);
        let users = users.filter(|(node, _)| node.stores.contains(&store));
        let topics: BTreeSet<_> = users.flat_map(|(_, topics)| topics).copied().insert_all();
        if spec.global_topic().is_some() || topics.is_empty() {
            continue;
        }
        let mut group = Copartitioned::default();
        for other in groups.extract_if(.., |other| !other.topics.is_disjoint(&topics)) {
            group.topics.extend(other.topics);
            group.stores.extend(other.stores);
        }
        group.topics.extend(topics);
        group.stores.push(store);
        groups.push(group);
    }
    groups
}

fn declared_partitioner(
    graph: &Graph,
    group: &Copartitioned,
) -> Result<Option<StreamPartitioner>, TopologyError> {
    let topics = group.topics.iter().map(|&topic| &graph.topics[topic]);
    let mut declared = topics.filter_map(|it| Some((&it.short_name, it.partitioner.as_ref()?)));
    let Some((name, partitioner)) = declared.next() else {
        return Ok(None);
    };
    match declared.find(|(_, other)| *other != partitioner) {
        None => Ok(Some(partitioner.clone())),
        Some((other_name, other)) => Err(TopologyError::InvalidArgument {
            name: name.clone(),
            problem: format!(
                "its keys are placed by {partitioner:?}, and must meet those of {other_name}, which \
                 are placed by {other:?}: pass one through a `repartition` that names no partitioner"
            ),
        }),
    }
}
