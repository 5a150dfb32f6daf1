//! Deletes the files of segments that were removed from their log.
//!
//! As in Kafka, files are renamed to `.deleted` immediately and unlinked after
//! `file.delete.delay.ms`, so that readers can finish. They are processed one at a time, and large
//! ones are truncated in scheduled steps: freeing many extents at once, especially with discard,
//! would delay appends. On a full disk there is no delay. If deletion falls behind the appends,
//! files are processed in batches instead.
//!
//! Correctness does not depend on this module. Files left by a crash are found when the log is next
//! opened.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_log_scheduler::IoClass;
use corelog_runtime::{
    BLOCK, File, Instant, Notify, OpenMode, Permit, Semaphore, now, sleep, sleep_until,
};
use futures_util::future::{LocalBoxFuture, join, join_all, select};

use super::segment::{SIDECAR_EXTENSIONS, Segment};
use crate::LogFailure;
use crate::options::EMPTIED_SHARE;
use crate::resources::Resources;

/// Kafka's suffix for a file that is about to be removed.
pub(crate) const DELETED_SUFFIX: &str = "deleted";
/// Freeing this many bytes counts as much as writing one.
const BYTES_PER_WRITTEN_BYTE: u64 = 4;
/// A step frees at least the lag divided by this. On a busy disk each step waits behind an fsync, so
/// steps of the configured size would fall behind even without pauses.
const LAG_PER_STEP: u64 = 16;
/// The minimum pause after each file and step.
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
/// Beside producers, deletion takes this pace while it is ahead of twice their bytes.
const UNHURRIED_BYTES_PER_SECOND: f64 = (128 << 20) as f64;
/// Deletion switches to batches when it lags the appends by this many steps, or by [`MAX_LAG`].
const MAX_LAG_STEPS: u64 = 256;
const MAX_LAG: u64 = 256 << 20;
/// A batch takes an eighth of the retired segments, within these limits. Segment creation queues
/// behind it.
const MIN_BATCH_SEGMENTS: usize = 16;
const MAX_BATCH_SEGMENTS: usize = 64;
const FILES_PER_SEGMENT: usize = 1 + SIDECAR_EXTENSIONS.len();

/// A shard's queue of files to delete.
pub(crate) struct SegmentDeleter {
    resources: Rc<Resources>,
    retired: RefCell<VecDeque<Retired>>,
    waiting: RefCell<Waiting>,
    /// Unlinked files that are being truncated in steps.
    emptied: RefCell<VecDeque<File>>,
    /// The limit of `emptied`. Further files are freed at once.
    most_emptied: usize,
    /// Bytes freed since the task was last idle.
    freed_bytes: Cell<u64>,
    /// See [`SegmentDeleter::count_roll`].
    rolls_ahead: Cell<usize>,
    work: Notify,
    /// Held while files are renamed, removed or emptied, and while a directory is removed.
    at_work: Semaphore,
}

/// A segment whose files are not yet renamed.
struct Retired {
    segment: Rc<Segment>,
    delay: Duration,
}

/// Renamed files whose delay has not expired.
#[derive(Default)]
struct Waiting {
    by_time: BTreeSet<(Instant, Rc<Path>)>,
    files: BTreeMap<Rc<Path>, Renamed>,
}

struct Renamed {
    remove_at: Instant,
    /// The segment's size, 0 for a sidecar, or `None` for a file found at startup.
    bytes: Option<u64>,
    /// The file's segment, or `None` for a file found at startup.
    segment: Option<Weak<Segment>>,
}

impl Waiting {
    /// Adds a file, replacing any entry with the same path.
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
    /// Whether a reader still has the file open.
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

impl SegmentDeleter {
    pub(super) fn new(resources: &Rc<Resources>) -> SegmentDeleter {
        SegmentDeleter {
            resources: Rc::clone(resources),
            retired: RefCell::default(),
            waiting: RefCell::default(),
            emptied: RefCell::default(),
            most_emptied: resources.options.open_files / EMPTIED_SHARE,
            freed_bytes: Cell::new(0),
            rolls_ahead: Cell::new(0),
            work: Notify::new(),
            at_work: Semaphore::new(1),
        }
    }

    /// Schedules the deletion of a segment that was removed from its log, and prevents its file
    /// from being reopened.
    pub(crate) fn schedule_deletion(&self, segment: Rc<Segment>, delay: Duration) {
        segment.forbid_reopening();
        self.retired
            .borrow_mut()
            .push_back(Retired { segment, delay });
        self.work.notify_waiters();
    }

