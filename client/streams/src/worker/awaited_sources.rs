//! What is observed about single internal sources of a task, and counts once it has read them far
//! enough: the holds of those in a cycle, and the clearances of those for which a join waits.

use std::collections::VecDeque;

use corelog_client::Offset;

use super::active_task::Source;
use super::holds::MAX_PENDING;
use crate::Topology;
use crate::instance::Observation;
use crate::task::{Clearance, Task};

pub(super) struct AwaitedSources(Vec<AwaitedSource>);

struct AwaitedSource {
    index: usize,
    topic: usize,
    /// Each with the end that the source had then.
    pending: VecDeque<(Offset, Observed)>,
}

enum Observed {
    Hold(i64),
    Clearance(Clearance),
}

impl AwaitedSources {
    pub(super) fn new(topology: &Topology, subtopology: usize) -> Self {
        let sources = topology.subtopologies()[subtopology].sources.iter();
        let awaited = sources
            .enumerate()
            .filter(|(_, it)| it.is_in_cycle() || topology.feeds().awaited.contains_key(&it.topic))
            .map(|(index, source)| AwaitedSource {
                index,
                topic: source.topic,
                pending: VecDeque::new(),
            });
        Self(awaited.collect())
    }

    /// `ends` has those of all `sources`.
    pub(super) fn observe(&mut self, upstream: &Observation, sources: &[Source], ends: &[Offset]) {
        let clearance = |topic| {
            let written = upstream.written.get(&topic)?;
            let listed = sources.iter().map(|source| {
                let end = written.listed.get(&source.partition);
                end.map_or(Offset::ZERO, |it| it.offset)
            });
            Some(Observed::Clearance(Clearance {
                any_before: written.any_before,
                listed_before: written.listed_before,
                listed: listed.collect(),
            }))
        };
        for source in &mut self.0 {
            let hold = upstream.cycle_holds.get(&source.topic).copied();
            let Some(observed) = hold.map(Observed::Hold).or_else(|| clearance(source.topic))
            else {
                continue;
            };
            if source.pending.len() == MAX_PENDING {
                source.pending = source.pending.drain(..).step_by(2).collect();
            }
            source.pending.push_back((ends[source.index], observed));
        }
    }

    pub(super) fn apply(&mut self, sources: &[Source], task: &mut Task) {
        for AwaitedSource {
            index,
            topic,
            pending,
        } in &mut self.0
        {
            let source = &sources[*index];
            task.set_full(*index, source.is_paused);
            while let Some((end, observed)) = pending.front() {
                match observed {
                    Observed::Hold(time) if source.next >= *end => {
                        task.hold_cycle_at(*topic, *time)
                    }
                    Observed::Clearance(it) if source.polled >= *end => {
                        task.clear(*index, it.clone())
                    }
                    _ => break,
                }
                pending.pop_front();
            }
        }
    }
}
