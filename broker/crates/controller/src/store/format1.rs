//! Format 1, of brokers that knew no quorum: it is read, and rewritten at the first start.

mod entry;
mod replay;
mod snapshot;

use std::path::Path;

use corelog_metadata::{BrokerDefaults, MetadataImage};
use corelog_runtime::{File, OpenMode, Storage};

use super::MetadataError;
use super::folder::{SNAPSHOT, open_log};
use super::snapshot::{LogStart, Snapshot};

/// The image of a snapshot and its log, that log, and where its last whole entry ends.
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

/// One rename, so that a crash leaves one format or the other. The log goes on in the file that there is,
/// in the space that it holds, and the snapshot may take the broker's reserve: it works on a full disk.
pub(super) async fn rewrite(storage: &Storage, snapshot: &Snapshot) -> Result<(), MetadataError> {
    tracing::info!(
        "rewriting the metadata in format 2, as a cluster of one: earlier versions of the broker cannot \
         open this data folder"
    );
    let bytes = snapshot.encode();
    Ok(storage.replace_file(Path::new(SNAPSHOT), &bytes).await?)
}
