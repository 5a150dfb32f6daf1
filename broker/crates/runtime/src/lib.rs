//! The machine, as the rest of the broker sees it: executors, clock, tasks, sockets, direct files,
//! buffers, and the mesh between cores.
//!
//! Each type stands in front of two back ends: the real one, and a simulation that follows a
//! seed. Which one it is, the free functions learn from the executor that runs on their thread, so the
//! code above is the same for both and a test can cut its power. The real one reaches io_uring through
//! its `engine`: `ring`, or `on_glommio` in a build with that feature.
//!
//! Invariants: nothing outside this module names glommio or io-uring; `unsafe` stands only here; all
//! types belong to one thread, except those of `mesh` and the accepted socket; nothing above reads the
//! clock, draws random numbers or does I/O by another way.

mod allowance;
mod backend;
mod buffer;
mod canary;
mod executor;
mod fs;
mod memory;
pub mod mesh;
mod net;
#[cfg(feature = "glommio")]
mod on_glommio;
mod probe;
mod read_buffer;
mod real;
#[cfg(not(feature = "glommio"))]
mod ring;
pub mod sim;
mod sync;
mod task;
#[doc(hidden)]
pub mod testing;
mod time;
mod witness;

#[cfg(feature = "glommio")]
use on_glommio as engine;
#[cfg(not(feature = "glommio"))]
use ring as engine;

pub use allowance::Allowance;
pub use buffer::{
    AlignedBuffer, AppendBuffer, BLOCK, BufferPool, BufferSlice, Charge, OutOfBudget,
};
pub use executor::{ExecutorOptions, ShardThread, available_cpus, launch_shard};
pub use fs::{
    Behind, CachedFile, Device, DirEntry, File, FileEnd, FreeSpace, MAX_IO, OpenMode, Part,
    PartRead, SmallFile, Storage, first_reserve, holder_of_reserve, is_full, is_media_error,
    is_short_of_files,
};
pub use mesh::{Mesh, MeshFull, MeshPort, MeshSender, Progress, latest, remote};
pub use net::{AcceptedSocket, Connection, Listener, ListeningSocket, ReadHalf, WriteHalf};
pub use probe::{
    Finding, MachineReport, Severity, open_descriptors, probe_machine, raise_open_files_limit,
    use_small_pages,
};
pub use read_buffer::ReadBuffer;
pub use sim::{SimulatedDisk, Simulator};
pub use sync::{
    Closed, Event, Notified, Notify, Permit, Semaphore, ShutdownSignal, WaitFor, oneshot, queue,
};
pub use task::{Task, beside, pend_once, spawn, yield_now};
pub use time::{
    Alarm, Elapsed, Instant, now, random_u64, sleep, sleep_until, thread_cpu_time, timeout,
    unix_millis,
};

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
