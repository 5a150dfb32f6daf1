//! Budgets the machine's file descriptors, memory and cores.
//!
//! This happens once, before anything is opened, because a shortage at run time cannot be handled
//! well. Explicit settings are honoured, or startup fails and states the requirement. Defaults are
//! lowered to fit.
//!
//! **File descriptors.** Essentials come first: rings, journals, the metadata, `/metrics` and
//! `/health`. Segments get a quarter of the rest, and clients the remainder. Excess connections are
//! rejected, so they never starve the log.
//!
//! **Memory.** Exceeding the container's or machine's memory gets the process killed. The
//! [`MemoryAccount`] divides it, and this module applies the result.
//!
//! **Cores.** The [`CoreChoice`] names them. With `cores=all` and by default, the shard count is
//! also capped by the file descriptors and the memory.

use corelog_config::{BrokerConfig, ByteSize, Cores, CoresError, MemoryAccount};
use corelog_datadir::core_choice::CoreChoice;
use corelog_datadir::data_dir::defaults_to_physical_cores;
use corelog_listener::kafka::Nodes;
use corelog_listener::{FileBudget, ListenerOptions, max_pending_rejections};
use corelog_log::{LogOptions, ShardLog};
use corelog_runtime::{
    ResourceLimits, SocketBufferOptions, SocketBuffers, SpareMemory, Task, Topology,
    available_cpus, open_descriptors, raise_open_files_limit, release_freed_memory_above,
    resident_bytes, use_small_pages,
};

use crate::http::max_http_connections;

/// Descriptors per executor, for its rings and wake-ups.
const EXECUTOR_FILES: u64 = 8;
/// Descriptors for the HTTP thread, the metadata thread, and reads of `/proc` and `/sys`.
const PROCESS_FILES: u64 = 16 + EXECUTOR_FILES;
/// Between two shards: one connection for requests, and one for each priority of replication.
const SHARD_PAIR_FILES: usize = 4;
/// Caps the peers' fraction of all descriptors. They seldom need their theoretical maximum.
const PEER_FILES_DIVISOR: u64 = 8;
/// The segments' fraction of the remaining descriptors.
const SEGMENT_FILES_DIVISOR: u64 = 4;
/// Open segments per shard: the workable minimum, and the most that is useful.
const SEGMENTS_MIN: usize = 16;
const SEGMENTS_MAX: usize = 4096;
/// Assumed if `RLIMIT_NOFILE` cannot be read or raised.
const DEFAULT_OPEN_FILES_LIMIT: u64 = 1024;
/// The fewest client connections worth starting for.
const CONNECTIONS_MIN: usize = 16;

/// The fraction of spare memory that the caches take before they measure again. Other brokers on the
/// machine see the same spare memory.
const SPARE_MEMORY_DIVISOR: i64 = 4;

/// The resources available to the process.
#[derive(Clone, Debug)]
struct Machine {
    topology: Topology,
    /// Of the data directory.
    defaults_to_physical_cores: bool,
    resource_limits: ResourceLimits,
    /// `RLIMIT_NOFILE`, and the descriptors already open.
    open_files_limit: u64,
    open_files: u64,
}

/// The resulting budget.
#[derive(Debug, PartialEq)]
pub(super) struct Resources {
    /// The core that each shard is pinned to, if any.
    pub(super) cpus: Vec<Option<usize>>,
    pub(super) files: Files,
    pub(super) memory: MemoryAccount,
}

/// The file descriptor budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Files {
    /// Segments that each shard may have open.
    pub(super) segments: usize,
    /// Client connections across all shards.
    connections: usize,
    limit: u64,
}

/// The machine's resources do not suffice for the configuration.
#[derive(Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ResourceError {
    #[error(transparent)]
    Cores(#[from] CoresError),
    #[error(
        "cannot list the cores that this process may use: allow it the system call sched_getaffinity"
    )]
    UnknownCores,
    #[error(
        "the broker needs {needed} open files (shards: {shards}), and this process may open {limit}: raise \
         the limit (`ulimit -n {needed}`, or LimitNOFILE={needed} in the unit), or set fewer `cores`"
    )]
    Files {
        needed: u64,
        shards: usize,
        limit: u64,
    },
    #[error(
        "the broker needs {needed} MiB of memory{because} (shards: {shards}), and there are {allowed} MiB: \
         raise the container's limit, or set fewer `cores`{}",
        if because.is_empty() { "" } else { " or a lower value" }
    )]
    Memory {
        shards: usize,
        /// Names the setting that causes the requirement; empty if none does.
        because: String,
        needed: u64,
        allowed: u64,
    },
}

