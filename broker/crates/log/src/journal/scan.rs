//! Scans a shard's journal files at startup.
//!
//! The scan continues past an invalid write (group). If a later header or the checkpoint shows that
//! the group was fsynced, it is corrupt. Otherwise it is the journal's torn end, and nothing after
//! it was acknowledged, because acknowledgements cover a contiguous prefix of groups. This module
//! only reports what it finds; `recovery` decides.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::{Offset, ShardId};
use corelog_runtime::{BLOCK, File, OpenMode, Storage};
use corelog_types::TopicPartition;
use crc32c::crc32c;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};

use super::format::{Entries, EntryKind, GROUP_HEADER_BYTES, GroupHeader};
use crate::Generation;

const WINDOW_BYTES: usize = 1 << 20;
/// Windows that are read at the same time while a file is scanned.
const WINDOWS_AT_ONCE: u64 = 4;

/// A group with a valid header.
#[derive(Debug, Clone)]
pub struct ScannedGroup {
    pub header: GroupHeader,
    pub body: ScannedBody,
    /// Index of the file that contains it.
    pub file: usize,
    pub position: u64,
}

impl ScannedGroup {
    pub fn is_intact(&self) -> bool {
        matches!(self.body, ScannedBody::Intact)
    }
}

/// The state of a group's body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScannedBody {
    /// The checksum is right and the entries parse.
    Intact,
    /// The body is corrupt. Entry headers have their own CRCs, so some may still be readable.
    Damaged {
        /// Partitions whose logs the readable entries change.
        named: BTreeSet<TopicPartition>,
        /// Every entry header was readable, so `named` is complete.
        all_named: bool,
    },
}

struct ScannedFile {
    path: PathBuf,
    length: u64,
}

/// The groups of one generation in one shard's journal files. It keeps no file open, so any thread
/// may use it.
#[derive(Default)]
pub struct ScannedJournal {
    files: Vec<ScannedFile>,
    /// Ascending by sequence; gaps where a header was lost, or a file.
    pub groups: Vec<ScannedGroup>,
    /// The highest fsynced sequence in any header.
    pub flushed_sequence: u64,
    /// The highest written sequence in any header.
    pub written_sequence: u64,
    /// Partitions with at least one entry.
    pub touched: BTreeSet<TopicPartition>,
    /// The first group with an entry for each of these partitions.
    pub first_groups: BTreeMap<TopicPartition, u64>,
    /// And the last.
    pub last_groups: BTreeMap<TopicPartition, u64>,
    /// The last group with an extent, for each partition and base offset of a segment.
    pub last_extents: BTreeMap<(TopicPartition, Offset), u64>,
    /// The old bytes of blocks that were about to be rewritten.
    pub blocks: BTreeMap<TopicPartition, Vec<Vec<u8>>>,
}

impl ScannedJournal {
    /// Stands for a journal that need not be read, because a checkpoint covers all its groups.
    pub(crate) fn covered(touched: BTreeSet<TopicPartition>) -> ScannedJournal {
        ScannedJournal {
            touched,
            ..ScannedJournal::default()
        }
    }

    pub fn bodies<'a>(&'a self, storage: &'a Storage) -> BodyReader<'a> {
        BodyReader {
            storage,
            journal: self,
            current: None,
        }
    }

    pub fn entries<'a>(group: &ScannedGroup, body: &'a [u8]) -> Entries<'a> {
        Entries::new(&group.header, body)
    }

    /// Describes a group's location for messages.
    pub fn place(&self, group: &ScannedGroup) -> String {
        let path = self.files[group.file].path.display();
        format!(
            "group {} at byte {} of {path}",
            group.header.sequence, group.position
        )
    }
}

/// Reads the journal files of one shard and keeps the groups of `generation`.
pub fn scan_shard_journals<'a>(
    storage: &'a Storage,
    paths: &'a [PathBuf],
    shard: ShardId,
    generation: Generation,
) -> LocalBoxFuture<'a, io::Result<ScannedJournal>> {
    Box::pin(async move {
        let mut journal = ScannedJournal::default();
        for path in paths {
            let file = storage.open(path, OpenMode::Read).await?;
            let length = file.len().await?;
            scan_file(Window::new(file, length), shard, generation, &mut journal).await?;
            let path = path.clone();
            journal.files.push(ScannedFile { path, length });
        }
        journal.touched = journal.first_groups.keys().copied().insert_all();
        journal
            .groups
            .dyn_sort_by_key(|group| group.header.sequence);
        // A group may occur twice, in a journal file and in a copy. Keep the intact one.
        journal.groups.dedup_by(|later, earlier| {
            let same = later.header.sequence == earlier.header.sequence;
            if same && later.is_intact() && !earlier.is_intact() {
                std::mem::swap(later, earlier);
            }
            same
        });
        let highest = |of: fn(&GroupHeader) -> u64| {
            let groups = journal.groups.iter();
            groups.map(|group| of(&group.header)).max().unwrap_or(0)
        };
        let (flushed, written) = (
            highest(|header| header.flushed_sequence),
            highest(|header| header.written_sequence),
        );
        (journal.flushed_sequence, journal.written_sequence) = (flushed, written);
        Ok(journal)
    })
}

