//! Small types that several of the broker's crates share. No I/O.
//!
//! They are here so that the log, the coordinators and the controller need not depend on each other.

mod field_reader;
mod freshness;
mod group_id;
mod refusal;
mod topic_partition;
mod transaction_request;

use std::time::Duration;

pub use field_reader::FieldReader;
pub use freshness::Freshness;
pub use group_id::{GroupId, ID_BYTES_MAX, IdTooLong, MemberId};
pub use refusal::{RecordRefusal, Refusal};
pub use topic_partition::TopicPartition;
pub use transaction_request::{Identity, Marker, Protocol, Sender, TransactionalId};

/// How long a leader's lease lasts, from when the leader asked for it.
pub const LEASE: Duration = Duration::from_secs(1);
