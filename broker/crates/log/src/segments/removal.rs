//! Removing the files of segments that left their log.
//!
//! Kafka's way: the files are renamed to `.deleted` at once and removed `file.delete.delay.ms` later,
//! so that whoever still reads them may finish. One file at a time, a large one in steps from its end,
//! with pauses between: giving back many extents at once keeps the device busy (the more so where the
//! file system discards them), and appends share it. When the disk is full nothing is kept any longer.
//!
//! Nothing here is needed for a log to be right: its log start, or the segments it consists of, say
//! what it holds. What a crash leaves behind is found when the log is opened again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_runtime::{
    File, Instant, Notify, OpenMode, Permit, Semaphore, now, sleep, sleep_until,
};
use futures_util::future::select;

use super::segment::{COMPANIONS, Segment};
use crate::LogFailure;
use crate::options::EMPTIED_SHARE;
use crate::resources::{AppendRate, Resources};

/// What Kafka calls a file that is about to be removed.
pub(crate) const DELETED_SUFFIX: &str = "deleted";
/// Behind a whole step: 5 ms and 1 MiB are 200 MB/s. Behind less, its share.
const PAUSE: Duration = Duration::from_millis(5);
/// However much is appended, this many times as much is given back.
const TIMES_APPENDED: f64 = 2.0;
/// At least so long behind every file and every step.
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);

/// What is to be removed on one shard.
pub(crate) struct Removal {
    resources: Rc<Resources>,
    retired: RefCell<VecDeque<Retired>>,
    waiting: RefCell<Waiting>,
    /// Files without a name whose bytes are being given back.
    emptied: RefCell<VecDeque<File>>,
    /// Files that are held open to be emptied; more go at once.
    most_emptied: usize,
    work: Notify,
    /// Held while files are renamed, removed or emptied, and while a folder is removed.
    at_work: Semaphore,
}

/// A segment whose files still have their names.
struct Retired {
    segment: Rc<Segment>,
    delay: Duration,
}

/// Renamed files that wait for their time.
#[derive(Default)]
struct Waiting {
    by_time: BTreeSet<(Instant, Rc<Path>)>,
    files: BTreeMap<Rc<Path>, Renamed>,
}

struct Renamed {
    remove_at: Instant,
    /// Whose file it is. One found at the start is nobody's.
    segment: Option<Weak<Segment>>,
}

impl Waiting {
    /// A file of this name that waited was replaced by this one.
    fn insert(&mut self, path: PathBuf, file: Renamed) {
        self.remove(&path);
        let path: Rc<Path> = path.into();
        self.by_time.insert((file.remove_at, Rc::clone(&path)));
        self.files.insert(path, file);
    }

    fn remove(&mut self, path: &Path) -> Option<Renamed> {
        let (path, file) = self.files.remove_entry(path)?;
        self.by_time.remove(&(file.remove_at, path));
        Some(file)
    }
}

impl Renamed {
    /// Someone has the file open.
    async fn is_read(&self) -> bool {
        let Some(segment) = self.segment.as_ref().and_then(Weak::upgrade) else {
            return false;
        };
        if let Err(error) = segment.close().await {
            tracing::warn!(path = %segment.path().display(), "close failed: {error}");
        }
        segment.is_open()
    }
}

impl Removal {
    pub(super) fn new(resources: &Rc<Resources>) -> Removal {
        Removal {
            resources: Rc::clone(resources),
            retired: RefCell::default(),
            waiting: RefCell::default(),
            emptied: RefCell::default(),
            most_emptied: resources.options.open_files / EMPTIED_SHARE,
            work: Notify::new(),
            at_work: Semaphore::new(1),
        }
    }

    /// Takes over the files of a segment that is no longer part of its log; no file is opened or
    /// created under its name any more.
    pub(crate) fn retire(&self, segment: Rc<Segment>, delay: Duration) {
        segment.retire();
        self.retired
            .borrow_mut()
            .push_back(Retired { segment, delay });
        self.work.notify_waiters();
    }

    /// Takes over files that an earlier run renamed, or left behind.
    pub(crate) fn take_over(&self, path: PathBuf) {
        self.remove_at(now(), path, None);
    }

    /// Takes over a file that was removed and that nobody uses. One that an operator has linked keeps
    /// its bytes.
    pub(crate) async fn empty(&self, file: File) -> io::Result<()> {
        let is_linked = file.links().await.map_or(true, |links| links > 0);
        let has_room = self.emptied.borrow().len() < self.most_emptied;
        if is_linked || !has_room || self.is_hurried() || self.resources.end.has_come() {
            return file.close().await;
        }
        self.emptied.borrow_mut().push_back(file);
        self.work.notify_waiters();
        Ok(())
    }

    /// What is there goes without waiting for its time: the disk is full.
    fn is_hurried(&self) -> bool {
        self.resources.disk_room.is_hurried()
    }

