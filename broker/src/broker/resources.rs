//! What the broker may take of its machine, and who gets how much of it.
//!
//! Decided once, before anything is opened: a shortage that shows later shows where nobody can help it
//! any more. What somebody set is kept, or the start is refused with what it needs; what nobody set is
//! fitted to what there is.
//!
//! **Files.** The process may open so many. What the broker cannot do without comes first: rings,
//! journals, the metadata, `/metrics` and `/health`. Of the rest a quarter is for segments, and clients
//! have what remains: a connection more is refused, and takes no file from the log.
//!
//! **Memory.** A container that uses more than it may is killed, and the machine's own ends as well. So
//! the shards' memory is fitted to what is left beside the rest of the process and the kernel's part.
//!
//! **Cores.** With `cores=all` there are no more shards than the container has time for, and no more than
//! files and memory suffice for.

use corelog_config::{BrokerConfig, ByteSize, Cores, CoresError};
use corelog_listener::kafka::Nodes;
use corelog_listener::{ListenerOptions, refused_politely};
use corelog_log::LogOptions;
use corelog_runtime::{
    Allowance, available_cpus, open_descriptors, raise_open_files_limit, use_small_pages,
};

use crate::control::most_http_connections;

/// A shard's executor: its rings and what wakes it up.
const EXECUTOR_FILES: u64 = 8;
/// What the process opens beside shards, sockets and clients: the control thread's, the metadata thread's,
/// and the kernel's own files when they are read.
const PROCESS_FILES: u64 = 16 + EXECUTOR_FILES;
/// Other nodes, which seldom need all that they could, are given one file in so many at most.
const PEERS_SHARE: u64 = 8;
/// Of the files that are left, one in so many is for segments.
const SEGMENT_SHARE: u64 = 4;
/// Segments of a shard: what it can work with, and what gains nothing more.
const LEAST_SEGMENTS: usize = 16;
const MOST_SEGMENTS: usize = 4096;
/// Where the kernel does not tell how many files a process may open.
const USUAL_LIMIT: u64 = 1024;
/// A broker that takes fewer clients is of no use.
const LEAST_CONNECTIONS: usize = 16;

/// Of the memory that there is, one byte in so many is left to the kernel, for sockets and rings, and to
/// what was freed and not given back.
const KERNEL_SHARE: u64 = 4;
/// One byte in so many is for idle connections, ...
const CONNECTIONS_SHARE: u64 = 8;
/// ... of which each takes so much, the kernel's part included.
const CONNECTION_BYTES: u64 = 16 << 10;
/// The process beside its shards.
const PROCESS_BYTES: u64 = 32 << 20;
/// A shard beside `shard.memory.bytes` and `shard.io.memory.bytes`: journal groups, indexes, producers.
const SHARD_BYTES: u64 = 24 << 20;
/// A shard's memory for I/O is at most this part of its whole.
const IO_SHARE: u64 = 8;
/// The least that is chosen for a shard.
const LEAST_SHARD_MEMORY: ByteSize = ByteSize::mib(16);

/// With less memory than this for each shard, huge pages are too dear: under small records they take half
/// as much again as what is used.
const HUGE_PAGES_FROM: u64 = 320 << 20;

/// What there is.
#[derive(Clone, Debug)]
struct Machine {
    cpus: Vec<usize>,
    allowance: Allowance,
    /// Files that this process may open, and those that it has open already.
    open_files_limit: u64,
    open_files: u64,
}

/// Who gets what.
#[derive(Debug, PartialEq)]
pub(super) struct Resources {
    /// The core of each shard; `None` leaves it to the kernel.
    pub(super) cpus: Vec<Option<usize>>,
    pub(super) files: Files,
}

/// Files, of those that this process may open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Files {
    /// Segments that each shard may have open.
    pub(super) segments: usize,
    /// Connections of clients, all shards together.
    connections: usize,
    limit: u64,
}

