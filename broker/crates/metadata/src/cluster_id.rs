//! The cluster's id in `meta.properties`, as the metadata thread reads and completes it. A node that has
//! others to ask learns it only when it founds or joins a cluster.

use std::io;
use std::path::Path;

use corelog_runtime::Storage;

use crate::properties::{self, META, META_BYTES_MAX};

/// What `meta.properties` says of the cluster.
pub struct NamedCluster {
    pub id: Option<String>,
    /// The id was added when the folder became a member: it has had metadata.
    pub was_adopted: bool,
    /// `None` without the file, as on a simulated disk.
    text: Option<String>,
}

pub async fn read(storage: &Storage) -> io::Result<NamedCluster> {
    let text = match storage.read_file(Path::new(META), META_BYTES_MAX).await {
        Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    let value = |name| properties::value(text.as_deref()?, name);
    Ok(NamedCluster {
        id: value(properties::CLUSTER_ID).map(str::to_owned),
        was_adopted: value(properties::ADOPTED).is_some(),
        text,
    })
}

impl NamedCluster {
    /// Adds the id to the file, durably, unless it has one.
    pub async fn adopt(self, storage: &Storage, cluster_id: &str) -> io::Result<()> {
        let (None, Some(text)) = (self.id, self.text) else {
            return Ok(());
        };
        let text = properties::with_adopted(&text, cluster_id);
        storage.replace_file(Path::new(META), text.as_bytes()).await
    }
}