    /// Has the task look whether the logs have ended.
    pub(crate) fn wake(&self) {
        self.work.notify_waiters();
    }

    fn remove_at(&self, remove_at: Instant, path: PathBuf, segment: Option<Weak<Segment>>) {
        let file = Renamed { remove_at, segment };
        self.waiting.borrow_mut().insert(path, file);
        self.work.notify_waiters();
    }

    /// Nothing is renamed or removed for as long as this is held.
    pub(crate) async fn at_rest(&self) -> Permit {
        self.at_work.acquire(1).await
    }

    /// Forgets everything in a folder that is removed as a whole, for as long as the guard is held.
    pub(crate) async fn leave(&self, folder: &Path) -> Permit {
        let permit = self.at_rest().await;
        self.retired
            .borrow_mut()
            .retain(|retired| retired.segment.path().parent() != Some(folder));
        let mut waiting = self.waiting.borrow_mut();
        waiting
            .files
            .retain(|path, _| path.parent() != Some(folder));
        waiting
            .by_time
            .retain(|(_, path)| path.parent() != Some(folder));
        permit
    }

    /// The next file whose time has come, or the time of the next one.
    fn next_due(&self) -> Result<Rc<Path>, Option<Instant>> {
        let waiting = self.waiting.borrow();
        let Some((due, path)) = waiting.by_time.first() else {
            return Err(None);
        };
        if *due <= now() || self.is_hurried() {
            return Ok(Rc::clone(path));
        }
        Err(Some(*due))
    }
}

/// The task, and what it is made of.
impl Removal {
    /// Renames and removes, until the logs end.
    pub(crate) async fn run(self: Rc<Self>) {
        let end = &self.resources.end;
        let mut pace = Pace::default();
        while !end.has_come() {
            let permit = self.at_rest().await;
            if end.has_come() {
                break; // while this waited
            }
            let retired = self.retired.borrow_mut().pop_front();
            if let Some(Retired { segment, delay }) = retired {
                let remove_at = match self.resources.disk_room.is_scarce() {
                    true => now(),
                    false => now() + delay,
                };
                let renamed = self.rename(&segment, remove_at).await;
                report(segment.path(), "rename", renamed);
                drop(permit);
                continue;
            }
            if let Some(bytes) = self.give_back().await {
                drop(permit);
                let pause = pace.pause_behind(&self.resources, bytes);
                let is_urgent = self.is_hurried();
                sleep(if is_urgent { SHORTEST_PAUSE } else { pause }).await;
                continue;
            }
            match self.next_due() {
                Ok(path) => {
                    report(&path, "remove", self.remove(&path).await);
                    drop(permit);
                    if is_log(&path) {
                        sleep(SHORTEST_PAUSE).await;
                    }
                }
                Err(due) => {
                    drop(permit);
                    self.resources.disk_room.all_is_given_back();
                    self.wait(due).await;
                }
            }
        }
        // The process may go on without this log.
        for file in self.emptied.take() {
            report(Path::new("a removed segment"), "close", file.close().await);
        }
    }

    /// Until there is work, the time has come, or somebody finds the disk full.
    async fn wait(&self, due: Option<Instant>) {
        let (work, hurried) = (self.work.notified(), self.resources.disk_room.hurried());
        let mut hurried = pin!(hurried);
        let woken = select(work, &mut hurried);
        match due {
            Some(due) => {
                select(pin!(sleep_until(due)), woken).await;
            }
            None => {
                woken.await;
            }
        }
    }