async fn scan_file(
    mut window: Window,
    shard: ShardId,
    generation: Generation,
    journal: &mut ScannedJournal,
) -> io::Result<()> {
    let file_index = journal.files.len();
    let mut last_sequence = None;
    let mut position = 0;
    while position + GROUP_HEADER_BYTES as u64 <= window.length {
        let header = GroupHeader::decode(window.get(position, GROUP_HEADER_BYTES).await?);
        // A lower sequence is stale data from before the file was recycled, at its end or in a
        // block whose write was lost. Newer groups may still follow.
        let live = header.filter(|header| {
            header.shard == shard.get()
                && header.generation == generation.number
                && header.salt == generation.salt
                && last_sequence.is_none_or(|last| header.sequence > last)
        });
        let Some(header) = live else {
            position += BLOCK as u64;
            continue;
        };
        let body_length = header.body_length as usize;
        let end = position + (GROUP_HEADER_BYTES + body_length).next_multiple_of(BLOCK) as u64;
        let body = window
            .get(position + GROUP_HEADER_BYTES as u64, body_length)
            .await?;
        let body = journal.read_entries(&header, body);
        last_sequence = Some(header.sequence);
        let is_damaged = body != ScannedBody::Intact;
        journal.groups.push(ScannedGroup {
            header,
            body,
            file: file_index,
            position,
        });
        // A partly overwritten group may contain newer groups.
        position = if is_damaged {
            position + BLOCK as u64
        } else {
            end
        };
    }
    window.file.close().await
}

impl ScannedJournal {
    /// Validates a group's body and records the partitions of its entries.
    fn read_entries(&mut self, header: &GroupHeader, body: &[u8]) -> ScannedBody {
        let whole = body.len() == header.body_length as usize && crc32c(body) == header.body_crc;
        let mut named = BTreeSet::new();
        let mut all_named = true;
        for entry in Entries::new(header, body) {
            let Ok((entry, data)) = entry else {
                all_named = false;
                break;
            };
            let first = self.first_groups.entry(entry.topic_partition);
            let sequence = header.sequence;
            first
                .and_modify(|first| *first = sequence.min(*first))
                .or_insert(sequence);
            let last = self.last_groups.entry(entry.topic_partition).or_default();
            *last = sequence.max(*last);
            if entry.kind == EntryKind::Extent {
                let segment = (entry.topic_partition, entry.segment_base);
                let last = self.last_extents.entry(segment).or_default();
                *last = sequence.max(*last);
            }
            if entry.kind != EntryKind::Block {
                named.insert(entry.topic_partition);
            } else if whole {
                let blocks = self.blocks.entry(entry.topic_partition).or_default();
                blocks.push(data.to_vec());
            }
        }
        if whole && all_named {
            ScannedBody::Intact
        } else {
            ScannedBody::Damaged { named, all_named }
        }
    }
}

/// Reads the bodies of scanned groups in large pieces, if they are asked for in order.
pub struct BodyReader<'a> {
    storage: &'a Storage,
    journal: &'a ScannedJournal,
    /// The index of the file last read, and the window on it.
    current: Option<(usize, Window)>,
}

impl BodyReader<'_> {
    /// Reads a group's body and verifies it again, since a second read may return different bytes.
    pub async fn read(&mut self, group: &ScannedGroup) -> io::Result<&[u8]> {
        let ScannedFile { path, length } = &self.journal.files[group.file];
        if (self.current.as_ref()).is_none_or(|(index, _)| *index != group.file) {
            self.close().await?;
            let file = self.storage.open(path, OpenMode::Read).await?;
            self.current = Some((group.file, Window::new(file, *length)));
        }
        let (_, window) = self.current.as_mut().expect("the file is open");
        let body_length = group.header.body_length as usize;
        // From the header on, so that the reads are aligned.
        let read = window.get(group.position, GROUP_HEADER_BYTES + body_length);
        let body = read.await?.get(GROUP_HEADER_BYTES..).unwrap_or_default();
        if body.len() != body_length || crc32c(body) != group.header.body_crc {
            let (path, position) = (path.display(), group.position);
            let problem = format!("{path} changed between two reads at byte {position}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        Ok(body)
    }

    pub async fn close(&mut self) -> io::Result<()> {
        match self.current.take() {
            Some((_, window)) => window.file.close().await,
            None => Ok(()),
        }
    }
}

/// A sliding read buffer over a file.
struct Window {
    file: File,
    length: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl Window {
    fn new(file: File, length: u64) -> Self {
        Window {
            file,
            length,
            start: 0,
            bytes: Vec::new(),
        }
    }

    /// The bytes at `position`, fewer when the file ends before.
    async fn get(&mut self, position: u64, length: usize) -> io::Result<&[u8]> {
        let wanted = (position + length as u64).min(self.length);
        if position < self.start || wanted > self.start + self.bytes.len() as u64 {
            self.start = position;
            self.bytes.clear();
            let ahead = position + WINDOWS_AT_ONCE * WINDOW_BYTES as u64;
            let end = wanted.max(ahead.min(self.length));
            let steps = (position..end).step_by(WINDOW_BYTES).map(|at| {
                let left = usize::try_from(end - at).unwrap_or(WINDOW_BYTES);
                self.file.read_at(at, left.min(WINDOW_BYTES))
            });
            let mut reads = stream::iter(steps).buffered(WINDOWS_AT_ONCE as usize);
            while let Some(read) = reads.next().await {
                let read = read?;
                self.bytes.extend_from_slice(&read);
                if read.len() < WINDOW_BYTES {
                    break; // the file ends
                }
            }
        }
        let from = usize::try_from(position - self.start).expect("inside the window");
        let to = usize::try_from(wanted - self.start).expect("inside the window");
        Ok(&self.bytes[from.min(self.bytes.len())..to.min(self.bytes.len())])
    }
}
