//! Corrupts the data directory of a stopped broker. Uses blocking file I/O.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use corelog_collections::DynSort;
use corelog_protocol::record::BatchView;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// Bytes before a flipped bit by which its place is recognized later.
const CONTEXT_BYTES: usize = 64;
/// Half of the flipped bits lie in this many bytes at the end of a file, where damage looks like a
/// torn write.
const END_BYTES: usize = 256;

/// The kind of file that is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Segment,
    Index,
    Journal,
    Checkpoint,
    Metadata,
    PartitionDirectory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DamageKind {
    FlipBit,
    Shorten,
    Remove,
}

/// Damage that was done.
#[derive(Debug)]
pub(super) struct Damage {
    target: Target,
    harm: DamageKind,
    path: PathBuf,
    /// The position of the flipped bit, or the new length.
    position: usize,
    /// The bytes up to and including a flipped one.
    flipped: Vec<u8>,
}

impl Damage {
    /// Damages one file or partition directory. The seed chooses the kind, unless the directory has
    /// no such file.
    pub(super) fn inflict(data_dir: &Path, seed: u64) -> Result<Self> {
        use Target::*;
        let random = &mut StdRng::seed_from_u64(seed);
        let mut targets = [
            Segment,
            Segment,
            Index,
            Journal,
            Checkpoint,
            Metadata,
            PartitionDirectory,
        ];
        targets.shuffle(random);
        let harms = [
            DamageKind::FlipBit,
            DamageKind::FlipBit,
            DamageKind::Shorten,
            DamageKind::Remove,
        ];
        let harm = harms[random.random_range(0..harms.len())];
        let all =
            files_below(data_dir).with_context(|| format!("cannot list {}", data_dir.display()))?;
        for target in targets {
            let is_target =
                |path: &&PathBuf| path.strip_prefix(data_dir).is_ok_and(|it| target.has(it));
            let mut files: Vec<_> = all.iter().filter(is_target).collect();
            files.shuffle(random);
            for path in files {
                let done = Self::inflict_on(path, target, harm, random);
                if let Some(damage) =
                    done.with_context(|| format!("cannot damage {}", path.display()))?
                {
                    return Ok(damage);
                }
            }
        }
        bail!(
            "{} holds no data that the test could corrupt",
            data_dir.display()
        )
    }

    /// `None` if the file holds nothing.
    fn inflict_on(
        path: &Path,
        target: Target,
        harm: DamageKind,
        random: &mut StdRng,
    ) -> io::Result<Option<Self>> {
        let mut bytes = fs::read(path)?;
        bytes.truncate(match target {
            Target::Segment | Target::PartitionDirectory => end_of_batches(&bytes),
            _ => bytes
                .iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |last| last + 1),
        });
        if bytes.is_empty() {
            return Ok(None);
        }
        let from = match random.random() {
            true => bytes.len().saturating_sub(END_BYTES),
            false => 0,
        };
        let mut position = random.random_range(from..bytes.len());
        if !matches!(target, Target::Segment | Target::PartitionDirectory) {
            // Writes are padded with zeros, which nobody reads.
            position += bytes[position..]
                .iter()
                .take_while(|byte| **byte == 0)
                .count();
        }
        let mut damage = Self {
            target,
            harm,
            path: path.to_owned(),
            position,
            flipped: Vec::new(),
        };
        let open = || File::options().write(true).open(path);
        match harm {
            _ if target == Target::PartitionDirectory => {
                damage.harm = DamageKind::Remove;
                damage.path.pop();
                fs::remove_dir_all(&damage.path)?;
            }
            DamageKind::FlipBit => {
                bytes[position] ^= 1 << random.random_range(0..8);
                open()?.write_all_at(&bytes[position..=position], position as u64)?;
                damage.flipped = bytes[position.saturating_sub(CONTEXT_BYTES)..=position].to_vec();
            }
            DamageKind::Shorten => open()?.set_len(position as u64)?,
            DamageKind::Remove => fs::remove_file(path)?,
        }
        Ok(Some(damage))
    }

    /// The category in the report.
    pub(super) fn kind(&self) -> String {
        let harm = match self.harm {
            DamageKind::FlipBit => "flipped bit in",
            DamageKind::Shorten => "shortened",
            DamageKind::Remove => "removed",
        };
        let target = match self.target {
            Target::Segment => "segment",
            Target::Index => "index",
            Target::Journal => "journal",
            Target::Checkpoint => "checkpoint",
            Target::Metadata => "metadata",
            Target::PartitionDirectory => "partition folder",
        };
        format!("{harm} {target}")
    }

    /// The name of the partition's directory, if a file of one was damaged: startup need not notice
    /// that.
    pub(super) fn partition(&self) -> Option<&str> {
        let dir = self.path.parent()?.file_name()?.to_str();
        dir.filter(|_| matches!(self.target, Target::Segment | Target::Index))
    }

    /// Whether a segment still has the flipped bit.
    pub(super) fn is_in_a_segment(&self) -> bool {
        if (self.target, self.harm) != (Target::Segment, DamageKind::FlipBit) {
            return false;
        }
        let mut found = vec![0; self.flipped.len()];
        let from = (self.position + 1 - found.len()) as u64;
        let read = File::open(&self.path).and_then(|file| file.read_exact_at(&mut found, from));
        read.is_ok() && found == self.flipped
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.kind(), self.path.display())?;
        match self.harm {
            DamageKind::Remove => Ok(()),
            _ => write!(out, " at byte {}", self.position),
        }
    }
}

