//! The data directory: its lock, identity and layout.
//!
//! Uses blocking I/O, before any executor starts and after all have stopped. A previously used
//! directory can be opened on a full disk, because every write reuses allocated space.
//!
//! ```text
//! DIR/.lock            held while a broker runs; contains its process id
//! DIR/meta.properties  cluster, broker and directory ids, format version (Kafka's file)
//! DIR/ports.json       where the running broker listens
//! DIR/local.password   this run's password of the super user `local`
//! DIR/metadata/        the metadata log and its snapshot
//! DIR/journal/         the shards' commit journals
//! DIR/data/            one directory per partition
//! DIR/import/          Kafka partitions to import at the next startup
//! ```

mod error;
mod journal_size;
mod local_password;
mod properties;
mod restore;

#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use corelog_config::BrokerConfig;
use corelog_log::inspect::CHECKSUMS_EXTENSION;
use corelog_log::sync_data_directory_blocking;
use corelog_metadata::DirectoryId;
use corelog_metadata::properties::{FORMAT_VERSION, META, META_BYTES_MAX};
use rustix::fs::{FlockOperation, fcntl_lock};
use serde::Serialize;

pub use self::error::DataDirError;
use self::properties::{Properties, PropertiesError};

const LOCK: &str = ".lock";
const PORTS: &str = "ports.json";
/// Keeps the disk space of `ports.json` allocated while no broker serves.
const PORTS_PLACEHOLDER: &str = "ports.json.tmp";

const DATA: &str = "data";
/// The subdirectories whose contents show that a broker has stored state.
pub const STATE_DIRS: [&str; 3] = ["metadata", "journal", DATA];
/// Holds another broker's partition directories until they are imported.
pub const IMPORT: &str = "import";

/// A data directory, locked by this process until dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    properties: Properties,
    _lock: LockedFile,
}

/// A running broker's listen addresses, as written to `ports.json`.
#[derive(Clone, Copy, Serialize, PartialEq, Eq, Debug)]
pub struct Ports {
    /// The native protocol.
    pub native: SocketAddr,
    /// Kafka's protocol, if it is served.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka: Option<SocketAddr>,
    /// `/metrics` and `/health`.
    pub http: SocketAddr,
}

impl DataDir {
    /// Creates or opens the directory, locks it, and checks that it belongs to this broker.
    pub fn open(config: &BrokerConfig) -> Result<Self, DataDirError> {
        let path = &config.data_dir;
        fs::create_dir_all(path).map_err(failed("create", path))?;
        let path = fs::canonicalize(path).map_err(failed("find", path))?;
        if read_bounded(&path.join(META))?
            .is_some_and(|text| properties::is_written_by_kafka(&text))
        {
            return Err(DataDirError::Kafkas {
                path: path.display().to_string(),
            });
        }
        let lock = lock(&path)?;
        restore::restore_properties(&path, config)?;
        let mut properties = match read_properties(&path)? {
            Some(properties) => properties,
            None => found(&path, config)?,
        };
        properties.check(&path, config)?;
        reject_running_kafka(&path.join(IMPORT))?;
        // An aborted first startup must not determine whether this one bootstraps a standalone
        // cluster.
        let has_others = config.lists_nodes();
        if properties.cluster_id.is_empty() != has_others && is_unused(&path, &properties)? {
            properties.cluster_id = Properties::draw(config).cluster_id;
            replace(&path, META, properties.to_text().as_bytes())?;
        }
        upgrade_format(&path, &properties)?;
        // A killed broker leaves `ports.json` behind.
        unpublish_ports(&path)?;
        Ok(Self {
            path,
            properties,
            _lock: lock,
        })
    }

    /// The directory's absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Empty if `cluster.nodes` is set and the node had not joined a cluster when the directory was
    /// opened.
    pub fn cluster_id(&self) -> &str {
        &self.properties.cluster_id
    }

    /// The id generated when the directory was first used.
    pub fn directory_id(&self) -> &str {
        &self.properties.directory_id
    }

    /// The directory id in binary form.
    #[doc(hidden)]
    pub fn directory(&self) -> DirectoryId {
        self.properties.directory()
    }

    /// Writes `ports.json`, which signals that the broker serves clients.
    pub fn write_ports(&self, ports: &Ports) -> Result<(), DataDirError> {
        let mut json = serde_json::to_string(ports).expect("addresses always become JSON");
        json.push('\n');
        replace(&self.path, PORTS, json.as_bytes())
    }

