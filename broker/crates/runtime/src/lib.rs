//! The broker's interface to the machine: executors, clock, tasks, sockets, direct I/O, buffers,
//! and the mesh between shards.
//!
//! Each type has two back ends: the real one, and a deterministic, seeded simulation. Free
//! functions choose by the executor running on their thread, so the same broker code runs on both,
//! and tests can inject power loss. The real back end does I/O through its `engine`: `ring` by
//! default, on io_uring or epoll, or `on_glommio` with the `glommio` feature.
//!
//! Invariants:
//! - Only this crate uses glommio, io-uring or `unsafe`.
//! - All types are confined to one thread, except those in `mesh` and sockets not yet bound to an
//!   executor.
//! - Higher layers get time, randomness and I/O only from here.
//!
//! An `async fn` is compiled in each crate that awaits it. So the back ends return boxed futures,
//! except for the real reads, writes and fsyncs.

mod allocator;
mod backend;
mod buffer;
mod canary;
mod crc;
mod executor;
mod fs;
mod header_crc;
mod io_engine;
mod memory;
pub mod mesh;
mod net;
mod observer;
#[cfg(feature = "glommio")]
mod on_glommio;
mod prefetch;
mod probe;
mod rate_limiter;
mod read_buffer;
mod real;
mod resource_limits;
#[cfg(not(feature = "glommio"))]
mod ring;
mod setup_error;
pub mod sim;
mod spare_memory;
mod sync;
mod task;
#[doc(hidden)]
pub mod testing;
mod thread_times;
mod time;
pub mod tls;
mod topology;
mod turn;
pub mod wall_clock;

#[cfg(feature = "glommio")]
use on_glommio as engine;
#[cfg(not(feature = "glommio"))]
use ring as engine;

pub use allocator::{ReleasingAllocator, release_freed_memory_above, resident_bytes};
pub use buffer::{
    AlignedBuffer, AppendBuffer, BLOCK, BufferPool, BufferSlice, Charge, OutOfBudget,
};
#[doc(hidden)]
pub use crc::{crc32c_append, crc32c_join};
pub use executor::{ExecutorOptions, ShardThread, available_cpus, launch_shard, launch_shard_on};
#[doc(hidden)]
pub use fs::FileStamp;
pub use fs::{
    CachedFile, CachedWrite, CachedWriter, Device, DirEntry, DiskUse, File, FileEnd, FileTimes,
    FreeSpace, MAX_IO, MIN_RESERVE_BYTES, OpenMode, Part, PartRead, Reserve, ReserveNeeds,
    SmallFile, SpacePriority, Storage, TrailingBytes, is_full, is_media_error,
    is_out_of_descriptors,
};
#[doc(hidden)]
pub use header_crc::header_crc32c;
pub use io_engine::IoEngine;
pub use mesh::{Mesh, MeshFull, MeshPort, MeshSender, Progress, latest, remote};
pub use net::{
    AcceptedSocket, ByLocalAddress, Connection, Listener, ListeningSocket, ReadHalf,
    SocketBufferOptions, SocketBuffers, SocketClass, WriteHalf,
};
#[doc(hidden)]
pub use prefetch::{CACHE_LINE, prefetch, prefetch_bytes};
pub use probe::{
    Finding, MachineReport, Severity, grow_descriptor_table, open_descriptors, probe_machine,
    probe_machine_for, raise_open_files_limit, use_small_pages,
};
pub use rate_limiter::RateLimiter;
pub use read_buffer::ReadBuffer;
#[doc(hidden)]
pub use real::{probe_permissions, sync_tree};
pub use resource_limits::ResourceLimits;
#[doc(hidden)]
pub use setup_error::cannot;
pub use sim::{SimulatedDisk, Simulator};
pub use spare_memory::SpareMemory;
pub use sync::{
    Closed, Event, Notified, Notify, Permit, Semaphore, ShutdownSignal, WaitFor, oneshot, queue,
};
pub use task::{Task, beside, spawn, spawn_boxed, spawn_unboxed, yield_now, yield_to_ready_tasks};
pub use thread_times::{idle_time, run_queue_time};
pub use time::{
    Alarm, Elapsed, Instant, now, random_u64, sleep, sleep_until, thread_cpu_time, timeout,
    turn_time,
};
pub use topology::Topology;
pub use turn::{Phase, TurnHook, at_end_of_turn};
pub use wall_clock::{expiry_millis, unix_millis};
