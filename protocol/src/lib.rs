//! Corelog's wire and record formats: ids, record batches, the native protocol, and Kafka's
//! protocol.
//!
//! There is no I/O, async or hand-written unsafe code. Decoders return a value or an error for any
//! input: they never panic, and never allocate based on an untrusted length.
//!
//! Producing, appending and consuming a batch:
//!
//! ```
//! use corelog_protocol::record::{BatchBuilder, BatchView, DecodedBatch, patch_base_offset};
//! use corelog_protocol::{Compression, LeaderEpoch, Offset, Timestamp};
//!
//! // The producer collects records.
//! let mut builder = BatchBuilder::new(Compression::Lz4, 16 * 1024);
//! builder.append(Timestamp::now(), Some(b"key"), Some(b"value"), &[])?;
//! let mut batch = bytes::BytesMut::from(&builder.finish(None)[..]);
//!
//! // The leader checks the header and patches two fields; the records stay as they are.
//! let (view, _) = BatchView::parse(&batch)?;
//! view.validate()?;
//! patch_base_offset(&mut batch, Offset::new(1_000), LeaderEpoch::new(3));
//!
//! // The consumer reads the records, within a limit.
//! let batch = DecodedBatch::decode(&batch.freeze(), 1024 * 1024)?;
//! for record in batch.records() {
//!     let record = record?;
//!     assert_eq!(record.offset, Offset::new(1_000));
//!     assert_eq!(record.value.as_deref(), Some(&b"value"[..]));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![warn(missing_docs)]

mod error_code;
mod ids;
mod iso_duration;
pub mod kafka;
mod modes;
pub mod native;
mod nearest;
mod number;
mod partition;
pub mod partitioner;
mod position;
#[doc(hidden)]
pub mod properties;
#[doc(hidden)]
pub mod rack_id;
pub mod record;
pub mod sasl;
pub mod security;
#[cfg(feature = "serde")]
mod serde_values;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod tls;
mod topic_id;

pub use error_code::ErrorCode;
pub use ids::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, ShardId};
pub use iso_duration::parse_iso_duration;
pub use modes::{
    Acks, Compression, Durability, IsolationLevel, TimestampType, TransactionOutcome,
    TransactionState, UnknownName,
};
pub use nearest::nearest_name;
pub use number::NegativeNumber;
pub use partition::{DeleteUntil, FetchPartition, OffsetQuery, RouteHint};
pub use partitioner::{murmur2, partition_for_key};
pub use position::{LeaderEpoch, Offset, Timestamp};
pub use topic_id::{ParseTopicIdError, TopicId};
