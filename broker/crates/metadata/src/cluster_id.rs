//! Reads and sets the cluster id in `meta.properties` from the metadata thread. A node with
//! `cluster.nodes` learns the id only when it bootstraps or joins a cluster.

use std::io;
use std::path::Path;

use corelog_runtime::Storage;

use crate::properties::{self, META, META_BYTES_MAX};

pub struct StoredClusterId {
    pub id: Option<String>,
    /// The id was added when the node became a member, so the directory has had metadata.
    pub was_adopted: bool,
    /// `None` without the file, as on a simulated disk.
    text: Option<String>,
}

pub async fn read(storage: &Storage) -> io::Result<StoredClusterId> {
    let text = match storage.read_file(Path::new(META), META_BYTES_MAX).await {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let value = |name| properties::value(text.as_deref()?, name);
    Ok(StoredClusterId {
        id: value(properties::CLUSTER_ID).map(str::to_owned),
        was_adopted: value(properties::ADOPTED).is_some(),
        text,
    })
}

impl StoredClusterId {
    /// Adds the id to the file, durably, unless it has one.
    pub async fn adopt(self, storage: &Storage, cluster_id: &str) -> io::Result<()> {
        let (None, Some(text)) = (self.id, self.text) else {
            return Ok(());
        };
        let text = properties::with_adopted(&text, cluster_id);
        storage.replace_file(Path::new(META), text.as_bytes()).await
    }
}
