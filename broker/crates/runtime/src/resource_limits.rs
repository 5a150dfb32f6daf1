//! Reads the process's memory and CPU limits from cgroups.
//!
//! The limits of all ancestor cgroups apply too. cgroup v2 has one hierarchy, v1 has one per
//! controller, and some machines mount both. Inside a container, `/proc/self/cgroup` may show a
//! host path that is not visible; the mounted root is then the container's own cgroup.

use std::fs;
use std::path::Path;

/// The memory and CPU available to this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResourceLimits {
    /// The lower of physical memory and the cgroup limit, in bytes.
    pub memory: u64,
    /// The CPU quota in cores, rounded up; `None` if unlimited.
    pub cpus: Option<usize>,
}

impl ResourceLimits {
    /// Reads the limits from `/proc` and `/sys/fs/cgroup`.
    pub fn read() -> Self {
        Self::read_below(Path::new("/"))
    }

    fn read_below(root: &Path) -> Self {
        let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
        let mounted = root.join("sys/fs/cgroup");
        let mut memory = Vec::new();
        let mut cpus = Vec::new();
        for line in groups.lines() {
            let mut parts = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else {
                continue;
            };
            let path = Path::new(path.trim_start_matches('/'));
            let read = |hierarchy: &str, file: &str| -> Vec<String> {
                let group = |path: &Path| mounted.join(hierarchy).join(path).join(file);
                let groups = path.ancestors().map(group);
                groups
                    .filter_map(|file| fs::read_to_string(file).ok())
                    .collect()
            };
            if controllers.is_empty() {
                for hierarchy in ["", "unified"] {
                    // Above `memory.high` the kernel throttles the process severely.
                    for file in ["memory.max", "memory.high"] {
                        memory.extend(read(hierarchy, file));
                    }
                    let quotas = read(hierarchy, "cpu.max");
                    cpus.extend(quotas.iter().filter_map(|text| {
                        let (quota, period) = text.trim().split_once(' ')?;
                        cores(quota, period)
                    }));
                }
            }
            for controller in controllers.split(',') {
                match controller {
                    "memory" => memory.extend(read("memory", "memory.limit_in_bytes")),
                    "cpu" => {
                        let quotas = read("cpu", "cpu.cfs_quota_us");
                        let periods = read("cpu", "cpu.cfs_period_us");
                        let pairs = quotas.iter().zip(&periods);
                        cpus.extend(pairs.filter_map(|(quota, period)| cores(quota, period)));
                    }
                    _ => {}
                }
            }
        }
        // Unlimited is "max" in v2, which fails to parse, and a huge number in v1.
        let bounds = memory.iter().filter_map(|text| text.trim().parse().ok());
        Self {
            memory: machine_memory(root).min(bounds.min().unwrap_or(u64::MAX)),
            cpus: cpus.into_iter().min(),
        }
    }
}

/// `quota / period`, rounded up.
fn cores(quota: &str, period: &str) -> Option<usize> {
    let quota: u64 = quota.trim().parse().ok()?;
    let period: u64 = period.trim().parse().ok()?;
    let cores = quota
        .checked_add(period)?
        .checked_sub(1)?
        .checked_div(period)?;
    usize::try_from(cores.max(1)).ok()
}

/// Physical memory in bytes, or `u64::MAX` if unknown.
pub(super) fn machine_memory(root: &Path) -> u64 {
    let text = fs::read_to_string(root.join("proc/meminfo")).unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    total
        .and_then(|total| total.split_whitespace().next()?.parse::<u64>().ok())
        .map_or(u64::MAX, |kibibytes| kibibytes << 10)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const MACHINE: (&str, &str) = (
        "proc/meminfo",
        "MemTotal:        2097152 kB\nMemFree: 1 kB\n",
    );
    const GIB: u64 = 1 << 30;

    /// Reads the limits from a fake root that contains `files`.
    fn read(files: &[(&str, &str)]) -> ResourceLimits {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files.iter().chain([&MACHINE]) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        ResourceLimits::read_below(root.path())
    }

    fn resource_limits(memory: u64, cpus: Option<usize>) -> ResourceLimits {
        ResourceLimits { memory, cpus }
    }

    #[test]
    fn without_a_bound_the_machine_is_all_there_is() {
        assert_eq!(read(&[]), resource_limits(2 * GIB, None));
        let unbounded = [
            ("proc/self/cgroup", "0::/user.slice\n"),
            ("sys/fs/cgroup/user.slice/memory.max", "max\n"),
            ("sys/fs/cgroup/user.slice/memory.high", "max\n"),
            ("sys/fs/cgroup/user.slice/cpu.max", "max 100000\n"),
        ];
        assert_eq!(read(&unbounded), resource_limits(2 * GIB, None));
    }

    #[test]
    fn the_tightest_group_on_the_way_to_the_root_counts() {
        let mut files = vec![
            ("proc/self/cgroup", "0::/pod/broker\n"),
            ("sys/fs/cgroup/pod/broker/memory.max", "max\n"),
            ("sys/fs/cgroup/pod/memory.max", "268435456\n"),
            ("sys/fs/cgroup/pod/broker/cpu.max", "150000 100000\n"),
            ("sys/fs/cgroup/pod/cpu.max", "400000 100000\n"),
        ];
        assert_eq!(read(&files), resource_limits(GIB / 4, Some(2)));
        files.push(("sys/fs/cgroup/pod/broker/memory.high", "134217728\n"));
        assert_eq!(read(&files), resource_limits(GIB / 8, Some(2)));
    }

    #[test]
    fn inside_a_container_the_mounted_root_is_its_own_group() {
        let version_2 = [
            ("proc/self/cgroup", "0::/\n"),
            ("sys/fs/cgroup/memory.max", "536870912\n"),
            ("sys/fs/cgroup/cpu.max", "50000 100000\n"),
        ];
        assert_eq!(read(&version_2), resource_limits(GIB / 2, Some(1)));
        let version_1 = [
            (
                "proc/self/cgroup",
                "5:memory:/docker/0a1b\n4:cpu,cpuacct:/docker/0a1b\n",
            ),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "250000\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
        ];
        assert_eq!(read(&version_1), resource_limits(GIB / 2, Some(3)));
    }

    #[test]
    fn version_1_has_a_hierarchy_for_each_resource_and_numbers_for_no_bound() {
        let files = [
            ("proc/self/cgroup", "4:memory:/a/b\n1:cpu:/\n0::/\n"),
            (
                "sys/fs/cgroup/memory/a/b/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
            (
                "sys/fs/cgroup/memory/a/memory.limit_in_bytes",
                "1073741824\n",
            ),
            ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
        ];
        assert_eq!(read(&files), resource_limits(GIB, None));
    }
}