    /// Counts a segment roll. Returns by how many segments the rolls have outpaced deletion while it
    /// had work. So one large deletion is no backlog, as long as it is faster than the rolls.
    pub(crate) fn count_roll(&self) -> usize {
        let retired = self.retired.borrow().len();
        self.rolls_ahead.update(|rolls| retired.min(rolls + 1));
        self.rolls_ahead.get()
    }

    /// Schedules the deletion of a file left by an earlier run.
    pub(crate) fn take_over(&self, path: PathBuf) {
        self.remove_at(now(), path, None);
    }

    /// Queues an unlinked, unused file for gradual truncation. A file with another hard link is
    /// only closed.
    pub(crate) fn empty(&self, file: File) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let is_linked = file.links().await.map_or(true, |links| links > 0);
            if !is_linked {
                self.refill_reserve_from(&file).await?;
            }
            let has_capacity = self.emptied.borrow().len() < self.most_emptied;
            if is_linked
                || !has_capacity
                || self.is_expedited()
                || self.resources.lifecycle.is_stopped()
            {
                return file.close().await;
            }
            self.emptied.borrow_mut().push_back(file);
            self.work.notify_waiters();
            Ok(())
        })
    }

    /// Truncates an unlinked file until the broker's reserve is complete. Another program may take
    /// whatever becomes free, so this frees only a part at a time.
    async fn refill_reserve_from(&self, file: &File) -> io::Result<()> {
        const PARTS: u64 = 8;
        let (storage, mut length) = (&self.resources.storage, file.len().await?);
        let part = length.div_ceil(PARTS);
        while length > 0 && !storage.has_reserve() {
            length = length.saturating_sub(part) / BLOCK as u64 * BLOCK as u64;
            if file.truncate(length).await.is_err() {
                break; // closing it frees the rest
            }
            storage.fill_reserve().await?;
        }
        Ok(())
    }

    /// Whether delays are skipped because the disk is full.
    fn is_expedited(&self) -> bool {
        self.resources.disk_space.is_expedited()
    }

    /// Wakes the task, so that it notices that the logs have stopped.
    pub(crate) fn wake(&self) {
        self.work.notify_waiters();
    }

    fn remove_at(&self, remove_at: Instant, path: PathBuf, segment: Option<&Rc<Segment>>) {
        let file = Renamed {
            remove_at,
            bytes: segment.map(|it| if is_log(&path) { it.size() } else { 0 }),
            segment: segment.map(Rc::downgrade),
        };
        self.waiting.borrow_mut().insert(path, file);
        self.work.notify_waiters();
    }

    /// Nothing is renamed or removed for as long as this is held.
    pub(crate) async fn pause_deletions(&self) -> Permit {
        self.at_work.acquire(1).await
    }

    /// Cancels pending deletions in a directory that is being removed, and pauses all others while
    /// the guard is held.
    pub(crate) async fn leave(&self, dir: &Path) -> Permit {
        let permit = self.pause_deletions().await;
        self.retired
            .borrow_mut()
            .retain(|retired| retired.segment.path().parent() != Some(dir));
        let mut waiting = self.waiting.borrow_mut();
        waiting.files.retain(|path, _| path.parent() != Some(dir));
        waiting
            .by_time
            .retain(|(_, path)| path.parent() != Some(dir));
        permit
    }

    /// The next file that is due, or else the next deadline.
    fn next_due(&self) -> Result<Rc<Path>, Option<Instant>> {
        let waiting = self.waiting.borrow();
        let Some((due, path)) = waiting.by_time.first() else {
            return Err(None);
        };
        if *due <= now() || self.is_expedited() {
            return Ok(Rc::clone(path));
        }
        Err(Some(*due))
    }
}

