//! Which cores the broker and its clients run on.
//!
//! The figures mean something only while server and client do not share a
//! core, so each gets its own where the machine has two or more.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, bail, ensure};
use core_affinity::CoreId;
use corelog_collections::DynSort;
pub use corelog_runtime::Topology;

/// `--cores` and `--client-cores`: `2` asks for two cores, `0,2-3` or `1,` names them. A core that
/// is named twice runs two threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoreChoice {
    Count(usize),
    Named(Vec<usize>),
}

impl CoreChoice {
    fn named<'a>(cores: impl IntoIterator<Item = &'a usize>) -> Option<Self> {
        let mut named: Vec<usize> = cores.into_iter().copied().collect();
        named.dyn_sort();
        (!named.is_empty()).then_some(Self::Named(named))
    }
}

impl FromStr for CoreChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |text: &str| {
            text.parse::<usize>()
                .ok()
                .filter(|&number| number < 4096)
                .ok_or_else(|| format!("`{text}` is not a core number"))
        };
        if !text.contains([',', '-']) {
            return match number(text)? {
                0 => Err("at least one core is needed".into()),
                count => Ok(Self::Count(count)),
            };
        }
        let mut named = Vec::new();
        for part in text.strip_suffix(',').unwrap_or(text).split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (number(first)?, number(last)?);
            if first > last {
                return Err(format!("`{part}` runs backwards"));
            }
            named.extend(first..=last);
        }
        named.dyn_sort();
        Ok(Self::Named(named))
    }
}

/// The cores of broker and clients. An empty list means unpinned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoreLayout {
    pub broker: Vec<usize>,
    pub clients: Vec<usize>,
    /// Whether broker and clients may compete for a core.
    pub shared: bool,
}

impl CoreLayout {
    /// Chooses among `available`: the broker takes the first cores, the
    /// clients the last ones of those left.
    pub fn choose(
        available: &[usize],
        broker: Option<&CoreChoice>,
        clients: Option<&CoreChoice>,
    ) -> Result<Self> {
        ensure!(
            !available.is_empty(),
            "this process may run on no core at all"
        );
        let broker = match broker {
            None => vec![available[0]],
            Some(CoreChoice::Count(count)) => {
                ensure!(
                    *count <= available.len(),
                    "--cores {count}: this process may use only {} cores",
                    available.len()
                );
                available[..*count].to_vec()
            }
            Some(CoreChoice::Named(named)) => within("--cores", named, available)?,
        };
        let left: Vec<usize> = available
            .iter()
            .copied()
            .filter(|core| !broker.contains(core))
            .collect();
        let clients = match clients {
            None if left.is_empty() => Vec::new(),
            None => left[left.len() - broker.len().min(left.len())..].to_vec(),
            Some(CoreChoice::Count(count)) if *count <= left.len() => {
                left[left.len() - count..].to_vec()
            }
            Some(CoreChoice::Count(count)) => bail!(
                "--client-cores {count}: only {} cores are left that the broker does not use",
                left.len()
            ),
            Some(CoreChoice::Named(named)) => within("--client-cores", named, available)?,
        };
        let shared = clients.is_empty() || clients.iter().any(|core| broker.contains(core));
        Ok(Self {
            broker,
            clients,
            shared,
        })
    }

    /// Like [`choose`](Self::choose), but broker and clients get half of the cores each by default.
    /// A broker with many cores leaves their sibling threads idle, as it does by its own default.
    pub fn halves(
        available: &[usize],
        broker: Option<&CoreChoice>,
        clients: Option<&CoreChoice>,
    ) -> Result<Self> {
        match broker {
            Some(_) => Self::choose(available, broker, clients),
            None => Self::halves_of(available, &usable(available), clients, &Topology::read),
        }
    }

    fn halves_of(
        available: &[usize],
        usable: &[usize],
        clients: Option<&CoreChoice>,
        topology_of: &dyn Fn(&[usize]) -> Topology,
    ) -> Result<Self> {
        let half = (usable.len() / 2).max(1);
        let taken = match clients {
            None => usable.get(half..).unwrap_or_default(),
            Some(CoreChoice::Count(count)) => &usable[usable.len().saturating_sub(*count)..],
            Some(CoreChoice::Named(named)) => named,
        };
        let free = usable.iter().filter(|core| !taken.contains(core));
        let mut broker = Vec::from_iter(free.take(half).copied());
        broker.dyn_sort();
        let topology = topology_of(&broker);
        if topology.has_many_cores() {
            broker = topology.first_cpus();
        }
        let broker = CoreChoice::named(&broker);
        let rest = CoreChoice::named(taken);
        Self::choose(available, broker.as_ref(), clients.or(rest.as_ref()))
    }

    /// For external brokers: the clients get all cores by default.
    pub fn without_broker(available: &[usize], clients: Option<&CoreChoice>) -> Result<Self> {
        let mut clients = match clients {
            None => usable(available),
            Some(CoreChoice::Named(named)) => within("--client-cores", named, available)?,
            Some(CoreChoice::Count(count)) => match available.len().checked_sub(*count) {
                Some(first) => available[first..].to_vec(),
                None => bail!(
                    "--client-cores {count}: this process may use only {} cores",
                    available.len()
                ),
            },
        };
        clients.dyn_sort();
        Ok(Self {
            broker: Vec::new(),
            clients,
            shared: false,
        })
    }

    /// The core of the client thread with this index, if clients are pinned. Counts from the last
    /// core, because a broker on this machine takes the first ones.
    pub fn client_core(&self, thread: usize) -> Option<usize> {
        self.clients.iter().rev().cycle().nth(thread).copied()
    }

    /// The core of the broker's shard with this index.
    pub fn broker_core(&self, shard: usize) -> Option<usize> {
        pick(&self.broker, shard)
    }

