//! Finds the tables that a record may reach after they have changed, and gives each a *history*: a
//! store of the rows that it has replaced, like Kafka's versioned stores (KIP-889).

use std::collections::{BTreeMap, BTreeSet, HashSet};

use corelog_collections::InsertAll;

use super::feeds::Feeds;
use super::join_waits::JoinWaits;
use super::time_dependencies::windowed_stores;
use super::{Graph, Port, StoreSpec};

#[derive(Default)]
pub(crate) struct TableVersions {
    /// By the store of the table.
    pub(crate) histories: BTreeMap<usize, History>,
    /// By the store of a foreign-key join's results, that of its [right rows](ForeignKeyJoin::right_rows).
    pub(crate) right_rows: BTreeMap<usize, usize>,
    /// The stores in which a join looks for the row of a record's time.
    pub(crate) joined: BTreeSet<usize>,
    /// The joins whose sides both stem from one partition, and so meet in the order of its offsets.
    pub(crate) by_offset: BTreeSet<usize>,
    /// For each internal topic that brings delayed results to such a join, the stores that delay them.
    pub(crate) delayed_by: BTreeMap<usize, BTreeSet<usize>>,
}

pub(crate) struct History {
    pub(crate) store: usize,
    pub(crate) delays: Delays,
}

/// Where records wait on their way to the readers of a table.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    /// In these topics of a cycle.
    pub(crate) cycles: BTreeSet<usize>,
    /// In windowed stores, by the last internal topic on the way from there.
    pub(crate) stores: BTreeMap<Option<usize>, BTreeSet<usize>>,
    /// In a table of the same task, until the commit.
    pub(crate) until_commit: bool,
}

/// Responses skip the states that a later change of either side has overtaken. So the result of a
/// time is computed anew, from the histories of the left row and of its copy of the right one.
#[derive(Clone)]
pub(crate) struct ForeignKeyJoin {
    pub(crate) results: usize,
    pub(crate) left: Vec<usize>,
    pub(crate) right: Vec<usize>,
    /// The node whose inputs are the subscriptions and the right table.
    pub(crate) responder: usize,
    /// The store of those copies, which is added only if a stream is joined with the results.
    pub(crate) right_rows: StoreSpec,
    /// Added with that store. A subscription from before it has no copy until its next response, so
    /// only the replaced result says what it had.
    pub(crate) results_history: StoreSpec,
}

impl TableVersions {
    /// Adds the stores to the graph.
    pub(super) fn add_to(graph: &mut Graph, feeds: &Feeds, waits: &JoinWaits) -> Self {
        let joins = Vec::from_iter(graph.table_joins());
        for &(join, _) in &joins {
            keep_every_change(graph, join);
        }
        for &topic in waits.awaited.keys() {
            keep_changes_in_order(graph, topic);
        }
        let mut versions = Self::default();
        for store in 0..graph.stores.len() {
            if graph.stores[store].wants_history {
                versions.add_history(graph, store, &Delays::default());
            }
        }
        for &(join, table) in &joins {
            let delays = Delays::before(graph, feeds, graph.nodes[join].inputs[0]);
            let mut topics = feeds.of_nodes[join].union(&feeds.of_nodes[table]);
            let needs_history = delays != Delays::default()
                || topics.any(|it| graph.topics[*it].internal || waits.ahead.contains(it));
            let mut stores = graph.nodes[join].stores.clone();
            while let Some(store) = stores.pop() {
                versions.joined.insert(store);
                if !waits.unordered.contains_key(&join) {
                    stores.extend(versions.sides_of(graph, feeds, store));
                }
                if needs_history {
                    versions.add_history(graph, store, &delays);
                }
            }
        }
        for (join, table) in joins {
            let (topics, mut stores) = (&feeds.of_nodes[join], graph.nodes[join].stores.iter());
            if topics.len() == 1
                && topics.iter().all(|&it| !graph.topics[it].internal)
                && *topics == feeds.of_nodes[table]
                && !stores.any(|it| versions.histories.contains_key(it))
            {
                versions.by_offset.insert(join);
            }
        }
        versions
    }

