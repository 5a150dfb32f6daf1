//! How often a cgroup's CPU quota has stopped this process. A throttled process leaves its cores
//! idle, so CPU times do not show that limit.

use std::fs;
use std::path::{Path, PathBuf};

/// The counters of this process's cgroups and their ancestors at one moment.
pub struct Throttling(Vec<(PathBuf, Periods)>);

/// The scheduler's periods, from `cpu.stat`.
struct Periods {
    all: u64,
    throttled: u64,
}

impl Throttling {
    pub fn now() -> Self {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::read(&groups, Path::new("/sys/fs/cgroup"))
    }

    /// The share of periods since [`Throttling::now`] in which the tightest quota ran out.
    pub fn share_since(&self) -> f64 {
        let shares = self.0.iter().filter_map(|(file, before)| {
            let now = Periods::read(file)?;
            let all = now.all.saturating_sub(before.all).max(1);
            Some(now.throttled.saturating_sub(before.throttled) as f64 / all as f64)
        });
        shares.fold(0.0, f64::max)
    }

    fn read(groups: &str, mounted: &Path) -> Self {
        let mut counters = Vec::new();
        for line in groups.lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            // cgroup v2 has one hierarchy, and v1 one for each controller.
            let hierarchy = match fields.next() {
                Some("") => "",
                Some(controllers) if controllers.split(',').any(|it| it == "cpu") => "cpu",
                _ => continue,
            };
            let own = fields.next().unwrap_or_default().trim_start_matches('/');
            for group in Path::new(own).ancestors() {
                let file = mounted.join(hierarchy).join(group).join("cpu.stat");
                counters.extend(Periods::read(&file).map(|it| (file, it)));
            }
        }
        Self(counters)
    }
}

impl Periods {
    fn read(file: &Path) -> Option<Self> {
        let text = fs::read_to_string(file).ok()?;
        let field = |name: &str| {
            text.lines()
                .find_map(|it| it.strip_prefix(name)?.parse().ok())
        };
        Some(Self {
            all: field("nr_periods ")?,
            throttled: field("nr_throttled ")?,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn the_quota_of_an_ancestor_counts_in_both_versions_of_cgroups() {
        for (groups, pod) in [
            ("0::/pod/bench", "pod"),
            ("3:cpu,cpuacct:/pod/bench", "cpu/pod"),
        ] {
            let mounted = tempfile::tempdir().unwrap();
            let pod = mounted.path().join(pod);
            fs::create_dir_all(&pod).unwrap();
            fs::write(pod.join("cpu.stat"), "nr_periods 100\nnr_throttled 90\n").unwrap();
            let throttling = Throttling::read(groups, mounted.path());
            assert_eq!(throttling.share_since(), 0.0);
            fs::write(pod.join("cpu.stat"), "nr_periods 140\nnr_throttled 100\n").unwrap();
            assert_eq!(throttling.share_since(), 0.25);
        }
    }
}
