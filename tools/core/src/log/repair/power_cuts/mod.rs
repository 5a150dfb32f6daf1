//! The power fails during a repair, and the operator runs it again. No byte may be lost meanwhile,
//! and the second repair must end as an uninterrupted one does.
//!
//! The repair runs on real files. Each of its [changes](Change) is repeated on the simulated disk,
//! whose power is then cut once for each seed. The second repair runs on a copy of what is left.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod scenarios;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use corelog_log::inspect::JOURNAL_FOLDER;
use corelog_log::inspect::startup::QUARANTINE_DIR;
use corelog_protocol::TransactionOutcome;
use corelog_protocol::record::{BatchView, EndMarker, split_batches};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BLOCK, BufferPool, OpenMode, SimulatedDisk, Simulator, Storage};
use tempfile::TempDir;

use super::checkpoints::Checkpoints;
use super::disk::{Change, Disk};
use super::{owner_of, repair};
use crate::log::arguments::RepairArguments;
use crate::log::place::{LogPath, list};
use crate::log::survey::indexes_of;

const SEEDS: u64 = 6;

/// The contents of a data directory, by relative path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// A data directory with one partition, and the batches that were written to it.
struct Scenario {
    files: Files,
    batches: Vec<Vec<u8>>,
    accept: bool,
}

impl Scenario {
    /// The repair must keep all batches but those with the numbers in `lost`. Returns how every
    /// repair has ended, and what the power cuts have left.
    fn assert_survives_power_cuts(&self, lost: &[usize]) -> (Outcome, Vec<Files>) {
        let root = write_out(&self.files);
        let interrupted = self.repair_with_power_cuts(root.path());
        let expected = Outcome::of(root.path());
        let served = Vec::from_iter(expected.batches().map(|it| it.bytes().to_vec()));
        for (number, batch) in self.batches.iter().enumerate() {
            let is_lost = lost.contains(&number);
            assert_eq!(served.contains(batch), !is_lost, "batch {number}");
        }
        for (left, when) in &interrupted {
            self.assert_nothing_lost(left, when);
            let root = write_out(left);
            self.repair(root.path(), Disk::UNOBSERVED, when);
            self.assert_nothing_lost(&read_in(root.path()), when);
            let found = Outcome::of(root.path());
            let mut paths = found.files.keys().chain(expected.files.keys());
            let differs = paths.find(|it| {
                let (found, expected) = (found.files.get(*it), expected.files.get(*it));
                // A broker rebuilds a missing index, and ignores an unfinished one.
                let name = it.to_str().unwrap().replace(".timeindex", ".index");
                let is_harmless =
                    name.ends_with(".index.tmp") || name.ends_with(".index") && found.is_none();
                found != expected && !is_harmless
            });
            assert_eq!(differs, None, "another end {when}");
            assert_eq!(found.checkpointed, expected.checkpointed, "{when}");
            let steps = self.repair(root.path(), Disk::UNOBSERVED, when);
            assert_eq!(steps, 0, "not finished {when}");
        }
        (expected, interrupted.into_keys().collect())
    }

    /// Repairs `root`, and returns how many steps that took.
    fn repair(&self, root: &Path, disk: Disk<'_>, when: &str) -> usize {
        let arguments = RepairArguments {
            path: root.to_owned(),
            partition: Vec::new(),
            accept: self.accept,
            apply: true,
        };
        let (_, report) = repair(&arguments, disk).unwrap_or_else(|it| panic!("{it:#} {when}"));
        assert!(report.left.is_empty(), "{:?} {when}", report.left);
        report.steps.len()
    }

    /// Repairs `root`. Returns all that a power cut or a kill leaves after any change, and when.
    fn repair_with_power_cuts(&self, root: &Path) -> BTreeMap<Files, String> {
        let simulators = seeds(SEEDS).map(Simulator::new);
        let simulators = RefCell::new(Vec::from_iter(simulators));
        for simulator in simulators.borrow().iter() {
            for (path, bytes) in &self.files {
                simulator.disk().put(path, bytes).unwrap();
            }
        }
        let interrupted = RefCell::new(BTreeMap::new());
        let observer = |path: &Path, change: Change<'_>| {
            // The broker appends to a transaction index, which would change it in quarantine too.
            let is_linked = matches!(change, Change::LinkedAs(_));
            assert!(!(is_linked && has_extension(path, "txnindex")));
            let (real, mut interrupted) = (read_in(root), interrupted.borrow_mut());
            for simulator in simulators.borrow_mut().iter_mut() {
                let (disk, seed) = (simulator.disk(), simulator.seed());
                let when = format!("after {change:?} of {}, seed {seed}", path.display());
                simulator.run(repeat(&disk, root, path, change)).unwrap();
                assert!(files_of(&disk) == real, "a change was not observed {when}");
                let restore = disk.snapshot();
                simulator.crash();
                interrupted.entry(files_of(&disk)).or_insert(when);
                restore();
            }
            let when = format!("after {change:?} of {}, and a kill", path.display());
            interrupted.entry(real).or_insert(when);
        };
        assert!(self.repair(root, Disk(&observer), "at first") > 0);
        for simulator in simulators.borrow_mut().iter_mut() {
            simulator.crash();
            let is_durable = files_of(&simulator.disk()) == read_in(root);
            assert!(is_durable, "a power cut undoes a finished repair");
        }
        interrupted.into_inner()
    }

    /// Every file that was there is in its place or in quarantine, byte for byte; or its front is in
    /// its place and its end in quarantine.
    fn assert_nothing_lost(&self, now: &Files, when: &str) {
        for (path, bytes) in &self.files {
            let name = path.file_name().unwrap().to_str().unwrap();
            let is_quarantined = |wanted: &[u8]| {
                let mut kept = now.iter().filter(|it| it.0.starts_with(QUARANTINE_DIR));
                kept.any(|(path, found)| path.to_str().unwrap().contains(name) && found == wanted)
            };
            let end = now.get(path).and_then(|it| bytes.strip_prefix(&it[..]));
            let is_kept =
                is_quarantined(bytes) || end.is_some_and(|it| it.is_empty() || is_quarantined(it));
            assert!(is_kept, "{} is lost {when}", path.display());
        }
    }
}

