//! The files of a simulated disk, and the space that they use.
//!
//! A full disk checks its space for every operation, and may have tens of thousands of files. So a
//! file is counted again only after a mutable borrow, or after a change of its links.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, Range};

use super::super::super::fs::FileTimes;
use super::super::image::{Change, Image};
use super::super::namespace::Namespace;

#[derive(Default, Clone)]
pub(super) struct Inodes {
    files: BTreeMap<u64, Inode>,
    /// The sum of the files' `counted`.
    total: Usage,
    /// The files whose `counted` may be out of date.
    stale: Vec<u64>,
    /// Includes each file that is not stale and has pending changes.
    unsynced: BTreeSet<u64>,
}

#[derive(Default, Clone)]
pub(super) struct Inode {
    /// What reads see.
    pub(super) current: Image,
    /// What is guaranteed to survive a power loss.
    pub(super) durable: Image,
    /// Completed changes that no sync has covered, oldest first, with their sequence.
    pub(super) pending: Vec<(u64, Change)>,
    /// It is written through the page cache.
    pub(super) is_cached: bool,
    /// The sequence number and byte range of the last completed write.
    pub(super) last_write: Option<(u64, Range<u64>)>,
    pub(super) times: FileTimes,
    /// Its ctime and mtime by `State::stamp_ns`.
    pub(super) changed_ns: i64,
    pub(super) modified_ns: i64,
    /// The numbers of the blocks that a reflink copy has too.
    pub(super) shared_blocks: BTreeSet<u64>,
    counted: Usage,
    is_stale: bool,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Usage {
    /// Bytes in use once all completed changes are durable.
    pub(super) current: u64,
    /// Bytes in use, including those whose release is not yet durable.
    pub(super) held: u64,
}

impl Inodes {
    pub(super) fn create(&mut self, id: u64) {
        self.files.insert(id, Inode::default());
    }

    pub(super) fn get_mut(&mut self, id: u64) -> &mut Inode {
        let file = self.files.get_mut(&id);
        let file = file.expect("inodes are removed only by a power loss");
        file.mark_stale(id, &mut self.stale);
        file
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Inode)> {
        self.files.iter_mut().map(|(&id, file)| {
            file.mark_stale(id, &mut self.stale);
            (id, file)
        })
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(u64) -> bool) {
        for (_, file) in self.files.extract_if(.., |id, _| !is_kept(*id)) {
            self.total.replace(file.counted, Usage::default());
        }
    }

    /// Makes all completed changes durable.
    pub(super) fn commit_all(&mut self) {
        self.unsynced.extend(&self.stale);
        for id in std::mem::take(&mut self.unsynced) {
            if let Some(file) = self.files.get_mut(&id) {
                file.mark_stale(id, &mut self.stale);
                for (_, change) in std::mem::take(&mut file.pending) {
                    change.apply(&mut file.durable);
                }
            }
        }
    }

    /// A power loss may have removed the file.
    pub(super) fn count_again(&mut self, id: u64) {
        if let Some(file) = self.files.get_mut(&id) {
            file.mark_stale(id, &mut self.stale);
        }
    }

    /// A removed file keeps its space while it `is_open`.
    pub(super) fn usage(&mut self, names: &mut Namespace, is_open: impl Fn(u64) -> bool) -> Usage {
        for id in names.take_relinked() {
            self.count_again(id);
        }
        self.stale.retain(|&id| {
            let Some(file) = self.files.get_mut(&id) else {
                return false;
            };
            // Nothing reports that a file is closed, so a removed one stays stale until then.
            let is_linked = names.links(id) > 0;
            file.is_stale = !is_linked && is_open(id);
            let space = file.current.space();
            let mut usage = Usage::default();
            if is_linked || file.is_stale {
                usage.current = space;
            }
            if file.is_stale || names.is_kept(id) {
                usage.held = space.max(file.durable.space());
            }
            self.total.replace(file.counted, usage);
            file.counted = usage;
            if !file.pending.is_empty() {
                self.unsynced.insert(id);
            }
            file.is_stale
        });
        self.total
    }
}

impl Index<&u64> for Inodes {
    type Output = Inode;

    fn index(&self, id: &u64) -> &Inode {
        &self.files[id]
    }
}

impl Inode {
    fn mark_stale(&mut self, id: u64, stale: &mut Vec<u64>) {
        if !std::mem::replace(&mut self.is_stale, true) {
            stale.push(id);
        }
    }
}

impl Usage {
    fn replace(&mut self, old: Self, new: Self) {
        self.current = self.current - old.current + new.current;
        self.held = self.held - old.held + new.held;
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::super::super::Simulator;
    use super::super::{SimulatedDisk, SimulatedFile};
    use crate::{OpenMode, random_u64};

    /// Many of the operations fail, because a name is missing or taken.
    async fn random_operation(disk: &SimulatedDisk, open: &mut Vec<SimulatedFile>) {
        let draw = |limit: usize| random_u64() as usize % limit;
        let directory = Path::new(["", "a", "b"][draw(3)]);
        let [path, other]: [PathBuf; 2] = [(); 2].map(|()| directory.join(draw(3).to_string()));
        let (file, len) = (open.get(draw(4)), draw(40_000) as u64);
        let _ = match (draw(12), file) {
            (0, Some(file)) => file.allocate(0, len).await,
            (1, Some(file)) => file.truncate(len).await,
            (2, Some(file)) => file.hold_space(len).await,
            (3, Some(file)) => file.sync_data().await,
            (4, Some(_)) => {
                open.swap_remove(draw(open.len()));
                Ok(())
            }
            (5, _) => disk.remove_file(&path).await,
            (6, _) => disk.rename(&path, &other).await,
            (7, _) => disk.link(&path, &other),
            (8, _) => disk.sync_dir(directory).await,
            (9, _) => disk.create_dir_all(directory).await,
            _ => {
                let file = disk.open(&path, OpenMode::CreateOrOpen).await;
                file.map(|it| open.push(it))
            }
        };
    }

    fn assert_equals_a_full_count(disk: &SimulatedDisk, seed: u64) {
        let mut state = disk.0.borrow_mut();
        let (usage, paths) = (state.usage(), state.namespace.files());
        let (mut current, mut held) = (0, 0);
        for (&id, file) in &state.inodes.files {
            let mut handles = state.handles.iter().filter_map(|it| it.upgrade());
            let is_open = handles.any(|it| *it == (id, state.generation));
            if is_open || paths.iter().any(|(_, inode)| *inode == id) {
                current += file.current.space();
            }
            if is_open || state.namespace.is_kept(id) {
                held += file.current.space().max(file.durable.space());
            }
        }
        assert_eq!((usage.current, usage.held), (current, held), "seed {seed}");
    }

    #[test]
    fn the_usage_equals_a_count_of_all_files() {
        for seed in 0..20 {
            let mut simulator = Simulator::new(seed);
            let disk = simulator.disk();
            disk.set_capacity(Some(200_000));
            for round in 0..6 {
                simulator.run(async {
                    let mut open = Vec::new();
                    for _ in 0..100 {
                        random_operation(&disk, &mut open).await;
                        assert_equals_a_full_count(&disk, seed);
                    }
                });
                match round % 3 {
                    0 => disk.power_cut(),
                    1 => disk.process_death(),
                    _ => {
                        disk.sync_file_system();
                        let state = disk.0.borrow();
                        let mut files = state.inodes.files.values();
                        assert!(files.all(|it| it.pending.is_empty()), "seed {seed}");
                    }
                }
                assert_equals_a_full_count(&disk, seed);
            }
        }
    }
}
