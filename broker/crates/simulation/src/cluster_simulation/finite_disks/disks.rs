//! The sizes of the machines' disks, and another program that writes to them.

use std::cell::Cell;
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;

use corelog_runtime::{BLOCK, random_u64};

use super::super::cluster::Cluster;
use super::super::plan::Node;
use super::super::random::draw;

/// A disk of this size holds a replica of every partition below `balance.disk.low.percent`.
const LARGE_BYTES: u64 = 40 << 20;

pub(super) struct Disks {
    cluster: Rc<Cluster>,
    capacities: Vec<Cell<u64>>,
}

impl Disks {
    /// Makes all disks large.
    pub(super) fn new(cluster: &Rc<Cluster>) -> Self {
        let disks = Self {
            cluster: Rc::clone(cluster),
            capacities: vec![Cell::default(); cluster.plan.nodes],
        };
        (0..cluster.plan.nodes).for_each(|node| disks.enlarge(node));
        disks
    }

    pub(super) fn enlarge(&self, node: Node) {
        self.resize(node, LARGE_BYTES + draw(0..LARGE_BYTES / 4));
    }

    pub(super) fn resize(&self, node: Node, bytes: u64) {
        let bytes = bytes.next_multiple_of(BLOCK as u64);
        self.capacities[node].set(bytes);
        self.cluster.machine(node).disk().set_capacity(Some(bytes));
    }

    pub(super) fn used(&self, node: Node) -> u64 {
        self.cluster.machine(node).disk().used_bytes()
    }

    /// Another program writes a file that brings the disk to `percent`.
    pub(super) fn fill(&self, node: Node, percent: u64) {
        let bytes = (self.capacities[node].get() * percent / 100).saturating_sub(self.used(node));
        if bytes > 0 {
            let path = PathBuf::from(format!("other.{:x}", random_u64()));
            let disk = self.cluster.machine(node).disk();
            disk.put(&path, &vec![0; bytes as usize]).unwrap();
        }
    }

    /// Whether the broker has ever refused records for lack of space.
    pub(super) fn has_run_full(&self, node: Node) -> bool {
        let warning = self.cluster.find_logged(node, "no space left on the disk");
        warning.is_some()
    }
}

impl fmt::Display for Disks {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disks = self.capacities.iter().enumerate();
        let disks = disks.map(|(node, it)| format!("{}/{}", self.used(node) >> 10, it.get() >> 10));
        write!(out, "the disks at {} KiB", Vec::from_iter(disks).join(", "))
    }
}
