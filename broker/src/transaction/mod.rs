//! The coordinator of transactions: a pure, synchronous state machine.

mod command;

pub(crate) use command::{Answer, Command, Description};