impl Machine {
    fn this(config: &BrokerConfig) -> Self {
        Self {
            topology: Topology::read(&available_cpus()),
            // Opening the directory reports the error.
            defaults_to_physical_cores: defaults_to_physical_cores(&config.data_dir)
                .unwrap_or(false),
            resource_limits: ResourceLimits::read(),
            open_files_limit: raise_open_files_limit().unwrap_or(DEFAULT_OPEN_FILES_LIMIT),
            open_files: open_descriptors().unwrap_or(0),
        }
    }
}

impl Resources {
    /// Budgets this machine, and lowers the defaults in `config` to fit.
    pub(super) fn for_this_machine(config: &mut BrokerConfig) -> Result<Self, ResourceError> {
        let machine = Machine::this(config);
        let resources = Self::of(&machine, config)?;
        release_freed_memory_above(resources.memory.release_threshold());
        if !resources.memory.uses_huge_pages()
            && let Err(error) = use_small_pages()
        {
            tracing::warn!(%error, "memory is low, but transparent huge pages cannot be disabled");
        }
        Ok(resources)
    }

    fn of(machine: &Machine, config: &mut BrokerConfig) -> Result<Self, ResourceError> {
        if machine.topology.cores().is_empty() {
            if config.cores != Cores::All {
                return Err(ResourceError::UnknownCores);
            }
            tracing::warn!(
                "The broker runs one shard, because it {}.",
                ResourceError::UnknownCores
            );
        }
        let cores = CoreChoice::new(
            config,
            &machine.topology,
            machine.resource_limits.cpus,
            machine.defaults_to_physical_cores,
        )?;
        let is_open = config.cores == Cores::All;
        let mut shards = cores.max_shards();
        while is_open && shards > 1 && Files::allocate(machine, config, shards).is_err() {
            shards -= 1;
        }
        let memory = MemoryAccount::new(config, machine.resource_limits.memory, shards);
        let shards = memory.shards();
        let files = Files::allocate(machine, config, shards)?;
        if let Some(shortage) = memory.shortage() {
            return Err(ResourceError::Memory {
                shards,
                because: shortage.because,
                needed: shortage.needed_mib,
                allowed: memory.limit() >> 20,
            });
        }
        files.warn_if_capped(config);
        if config.is_broker() {
            tracing::info!("{}", cores.describe(shards));
            tracing::info!("{memory}");
            for (what, remedy) in memory.warnings(config) {
                tracing::warn!("{what} {remedy}");
            }
        }
        memory.apply(config);
        let pinned = cores.pinned(shards);
        if cores.leaves_out_siblings(&machine.topology) {
            // A broker that is given the printed settings must run the same shards.
            config.cores = pinned.map_or(Cores::Count(shards), |it| Cores::List(it.to_vec()));
        }
        let cpu = |shard: usize| pinned.map(|it| it[shard]);
        Ok(Self {
            cpus: (0..shards).map(cpu).collect(),
            files,
            memory,
        })
    }
}

impl Files {
    /// For simulated machines, which have no descriptor limit.
    pub fn unlimited() -> Self {
        Self {
            segments: SEGMENTS_MIN,
            connections: usize::MAX,
            limit: u64::MAX,
        }
    }

