//! Silent disk corruption: the disk reports no error, but returns data other than what was written.
//!
//! **Fault model.** Beyond what a [healthy disk](corelog_runtime::sim::SimulatedDisk) may do, a
//! *bad* one may
//!
//! | at any time | |
//! |---|---|
//! | flip a bit | in any kind of file; often in the last write, or in a batch header |
//! | truncate a file | to any length |
//! | lose a write | the write succeeds and the file grows, but the old bytes stay |
//! | misdirect a write | the write is lost, and its bytes land elsewhere in this file or another |
//! | lose a file or directory | of any kind |
//!
//! | while its broker is down | |
//! |---|---|
//! | roll back a directory | the data directory, `metadata`, `journal`, `data`, or a partition's |
//! | come back empty | |
//!
//! Some faults are undetectable: a rollback or a lost last write looks like a disk that never got
//! further. If that hits every copy of a record, no broker can know. So only one disk per run has
//! the full [`CorruptionScope`]. Other bad disks corrupt only data that another of their files can verify,
//! and spare the metadata: if two of three voters forget an entry, there is no single history to
//! check against.
//!
//! Not modelled: a voter that is down for longer than `controller.quorum.restart.timeout.ms`;
//! `meta.properties`, which is read before the simulated part of startup; reads that return
//! different bytes each time; and a process whose memory is rolled back with its disk.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::DirectoryId;
use corelog_protocol::record::split_batches;
use corelog_runtime::sim::{DirectorySnapshot, SimulatedDisk};
use corelog_runtime::{BLOCK, Event};

use super::cluster::Cluster;
use super::plan::Node;
use super::random::{any, draw, once_in, pick};

/// The fields that a batch's CRC does not cover: base offset, length, leader epoch and magic.
const UNCHECKED_BYTES: u64 = 17;

/// Which files a bad disk may corrupt.
#[derive(Clone)]
pub(super) enum CorruptionScope {
    Everything,
    /// This partition's directory, and occasionally `start.checkpoint`.
    Partition(PathBuf),
}

pub(super) struct BadDisk {
    cluster: Rc<Cluster>,
    pub(super) node: Node,
    scope: CorruptionScope,
    /// Timestamped snapshots of the data directory.
    copies: Vec<(Duration, DirectorySnapshot)>,
}

