//! Chooses the CPUs that run a shard each. The broker and `corelog doctor` make the same choice.
//!
//! Two shards on one physical core gain little CPU time, and each makes its own fsyncs. So a large
//! machine runs one shard on each physical core by default. A data directory of an earlier release
//! keeps a shard on every CPU, because an upgrade must not change how many shards a broker has.

use corelog_collections::DynSort;
use corelog_config::{BrokerConfig, Cores, CoresError};
use corelog_runtime::Topology;

/// The cores of a broker, before memory and open files limit its shards.
#[derive(Debug)]
pub struct CoreChoice {
    /// In the order of the shards.
    cpus: Vec<usize>,
    rule: Rule,
    max_shards: usize,
    /// A quota leaves part of the CPUs to other containers.
    is_shared: bool,
    /// What the process may use, as a sentence.
    machine: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    PhysicalCores,
    /// It would be [`Rule::PhysicalCores`] in a new data directory.
    EarlierDirectory,
    AllCpus,
    Count {
        is_all: bool,
    },
    List,
}

impl CoreChoice {
    /// `quota` is the cgroup's, in CPUs. `defaults_to_physical` comes from
    /// [`defaults_to_physical_cores`](crate::data_dir::defaults_to_physical_cores).
    pub fn new(
        config: &BrokerConfig,
        topology: &Topology,
        quota: Option<usize>,
        defaults_to_physical: bool,
    ) -> Result<Self, CoresError> {
        let (mut all, physical) = (topology.cores().concat(), topology.first_cpus());
        all.dyn_sort();
        let prefers_physical = !config.is_chosen("cores") && topology.has_many_cores();
        let rule = match config.cores {
            Cores::List(_) => Rule::List,
            Cores::Count(count) => Rule::Count {
                is_all: count == all.len(),
            },
            Cores::All if prefers_physical && defaults_to_physical => Rule::PhysicalCores,
            Cores::All if prefers_physical && physical.len() < all.len() => Rule::EarlierDirectory,
            Cores::All => Rule::AllCpus,
        };
        let cpus = match rule {
            Rule::PhysicalCores => config.cores.choose(&physical)?,
            _ => config.cores.choose(&all)?,
        };
        let quota = quota.filter(|it| config.cores == Cores::All && *it < all.len());
        let limited = quota.map(|it| format!(", with a CPU quota of {it}"));
        Ok(Self {
            max_shards: cpus.len().min(quota.unwrap_or(usize::MAX)).max(1),
            cpus,
            rule,
            is_shared: quota.is_some(),
            machine: format!(
                "This process may use {} of {} on {}{}.",
                counted(all.len(), "CPU"),
                counted(physical.len(), "physical core"),
                counted(topology.nodes(), "NUMA node"),
                limited.unwrap_or_default()
            ),
        })
    }

    pub fn max_shards(&self) -> usize {
        self.max_shards
    }

    /// Whether `cores=all` would run more shards than this default does.
    pub fn leaves_out_siblings(&self, topology: &Topology) -> bool {
        self.rule == Rule::PhysicalCores && topology.cores().iter().any(|it| it.len() > 1)
    }

    /// The CPU that each of the `shards` is pinned to.
    ///
    /// With part of the machine, the kernel picks idle CPUs unless they are named: brokers in other
    /// containers cannot be seen from here, and would all choose the same.
    pub fn pinned(&self, shards: usize) -> Option<&[usize]> {
        let is_pinned = match self.rule {
            Rule::List => true,
            Rule::Count { is_all } => is_all,
            _ => !self.is_shared && shards == self.cpus.len(),
        };
        is_pinned.then_some(&self.cpus[..])
    }