    fn allocate(
        machine: &Machine,
        config: &BrokerConfig,
        shards: usize,
    ) -> Result<Self, ResourceError> {
        let limit = machine.open_files_limit;
        let of_shards = |segments: usize| {
            let of_log = LogOptions::descriptors(segments, config.journal_files) as u64;
            shards as u64 * (EXECUTOR_FILES + of_log)
        };
        let kafka_nodes = Nodes::count(config, u16::try_from(shards).unwrap_or(u16::MAX));
        let listening = config.listeners_for_kafka().len() * usize::from(kafka_nodes)
            + config.listeners_for_native().len();
        // Per listed node and direction: the connections of each pair of shards, plus the metadata
        // thread's.
        let nodes = config.cluster_nodes.len().max(config.listed_controllers());
        let of_peers = (2 * nodes * (SHARD_PAIR_FILES * shards * shards + 2)) as u64;
        let others = |limit: u64| {
            let of_peers =
                of_peers.min(limit / PEER_FILES_DIVISOR) + u64::from(config.peer_listen.is_some());
            let sockets = 1 + listening as u64 + of_peers + max_http_connections(limit) as u64;
            machine.open_files + PROCESS_FILES + sockets
        };
        let clients = (CONNECTIONS_MIN + max_pending_rejections(CONNECTIONS_MIN)) as u64;
        let least = |limit| others(limit) + of_shards(SEGMENTS_MIN) + clients;
        if limit < least(limit) {
            // The budgets of HTTP and of peers grow with the limit, so iterate to a fixed point.
            let mut needed = least(limit);
            while needed < least(needed) {
                needed = least(needed);
            }
            return Err(ResourceError::Files {
                needed,
                shards,
                limit,
            });
        }
        let others = others(limit);
        let left = limit - others - of_shards(0);
        let segments = usize::try_from(left / SEGMENT_FILES_DIVISOR).unwrap_or(usize::MAX) / shards;
        let segments = segments.clamp(SEGMENTS_MIN, SEGMENTS_MAX);
        let left = limit - others - of_shards(segments);
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        Ok(Self {
            segments,
            connections: left - max_pending_rejections(left),
            limit,
        })
    }

    /// Caps `max_connections` at the descriptor budget.
    pub(super) fn bound(&self, options: &mut ListenerOptions) {
        options.max_connections = options.max_connections.min(self.connections);
        options.file_budget = Some(FileBudget {
            connections: self.connections,
            open_files: self.limit,
        });
    }

    /// Warns if an explicit `max.connections` exceeds the budget.
    fn warn_if_capped(&self, config: &BrokerConfig) {
        if self.connections < config.max_connections && config.is_chosen("max.connections") {
            tracing::warn!(
                "max.connections is {}, but of the {} files that this process may open {} are left for \
                 connections: raise the limit (`ulimit -n`, or LimitNOFILE in the unit)",
                config.max_connections,
                self.limit,
                self.connections
            );
        }
    }
}

/// Lets a shard's cache take its part of this machine's spare memory.
pub(super) fn extend_cache(log: &ShardLog, account: &MemoryAccount) {
    let (spare, shards) = (SpareMemory::of_this_process(), account.shards() as i64);
    // The cache must not make the allocator release the buffers of produces.
    let ceiling = (account.release_threshold() / 16 * 15) as i64;
    let measure = move || {
        spare
            .measure()
            .min(ceiling - resident_bytes().unwrap_or(0) as i64)
    };
    let max_bytes = usize::try_from(account.cache_extension()).unwrap_or(usize::MAX);
    log.extend_cache(max_bytes, move || match measure() {
        // This shard may be the only one that has anything to give back.
        short @ ..0 => short,
        spare => spare / SPARE_MEMORY_DIVISOR / shards,
    });
}

/// Sizes the buffers of this shard's sockets, until the task is dropped.
pub(super) fn size_socket_buffers(config: &BrokerConfig, account: &MemoryAccount) -> Task<()> {
    let needs_budget = account.connection_bytes() < SocketBuffers::kernel_limit();
    // Java refuses a size of 0, and Linux would make it 2 KiB.
    let size = |setting: Option<ByteSize>| setting.map(ByteSize::as_usize).filter(|it| *it > 0);
    let options = |send, receive, budget: u64| SocketBufferOptions {
        send_bytes: size(send),
        receive_bytes: size(receive),
        budget: needs_budget.then_some(budget as usize),
    };
    let (clients, peers) = account.socket_budgets();
    SocketBuffers::start(
        options(
            config.socket_send_buffer_bytes,
            config.socket_receive_buffer_bytes,
            clients,
        ),
        options(None, config.replica_socket_receive_buffer_bytes, peers),
    )
}

#[cfg(test)]
mod tests;
