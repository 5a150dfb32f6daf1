//! The `last_runs` file records how earlier runs of this broker ended. The broker reports that when
//! it registers, and the controller infers whether replicas with a durability below `sync` still
//! hold all they acknowledged. The format is in `broker/docs/on_disk_format.md`.
//!
//! A run is recorded before it registers, and the controller only trusts a report about the
//! registered incarnation. If the file lacks that incarnation, the data directory is treated as
//! rolled back. So a lost or corrupt file never makes a shutdown look cleaner than it was.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

use corelog_log::{CheckpointDigest, RecoveryError, read_evidence};
use corelog_metadata::{Incarnation, PreviousShutdown, ShutdownKind};
use corelog_runtime::{SpacePriority, Storage, sleep};

const FILE: &str = "last_runs";
const FILE_BYTES_MAX: usize = 4096;
/// How many runs are kept besides the registered one. Any of them may have a registration in
/// flight.
const UNREGISTERED_MAX: usize = 16;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct LastRuns {
    storage: Storage,
    /// The file's text as it was loaded, with the changes made since.
    text: RefCell<String>,
    /// The file's contents, current run first. Empty until `begin`.
    runs: RefCell<Vec<Run>>,
    has_write_failed: Cell<bool>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Run {
    incarnation: Incarnation,
    /// [`Storage::boot`]
    boot: Option<u32>,
    has_stopped: bool,
    /// The digest of the checkpoints written by its clean shutdown.
    checkpoints: Option<CheckpointDigest>,
}

impl LastRuns {
    pub(super) fn new(storage: Storage) -> Self {
        Self {
            storage,
            text: RefCell::default(),
            runs: RefCell::default(),
            has_write_failed: Cell::new(false),
        }
    }

    /// Reads the file. Call it first.
    pub(super) async fn load(&self) -> io::Result<()> {
        let read = read_evidence(&self.storage, Path::new(FILE), FILE_BYTES_MAX).await;
        let bytes = read.map_err(|it| io::Error::new(it.kind(), format!("read {FILE}: {it}")))?;
        self.text
            .replace(String::from_utf8(bytes).unwrap_or_default());
        Ok(())
    }

    /// Records this run. Returns how the `registered` run ended, and the later ones, whose
    /// registration may still be in flight. After a disk failure and in a copy, the files
    /// `may_lack_writes` that were not fsynced, which counts as a power loss.
    pub(super) async fn begin(
        &self,
        own: Incarnation,
        registered: Option<Incarnation>,
        may_lack_writes: bool,
    ) -> Vec<PreviousShutdown> {
        assert!(!self.has_begun(), "a run is recorded once");
        let noted = self.recorded(may_lack_writes);
        let is_registered = |run: &&Run| Some(run.incarnation) == registered;
        let later = noted.iter().take_while(|run| !is_registered(run));
        let later = later.take(UNREGISTERED_MAX);
        let earlier = later.chain(noted.iter().find(is_registered)).copied();
        let this = Run {
            incarnation: own,
            boot: self.storage.boot(),
            has_stopped: false,
            checkpoints: None,
        };
        self.runs
            .replace([this].into_iter().chain(earlier.clone()).collect());
        let text = text_of(&self.runs.borrow());
        self.write(text).await;
        earlier.map(|it| it.seen_from(this.boot)).collect()
    }

    /// Returns once the file has this run. Without it, the next start would report a rolled back
    /// data directory.
    pub(super) async fn retry_until_recorded(&self) {
        while self.has_begun() && self.has_write_failed.get() {
            sleep(RETRY_INTERVAL).await;
            let text = text_of(&self.runs.borrow());
            // `begin` has logged the first failure.
            let _ = self.try_write(&text).await;
        }
    }

    /// Call before journal replay, which removes the signs of a disk failure and of a copy: the
    /// process may die before [`begin`](Self::begin).
    pub(super) async fn record_lost_writes(&self) {
        assert!(!self.has_begun(), "the loss belongs to an earlier run");
        let runs = self.recorded(true);
        self.write(text_of(&runs)).await;
    }

    /// Downgrades a clean shutdown to a power loss if its checkpoints have been replaced. Call
    /// before journal replay.
    pub(super) async fn verify_clean_shutdown(&self) -> Result<(), RecoveryError> {
        assert!(
            !self.has_begun(),
            "verification precedes recording this run"
        );
        let found = CheckpointDigest::read(&self.storage).await?;
        let mut runs = self.recorded(false);
        let is_undone = |run: &&mut Run| run.checkpoints.is_some_and(|it| it.contradicts(found));
        let Some(run) = runs.iter_mut().find(is_undone) else {
            return Ok(());
        };
        (run.boot, run.has_stopped, run.checkpoints) = (None, false, None);
        tracing::error!(
            "the checkpoints in `journal` are not those that the last stop wrote, so the newest records may be \
             missing here: replicas copy what they lack from other brokers"
        );
        self.write(text_of(&runs)).await;
        Ok(())
    }

    fn has_begun(&self) -> bool {
        !self.runs.borrow().is_empty()
    }

    /// Call once all logs are fsynced and closed.
    pub(super) async fn record_clean_shutdown(&self) {
        if !self.has_begun() {
            return;
        }
        let checkpoints = match CheckpointDigest::read(&self.storage).await {
            Ok(checkpoints) => checkpoints,
            Err(error) => {
                tracing::warn!(%error, "the next start will take this stop for a crash");
                return;
            }
        };
        if let Some(this) = self.runs.borrow_mut().first_mut() {
            (this.has_stopped, this.checkpoints) = (true, Some(checkpoints));
        }
        let text = text_of(&self.runs.borrow());
        self.write(text).await;
    }

    fn recorded(&self, may_lack_writes: bool) -> Vec<Run> {
        let text = self.text.borrow();
        let runs = text.lines().filter_map(Run::parse).map(|run| Run {
            boot: run.boot.filter(|_| !may_lack_writes),
            ..run
        });
        runs.collect()
    }

    async fn write(&self, text: String) {
        self.text.replace(text.clone());
        if let Err(error) = self.try_write(&text).await {
            tracing::warn!(
                "{error}: the next start cannot tell how this run ended, so its replicas \
                 will lead only after they have caught up, or if no other can"
            );
        }
    }

    async fn try_write(&self, text: &str) -> io::Result<()> {
        let file = Path::new(FILE);
        let written = self
            .storage
            .replace_with_space(SpacePriority::Metadata, file, text.as_bytes())
            .await;
        self.has_write_failed.set(written.is_err());
        written
    }
}

fn text_of(runs: &[Run]) -> String {
    runs.iter().map(Run::to_string).collect()
}

impl Run {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let incarnation = Incarnation::new(u64::from_str_radix(words.next()?, 16).ok()?);
        let boot = u32::from_str_radix(words.next()?, 16).ok();
        Some(Self {
            incarnation,
            boot,
            has_stopped: words.next()? == "stopped",
            checkpoints: words.next().and_then(CheckpointDigest::parse),
        })
    }

    fn seen_from(self, boot: Option<u32>) -> PreviousShutdown {
        let end = match self.has_stopped {
            true => ShutdownKind::Stopped,
            false if boot.is_some() && boot == self.boot => ShutdownKind::Killed,
            false => ShutdownKind::PowerLost,
        };
        let incarnation = self.incarnation;
        PreviousShutdown { incarnation, end }
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let boot = self
            .boot
            .map_or("-".to_owned(), |boot| format!("{boot:08x}"));
        let state = if self.has_stopped {
            "stopped"
        } else {
            "running"
        };
        let checkpoints = self
            .checkpoints
            .map_or(String::new(), |it| format!(" {it}"));
        writeln!(f, "{} {boot} {state}{checkpoints}", self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_runtime::sim::{Fault, Operation};
    use corelog_runtime::{SimulatedDisk, Simulator};

    use super::*;

    /// Starts incarnation `own`, and returns its report on earlier runs.
    fn start(
        disk: &SimulatedDisk,
        own: u64,
        registered: u64,
        stops: bool,
    ) -> Vec<(u64, ShutdownKind)> {
        let runs = LastRuns::new(Storage::simulated(disk.clone()));
        Simulator::new(0).run(async move {
            let registered = Some(Incarnation::new(registered));
            runs.load().await.unwrap();
            runs.verify_clean_shutdown().await.unwrap();
            let earlier = runs.begin(Incarnation::new(own), registered, false).await;
            if stops {
                runs.record_clean_shutdown().await;
            }
            earlier
                .iter()
                .map(|it| (it.incarnation.get(), it.end))
                .collect()
        })
    }

    #[test]
    fn a_start_tells_a_stop_from_a_kill_and_from_a_power_cut() {
        let disk = SimulatedDisk::new(0);
        assert_eq!(start(&disk, 1, 0, true), []);
        disk.power_cut();
        assert_eq!(start(&disk, 2, 1, false), [(1, ShutdownKind::Stopped)]);
        disk.process_death();
        assert_eq!(start(&disk, 3, 2, false), [(2, ShutdownKind::Killed)]);
        disk.power_cut();
        assert_eq!(start(&disk, 4, 3, false), [(3, ShutdownKind::PowerLost)]);
    }

    #[test]
    fn a_read_error_does_not_change_how_the_last_run_ended() {
        for nth in 1..=2 {
            let disk = SimulatedDisk::new(0);
            disk.put(Path::new("journal/start.checkpoint"), b"a")
                .unwrap();
            start(&disk, 1, 0, true);
            disk.fail_nth(Operation::Read, nth, Fault::Device);
            let runs = LastRuns::new(Storage::simulated(disk.clone()));
            Simulator::new(0).run(async move {
                runs.load().await.unwrap();
                if runs.verify_clean_shutdown().await.is_ok() {
                    runs.begin(Incarnation::new(2), None, false).await;
                }
            });
            assert!(start(&disk, 3, 1, false).contains(&(1, ShutdownKind::Stopped)));
        }
    }

    #[test]
    fn a_stop_whose_checkpoints_are_gone_counts_as_a_power_cut() {
        let disk = SimulatedDisk::new(0);
        disk.put(Path::new("journal/start.checkpoint"), b"a")
            .unwrap();
        start(&disk, 1, 0, true);
        disk.lose(Path::new("journal")).unwrap();
        assert_eq!(start(&disk, 2, 1, false), [(1, ShutdownKind::PowerLost)]);
    }

    #[test]
    fn a_stop_whose_checkpoints_have_gone_back_counts_as_a_power_cut() {
        for (start_at_stop, start_later, end) in [
            (Some(7), 7, ShutdownKind::PowerLost),
            // The rollback restores a file that was lost or corrupted while the broker ran.
            (None, 7, ShutdownKind::PowerLost),
            (Some(3), 7, ShutdownKind::PowerLost),
            // A later run replayed the journals, and died before it was recorded.
            (Some(7), 8, ShutdownKind::Stopped),
        ] {
            let disk = SimulatedDisk::new(0);
            let put = |name: &str, generation: u64, content: u8| {
                let header = [
                    &b"CLCP\x06\0\0\0"[..],
                    &[content; 4],
                    &generation.to_le_bytes(),
                    &[0; 8],
                ];
                let path = format!("journal/{name}.checkpoint");
                disk.put(Path::new(&path), &header.concat()).unwrap();
            };
            put("shard-0", 7, 2);
            if let Some(generation) = start_at_stop {
                put("start", generation, 0);
            }
            start(&disk, 1, 0, true);
            if start_at_stop == Some(7) {
                let noted = disk.contents(Path::new(FILE)).unwrap();
                assert_eq!(
                    noted,
                    b"0000000000000001 00000001 stopped 00000007:0b764817\n"
                );
            }
            put("shard-0", 7, 1);
            put("start", start_later, 0);
            assert_eq!(start(&disk, 2, 1, false), [(1, end)]);
        }
    }

    #[test]
    fn a_run_whose_disk_failed_counts_as_one_that_lost_power_at_later_starts_too() {
        let disk = SimulatedDisk::new(0);
        start(&disk, 1, 0, false);
        let runs = LastRuns::new(Storage::simulated(disk.clone()));
        let earlier = Simulator::new(0).run(async move {
            runs.load().await.unwrap();
            runs.begin(Incarnation::new(2), None, true).await
        });
        assert_eq!(earlier[0].end, ShutdownKind::PowerLost);
        assert_eq!(
            start(&disk, 3, 1, false),
            [(2, ShutdownKind::Killed), (1, ShutdownKind::PowerLost)]
        );
    }

    #[test]
    fn a_failed_disk_is_remembered_over_a_start_that_ends_after_its_replay() {
        let disk = SimulatedDisk::new(0);
        start(&disk, 1, 0, false);
        let runs = LastRuns::new(Storage::simulated(disk.clone()));
        Simulator::new(0).run(async move {
            runs.load().await.unwrap();
            runs.record_lost_writes().await
        });
        disk.process_death();
        assert_eq!(start(&disk, 3, 1, false), [(1, ShutdownKind::PowerLost)]);
    }

    /// A power loss still takes the killed run's unsynced writes, even after several failed
    /// startups.
    #[test]
    fn the_registered_run_is_remembered_over_starts_that_never_register() {
        let disk = SimulatedDisk::new(0);
        start(&disk, 1, 0, false);
        start(&disk, 2, 1, true);
        assert_eq!(
            start(&disk, 3, 1, false),
            [(2, ShutdownKind::Stopped), (1, ShutdownKind::Killed)]
        );
        disk.power_cut();
        assert_eq!(
            start(&disk, 4, 1, false),
            [
                (3, ShutdownKind::PowerLost),
                (2, ShutdownKind::Stopped),
                (1, ShutdownKind::PowerLost)
            ]
        );
        for own in 5..40 {
            let earlier = start(&disk, own, 1, false);
            assert!(earlier.len() <= UNREGISTERED_MAX + 1);
            assert_eq!(earlier.last(), Some(&(1, ShutdownKind::PowerLost)));
        }
    }

    #[test]
    fn a_run_that_started_on_a_full_disk_is_recorded_once_there_is_room() {
        let disk = SimulatedDisk::new(0);
        start(&disk, 1, 0, true);
        disk.leave_room(Some(0));
        let (runs, full) = (
            LastRuns::new(Storage::simulated(disk.clone())),
            disk.clone(),
        );
        Simulator::new(0).run(async move {
            runs.begin(Incarnation::new(2), None, false).await;
            assert!(runs.has_write_failed.get());
            full.leave_room(None);
            runs.retry_until_recorded().await;
        });
        disk.process_death();
        assert_eq!(start(&disk, 3, 2, false), [(2, ShutdownKind::Killed)]);
    }

    #[test]
    fn a_restored_directory_never_reports_the_registered_run() {
        let disk = SimulatedDisk::new(0);
        start(&disk, 1, 0, true);
        let restore = disk.snapshot();
        start(&disk, 2, 1, true);
        restore();
        for own in [3, 4] {
            let earlier = start(&disk, own, 2, false);
            assert!(earlier.iter().all(|(run, _)| *run != 2), "{earlier:?}");
        }
    }

    #[test]
    fn the_file_is_read_as_it_was_written_and_damage_is_no_report() {
        let disk = SimulatedDisk::new(0);
        let text = "00000000000000ab 00000001 running\n000000000000000c - stopped\n";
        disk.put(Path::new(FILE), text.as_bytes()).unwrap();
        assert_eq!(
            start(&disk, 1, 12, false),
            [(0xab, ShutdownKind::Killed), (12, ShutdownKind::Stopped)]
        );
        let written = disk.contents(Path::new(FILE)).unwrap();
        assert_eq!(
            written,
            format!("0000000000000001 00000001 running\n{text}").as_bytes()
        );

        let disk = SimulatedDisk::new(0);
        disk.put(Path::new(FILE), b"\xff\x00 1 stopped").unwrap();
        assert_eq!(start(&disk, 2, 1, false), []);
    }
}