    /// The choice and its reason, for an operator.
    pub fn describe(&self, shards: usize) -> String {
        let why = match self.rule {
            Rule::Count { .. } | Rule::List => "as `cores` says",
            _ if shards < self.cpus.len() => {
                "as many as its CPU quota, memory and open files allow"
            }
            Rule::PhysicalCores => "one for each physical core",
            Rule::AllCpus => "one for each CPU",
            Rule::EarlierDirectory => {
                "one for each CPU, because an earlier release created the data directory"
            }
        };
        let place = match self.pinned(shards) {
            Some(cpus) => format!("Shards are pinned as by `cores={}`.", listed(cpus)),
            None => "Shards are not pinned.".to_owned(),
        };
        let (machine, shards) = (&self.machine, counted(shards, "shard"));
        format!("{machine} A broker runs {shards}, {why}. {place}")
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// As a value of `cores`, such as `0-15,32-47`.
fn listed(cpus: &[usize]) -> String {
    let runs = cpus.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        run => run[0].to_string(),
    });
    let comma = if cpus.len() == 1 { "," } else { "" };
    Vec::from_iter(runs).join(",") + comma
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_config::ConfigLayers;

    use super::*;

    /// Two threads on each core, and the cores alternate between two nodes.
    fn machine(cores: usize) -> Topology {
        let cpus = Vec::from_iter(0..2 * cores);
        Topology::new(&cpus, &|cpu| (cpu % cores % 2, cpu % cores))
    }

    fn choose(cores: Option<&str>, on: usize, quota: Option<usize>, is_new: bool) -> CoreChoice {
        let mut layers = ConfigLayers::new();
        if let Some(cores) = cores {
            layers.flag("cores", cores).unwrap();
        }
        CoreChoice::new(&layers.build().unwrap(), &machine(on), quota, is_new).unwrap()
    }

    fn shards(choice: &CoreChoice) -> (usize, Option<Vec<usize>>) {
        let shards = choice.max_shards();
        (shards, choice.pinned(shards).map(<[usize]>::to_vec))
    }

    fn all(cpus: usize) -> (usize, Option<Vec<usize>>) {
        (cpus, Some(Vec::from_iter(0..cpus)))
    }

    #[test]
    fn a_new_directory_gets_a_shard_for_each_of_eight_physical_cores_or_more() {
        let by_node = vec![0, 2, 4, 6, 1, 3, 5, 7];
        assert_eq!(shards(&choose(None, 8, None, true)), (8, Some(by_node)));
        assert_eq!(shards(&choose(None, 7, None, true)), all(14));
    }

    #[test]
    fn an_earlier_directory_and_stated_cores_count_every_cpu() {
        assert_eq!(shards(&choose(None, 8, None, false)), all(16));
        let stated = |cores| shards(&choose(Some(cores), 8, None, true));
        assert_eq!(stated("all"), all(16));
        assert_eq!(stated("16"), all(16));
        assert_eq!(stated("8"), (8, None));
        assert_eq!(stated("9,1,9"), (3, Some(vec![9, 1, 9])));
    }

    #[test]
    fn a_quota_limits_the_shards_and_leaves_their_placement_to_the_kernel() {
        let under = |quota| shards(&choose(None, 8, Some(quota), true));
        assert_eq!(under(3), (3, None));
        assert_eq!(under(12), (8, None));
        assert!(under(16).1.is_some());
    }

    #[test]
    fn the_description_has_the_machine_the_reason_and_a_value_for_cores() {
        let two_sockets = Topology::new(&Vec::from_iter(0..64), &|cpu| (cpu % 32 / 16, cpu % 32));
        let choice = CoreChoice::new(&BrokerConfig::default(), &two_sockets, None, true).unwrap();
        assert_eq!(
            choice.describe(32),
            "This process may use 64 CPUs of 32 physical cores on 2 NUMA nodes. A broker runs 32 \
             shards, one for each physical core. Shards are pinned as by `cores=0-31`."
        );
        assert!(
            choice
                .describe(5)
                .ends_with("allow. Shards are not pinned.")
        );
        let earlier = choose(None, 8, None, false).describe(16);
        assert!(earlier.contains("an earlier release"), "{earlier}");
        let one = choose(Some("3,"), 8, None, true).describe(1);
        assert!(one.ends_with("`cores=3,`."), "{one}");
    }
}
