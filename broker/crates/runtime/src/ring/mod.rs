//! The default engine: a single-threaded executor with one io_uring.
//!
//! Each iteration runs the ready tasks, then makes one system call that submits their operations
//! and waits for completions. With `IORING_SETUP_DEFER_TASKRUN`, the kernel does its completion
//! work inside that call and never interrupts a task. [`executor`] holds the event loop and the
//! tasks, [`operations`] the ring.
//!
//! Invariant: an operation owns its memory and descriptor until the kernel completes it, even if
//! its future is dropped or the executor exits.

mod blocking;
mod executor;
mod file;
mod operations;
mod socket;
#[cfg(test)]
mod tests;
mod timers;

pub(super) use async_task::Task;
pub(super) use blocking::blocking;
pub(super) use executor::{run, spawn, yield_now};
pub(super) use file::{File, ReadBytes};
pub(super) use socket::{Acceptor, Socket};
pub(super) use timers::sleep;

pub(super) use super::memory::HeapBlock as Buffer;