    /// Gives the files of a segment the name under which they wait for their removal. A segment of the
    /// same name may be created afterwards.
    pub(crate) async fn rename(&self, segment: &Rc<Segment>, remove_at: Instant) -> io::Result<()> {
        let storage = &self.resources.storage;
        segment.retire();
        if let Err(error) = segment.close().await {
            tracing::warn!(path = %segment.path().display(), "close failed: {error}");
        }
        for extension in std::iter::once("log").chain(COMPANIONS) {
            let path = segment.path().with_extension(extension);
            let renamed = path.with_extension(format!("{extension}.{DELETED_SUFFIX}"));
            match storage.rename(&path, &renamed).await {
                Ok(()) => self.remove_at(remove_at, renamed, Some(Rc::downgrade(segment))),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // A longer name may need another block for the folder.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                    storage.remove_file(&path).await?;
                }
                Err(error) => return Err(error),
            }
        }
        self.resources.count(|stats| {
            stats.segments_removed += 1;
            stats.segment_bytes_removed += segment.size();
        });
        Ok(())
    }

    /// Renames the files of a folder's retired segments before their turn. By whoever holds [`Removal::at_rest`].
    pub(crate) async fn rename_retired_in(&self, folder: &Path) -> io::Result<()> {
        let is_here = |retired: &Retired| retired.segment.path().parent() == Some(folder);
        let (here, others): (VecDeque<_>, _) = self.retired.take().into_iter().partition(is_here);
        self.retired.replace(others);
        for Retired { segment, delay } in here {
            self.rename(&segment, now() + delay).await?;
        }
        Ok(())
    }

    /// Removes a renamed file; a long one that nobody reads is emptied afterwards.
    async fn remove(&self, path: &Path) -> io::Result<()> {
        let taken = self.waiting.borrow_mut().remove(path);
        let Some(renamed) = taken else { return Ok(()) };
        // Who reads an open file can go on when it has no name, but not when it has no bytes.
        let at_once = self.is_hurried() || !is_log(path) || renamed.is_read().await;
        let opened = match at_once {
            true => None,
            false => match self.open_to_empty(path).await {
                Ok(opened) => opened,
                Err(failure) => {
                    self.resources.fail(failure);
                    return Ok(());
                }
            },
        };
        self.resources.storage.remove_file(path).await?;
        match opened {
            Some(file) => self.empty(file).await,
            None => Ok(()),
        }
    }

    /// Opens a file of more than one step, to be emptied once it has no name: after a power cut it must
    /// not be there as a segment of its log with a part of its bytes.
    async fn open_to_empty(&self, path: &Path) -> Result<Option<File>, LogFailure> {
        let storage = &self.resources.storage;
        let Ok(file) = storage.open(path, OpenMode::ReadWrite).await else {
            return Ok(None); // its space goes at once
        };
        let length = file.len().await.unwrap_or(0);
        if length <= self.resources.options.removal_step_bytes {
            report(path, "close", file.close().await);
            return Ok(None);
        }
        let folder = path.parent().expect("a segment lies in a folder");
        match storage.sync_dir(folder).await {
            Ok(()) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A partition that could not be opened went as a whole, and this file with it.
                report(path, "close", file.close().await);
                Ok(None)
            }
            Err(error) => Err(LogFailure::new("sync", folder, &error)),
        }
    }

    /// Removes a file that nobody uses of a folder that goes as a whole, and empties it afterwards.
    pub(crate) async fn remove_and_empty(&self, path: &Path) -> io::Result<()> {
        let storage = &self.resources.storage;
        let opened = storage.open(path, OpenMode::ReadWrite).await;
        storage.remove_file(path).await?;
        match opened {
            Ok(file) => self.empty(file).await,
            Err(_) => Ok(()), // its space goes at once
        }
    }

    /// Takes a step from the end of the next file without a name, and closes it when no more than a step
    /// is left or the disk is full. Returns how many bytes went.
    async fn give_back(&self) -> Option<u64> {
        let file = self.emptied.borrow_mut().pop_front()?;
        let step = self.resources.options.removal_step_bytes;
        let shortened = async {
            let length = file.len().await?;
            if length <= step || self.is_hurried() {
                return Ok((length, 0));
            }
            let kept = (length - 1) / step * step;
            file.truncate(kept).await?;
            io::Result::Ok((length, kept))
        };
        let (length, kept) = shortened.await.unwrap_or_else(|error| {
            tracing::warn!("the space of a removed segment goes at once: {error}");
            (0, 0)
        });
        if kept > 0 {
            self.emptied.borrow_mut().push_front(file);
        } else if let Err(error) = file.close().await {
            tracing::warn!("the file of a removed segment did not close: {error}");
        }
        Some(length - kept)
    }
}

/// `00000000000000000042.log.deleted`; the other files of a segment are small.
fn is_log(path: &Path) -> bool {
    let name = path.file_stem().map(Path::new);
    name.and_then(Path::extension) == Some(OsStr::new("log"))
}

/// Gives back twice as fast as appends take, at least: a log at its retention deletes what it is given.
#[derive(Default)]
struct Pace {
    rate: AppendRate,
    last: Option<Instant>,
}

impl Pace {
    /// How long to wait after so many bytes went: [`PAUSE`] for a step, and less where that would be
    /// slower than [`TIMES_APPENDED`].
    fn pause_behind(&mut self, resources: &Resources, bytes: u64) -> Duration {
        let allowed = self
            .rate
            .time_for(bytes, TIMES_APPENDED, appended(resources));
        let taken = self.last.map_or(Duration::ZERO, |last| now() - last);
        let share = bytes as f64 / resources.options.removal_step_bytes as f64;
        let pause = PAUSE
            .mul_f64(share.min(1.0))
            .min(allowed.saturating_sub(taken))
            .max(SHORTEST_PAUSE);
        self.last = Some(now() + pause);
        pause
    }
}

fn appended(resources: &Resources) -> u64 {
    let stats = resources.stats();
    stats.journal_bytes + stats.bypass_bytes + stats.compaction_written_bytes
}

/// What fails stays on the disk until the next start.
fn report<T>(path: &Path, operation: &str, result: io::Result<T>) {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), "cannot {operation} a segment's file: {error}");
        }
        _ => {}
    }
}
