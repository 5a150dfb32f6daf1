//! Record batches, version 2 (magic 2): the unit on the wire, in memory and on disk.
//!
//! A broker reads headers in place ([`BatchView`]) and only scans the records of a produce,
//! to validate them. Producers build batches ([`BatchBuilder`]), consumers and tools read the
//! records ([`DecodedBatch`], [`BatchView::records`]). `docs/record_batch.md` shows the bytes; the
//! source is Kafka's implementation guide, section "Record Batch" (KIP-98).

mod batch_error;
mod builder;
pub mod checksum;
mod compression;
mod control;
mod decoded;
#[cfg(test)]
mod fast_path_tests;
mod fields;
mod filter;
mod header;
mod lz4_frame;
mod patch;
mod recompress;
mod records;
#[doc(hidden)]
pub mod scan;
mod split;
mod usual_record;
pub(crate) mod varint;
mod view;

pub use batch_error::BatchError;
pub use builder::{AppendError, BatchBuilder, MAX_BATCH_BYTES, ProducerStamp};
pub use compression::{CompressionError, decompress};
pub use control::{END_MARKER_BYTES, EndMarker, coordinator_batch};
pub use decoded::{DecodedBatch, ReadBatchError, SharedRecord};
#[doc(hidden)]
pub use filter::IndexedBatch;
pub use filter::{Filter, FilterError, Survivors, empty_batch};
pub use header::*;
pub use lz4_frame::Lz4FrameError;
pub use patch::{patch_base_offset, patch_log_append_time, patch_max_timestamp, patch_producer};
pub use recompress::recompress;
pub use records::{Header, Headers, Record, RecordError, RecordIter, RecordPlace, RecordProblem};
pub use split::{SplitBatches, split_batches};
pub use view::BatchView;
