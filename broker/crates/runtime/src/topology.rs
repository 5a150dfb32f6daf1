//! Groups the process's CPUs into physical cores and NUMA nodes, as sysfs describes them.
//!
//! A *CPU* is what Linux schedules on: one hardware thread. A CPU that sysfs does not describe counts
//! as a core of its own on node 0.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The CPUs that a process may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// By NUMA node and the core's first CPU, which the process may lack.
    cores: BTreeMap<(usize, usize), Vec<usize>>,
}

impl Topology {
    /// Describes `cpus`, which are in ascending order.
    pub fn read(cpus: &[usize]) -> Self {
        Self::read_below(Path::new("/"), cpus)
    }

    fn read_below(root: &Path, cpus: &[usize]) -> Self {
        Self::new(cpus, &|cpu| {
            let dir = root.join(format!("sys/devices/system/cpu/cpu{cpu}"));
            (node(&dir).unwrap_or(0), first_sibling(&dir).unwrap_or(cpu))
        })
    }

    /// `place` returns a CPU's NUMA node, and the first CPU of its core.
    pub fn new(cpus: &[usize], place: &dyn Fn(usize) -> (usize, usize)) -> Self {
        let mut cores = BTreeMap::<_, Vec<usize>>::new();
        for &cpu in cpus {
            cores.entry(place(cpu)).or_default().push(cpu);
        }
        Self { cores }
    }

    /// The CPUs of each physical core. The cores of one NUMA node follow each other.
    pub fn cores(&self) -> Vec<&[usize]> {
        self.cores.values().map(Vec::as_slice).collect()
    }

    /// One CPU of each physical core, in the same order.
    pub fn first_cpus(&self) -> Vec<usize> {
        self.cores.values().map(|cpus| cpus[0]).collect()
    }

    /// Whether there are enough cores for a broker to do without the CPU time of sibling threads.
    pub fn has_many_cores(&self) -> bool {
        self.cores.len() >= 8
    }

    /// How many NUMA nodes have one of the CPUs.
    pub fn nodes(&self) -> usize {
        let mut nodes = Vec::from_iter(self.cores.keys().map(|(node, _)| node));
        nodes.dedup();
        nodes.len()
    }
}

/// A CPU's directory has a link such as `node1`.
fn node(cpu_dir: &Path) -> Option<usize> {
    let mut entries = fs::read_dir(cpu_dir).ok()?.flatten();
    entries.find_map(|it| it.file_name().to_str()?.strip_prefix("node")?.parse().ok())
}

/// The list is like `0,64` or `0-1`. `core_id` would not do, because sockets and dies repeat it.
fn first_sibling(cpu_dir: &Path) -> Option<usize> {
    let siblings = fs::read_to_string(cpu_dir.join("topology/thread_siblings_list")).ok()?;
    siblings.trim().split([',', '-']).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// Reads `allowed` from a sysfs in which each CPU has the node and the siblings of `describe`.
    fn read(
        allowed: impl IntoIterator<Item = usize>,
        describe: fn(usize) -> (usize, String),
    ) -> Topology {
        let (root, allowed) = (tempfile::tempdir().unwrap(), Vec::from_iter(allowed));
        for &cpu in &allowed {
            let dir = root.path().join(format!("sys/devices/system/cpu/cpu{cpu}"));
            let (node, siblings) = describe(cpu);
            fs::create_dir_all(dir.join("topology")).unwrap();
            fs::write(dir.join("topology/thread_siblings_list"), siblings + "\n").unwrap();
            let link = format!("node{node}");
            std::os::unix::fs::symlink(format!("../../node/{link}"), dir.join(link)).unwrap();
        }
        Topology::read_below(root.path(), &allowed)
    }

    /// Two sockets of 16 cores. The second threads of all cores follow the first ones.
    fn siblings_apart(cpu: usize) -> (usize, String) {
        (cpu % 32 / 16, format!("{},{}", cpu % 32, cpu % 32 + 32))
    }

    fn siblings_adjacent(cpu: usize) -> (usize, String) {
        (cpu / 32, format!("{}-{}", cpu & !1, cpu | 1))
    }

    #[test]
    fn siblings_form_one_core_however_they_are_numbered() {
        let apart = read(0..64, siblings_apart);
        assert_eq!(apart.first_cpus(), Vec::from_iter(0..32));
        assert_eq!((apart.cores()[17], apart.nodes()), (&[17, 49][..], 2));
        let adjacent = read(0..64, siblings_adjacent);
        assert_eq!(adjacent.first_cpus(), Vec::from_iter((0..64).step_by(2)));
        assert_eq!((adjacent.cores()[17], adjacent.nodes()), (&[34, 35][..], 2));
    }

    #[test]
    fn cores_whose_numbers_alternate_between_sockets_are_ordered_by_node() {
        let topology = read(0..16, |cpu| {
            (cpu % 2, format!("{},{}", cpu % 8, cpu % 8 + 8))
        });
        assert_eq!(topology.first_cpus(), [0, 2, 4, 6, 1, 3, 5, 7]);
    }

    #[test]
    fn performance_cores_with_two_threads_and_efficiency_cores_count_once_each() {
        let topology = read(0..20, |cpu| match cpu {
            ..12 => siblings_adjacent(cpu),
            _ => (0, cpu.to_string()),
        });
        let expected = (0..12).step_by(2).chain(12..20);
        assert_eq!(topology.first_cpus(), Vec::from_iter(expected));
    }

    #[test]
    fn without_smt_every_cpu_is_a_core() {
        let topology = read(0..192, |cpu| (cpu / 96, cpu.to_string()));
        assert_eq!(topology.first_cpus(), Vec::from_iter(0..192));
        assert_eq!(topology.nodes(), 2);
    }

    #[test]
    fn a_cpuset_may_hold_either_thread_of_a_core_or_both() {
        let topology = read([2, 3, 20, 35, 36], siblings_apart);
        assert_eq!(topology.cores(), [&[2][..], &[3, 35], &[36], &[20]]);
    }

    #[test]
    fn cpus_that_sysfs_does_not_describe_are_cores_of_their_own() {
        let root = tempfile::tempdir().unwrap();
        let missing = Topology::read_below(root.path(), &[0, 1, 5]);
        assert_eq!((missing.first_cpus(), missing.nodes()), (vec![0, 1, 5], 1));
        assert_eq!(read([0, 1, 5], |_| (0, String::new())), missing);
    }
}
