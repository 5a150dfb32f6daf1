//! Talks to the brokers that `corelog-harness` starts.

mod connection;
mod prerequisites;
mod raw_client;
mod records;
mod small_disk;

pub(crate) use connection::{Connect, Connection, NewTopicBuilder};
pub(crate) use corelog_harness::*;
pub(crate) use prerequisites::{skip, without_io_uring};
pub(crate) use raw_client::{RawClient, frame, hello, raw_frame};
pub(crate) use records::{batch_of, values_in};
pub(crate) use small_disk::SmallDisk;
