//! Measures how much more memory the process can take before its machine, or one of its cgroups,
//! runs short. Other processes count, and the page cache does not: the kernel reclaims it.

use std::fs;
use std::path::{Path, PathBuf};

use super::resource_limits::machine_memory;

/// The fraction of the machine's and of each cgroup's memory that is never spare.
const RESERVE_DIVISOR: u64 = 4;

/// The files that tell how much memory is in use.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SpareMemory {
    meminfo: PathBuf,
    /// The process's cgroup and its ancestors, where they allow less than the machine has.
    cgroups: Vec<Cgroup>,
}

impl SpareMemory {
    /// Finds the files in `/proc` and `/sys/fs/cgroup`.
    pub fn of_this_process() -> Self {
        Self::below(Path::new("/"))
    }

    fn below(root: &Path) -> Self {
        let mut cgroups = Vec::new();
        for line in read(&root.join("proc/self/cgroup")).lines() {
            let mut parts = line.splitn(3, ':').skip(1);
            let names = match parts.next() {
                Some("") => &VERSION_2,
                Some(controllers) if controllers.split(',').any(|it| it == "memory") => &VERSION_1,
                _ => continue,
            };
            let own = Path::new(parts.next().unwrap_or_default().trim_start_matches('/'));
            for hierarchy in names.hierarchies {
                let mounted = root.join("sys/fs/cgroup").join(hierarchy);
                let dirs = own.ancestors().map(|path| mounted.join(path));
                cgroups.extend(dirs.map(|dir| Cgroup { dir, names }));
            }
        }
        let machine = machine_memory(root);
        cgroups.retain(|cgroup| cgroup.limit().is_some_and(|limit| limit < machine));
        let meminfo = root.join("proc/meminfo");
        Self { meminfo, cgroups }
    }

    /// Spare bytes now: negative when memory is short, and 0 if the machine does not tell.
    pub fn measure(&self) -> i64 {
        let meminfo = read(&self.meminfo);
        let bytes = |name| field(&meminfo, name).map(|kibibytes| kibibytes << 10);
        let machine = bytes("MemTotal:").zip(bytes("MemAvailable:"));
        let machine = machine.map_or(0, |(total, available)| spare(total, available));
        let cgroups = self.cgroups.iter().filter_map(Cgroup::spare);
        cgroups.fold(machine, i64::min)
    }
}

#[derive(Debug, Clone)]
struct Cgroup {
    dir: PathBuf,
    names: &'static Names,
}

impl Cgroup {
    fn number(&self, file: &str) -> Option<u64> {
        read(&self.dir.join(file)).trim().parse().ok()
    }

    fn limit(&self) -> Option<u64> {
        let limits = self.names.limits.iter();
        limits.filter_map(|file| self.number(file)).min()
    }

    fn spare(&self) -> Option<i64> {
        let (limit, usage) = (self.limit()?, self.number(self.names.usage)?);
        let stat = read(&self.dir.join("memory.stat"));
        let page_cache = self.names.page_cache.iter();
        let used = usage.saturating_sub(page_cache.filter_map(|it| field(&stat, it)).sum());
        Some(spare(limit, limit.saturating_sub(used)))
    }
}

/// What one version of cgroups calls its directories, files and the fields of `memory.stat`.
#[derive(Debug)]
struct Names {
    hierarchies: &'static [&'static str],
    limits: &'static [&'static str],
    usage: &'static str,
    page_cache: [&'static str; 2],
}

const VERSION_1: Names = Names {
    hierarchies: &["memory"],
    limits: &["memory.limit_in_bytes"],
    usage: "memory.usage_in_bytes",
    page_cache: ["total_active_file", "total_inactive_file"],
};

const VERSION_2: Names = Names {
    hierarchies: &["", "unified"],
    limits: &["memory.max", "memory.high"],
    usage: "memory.current",
    page_cache: ["active_file", "inactive_file"],
};

fn spare(total: u64, available: u64) -> i64 {
    let available = i64::try_from(available).unwrap_or(i64::MAX);
    available.saturating_sub_unsigned(total / RESERVE_DIVISOR)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number in the line that begins with the word `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|word| *word == name)?;
        words.next()?.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const MACHINE: (&str, &str) = ("proc/meminfo", "MemTotal: 400 kB\nMemAvailable: 300 kB\n");

    fn measure(files: &[(&str, &str)]) -> i64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        SpareMemory::below(root.path()).measure()
    }

    #[test]
    fn a_quarter_of_the_machine_is_never_spare() {
        assert_eq!(measure(&[MACHINE]), 200 << 10);
        let short = ("proc/meminfo", "MemTotal: 400 kB\nMemAvailable: 90 kB\n");
        assert_eq!(measure(&[short]), -10 << 10);
        assert_eq!(measure(&[]), 0);
    }

    #[test]
    fn neighbours_in_a_cgroup_count_and_its_page_cache_does_not() {
        let version_2 = [
            MACHINE,
            ("proc/self/cgroup", "0::/pod/broker\n"),
            ("sys/fs/cgroup/pod/broker/memory.max", "max\n"),
            ("sys/fs/cgroup/pod/memory.max", "1000\n"),
            ("sys/fs/cgroup/pod/memory.current", "990\n"),
            (
                "sys/fs/cgroup/pod/memory.stat",
                "inactive_file 100\nactive_file 90\n",
            ),
        ];
        assert_eq!(measure(&version_2), -50);
        let version_1 = [
            MACHINE,
            ("proc/self/cgroup", "5:memory:/docker/0a1b\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "900\n"),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "total_active_file 400\n",
            ),
        ];
        assert_eq!(measure(&version_1), 250);
    }
}