/// There is too little for what was asked of the broker.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ResourceError {
    #[error(transparent)]
    Cores(#[from] CoresError),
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
        /// The setting that asks for it, if somebody set one that does.
        because: String,
        needed: u64,
        allowed: u64,
    },
}

impl Machine {
    fn this() -> Self {
        Self {
            cpus: available_cpus(),
            allowance: Allowance::read(),
            open_files_limit: raise_open_files_limit().unwrap_or(USUAL_LIMIT),
            open_files: open_descriptors().unwrap_or(0),
        }
    }
}

impl Resources {
    /// Shares out this machine, and fits what `config` leaves open to it.
    pub(super) fn of_this_machine(config: &mut BrokerConfig) -> Result<Self, ResourceError> {
        let machine = Machine::this();
        let resources = Self::of(&machine, config)?;
        let of_a_shard = machine.allowance.memory / resources.cpus.len() as u64;
        if of_a_shard < HUGE_PAGES_FROM
            && let Err(error) = use_small_pages()
        {
            tracing::warn!(%error, "memory is short, and the kernel goes on to give it in huge pages");
        }
        Ok(resources)
    }

    fn of(machine: &Machine, config: &mut BrokerConfig) -> Result<Self, ResourceError> {
        let cores = config.cores.choose(&machine.cpus)?;
        let is_open = config.cores == Cores::All;
        let quota = machine.allowance.cpus.filter(|_| is_open);
        let mut shards = cores.len().min(quota.unwrap_or(usize::MAX)).max(1);
        let (files, memory) = loop {
            let files = Files::share_out(machine, config, shards);
            match files.and_then(|files| Ok((files, shard_memory(machine, config, shards)?))) {
                Ok(shares) => break shares,
                Err(_) if is_open && shards > 1 => shards -= 1,
                Err(error) => return Err(error),
            }
        };
        // With a part of the cores' time, no core is the process's own: the kernel finds a free one.
        let is_pinned = shards == cores.len();
        if !is_pinned {
            tracing::info!(shards, cores = cores.len(), "not every core runs a shard");
        }
        files.tell(config);
        fit_memory(machine, config, memory);
        let cpu = |shard: usize| is_pinned.then(|| cores[shard]);
        Ok(Self {
            cpus: (0..shards).map(cpu).collect(),
            files,
        })
    }
}

impl Files {
    /// For a simulated machine, which counts none.
    pub fn plenty() -> Self {
        Self {
            segments: LEAST_SEGMENTS,
            connections: usize::MAX,
            limit: u64::MAX,
        }
    }