    /// Client threads: one per client core, one when they float.
    pub fn client_threads(&self) -> usize {
        self.clients.len().max(1)
    }
}

impl fmt::Display for CoreLayout {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.broker.is_empty() {
            write!(out, "broker on {}, ", list(&self.broker))?;
        }
        if self.clients.is_empty() {
            write!(out, "clients not pinned")
        } else {
            write!(out, "clients on {}", list(&self.clients))
        }
    }
}

fn list(cores: &[usize]) -> String {
    let runs = cores.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, _, .., last] => format!("{first}-{last}"),
        run => Vec::from_iter(run.iter().map(usize::to_string)).join(","),
    });
    let numbers: Vec<String> = runs.collect();
    let noun = if cores.len() == 1 { "core" } else { "cores" };
    format!("{noun} {}", numbers.join(","))
}

fn pick(cores: &[usize], index: usize) -> Option<usize> {
    cores.get(index % cores.len().max(1)).copied()
}

fn within(flag: &str, named: &[usize], available: &[usize]) -> Result<Vec<usize>> {
    if let Some(absent) = named.iter().find(|core| !available.contains(core)) {
        bail!(
            "{flag}: this process may not use core {absent}, only {}",
            list(available)
        );
    }
    Ok(named.to_vec())
}

/// The cores that this process may use.
pub fn available() -> Vec<usize> {
    let cores = core_affinity::get_core_ids().unwrap_or_default();
    cores.into_iter().map(|core| core.id).collect()
}

/// As many of the `available` cores as a container's CPU quota pays for. The hyperthreads of one
/// physical core follow each other, so that broker and clients do not share one.
fn usable(available: &[usize]) -> Vec<usize> {
    let mut cores = Topology::read(available).cores().concat();
    cores.truncate(quota());
    cores
}

/// How many CPUs this process can keep busy.
pub fn quota() -> usize {
    std::thread::available_parallelism().map_or(usize::MAX, usize::from)
}

/// Keeps the calling thread on one core; does nothing for `None`.
pub fn pin_this_thread(core: Option<usize>) {
    if let Some(id) = core {
        // On failure the thread stays unpinned: results get worse but remain valid.
        let _pinned = core_affinity::set_for_current(CoreId { id });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn choice(text: &str) -> Option<CoreChoice> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn a_number_is_a_count_and_a_list_names_cores() {
        assert_eq!(choice("2"), Some(CoreChoice::Count(2)));
        assert_eq!(choice("5,0-2"), Some(CoreChoice::Named(vec![0, 1, 2, 5])));
        assert_eq!(choice("1,"), Some(CoreChoice::Named(vec![1])));
        assert_eq!(choice("0,1,0"), Some(CoreChoice::Named(vec![0, 0, 1])));
        for rejected in ["", "0", "x", "3-1", "0-99999", ","] {
            assert!(
                rejected.parse::<CoreChoice>().is_err(),
                "{rejected:?} was accepted"
            );
        }
    }

    #[test]
    fn broker_and_clients_get_different_cores_where_there_are_two() {
        let layout = CoreLayout::choose(&[0, 1], None, None).unwrap();
        assert_eq!((layout.broker, layout.clients), (vec![0], vec![1]));
        assert!(!layout.shared);
        let layout = CoreLayout::choose(&[0, 1, 2, 3, 4], choice("2").as_ref(), None).unwrap();
        assert_eq!((layout.broker, layout.clients), (vec![0, 1], vec![3, 4]));
    }

    #[test]
    fn broker_and_clients_get_half_of_the_physical_cores_each() {
        let available = Vec::from_iter(0..32);
        let usable = Vec::from_iter((0..16).flat_map(|core| [core, core + 16]));
        let topology_of = |cpus: &[usize]| Topology::new(cpus, &|cpu| (0, cpu % 16));
        let halves = |clients: Option<CoreChoice>| {
            CoreLayout::halves_of(&available, &usable, clients.as_ref(), &topology_of)
                .unwrap()
                .to_string()
        };
        assert_eq!(
            halves(None),
            "broker on cores 0-7, clients on cores 8-15,24-31"
        );
        assert_eq!(
            halves(choice("0-27")),
            "broker on cores 28-31, clients on cores 0-27"
        );
        let alone = CoreLayout::halves_of(&[0], &[0], None, &topology_of).unwrap();
        assert_eq!(alone.to_string(), "broker on core 0, clients not pinned");
    }

    #[test]
    fn clients_of_external_brokers_get_every_core() {
        let available = available();
        let layout = CoreLayout::without_broker(&available, None).unwrap();
        let cores = std::thread::available_parallelism().unwrap().get();
        assert_eq!((layout.client_threads(), layout.broker.len()), (cores, 0));
        let named = CoreLayout::without_broker(&[0, 1], choice("2").as_ref()).unwrap();
        assert_eq!(
            [0, 1, 2].map(|it| named.client_core(it)),
            [1, 0, 1].map(Some)
        );
    }

    #[test]
    fn clients_float_when_the_broker_takes_every_core() {
        let layout = CoreLayout::choose(&[0, 1], choice("2").as_ref(), None).unwrap();
        assert!(layout.shared);
        assert_eq!(layout.client_core(0), None);
        assert_eq!(layout.client_threads(), 1);
    }

    #[test]
    fn cores_that_do_not_exist_are_rejected_by_name() {
        let error = CoreLayout::choose(&[0, 1], choice("3").as_ref(), None).unwrap_err();
        assert!(error.to_string().contains("--cores 3"), "{error}");
        let error = CoreLayout::choose(&[0, 1], None, choice("1,7").as_ref()).unwrap_err();
        assert!(error.to_string().contains("core 7"), "{error}");
    }
}
