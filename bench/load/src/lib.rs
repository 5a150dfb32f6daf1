//! The timed loops of `corelog-bench`: its producers and consumers, and the machine's own limits.
//! Only that program uses this crate, so its interface may change.
//!
//! The calling crate is not optimised, and generic or `async` code is compiled in the crate that
//! uses it. So each timed loop starts in a blocking function without type parameters. The public
//! `async` functions are for work that is not timed, and that a run does once.

pub mod ceilings;
pub mod client;
pub mod disk_flushes;
mod median;
pub mod openmessaging;
pub mod sampler;
pub mod seconds;
pub mod servers;
pub mod transactions;
mod verdict;
pub mod watchdog;
pub mod workload;

pub use median::median;
pub use verdict::Verdict;

/// The most that one slice writes: a slice is read back and its topic deleted
/// before the next one starts, which bounds the disk a run takes.
pub const SLICE_BYTES: u64 = 1_500_000_000;

/// Requests a producer keeps in flight on each connection; the bare loop's
/// generator keeps as many frames.
pub const IN_FLIGHT: usize = 5;
