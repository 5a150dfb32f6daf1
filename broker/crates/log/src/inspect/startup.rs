//! The decoders, names and rules of a broker's startup that `corelog log` uses too. They are no part
//! of the broker's public library.

pub use crate::journal::format::{Entries, EntryHeader, EntryKind, GroupHeader};
pub use crate::journal::ring_scan::{ScannedRing, copies_in};
pub use crate::journal::{ProgressFile, ScannedBody, ScannedGroup};
pub use crate::opening::completeness::Repairs;
pub use crate::partition::directory::{EPOCH_CHECKPOINT, encode_epochs};
pub use crate::partition::first_dirty::FILE_NAME as FIRST_DIRTY;
pub use crate::paths::QUARANTINE_DIR;
pub use crate::recovery::journal_holes::{Hole, find_holes};
pub use crate::recovery::predates_last_run_blocking;
pub use crate::segments::{SIDECAR_EXTENSIONS, log_file_name};
