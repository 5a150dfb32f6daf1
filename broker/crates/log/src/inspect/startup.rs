//! The decoders, names and rules of a broker's startup that `corelog log` uses too. They are no part
//! of the broker's public library.

pub use corelog_log_core::partition::directory::{EPOCH_CHECKPOINT, encode_epochs};
pub use corelog_log_core::partition::first_dirty::FILE_NAME as FIRST_DIRTY;
pub use corelog_log_core::paths::QUARANTINE_DIR;
pub use corelog_log_core::segments::{SIDECAR_EXTENSIONS, log_file_name};
pub use corelog_log_journal::format::{Entries, EntryHeader, EntryKind, GroupHeader};
pub use corelog_log_journal::ring_scan::{ScannedRing, copies_in};
pub use corelog_log_journal::{ProgressFile, ScannedBody, ScannedGroup};

pub use crate::opening::completeness::Repairs;
pub use crate::recovery::journal_holes::{Hole, find_holes};