    fn share_out(
        machine: &Machine,
        config: &BrokerConfig,
        shards: usize,
    ) -> Result<Self, ResourceError> {
        let limit = machine.open_files_limit;
        let of_shards = |segments: usize| {
            let of_log = LogOptions::descriptors(segments, config.journal_files) as u64;
            shards as u64 * (EXECUTOR_FILES + of_log)
        };
        let kafka_nodes = match config.kafka_listen {
            Some(_) => Nodes::count(config, u16::try_from(shards).unwrap_or(u16::MAX)),
            None => 0,
        };
        // Between this node and each other one that it lists: to and from every shard, and the metadata thread.
        let of_peers = (2 * config.cluster_nodes.len() * (shards * shards + 2)) as u64;
        let of_peers = of_peers.min(limit / PEERS_SHARE) + u64::from(config.peer_listen.is_some());
        let others = |limit| {
            let sockets =
                2 + u64::from(kafka_nodes) + of_peers + most_http_connections(limit) as u64;
            machine.open_files + PROCESS_FILES + sockets
        };
        let clients = (LEAST_CONNECTIONS + refused_politely(LEAST_CONNECTIONS)) as u64;
        let least = |limit| others(limit) + of_shards(LEAST_SEGMENTS) + clients;
        if limit < least(limit) {
            // A higher limit has room for more of HTTP, which must fit as well.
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
        let segments = usize::try_from(left / SEGMENT_SHARE).unwrap_or(usize::MAX) / shards;
        let segments = segments.clamp(LEAST_SEGMENTS, MOST_SEGMENTS);
        let left = limit - others - of_shards(segments);
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        Ok(Self {
            segments,
            connections: left - refused_politely(left),
            limit,
        })
    }

    /// Has the listeners take no more connections than there are files for.
    pub(super) fn bound(&self, options: &mut ListenerOptions) {
        if self.connections < options.max_connections {
            options.max_connections = self.connections;
            options.open_files_limit = Some(self.limit);
        }
    }

    /// Tells where somebody asked for more connections than there will be.
    fn tell(&self, config: &BrokerConfig) {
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

/// What each of so many shards may have for `shard.memory.bytes`.
fn shard_memory(
    machine: &Machine,
    config: &BrokerConfig,
    shards: usize,
) -> Result<ByteSize, ResourceError> {
    let allowed = machine.allowance.memory;
    let others = PROCESS_BYTES + shards as u64 * SHARD_BYTES;
    let refused = |setting: Option<(&str, ByteSize)>, needed: u64| ResourceError::Memory {
        shards,
        because: setting.map_or(String::new(), |(name, value)| {
            format!(" with {name} = {value}")
        }),
        needed: needed.div_ceil(1 << 20),
        allowed: allowed >> 20,
    };
    if config.is_chosen("shard.memory.bytes") {
        let memory = config.shard_memory_bytes;
        let needed = others + shards as u64 * memory.get();
        if needed > allowed {
            return Err(refused(Some(("shard.memory.bytes", memory)), needed));
        }
        return Ok(memory);
    }
    let of_each = |allowed: u64| {
        let usable = allowed - allowed / KERNEL_SHARE - allowed / CONNECTIONS_SHARE;
        let each = usable.saturating_sub(others) / shards as u64;
        // Memory for I/O comes on top.
        (each - each / IO_SHARE) >> 20 << 20
    };
    let needed_for = |each: u64| {
        let mut needed = others + shards as u64 * each;
        while of_each(needed) < each {
            needed += 1 << 20;
        }
        needed
    };
    // A request takes half of it at most.
    let message = config.topic_defaults.max_message_bytes;
    let request = match config.is_chosen("socket.request.max.bytes") {
        true => ("socket.request.max.bytes", config.socket_request_max_bytes),
        false => ("message.max.bytes", message),
    };
    let least = LEAST_SHARD_MEMORY.get();
    let of_request = 2 * request.1.get();
    let each = of_each(allowed);
    if each < least.max(of_request) {
        let setting = (of_request > least).then_some(request);
        return Err(refused(setting, needed_for(least.max(of_request))));
    }
    Ok(ByteSize::bytes(each).min(config.shard_memory_bytes))
}

/// Lowers what nobody set to what the shards' memory allows.
fn fit_memory(machine: &Machine, config: &mut BrokerConfig, memory: ByteSize) {
    let allowed = machine.allowance.memory;
    if memory < config.shard_memory_bytes {
        tracing::info!(
            "shard.memory.bytes is {memory} and not {}, because there are {} MiB of memory",
            config.shard_memory_bytes,
            allowed >> 20
        );
        config.shard_memory_bytes = memory;
    }
    if !config.is_chosen("shard.io.memory.bytes") {
        let part = ByteSize::mib((memory.get() / IO_SHARE) >> 20);
        config.shard_io_memory_bytes = config.shard_io_memory_bytes.min(part);
    }
    if !config.is_chosen("socket.request.max.bytes") {
        let half = ByteSize::bytes(memory.get() / 2);
        config.socket_request_max_bytes = config.socket_request_max_bytes.min(half);
    }
    if !config.is_chosen("max.connections") {
        let connections = allowed / CONNECTIONS_SHARE / CONNECTION_BYTES;
        let connections = usize::try_from(connections).unwrap_or(usize::MAX);
        config.max_connections = config.max_connections.min(connections.max(1));
    }
}

#[cfg(test)]
mod tests;
