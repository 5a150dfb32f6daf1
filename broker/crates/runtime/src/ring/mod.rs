//! The engine: an executor with one io_uring for each core.
//!
//! A turn runs the tasks that are ready, and then makes one system call, which hands over all that they
//! asked for and waits for news. The kernel does its part of a completion inside that call and never
//! interrupts a task. [`executor`] has the turns and the tasks, [`operations`] the ring.
//!
//! Invariant: an operation owns the memory and the descriptor that it names until the kernel has ended it,
//! also when its future was dropped, and when the executor ends.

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
