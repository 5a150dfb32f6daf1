//! Restores a cluster member's corrupt or missing `meta.properties` from the metadata snapshot,
//! which has the same ids under a checksum.
//!
//! If the metadata is lost too, a new directory id is generated. The controller then treats the
//! node as a replaced disk, and admits it only if other brokers have all committed records.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;

use corelog_config::BrokerConfig;
use corelog_controller::{SNAPSHOT, SNAPSHOT_MAX_BYTES, SnapshotOwner};
use corelog_metadata::DirectoryId;
use corelog_metadata::properties::{FORMAT_VERSION, with_adopted};
use corelog_runtime::unix_millis;

use super::properties::{Properties, PropertiesError};
use super::{
    DataDirError, META, defaults_to_physical_cores, failed, kept, read_bounded, replace, sync,
};

/// Does nothing if the file is intact, or if the metadata may belong to another data directory.
pub(super) fn restore_properties(dir: &Path, config: &BrokerConfig) -> Result<(), DataDirError> {
    if !config.lists_other_nodes() {
        return Ok(());
    }
    let Some(owner) = owner_of_metadata(dir)? else {
        return regenerate_properties(dir, config);
    };
    if owner.broker != config.broker_id {
        return Ok(());
    }
    let right = Properties {
        format: FORMAT_VERSION,
        cluster_id: String::new(),
        was_adopted: false,
        node_id: owner.broker,
        directory_id: owner.folder.to_string(),
        defaults_to_physical_cores: defaults_to_physical_cores(dir)?,
    };
    let path = dir.join(META);
    let text = read_bounded(&path)?;
    let damage = match text.as_deref().map(Properties::parse) {
        None => "it is missing".to_owned(),
        Some(Err(PropertiesError::Damaged(reason))) => reason,
        Some(Ok(found)) if is_garbled(&found, &right, &owner.cluster_id) => {
            "its ids are not those in the metadata".to_owned()
        }
        Some(Ok(_) | Err(PropertiesError::NewerFormat { .. })) => return Ok(()),
    };
    if let Some(text) = text {
        quarantine(dir, &text)?;
    }
    let text = with_adopted(&right.to_text(), &owner.cluster_id);
    replace(dir, META, text.as_bytes())?;
    tracing::error!(
        "`{}` cannot be used: {damage}. It is written anew from the metadata",
        path.display()
    );
    Ok(())
}

/// For a data directory without a usable snapshot. Requires a journal, which proves that a broker
/// has run here and stops the metadata thread from bootstrapping a cluster.
fn regenerate_properties(dir: &Path, config: &BrokerConfig) -> Result<(), DataDirError> {
    if !kept(dir)?.contains(&("journal", true)) {
        return Ok(());
    }
    let path = dir.join(META);
    if let Some(text) = read_bounded(&path)? {
        match Properties::parse(&text) {
            Err(PropertiesError::Damaged(_)) => quarantine(dir, &text)?,
            Ok(_) | Err(PropertiesError::NewerFormat { .. }) => return Ok(()),
        }
    }
    let properties = Properties {
        defaults_to_physical_cores: defaults_to_physical_cores(dir)?,
        ..Properties::draw(config)
    };
    replace(dir, META, properties.to_text().as_bytes())?;
    tracing::error!(
        "`{}` and the metadata are both missing or damaged: this directory joins the cluster as a replaced disk, with \
         a new `directory.id`",
        path.display()
    );
    Ok(())
}

fn quarantine(dir: &Path, text: &str) -> Result<(), DataDirError> {
    let kept = dir.join(format!("quarantine/{META}.{}.replaced", unix_millis()));
    fs::create_dir_all(&kept).map_err(failed("create", &kept))?;
    replace(&kept, META, text.as_bytes())?;
    sync(&dir.join("quarantine"))
}

/// Whether `found` is a corrupted form of `right`. Directory ids are random, so two that differ in
/// at most one character belong to the same directory.
fn is_garbled(found: &Properties, right: &Properties, cluster_id: &str) -> bool {
    let (one, other) = (found.directory_id.chars(), right.directory_id.chars());
    let lengths = one.clone().count().abs_diff(other.clone().count());
    let differences = lengths + one.zip(other).filter(|(one, other)| one != other).count();
    let is_other_cluster = !found.cluster_id.is_empty() && found.cluster_id != cluster_id;
    match differences {
        0 => found.node_id != right.node_id || is_other_cluster,
        // A character corrupted into a line break makes the id unparsable.
        differences => {
            differences == 1
                || found.directory() == DirectoryId::UNKNOWN
                    && right.directory() != DirectoryId::UNKNOWN
        }
    }
}

/// `None` if the snapshot is missing or corrupt, which the metadata thread reports later.
fn owner_of_metadata(dir: &Path) -> Result<Option<SnapshotOwner>, DataDirError> {
    let (path, mut bytes) = (dir.join(SNAPSHOT), Vec::new());
    match File::open(&path).and_then(|it| it.take(SNAPSHOT_MAX_BYTES).read_to_end(&mut bytes)) {
        Ok(_) => Ok(SnapshotOwner::read(&bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", &path)(error)),
    }
}
