//! The simulated twin: a deterministic executor, a virtual clock, a disk and a network that can
//! fail.
//!
//! Everything that happens follows from the seed: which ready task runs next, how long each I/O takes,
//! what a power cut leaves behind. The same program with the same seed takes the same steps, as long as
//! it takes its time, randomness and I/O from `runtime` and does not depend on the order of a
//! `HashMap`. The clock stands still while tasks run, but for a microsecond a step, and jumps to the
//! next timer when nothing is ready.
//!
//! A [`Simulator`] is one machine, which a test stops from outside. A [`World`] has several, and the test
//! runs among them.

mod disk;
mod executor;
mod host;
mod image;
mod links;
mod namespace;
mod network;
mod ports;
mod ready;
mod simulator;
mod world;

pub use disk::{DiskCounters, Fault, FolderCopy, Operation, SimulatedDisk};
pub(super) use disk::{SimulatedCachedFile, SimulatedFile};
pub(super) use executor::{Core, Task};
pub use network::{SimulatedNetwork, Weather};
pub(super) use network::{SimulatedSocket, SimulatedStream};
pub(super) use ports::{SimulatedListener, SimulatedPort};
pub use simulator::Simulator;
pub use world::{Machine, World};

#[cfg(test)]
mod tests;
