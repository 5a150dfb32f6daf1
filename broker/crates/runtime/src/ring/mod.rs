//! The default engine: a single-threaded executor with one io_uring.
//!
//! Each iteration runs the ready tasks, then makes one system call that submits their operations
//! and waits for completions. [`executor`] holds the event loop and the tasks, and [`operations`]
//! what is in flight. Below them is [`uring`] or, where io_uring is unavailable, [`epoll`].
//!
//! Invariant: an operation owns its memory and descriptor until the kernel completes it, even if
//! its future is dropped or the executor exits.

mod blocking;
mod descriptor;
mod epoll;
mod executor;
mod file;
mod file_call;
mod file_threads;
mod idle_wait;
mod inline_writes;
mod operations;
mod socket;
#[cfg(test)]
mod tests;
mod timers;
mod uring;

pub(super) use async_task::Task;
pub(super) use blocking::blocking;
pub(super) use executor::{io_engine, run, schedule, spawn, yield_now};
pub(super) use file::{File, ReadBytes};
pub(super) use socket::{Acceptor, Socket};
pub(super) use timers::Timer;

pub(super) use super::memory::HeapBlock as Buffer;