/// What a broker finds in a repaired directory.
struct Outcome {
    /// The partition's files.
    files: Files,
    /// The partition according to the checkpoints.
    checkpointed: String,
}

impl Outcome {
    fn batches(&self) -> impl Iterator<Item = BatchView<'_>> {
        let logs = self.files.iter().filter(|it| has_extension(it.0, "log"));
        logs.flat_map(|(_, log)| split_batches(log).map(Result::unwrap))
    }

    /// The producer and the outcome of each end marker.
    fn markers(&self) -> Vec<(i64, TransactionOutcome)> {
        let markers = self.batches().filter_map(|it| EndMarker::of(&it));
        Vec::from_iter(markers.map(|it| (it.producer_id.get(), it.outcome)))
    }

    /// Also checks that the offset indexes that are there are right.
    fn of(root: &Path) -> Outcome {
        let LogPath::Data(data) = LogPath::find(root).unwrap() else {
            panic!("no data directory");
        };
        let dir = &data.partitions[0];
        for segment in &dir.segments {
            let index = fs::read(segment.path.with_extension("index"));
            let (right, _) = indexes_of(&segment.path, segment.base_offset).unwrap();
            assert!(
                index.is_err() || index.is_ok_and(|it| it == right),
                "{segment:?}"
            );
        }
        let checkpointed = root.join(JOURNAL_FOLDER).exists().then(|| {
            let checkpoints = Checkpoints::load(root, &data.journal).unwrap();
            let id = owner_of(dir).unwrap().unwrap();
            let known = checkpoints.known(id);
            let mut place = known.place.unwrap().clone();
            let remembered = std::mem::take(&mut place.producers);
            let mut producers = remembered.list();
            // A repair takes these from the clock.
            producers.iter_mut().for_each(|it| it.last_active_ms = 0);
            let transactions = (
                remembered.transactions_by_producer(),
                known.place.unwrap().transactions(),
            );
            let (manifest, suspicion) = (known.manifest, checkpoints.suspicion(id));
            format!("{place:?} {producers:?} {transactions:?} {manifest:?} {suspicion:?}")
        });
        Outcome {
            files: read_in(&dir.path),
            checkpointed: checkpointed.unwrap_or_default(),
        }
    }
}

/// Makes a change of the files in `root` on the simulated disk.
async fn repeat(
    disk: &SimulatedDisk,
    root: &Path,
    real: &Path,
    change: Change<'_>,
) -> std::io::Result<()> {
    let storage = Storage::simulated(disk.clone());
    let simulated = |path: &Path| path.strip_prefix(root).unwrap().to_owned();
    let path = simulated(real);
    let open = || storage.open(&path, OpenMode::ReadWrite);
    match change {
        Change::DirectoryCreated => storage.create_dir_all(&path).await,
        Change::DirectorySynced => storage.sync_dir(&path).await,
        Change::Written => write(&storage, &path, &fs::read(real)?).await.map(drop),
        Change::Truncated(length) => open().await?.truncate(length).await,
        Change::Synced => open().await?.sync_data().await,
        // The simulated disk's own links are durable at once.
        Change::LinkedAs(link) => {
            let bytes = disk.durable_contents(&path).unwrap();
            let copy = write(&storage, &simulated(link), &bytes).await?;
            copy.sync_data().await
        }
        Change::RenamedTo(to) => storage.rename(&path, &simulated(to)).await,
        Change::Removed => storage.remove_file(&path).await,
    }
}

async fn write(
    storage: &Storage,
    path: &Path,
    bytes: &[u8],
) -> std::io::Result<corelog_runtime::File> {
    let file = storage.open(path, OpenMode::CreateOrOpen).await?;
    let length = (bytes.len() + 1).next_multiple_of(BLOCK);
    let mut blocks = BufferPool::new(4 << 20).aligned(length).unwrap();
    blocks.fill(0);
    blocks[..bytes.len()].copy_from_slice(bytes);
    file.write_at(blocks, 0).await.0?;
    file.truncate(bytes.len() as u64).await?;
    Ok(file)
}

fn files_of(disk: &SimulatedDisk) -> Files {
    let paths = disk.files().into_iter().map(|(path, _)| path);
    paths
        .map(|it| (it.clone(), disk.contents(&it).unwrap()))
        .collect()
}

fn write_out(files: &Files) -> TempDir {
    // In memory where possible: the real fsyncs prove nothing here, and there are thousands.
    let root = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new());
    let root = root.unwrap();
    for (path, bytes) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    root
}

/// All files below `root` but the lock.
fn read_in(root: &Path) -> Files {
    let (mut files, mut paths) = (Files::new(), vec![root.to_owned()]);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(list(&path).unwrap());
        } else if !path.ends_with(".lock") {
            let name = path.strip_prefix(root).unwrap().to_owned();
            files.insert(name, fs::read(path).unwrap());
        }
    }
    files
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|it| it == extension)
}