impl BadDisk {
    pub(super) fn new(cluster: &Rc<Cluster>, node: Node, scope: CorruptionScope) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            node,
            scope,
            copies: Vec::new(),
        }
    }

    fn disk(&self) -> SimulatedDisk {
        self.cluster.machine(self.node).disk()
    }

    fn record_corruption(&self, kind: &'static str, what: impl Display) {
        report_corruption(&self.cluster, self.node, kind, what);
    }

    /// Takes a snapshot for a later rollback.
    pub(super) fn take_snapshot(&mut self) {
        let copy = self.disk().copy_folder(Path::new("")).unwrap();
        self.copies.push((self.cluster.world.age(), copy));
    }

    /// Corrupts or removes one random file or directory.
    pub(super) fn corrupt_while_running(&self) {
        let Some(file) = self.any_file() else {
            return;
        };
        match draw(0..10) {
            0..5 => self.flip_any_bit(&file),
            5..7 => self.shorten(&file),
            7..9 => self.lose(&file),
            _ => self.lose(&self.any_directory()),
        }
    }

    pub(super) fn lose_any(&self) {
        let file = self.any_file().filter(|_| once_in(3));
        self.lose(&file.unwrap_or_else(|| self.any_directory()));
    }

    pub(super) fn corrupt_while_down(&mut self) {
        let has_full_scope = matches!(self.scope, CorruptionScope::Everything);
        match draw(0..16) {
            0..2 if has_full_scope => self.flip_in_last_write(pick(&["journal", "metadata"])),
            2..5 if has_full_scope => self.roll_back(Path::new("")),
            5 if has_full_scope => self.wipe(),
            6..9 => self.roll_back(&self.any_directory()),
            _ => self.corrupt_while_running(),
        }
    }

    /// Loses or misdirects one of the next writes under a chosen directory. The returned event is
    /// set when that happens.
    pub(super) fn lose_a_write(&self) -> Rc<Event> {
        let directory = match &self.scope {
            CorruptionScope::Everything => {
                PathBuf::from(pick(&["journal", "data", "metadata", ""]))
            }
            CorruptionScope::Partition(directory) => directory.clone(),
        };
        let victim = self.any_file().filter(|_| once_in(2));
        let (cluster, node) = (Rc::downgrade(&self.cluster), self.node);
        let (is_lost, passing) = (Rc::new(Event::new()), Cell::new(draw(0..pick(&[1, 8]))));
        let lost_event = Rc::clone(&is_lost);
        self.disk().lose_writes(move |path, position, bytes| {
            let is_meant = !is_lost.is_set() && path.starts_with(&directory) && !is_zeros(bytes);
            if !is_meant || passing.replace(passing.get().saturating_sub(1)) > 0 {
                return false;
            }
            is_lost.set();
            let cluster = cluster.upgrade().unwrap();
            let write = format!(
                "the write of {} bytes at {position} of {path:?}",
                bytes.len()
            );
            let Some(victim) = &victim else {
                report_corruption(&cluster, node, "lost writes", format_args!("loses {write}"));
                return true;
            };
            let disk = cluster.machine(node).disk();
            let victim = if once_in(2) { victim } else { path };
            let at = any_used_block(&disk.contents(victim).unwrap_or_default()).start;
            // The file may be gone by now.
            let _ = disk.overwrite(victim, at, bytes);
            let what = format_args!("puts {write} at {at} of {victim:?}");
            report_corruption(&cluster, node, "misplaced writes", what);
            true
        });
        lost_event
    }

    /// Picks a kind of file first, so that rare kinds are hit too. Segments and journals get extra
    /// weight.
    fn any_file(&self) -> Option<PathBuf> {
        let is_any_partition = matches!(self.scope, CorruptionScope::Everything);
        let leaves_partition = once_in(6);
        let mut kinds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
        for (path, len) in self.disk().files() {
            let is_in_scope = match &self.scope {
                CorruptionScope::Everything => !path.starts_with("quarantine"),
                CorruptionScope::Partition(_) if leaves_partition => {
                    path.ends_with("start.checkpoint")
                }
                CorruptionScope::Partition(directory) => path.starts_with(directory),
            };
            if is_in_scope && len > 0 {
                let kind = path.to_str().unwrap().rsplit('/').next().unwrap();
                let kind = kind.replace(|it: char| it.is_ascii_digit(), "");
                kinds.entry(kind).or_default().push(path);
            }
        }
        let favourite = match draw(0..6) {
            0..2 => kinds.remove(".log"),
            2 if is_any_partition => kinds.remove("shard--.journal"),
            _ => None,
        };
        any(favourite.or_else(|| any(kinds.into_values()))?)
    }

    fn any_directory(&self) -> PathBuf {
        if let CorruptionScope::Partition(directory) = &self.scope {
            return directory.clone();
        }
        let files = self.disk().files().into_iter();
        let of_partitions = files.filter(|(path, _)| path.starts_with("data"));
        let partition = any(of_partitions).filter(|_| once_in(2));
        match partition {
            Some((file, _)) => file.parent().unwrap().to_owned(),
            None => pick(&["metadata", "metadata", "journal", "data"]).into(),
        }
    }

    fn flip_any_bit(&self, file: &Path) {
        let bytes = self.disk().contents(file).unwrap();
        let is_segment = file.extension() == Some(OsStr::new("log"));
        let batches = split_batches(if is_segment { &bytes } else { &[] }).map_while(Result::ok);
        let starts = batches.scan(0, |end, batch| {
            *end += batch.size_in_bytes() as u64;
            Some(*end - batch.size_in_bytes() as u64)
        });
        match any(starts).filter(|_| once_in(3)) {
            Some(start) => self.flip(file, start + draw(0..UNCHECKED_BYTES)),
            None => self.flip(file, any_used_byte(&bytes, any_used_block(&bytes))),
        }
    }

    /// Flips a bit in the latest write to a journal or the metadata log. Recovery cannot
    /// distinguish that from a torn write.
    pub(super) fn flip_in_last_write(&self, directory: &str) {
        let is_log = |path: &Path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            path.starts_with(directory) && (name.ends_with(".journal") || name.starts_with("log-"))
        };
        let Some((file, write)) = self.disk().last_write(is_log) else {
            return;
        };
        let bytes = self.disk().contents(&file).unwrap();
        if write.end <= bytes.len() as u64 {
            self.flip(&file, any_used_byte(&bytes, write));
        }
    }

    pub(super) fn flip(&self, file: &Path, position: u64) {
        let bit = draw(0..8) as u8;
        self.disk().flip_bit(file, position, bit).unwrap();
        let what = format_args!("flips bit {bit} of byte {position} of {file:?}");
        self.record_corruption("flipped bits", what);
    }

    fn shorten(&self, file: &Path) {
        let bytes = self.disk().contents(file).unwrap();
        let block = any_used_block(&bytes);
        let len = pick(&[0, block.start, any_used_byte(&bytes, block)]);
        self.disk().shorten(file, len).unwrap();
        let what = format_args!("cuts {file:?} from {} to {len} bytes", bytes.len());
        self.record_corruption("shortened files", what);
    }

    pub(super) fn lose(&self, path: &Path) {
        let kind = match self.disk().contents(path) {
            Some(_) => "lost files",
            None => "lost directories",
        };
        if self.disk().lose(path).is_ok() {
            self.record_corruption(kind, format_args!("loses {path:?}"));
        }
    }

    /// Rolls a directory back to a random [snapshot](Self::take_snapshot) that contains it.
    pub(super) fn roll_back(&self, directory: &Path) {
        let copies = self.copies.iter();
        let parts = copies.filter_map(|(time, copy)| Some((time, copy.part(directory)?)));
        if let Some((time, copy)) = any(parts) {
            self.disk().restore(&copy).unwrap();
            let (directory, time) = (Path::new(".").join(directory), time.as_secs_f64());
            let what = format_args!("takes {directory:?} back to {time:.6}");
            self.record_corruption("directories rolled back", what);
        }
    }

    fn wipe(&mut self) {
        self.disk().lose(Path::new("")).unwrap();
        let server = &self.cluster.servers[self.node];
        server.directory.set(DirectoryId::draw());
        server.cluster_id.take();
        // The snapshots belong to the old directory id.
        self.copies.clear();
        self.record_corruption("emptied disks", "comes back empty");
    }
}

fn report_corruption(cluster: &Cluster, node: Node, kind: &'static str, what: impl Display) {
    cluster.log_event(node, format_args!("has DISK CORRUPTION: the disk {what}"));
    cluster.servers[node].may_fail.set(true);
    cluster.model().record_corruption(node);
    cluster.model().count(kind);
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK).all(|it| it == &[0; BLOCK][..it.len()])
}

/// A random non-zero block, or the first block if there is none.
fn any_used_block(bytes: &[u8]) -> Range<u64> {
    let used = bytes.chunks(BLOCK).enumerate().filter(|it| !is_zeros(it.1));
    let start = any(used).map_or(0, |(index, _)| index * BLOCK);
    start as u64..bytes.len().min(start + BLOCK) as u64
}

/// A random position in `range`, excluding trailing zeros.
fn any_used_byte(bytes: &[u8], range: Range<u64>) -> u64 {
    let within = &bytes[range.start as usize..range.end as usize];
    let last = within.iter().rposition(|it| *it != 0).unwrap_or(0);
    range.start + draw(0..last as u64 + 1)
}
