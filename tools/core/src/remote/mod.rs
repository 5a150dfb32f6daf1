//! Calls to an object store, and the replay of a backup's records.

pub mod replay;

use std::time::Duration;

use anyhow::anyhow;
use corelog_backup::BackupError;
use corelog_objects::ErrorKind;

/// Repeats `step` for a minute of pauses while the store is unavailable: S3 throttles until it has
/// scaled.
pub async fn patiently<T>(step: impl AsyncFn() -> Result<T, BackupError>) -> anyhow::Result<T> {
    for seconds in [1, 2, 4, 8, 15, 30] {
        match step().await {
            Err(BackupError::Store(error)) if error.kind() == ErrorKind::Unavailable => {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
            }
            result => return result.map_err(explained),
        }
    }
    step().await.map_err(explained)
}

/// Adds the remedy to a failure of the store.
pub fn explained(error: BackupError) -> anyhow::Error {
    let BackupError::Store(failure) = &error else {
        return error.into();
    };
    let remedy = match failure.kind() {
        ErrorKind::Denied => {
            "check the rights, and the keys of --store-config FILE or of the variables AWS_*, GOOGLE_* or AZURE_*"
        }
        ErrorKind::Unavailable => {
            "check `--store-option endpoint=URL`, or try again later. Without keys, the cloud's metadata service is asked for some: AWS_PROFILE and ~/.aws are not read"
        }
        ErrorKind::NotFound => "it was deleted meanwhile, so run the command again",
        _ => return error.into(),
    };
    anyhow!("{error}; {remedy}")
}