    /// Removes `ports.json` and releases the lock.
    pub fn close(self) -> Result<(), DataDirError> {
        unpublish_ports(&self.path)
    }
}

/// Prevents a broker from starting in a data directory, until dropped.
#[derive(Debug)]
pub struct FolderLock {
    _file: LockedFile,
}

impl FolderLock {
    /// Locks an existing data directory for offline work on its files, and fsyncs them: they may have
    /// been copied just now.
    ///
    /// # Errors
    /// [`DataDirError::InUse`] while a broker runs there.
    pub fn take(dir: &Path) -> Result<FolderLock, DataDirError> {
        let file = lock(dir)?;
        sync_data_directory_blocking(dir).map_err(failed("sync", dir))?;
        Ok(FolderLock { _file: file })
    }
}

/// The kernel releases the lock however the process exits.
#[derive(Debug)]
struct LockedFile(File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread spawns shares the lock until its exec.
        let _ = self.0.unlock();
    }
}

fn lock(dir: &Path) -> Result<LockedFile, DataDirError> {
    let path = dir.join(LOCK);
    let mut file = OpenOptions::new()
        .create(true)
        .read(true)
        .write(true)
        .truncate(false)
        .open(&path)
        .map_err(failed("open", &path))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            // The lock holder may be writing its process id right now.
            let read = Read::by_ref(&mut file).take(20).read_to_string(&mut pid);
            let pid = pid.trim();
            return Err(DataDirError::InUse {
                path: dir.display().to_string(),
                pid: (read.is_ok() && !pid.is_empty()).then(|| pid.to_owned()),
            });
        }
        Err(TryLockError::Error(error)) => return Err(failed("lock", &path)(error)),
    }
    let pid = std::process::id().to_string();
    overwrite(&mut file, pid.as_bytes()).map_err(failed("write", &path))?;
    Ok(LockedFile(file))
}

/// Overwrites a file in place. Truncating first would free blocks that a full disk may not give
/// back.
fn overwrite(file: &mut File, bytes: &[u8]) -> io::Result<()> {
    file.rewind()?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)
}

/// Whether `meta.properties` exists and can be read.
pub fn has_properties(dir: &Path) -> bool {
    matches!(read_properties(dir), Ok(Some(_)))
}

/// Whether a broker in this directory runs a shard on each physical core by default: it does if the
/// directory is new, or was created with that default. This needs no lock, and changes nothing.
pub fn defaults_to_physical_cores(dir: &Path) -> Result<bool, DataDirError> {
    Ok(match read_bounded(&dir.join(META))? {
        Some(text) => properties::defaults_to_physical_cores(&text),
        // Partitions without the other directories are about to be imported.
        None => kept(dir)?
            .iter()
            .all(|&(name, is_used)| name == DATA || !is_used),
    })
}

/// Parses `meta.properties`, if it exists.
pub(crate) fn read_properties(dir: &Path) -> Result<Option<Properties>, DataDirError> {
    let text = read_bounded(&dir.join(META))?;
    let parsed = text.as_deref().map(Properties::parse).transpose();
    parsed.map_err(|unusable| match unusable {
        PropertiesError::NewerFormat { found } => DataDirError::NewerFormat {
            path: dir.display().to_string(),
            found,
            newest: FORMAT_VERSION,
        },
        PropertiesError::Damaged(reason) => DataDirError::Meta {
            path: dir.join(META).display().to_string(),
            reason,
        },
    })
}

/// Raises the format version, to lock out older builds before anything is written that they cannot
/// read.
pub(crate) fn upgrade_format(dir: &Path, properties: &Properties) -> Result<(), DataDirError> {
    if properties.format == FORMAT_VERSION {
        return Ok(());
    }
    tracing::warn!(
        "data directory `{}` goes from format {} to {FORMAT_VERSION}: earlier versions of the broker will \
         refuse it",
        dir.display(),
        properties.format
    );
    let path = dir.join(META);
    let text = properties::with_newest_format(&read_bounded(&path)?.unwrap_or_default());
    // In place, because a full disk has no space for a copy. Only one byte changes, so the write
    // cannot tear.
    let raised = OpenOptions::new()
        .write(true)
        .open(&path)
        .and_then(|mut file| {
            overwrite(&mut file, text.as_bytes())?;
            file.sync_all()
        });
    raised.map_err(failed("write", &path))
}

