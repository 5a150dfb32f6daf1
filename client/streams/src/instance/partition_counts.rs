//! Decides how many tasks each sub-topology has, and so the partitions of its internal topics.

use crate::Topology;
use crate::error::StreamsError;

/// `existing` gives the partitions of a topic of the topology, if it exists.
///
/// External sources and explicit numbers decide, and must agree. Otherwise an existing repartition
/// topic keeps its number, and a new one gets the largest of those who write it.
pub(super) fn task_counts(
    topology: &Topology,
    application_id: &str,
    existing: impl Fn(usize) -> Option<usize>,
) -> Result<Vec<usize>, StreamsError> {
    let subtopologies = topology.subtopologies();
    let mut given = Vec::new();
    for subtopology in subtopologies {
        let sources = || subtopology.sources.iter().map(|it| it.topic);
        let topics = Vec::from_iter(sources().filter_map(|id| {
            let spec = &topology.topics()[id];
            let count = if spec.internal {
                spec.partitions? as usize
            } else {
                existing(id)?
            };
            Some((spec.name(application_id), count))
        }));
        let count = topics.first().map(|(_, count)| *count);
        if topics.iter().any(|(_, other)| Some(*other) != count) {
            return Err(StreamsError::NotCopartitioned { topics });
        }
        given.push(count.or_else(|| sources().find_map(&existing)));
    }
    let mut counts = Vec::from_iter(given.iter().map(|it| it.unwrap_or(1)));
    // Each round carries the numbers at least one step downstream, also around a cycle.
    for _ in subtopologies {
        for (id, subtopology) in subtopologies.iter().enumerate() {
            let writers = subtopology.sources.iter().flat_map(|it| &it.writers);
            counts[id] = given[id]
                .or(writers.map(|it| counts[*it]).max())
                .unwrap_or(1);
        }
    }
    Ok(counts)
}
