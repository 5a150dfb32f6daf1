//! The file that lets the data directory's owner log in as the super user `local`.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use corelog_protocol::sasl::LOCAL_PASSWORD_FILE;

use super::{DataDir, DataDirError, failed, overwrite};

const OWNER_ONLY: u32 = 0o600;

impl DataDir {
    #[doc(hidden)]
    pub fn write_local_password(&self, password: &str) -> Result<(), DataDirError> {
        let path = self.path.join(LOCAL_PASSWORD_FILE);
        write_private(&path, &format!("{password}\n")).map_err(failed("write", &path))
    }
}

/// Reuses the last run's file, since the disk may be full, unless others may have it open.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let is_reusable = match fs::symlink_metadata(path) {
        Ok(found) if found.is_file() && found.mode() & 0o777 == OWNER_ONLY => true,
        Ok(_) => fs::remove_file(path).map(|()| false)?,
        Err(_) => false,
    };
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(!is_reusable)
        .mode(OWNER_ONLY)
        .open(path)?;
    overwrite(&mut file, text.as_bytes())
}