/// The background task.
impl SegmentDeleter {
    /// Renames and removes, until the logs stop.
    pub(crate) async fn run(self: Rc<Self>) {
        let lifecycle = &self.resources.lifecycle;
        let mut appended_when_idle = appended(&self.resources);
        while !lifecycle.is_stopped() {
            let permit = self.pause_deletions().await;
            if lifecycle.is_stopped() {
                break; // it happened while this task waited for the lock
            }
            if self
                .catch_up(appended(&self.resources) - appended_when_idle)
                .await
            {
                continue;
            }
            let retired = self.retired.borrow_mut().pop_front();
            if let Some(retired) = retired {
                self.rename_retired(retired).await;
                drop(permit);
                continue;
            }
            let lag = self.lag(appended(&self.resources) - appended_when_idle);
            let step = self.resources.options.removal_step_bytes;
            if let Some(bytes) = self.give_back(step.max(lag / LAG_PER_STEP)).await {
                drop(permit);
                let backlog = lag as f64 / self.max_lag() as f64;
                let is_urgent = || self.is_expedited() || lifecycle.is_stopped();
                let (disk, cost) = (&self.resources.disk, bytes / BYTES_PER_WRITTEN_BYTE);
                let turn = disk.admit(IoClass::Removal, cost, backlog, is_urgent);
                let pause = self.pause_after(bytes, appended(&self.resources) - appended_when_idle);
                join(turn, sleep(pause)).await;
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
                    self.resources.disk_space.end_expediting();
                    self.wait(due).await;
                    appended_when_idle = appended(&self.resources);
                    self.freed_bytes.set(0);
                }
            }
        }
        // The process may outlive the logs, so close the remaining files.
        for file in self.emptied.take() {
            report(Path::new("a removed segment"), "close", file.close().await);
        }
    }

    /// Processes one batch if deletion lags the bytes `appended` since the task was last idle.
    /// Returns whether it did. On a saturated disk every file operation waits behind a checkpoint's,
    /// so one at a time cannot keep up with small segments.
    async fn catch_up(&self, appended: u64) -> bool {
        let lag = || self.lag(appended);
        if lag() <= self.max_lag() {
            return false;
        }
        self.give_back(lag()).await;
        let segments = self.retired.borrow().len() / 8;
        let segments = segments.clamp(MIN_BATCH_SEGMENTS, MAX_BATCH_SEGMENTS);
        let retired = std::iter::from_fn(|| self.retired.borrow_mut().pop_front());
        let retired: Vec<_> = retired.take(segments).collect();
        let has_renamed = !retired.is_empty();
        join_all(retired.into_iter().map(|it| self.rename_retired(it))).await;
        let mut due = Vec::new();
        while due.len() < segments * FILES_PER_SEGMENT
            && lag() > 0
            && let Ok(path) = self.next_due()
        {
            let renamed = self.waiting.borrow_mut().remove(&path);
            // A file of unknown size may be large, so it ends the batch.
            self.count_freed(renamed.and_then(|it| it.bytes).unwrap_or_else(lag));
            due.push(path);
        }
        let storage = &self.resources.storage;
        let unlinks = due.iter().map(|path| async move {
            report(path, "remove", storage.remove_file(path).await);
        });
        join_all(unlinks).await;
        has_renamed || !due.is_empty()
    }

    /// By how many bytes deletion lags those `appended` since the task was last idle.
    fn lag(&self, appended: u64) -> u64 {
        appended.saturating_sub(self.freed_bytes.get())
    }

    /// The pause after a step that has freed `bytes`.
    fn pause_after(&self, bytes: u64, appended: u64) -> Duration {
        let resources = &self.resources;
        let can_wait = self.lag(2 * appended) == 0
            && resources.may_free_space_slowly()
            && !self.is_expedited();
        let bytes = bytes.min(resources.options.removal_step_bytes) * u64::from(can_wait);
        SHORTEST_PAUSE.max(Duration::from_secs_f64(
            bytes as f64 / UNHURRIED_BYTES_PER_SECOND,
        ))
    }

    fn max_lag(&self) -> u64 {
        let step = self.resources.options.removal_step_bytes;
        step.saturating_mul(MAX_LAG_STEPS).min(MAX_LAG)
    }

    async fn rename_retired(&self, Retired { segment, delay }: Retired) {
        let remove_at = match self.resources.disk_space.is_scarce() {
            true => now(),
            false => now() + delay,
        };
        let renamed = self.rename(&segment, remove_at).await;
        report(segment.path(), "rename", renamed);
        self.rolls_ahead.update(|rolls| rolls.saturating_sub(1));
    }

    fn count_freed(&self, bytes: u64) {
        self.freed_bytes.update(|freed| freed + bytes);
    }

    /// Waits for new work, the deadline or a full disk.
    async fn wait(&self, due: Option<Instant>) {
        let (work, expedited) = (self.work.notified(), self.resources.disk_space.expedited());
        let mut expedited = pin!(expedited);
        let woken = select(work, &mut expedited);
        match due {
            Some(due) => {
                select(pin!(sleep_until(due)), woken).await;
            }
            None => {
                woken.await;
            }
        }
    }

    /// Renames a segment's files to `.deleted`, which frees their names for a new segment.
    pub(crate) async fn rename(&self, segment: &Rc<Segment>, remove_at: Instant) -> io::Result<()> {
        let storage = &self.resources.storage;
        segment.forbid_reopening();
        if let Err(error) = segment.close().await {
            tracing::warn!(path = %segment.path().display(), "close failed: {error}");
        }
        for extension in std::iter::once("log").chain(SIDECAR_EXTENSIONS) {
            let path = segment.path().with_extension(extension);
            let renamed = path.with_extension(format!("{extension}.{DELETED_SUFFIX}"));
            match storage.rename(&path, &renamed).await {
                Ok(()) => self.remove_at(remove_at, renamed, Some(segment)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // A longer name may need another block for the directory.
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

    /// Immediately renames the files of a directory's retired segments. The caller holds
    /// [`SegmentDeleter::pause_deletions`].
    pub(crate) async fn rename_retired_in(&self, dir: &Path) -> io::Result<()> {
        assert!(self.at_work.available() == 0, "deletions are paused");
        let is_here = |retired: &Retired| retired.segment.path().parent() == Some(dir);
        let (here, others): (VecDeque<_>, _) = self.retired.take().into_iter().partition(is_here);
        self.retired.replace(others);
        for Retired { segment, delay } in here {
            self.rename(&segment, now() + delay).await?;
        }
        Ok(())
    }

    /// Unlinks a renamed file. A large one without readers is then truncated in steps.
    async fn remove(&self, path: &Path) -> io::Result<()> {
        let taken = self.waiting.borrow_mut().remove(path);
        let Some(renamed) = taken else {
            return Ok(());
        };
        // Unlinking does not disturb a reader, but truncating would.
        let at_once = self.is_expedited() || !is_log(path) || renamed.is_read().await;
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
            None => {
                self.count_freed(renamed.bytes.unwrap_or(0));
                Ok(())
            }
        }
    }

    /// Opens a file larger than one step for gradual truncation. Fsyncs the rename first, so that a
    /// power loss cannot bring it back as a shortened segment.
    async fn open_to_empty(&self, path: &Path) -> Result<Option<File>, LogFailure> {
        let storage = &self.resources.storage;
        let Ok(file) = storage.open(path, OpenMode::ReadWrite).await else {
            return Ok(None); // its space is freed in one step
        };
        let length = file.len().await.unwrap_or(0);
        if length <= self.resources.options.removal_step_bytes {
            report(path, "close", file.close().await);
            return Ok(None);
        }
        let dir = path.parent().expect("a segment lies in a directory");
        match storage.sync_dir(dir).await {
            Ok(()) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // The whole directory of an unopened partition was removed, including this file.
                report(path, "close", file.close().await);
                Ok(None)
            }
            Err(error) => Err(LogFailure::new("sync", dir, &error)),
        }
    }

    /// Unlinks an unused file of a directory that is being removed, and queues it for gradual
    /// truncation.
    pub(crate) async fn remove_and_empty(&self, path: &Path) -> io::Result<()> {
        let storage = &self.resources.storage;
        let opened = storage.open(path, OpenMode::ReadWrite).await;
        storage.remove_file(path).await?;
        match opened {
            Ok(file) => self.empty(file).await,
            Err(_) => Ok(()), // its space is freed in one step
        }
    }

    /// Truncates the next unlinked file by one step. Closes it instead if at most one step is left
    /// or the disk is full. Returns the bytes freed.
    async fn give_back(&self, step: u64) -> Option<u64> {
        let file = self.emptied.borrow_mut().pop_front()?;
        let shortened = async {
            let length = file.len().await?;
            if length <= step || self.is_expedited() {
                return Ok((length, 0));
            }
            let unit = self.resources.options.removal_step_bytes;
            let kept = (length - step).next_multiple_of(unit);
            file.truncate(kept).await?;
            io::Result::Ok((length, kept))
        };
        let (length, kept) = shortened.await.unwrap_or_else(|error| {
            tracing::warn!("cannot truncate a deleted segment in steps: {error}");
            (0, 0)
        });
        if kept > 0 {
            self.emptied.borrow_mut().push_front(file);
        } else if let Err(error) = file.close().await {
            tracing::warn!("cannot close a deleted segment's file: {error}");
        }
        self.count_freed(length - kept);
        Some(length - kept)
    }
}

/// `00000000000000000042.log.deleted`; the other files of a segment are small.
fn is_log(path: &Path) -> bool {
    let name = path.file_stem().map(Path::new);
    name.and_then(Path::extension) == Some(OsStr::new("log"))
}

fn appended(resources: &Resources) -> u64 {
    let stats = resources.stats();
    stats.journal_bytes + stats.bypass_bytes + stats.compaction_written_bytes
}

/// Logs a failure. The file stays until the next startup.
fn report<T>(path: &Path, operation: &str, result: io::Result<T>) {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), "cannot {operation} a segment's file: {error}");
        }
        _ => {}
    }
}
