//! The text form of Kafka's `TopologyDescription`.

use std::fmt::{self, Formatter};

use super::Topology;

pub(super) struct Description<'a>(pub(super) &'a Topology);

impl fmt::Display for Description<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let subtopologies = self.0.subtopologies();
        f.write_str("Topologies:\n ")?;
        for (index, subtopology) in subtopologies.iter().enumerate() {
            writeln!(f, "  Sub-topology: {index}")?;
            for &node in &subtopology.nodes {
                self.node(node, f)?;
            }
            writeln!(f)?;
        }
        let globals = self
            .0
            .stores()
            .iter()
            .filter_map(|store| Some((store, store.global_topic()?)));
        for (index, (store, topic)) in (subtopologies.len()..).zip(globals) {
            let (source, name) = (store.global_source_name(), &store.name);
            writeln!(
                f,
                "  Sub-topology: {index} for global store (will not generate tasks)"
            )?;
            writeln!(f, "    Source: {source} (topics: [{}])", self.topic(topic))?;
            writeln!(f, "      --> global-table-{name}")?;
            writeln!(f, "    Processor: global-table-{name} (stores: [{name}])")?;
            writeln!(f, "      --> none\n      <-- {source}")?;
        }
        Ok(())
    }
}

impl Description<'_> {
    fn topic(&self, topic: usize) -> &str {
        &self.0.topics()[topic].short_name
    }

    fn node(&self, index: usize, f: &mut Formatter<'_>) -> fmt::Result {
        let nodes = self.0.nodes();
        let node = &nodes[index];
        let name = &node.name;
        let inputs = list(node.inputs.iter().map(|port| &nodes[port.node].name));
        if let (&[topic], []) = (&node.writes[..], &node.stores[..]) {
            return self.sink(name, topic, &inputs, f);
        }

        // Kafka's processors write no topics, so each topic of ours is shown with a sink.
        let sinks: Vec<_> = (0..node.writes.len())
            .map(|sink| format!("{name}-sink-{sink}"))
            .collect();
        let consumers = nodes
            .iter()
            .filter(|other| other.inputs.iter().any(|port| port.node == index));
        let outputs = list(consumers.map(|other| &other.name).chain(&sinks));
        let outputs = if outputs.is_empty() { "none" } else { &outputs };
        if let Some(topic) = node.reads {
            writeln!(f, "    Source: {name} (topics: [{}])", self.topic(topic))?;
            return writeln!(f, "      --> {outputs}");
        }
        let stores = list(
            node.stores
                .iter()
                .map(|&store| &self.0.stores()[store].name),
        );
        writeln!(f, "    Processor: {name} (stores: [{stores}])")?;
        writeln!(f, "      --> {outputs}\n      <-- {inputs}")?;
        for (sink, &topic) in sinks.iter().zip(&node.writes) {
            self.sink(sink, topic, name, f)?;
        }
        Ok(())
    }

    fn sink(&self, name: &str, topic: usize, inputs: &str, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "    Sink: {name} (topic: {})", self.topic(topic))?;
        writeln!(f, "      <-- {inputs}")
    }
}

fn list<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}
