//! Reads metadata format 1, which has no quorum state, and upgrades it at the first startup.

mod entry;
mod replay;
mod snapshot;

use std::path::Path;

use corelog_metadata::{BrokerDefaults, MetadataImage};
use corelog_runtime::{File, OpenMode, Storage};

use super::MetadataError;
use super::files::{SNAPSHOT, open_log};
use super::snapshot::{LogStart, Snapshot};

/// Returns the image after replay, the log file, and the end of its last complete entry.
pub(super) async fn read(
    storage: &Storage,
    snapshot: &[u8],
    defaults: BrokerDefaults,
    mode: OpenMode,
) -> Result<(MetadataImage, File, LogStart), MetadataError> {
    let (mut image, number) = snapshot::decode(snapshot, defaults)?;
    let log = open_log(storage, number, mode).await?;
    let position = replay::replay(&log, number, &mut image).await?;
    Ok((image, log, LogStart { number, position }))
}

/// Upgrades with one rename, so a crash leaves either format intact. Works on a full disk: the log
/// continues in the existing file's preallocated space, and the snapshot may use the broker's
/// reserve.
pub(super) async fn rewrite(storage: &Storage, snapshot: &Snapshot) -> Result<(), MetadataError> {
    tracing::info!(
        "rewriting the metadata in format 2, as a cluster of one: earlier versions of the broker cannot \
         open this data directory"
    );
    let bytes = snapshot.encode();
    Ok(storage.replace_file(Path::new(SNAPSHOT), &bytes).await?)
}