    fn add_history(&mut self, graph: &mut Graph, table: usize, delays: &Delays) {
        let Some(spec) = graph.stores[table].history.clone() else {
            return;
        };
        let history = self.histories.entry(table).or_insert_with(|| History {
            store: add_store_beside(graph, table, *spec),
            delays: Delays::default(),
        });
        history.delays.cycles.extend(&delays.cycles);
        history.delays.until_commit |= delays.until_commit;
        for (&through, stores) in &delays.stores {
            let known = history.delays.stores.entry(through).or_default();
            known.extend(stores);
            if let Some(topic) = through {
                self.delayed_by.entry(topic).or_default().extend(stores);
            }
        }
    }

    /// For the results of a foreign-key join: the stores from which they can be computed anew.
    fn sides_of(&mut self, graph: &mut Graph, feeds: &Feeds, results: usize) -> Vec<usize> {
        let mut joins = graph.foreign_key_joins.iter();
        let Some(join) = joins.find(|it| it.results == results).cloned() else {
            return Vec::new();
        };
        // A response cannot wait for the right table, so that must be in the order of time itself.
        let inputs = graph.nodes[join.responder].inputs.clone();
        let mut topics = feeds.of_nodes[inputs[1].node].iter();
        if topics.any(|&it| graph.topics[it].internal)
            || Delays::before(graph, feeds, inputs[1]) != Delays::default()
        {
            return Vec::new();
        }
        let delays = Delays::before(graph, feeds, inputs[0]);
        for &store in &join.right {
            self.add_history(graph, store, &delays);
        }
        graph.stores[results].history = Some(Box::new(join.results_history));
        let right_rows = self.right_rows.entry(results);
        let right_rows =
            right_rows.or_insert_with(|| add_store_beside(graph, results, join.right_rows));
        [&join.left[..], &[*right_rows]].concat()
    }
}

impl Delays {
    fn before(graph: &Graph, feeds: &Feeds, input: Port) -> Self {
        let topics = feeds.of_nodes[input.node].iter().copied();
        let mut delays = Self {
            cycles: topics.filter(|&it| feeds.is_in_cycle(it)).insert_all(),
            ..Self::default()
        };
        let (mut pending, mut visited) = (vec![(input, None)], HashSet::new());
        while let Some((port, through)) = pending.pop() {
            if !visited.insert((port, through)) {
                continue;
            }
            let node = &graph.nodes[port.node];
            delays.until_commit |=
                through.is_none() && port.output == 0 && node.is_table && !node.every_update;
            for (store, kind) in windowed_stores(graph, port.node) {
                if kind.delayed_output() == Some(port.output) {
                    delays.stores.entry(through).or_default().insert(store);
                }
            }
            pending.extend(node.inputs.iter().map(|&it| (it, through)));
            let writers = node
                .reads
                .into_iter()
                .flat_map(|it| graph.internal_writers(it));
            let written = writers.flat_map(|it| &graph.nodes[it].inputs);
            pending.extend(written.map(|&it| (it, through.or(node.reads))));
        }
        delays
    }
}

/// The node that writes a table's store. Those that only read it come later.
fn writer_of(graph: &Graph, store: usize) -> usize {
    let writer = graph.nodes.iter().position(|it| it.stores.contains(&store));
    writer.expect("`check` refuses a store without an operator")
}

fn add_store_beside(graph: &mut Graph, table: usize, spec: StoreSpec) -> usize {
    let (writer, store) = (writer_of(graph, table), graph.add_store(spec));
    graph.nodes[writer].stores.push(store);
    store
}

/// Otherwise it would depend on the commits upstream which rows the joined table ever has.
fn keep_every_change(graph: &mut Graph, join: usize) {
    for store in graph.nodes[join].stores.clone() {
        for input in graph.nodes[writer_of(graph, store)].inputs.clone() {
            graph.send_every_update(input);
        }
    }
}

/// Sorting a topic of changes by time must not subtract a row before it was added.
fn keep_changes_in_order(graph: &mut Graph, topic: usize) {
    let spec = &graph.topics[topic];
    if spec.carries_changes && !spec.has_explicit_partitions {
        let mut pending = Vec::from_iter(graph.internal_writers(topic));
        while let Some(node) = pending.pop() {
            let node = &mut graph.nodes[node];
            if !std::mem::replace(&mut node.has_ordered_changes, true) {
                pending.extend(node.inputs.iter().map(|it| it.node));
            }
        }
    }
}
