//! Lists the entries in `quarantine` that need an operator.
//!
//! Entries are named `<partition>.<unix milliseconds>.<reason>`. The broker reads and removes only
//! corrupt replicas (`replica_quarantine`).

use std::io;
use std::path::{Path, PathBuf};

use futures_util::future::LocalBoxFuture;

use super::{LogError, ShardLog};
use crate::paths::QUARANTINE_DIR;

impl ShardLog {
    /// The sorted names of the quarantined directories, across all shards, that may hold the only
    /// copy of records.
    #[doc(hidden)]
    pub fn quarantined(&self) -> LocalBoxFuture<'_, Result<Vec<String>, LogError>> {
        Box::pin(async move {
            let path = Path::new(QUARANTINE_DIR);
            let entries = match self.resources().storage.list(path).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
                entries => entries.map_err(LogError::io("list", path))?,
            };
            let names = entries.into_iter().filter(|it| it.is_dir).map(|it| it.name);
            Ok(names.filter(|name| waits_for_an_operator(name)).collect())
        })
    }
}

/// The `quarantine` directory within `data_dir`.
pub fn quarantine_in(data_dir: &Path) -> PathBuf {
    data_dir.join(QUARANTINE_DIR)
}

/// Whether an entry may hold the only copy of records. False for old metadata, and for the output
/// of `corelog log repair`, which has already told the operator.
fn waits_for_an_operator(name: &str) -> bool {
    let reason = name.rsplit_once('.').map(|(_, reason)| reason);
    matches!(reason, Some("cut" | "diverged" | "elsewhere"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_be_the_last_copy_of_records_waits_for_an_operator() {
        for (name, waits) in [
            ("orders-0.1700000000000.cut", true),
            ("eu.orders-0.1700000000000.diverged", true),
            ("orders-0.1700000000000.elsewhere", true),
            ("orders-0.1700000000000.damaged", false),
            ("eu.1.orders-0-1700000000000", false),
            ("metadata.1700000000000.replaced", false),
        ] {
            assert_eq!(waits_for_an_operator(name), waits, "{name}");
        }
    }
}
