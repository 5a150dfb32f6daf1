//! Faults that leave a node running, but slow or partly reachable. Each lasts until it is set
//! again or everything heals. A wall clock stays as it was set.

use std::time::Duration;

use corelog_runtime::sim::NetworkFaults;

use super::cluster::Cluster;
use super::plan::{Node, id_of};

impl Cluster {
    /// Adds `delay` to each fsync.
    pub(super) fn slow_disk(&self, node: Node, delay: Duration) {
        self.log_event(node, format_args!("takes {delay:?} longer for an fsync"));
        self.machine(node).disk().set_delays(delay, Duration::ZERO);
    }

    pub(super) fn cut(&self, node: Node, others: impl IntoIterator<Item = Node>) {
        for other in others {
            self.log_event(node, format_args!("is cut from {}", id_of(other)));
            self.world.cut(self.machine(node), self.machine(other));
        }
    }

    /// Partitions the node from all others. Clients still reach it.
    pub(super) fn isolate(&self, node: Node) {
        self.cut(node, self.nodes().filter(|it| *it != node));
    }

    /// Sets the largest TCP window of new connections, and ends their faults.
    pub(super) fn set_window(&self, window: usize) {
        self.world.set_weather(NetworkFaults {
            window,
            ..NetworkFaults::FAIR
        });
    }

    /// Ends the cuts and delays between the node and these others.
    pub(super) fn reconnect(&self, node: Node, others: impl IntoIterator<Item = Node>) {
        for other in others {
            self.log_event(node, format_args!("reaches {} again", id_of(other)));
            self.world.heal(self.machine(node), self.machine(other));
        }
    }

    /// Adds `delay` in one direction.
    pub(super) fn slow_link(&self, from: Node, to: Node, delay: Duration) {
        let id = id_of(to);
        self.log_event(from, format_args!("takes {delay:?} longer to reach {id}"));
        self.world
            .delay(self.machine(from), self.machine(to), delay);
    }

    pub(super) fn drop_packets_above(&self, from: Node, to: Node, bytes: usize) {
        let id = id_of(to);
        self.log_event(
            from,
            format_args!("loses packets above {bytes} bytes to {id}"),
        );
        self.world
            .drop_packets_above(self.machine(from), self.machine(to), bytes);
    }

    /// Established connections are unaffected.
    pub(super) fn set_can_accept(&self, node: Node, can_accept: bool) {
        let can = if can_accept { "can" } else { "cannot" };
        self.log_event(node, format_args!("{can} accept connections"));
        self.machine(node).set_can_accept(can_accept);
    }

    pub(super) fn step_wall_clock(&self, node: Node, millis: i64) {
        self.log_event(
            node,
            format_args!("has its wall clock set by {millis:+} ms"),
        );
        self.machine(node).step_wall_clock(millis);
    }

    /// Sizes the disk so that its present files take `percent` of it.
    pub(super) fn fill_disk_to(&self, node: Node, percent: u64) {
        let disk = self.machine(node).disk();
        let capacity = disk.used_bytes() * 100 / percent;
        self.log_event(node, format_args!("uses {percent} % of {capacity} bytes"));
        disk.set_capacity(Some(capacity));
    }
}