/// Whether no startup has yet bootstrapped or joined a cluster.
fn is_unused(dir: &Path, properties: &Properties) -> Result<bool, DataDirError> {
    let is_kept = kept(dir)?.iter().any(|(_, is_used)| *is_used);
    Ok(!is_kept && !properties.was_adopted)
}

/// The existing [`STATE_DIRS`], each with whether it has entries.
fn kept(dir: &Path) -> Result<Vec<(&'static str, bool)>, DataDirError> {
    let mut kept = Vec::new();
    for name in STATE_DIRS {
        let path = dir.join(name);
        match fs::read_dir(&path) {
            Ok(mut entries) => kept.push((name, entries.next().is_some())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("list", &path)(error)),
        }
    }
    Ok(kept)
}

/// Initializes a new data directory and generates its ids.
fn found(dir: &Path, config: &BrokerConfig) -> Result<Properties, DataDirError> {
    let kept = kept(dir)?;
    match (&kept[..], kept.iter().find(|(_, is_used)| *is_used)) {
        // No startup creates only `data`, so an operator has copied another broker's partitions
        // there.
        ([(DATA, true)], _) => {
            let (data, import) = (dir.join(DATA), dir.join(IMPORT));
            if is_written_by_corelog(dir, &data).map_err(failed("look into", &data))? {
                return Err(DataDirError::OnlyData {
                    path: data.display().to_string(),
                });
            }
            reject_running_kafka(&data)?;
            fs::rename(&data, &import).map_err(failed("move to `import`", &data))?;
        }
        (_, Some((found, _))) => {
            return Err(DataDirError::MetaMissing {
                path: dir.join(META).display().to_string(),
                found: (*found).to_owned(),
            });
        }
        _ => {}
    }
    let properties = Properties::draw(config);
    replace(dir, META, properties.to_text().as_bytes())?;
    Ok(properties)
}

/// Whether Corelog wrote the partitions in `data`, in which case the missing journal may hold
/// records that they lack. Looks for what Kafka never leaves: a ports file, segment checksum files,
/// or a segment without an index.
fn is_written_by_corelog(dir: &Path, data: &Path) -> io::Result<bool> {
    if dir.join(PORTS).try_exists()? || dir.join(PORTS_PLACEHOLDER).try_exists()? {
        return Ok(true);
    }
    for partition in fs::read_dir(data)? {
        let partition = partition?;
        if !partition.file_type()?.is_dir() {
            continue;
        }
        for file in fs::read_dir(partition.path())? {
            let path = file?.path();
            let is_trace = match path.extension().and_then(OsStr::to_str) {
                Some(CHECKSUMS_EXTENSION) => true,
                Some("log") => !path.with_extension("index").try_exists()?,
                _ => false,
            };
            if is_trace {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// A running Kafka holds an `fcntl`(2) lock in its log directory.
fn reject_running_kafka(dir: &Path) -> Result<(), DataDirError> {
    let path = dir.join(LOCK);
    // The file may belong to another user. Read access is enough for a shared lock.
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed("open", &path)(error)),
    };
    fcntl_lock(&file, FlockOperation::NonBlockingLockShared).map_err(|_| {
        DataDirError::KafkaAtWork {
            path: dir.display().to_string(),
        }
    })
}

/// Replaces a small file atomically and durably.
fn replace(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), DataDirError> {
    let path = dir.join(name);
    let temporary = dir.join(format!("{name}.tmp"));
    let mut file = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(false)
        .open(&temporary)
        .map_err(failed("create", &temporary))?;
    overwrite(&mut file, bytes)
        .and_then(|()| file.sync_all())
        .map_err(failed("write", &temporary))?;
    fs::rename(&temporary, &path).map_err(failed("replace", &path))?;
    sync(dir)
}

fn sync(dir: &Path) -> Result<(), DataDirError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(failed("sync", dir))
}

fn unpublish_ports(dir: &Path) -> Result<(), DataDirError> {
    let path = dir.join(PORTS);
    match fs::rename(&path, dir.join(PORTS_PLACEHOLDER)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(failed("rename", &path)(error))
        }
        _ => Ok(()),
    }
}

/// The text of a small file, if it is there.
fn read_bounded(path: &Path) -> Result<Option<String>, DataDirError> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed("open", path)(error)),
    };
    let mut bytes = Vec::new();
    file.take(META_BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(failed("read", path))?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.display().to_string();
    move |source| DataDirError::Io { what, path, source }
}
