//! Deterministic simulation: an executor, a virtual clock, and a disk and network with fault
//! injection.
//!
//! The seed decides which ready task runs next, how long each I/O takes, and what survives a power
//! loss. A run is reproducible as long as the program takes time, randomness and I/O only from
//! `runtime`, and does not depend on `HashMap` order. The clock advances one microsecond per poll,
//! and jumps to the next timer when no task is ready.
//!
//! A [`Simulator`] is one machine, which the test crashes from outside. A [`World`] has several
//! machines, and the test runs on one of them.

mod bandwidth;
mod disk;
mod executor;
mod heap;
mod host;
mod image;
mod links;
mod namespace;
mod network;
mod ports;
mod ready;
mod simulator;
mod world;

pub use bandwidth::Bandwidth;
pub use disk::{
    CopyTool, DirectorySnapshot, DiskCounters, Fault, Operation, ReadFault, SimulatedDisk,
};
pub(super) use disk::{SimulatedCachedFile, SimulatedFile};
pub(super) use executor::{Core, Task, Timer};
pub use heap::MeteredAllocator;
pub use heap::unmetered;
pub use network::{NetworkFaults, SimulatedNetwork};
pub(super) use network::{SimulatedSocket, SimulatedStream};
pub(super) use ports::{SimulatedListener, SimulatedPort};
pub use simulator::Simulator;
pub use world::{Machine, World};

#[cfg(test)]
mod tests;