impl Target {
    /// Whether `path`, relative to the data directory, is of this kind.
    fn has(self, path: &Path) -> bool {
        let (dir, extensions): (_, &[&str]) = match self {
            Self::Segment | Self::PartitionDirectory => ("data", &["log"]),
            Self::Index => ("data", &["index", "timeindex"]),
            Self::Journal => ("journal", &["journal"]),
            Self::Checkpoint => ("journal", &["checkpoint"]),
            Self::Metadata => return path.starts_with("metadata"),
        };
        let is_quarantined = dir == "journal" && path.components().count() > 2;
        let extension = path.extension().unwrap_or_default();
        path.starts_with(dir) && !is_quarantined && extensions.iter().any(|it| *it == extension)
    }
}

/// Makes `to` a copy of the directory `from`, whatever it was before.
pub(super) fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy_directory(&entry.path(), &copy)?,
            false => fs::copy(entry.path(), copy).map(drop)?,
        }
    }
    Ok(())
}

/// In the order of their names.
fn files_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => files.extend(files_below(&entry.path())?),
            false => files.push(entry.path()),
        }
    }
    files.dyn_sort();
    Ok(files)
}

/// The end of the intact batches. A killed broker may leave garbage after them.
fn end_of_batches(segment: &[u8]) -> usize {
    let mut end = 0;
    while let Ok((batch, _)) = BatchView::parse(&segment[end..])
        && batch.verify_crc().is_ok()
    {
        end += batch.size_in_bytes();
    }
    end
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use super::*;

    const BATCH: &[u8] = include_bytes!("../../../../protocol/tests/fixtures/batch_none.bin");

    #[test]
    fn each_seed_damages_one_thing_and_all_kinds_come_up() {
        let root = tempfile::tempdir().unwrap();
        let (sound, bad) = (root.path().join("sound"), root.path().join("bad"));
        let files = [
            "data/orders-0/0.log",
            "data/orders-0/0.index",
            "journal/shard-0-0.journal",
            "journal/start.checkpoint",
            "metadata/snapshot",
            "quarantine/orders-0/0.log",
        ];
        let padded = [BATCH, &[0; 1000]].concat();
        for file in files.map(|it| sound.join(it)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, &padded).unwrap();
        }
        let mut kinds = BTreeSet::new();
        for seed in 0..300 {
            copy_directory(&sound, &bad).unwrap();
            let damage = Damage::inflict(&bad, seed).unwrap();
            assert!(damage.position < BATCH.len(), "{damage}");
            for file in files.map(|it| bad.join(it)) {
                let is_changed = fs::read(&file).ok().as_ref() != Some(&padded);
                assert_eq!(is_changed, file.starts_with(&damage.path), "{damage}");
            }
            assert!(!damage.path.starts_with(bad.join("quarantine")));
            assert_eq!(
                damage.is_in_a_segment(),
                damage.kind() == "flipped bit in segment"
            );
            copy_directory(&sound, &bad).unwrap();
            assert!(!damage.is_in_a_segment());
            kinds.insert(damage.kind());
        }
        assert_eq!(kinds.len(), 16, "{kinds:?}");
    }
}
