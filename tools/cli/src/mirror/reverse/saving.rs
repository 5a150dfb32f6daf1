//! Saves the records that a reversal removes, and the committed ones that the failover has aborted.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use corelog_cli_core::json_record::OutputRecord;
use corelog_client::{Admin, ConsumerBatch, IsolationLevel, OffsetQuery};
use serde::Serialize;

use super::plan::{PartitionPlan, Plan};

const FETCH_BYTES: u32 = 1 << 20;

pub(super) struct SavedFiles {
    committed: SavedFile,
    /// For the records from an open transaction on, whose outcomes no consumer is told.
    undecided: SavedFile,
}

/// It is created with its first record.
#[derive(Serialize)]
pub(super) struct SavedFile {
    path: PathBuf,
    records: u64,
    may_have_aborted_records: bool,
    #[serde(skip)]
    writer: Option<BufWriter<File>>,
}

impl SavedFiles {
    /// Fails early if the file cannot be created.
    pub(super) fn new(path: PathBuf) -> anyhow::Result<Self> {
        create(&path)?;
        std::fs::remove_file(&path)?;
        let file = |path, may_have_aborted_records| SavedFile {
            path,
            records: 0,
            may_have_aborted_records,
            writer: None,
        };
        let mut undecided = path.clone().into_os_string();
        undecided.push(".undecided");
        Ok(Self {
            undecided: file(PathBuf::from(undecided), true),
            committed: file(path, false),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.committed.path
    }

    /// Returns the number of each topic's records, once they are durable.
    pub(super) async fn save(
        &mut self,
        admin: &Admin,
        plans: &[Plan<'_>],
    ) -> anyhow::Result<Vec<u64>> {
        let mut counts = Vec::new();
        for plan in plans {
            let before = self.committed.records + self.undecided.records;
            for partition in &plan.partitions {
                self.save_partition(admin, plan, partition).await?;
            }
            counts.push(self.committed.records + self.undecided.records - before);
        }
        self.committed.sync()?;
        self.undecided.sync()?;
        Ok(counts)
    }

    async fn save_partition(
        &mut self,
        admin: &Admin,
        plan: &Plan<'_>,
        it: &PartitionPlan,
    ) -> anyhow::Result<()> {
        let partition = &it.partition;
        let aborted = Vec::from_iter(
            plan.promotion
                .aborted
                .iter()
                .filter(|it| it.partition == partition.partition),
        );
        let doubted_from = plan
            .promotion
            .stable_ends
            .get(partition.partition.get() as usize)
            .copied()
            .unwrap_or(it.agreed);
        let is_lost = |batch: &ConsumerBatch| {
            let batch = batch.view();
            let mut aborted = aborted
                .iter()
                .filter(|it| Some(it.producer_id) == batch.producer_id());
            batch.next_offset() > it.agreed
                || batch.is_transactional()
                    && (batch.base_offset() >= doubted_from
                        || aborted.any(|it| it.first_offset <= batch.base_offset()))
        };
        let mut next = aborted
            .iter()
            .map(|it| it.first_offset)
            .fold(it.agreed.min(doubted_from), Ord::min)
            .max(it.start);
        if next >= it.end {
            return Ok(());
        }
        let latest = [(partition.clone(), OffsetQuery::Latest)];
        let mut listed = admin
            .list_offsets_with_isolation(&latest, IsolationLevel::ReadCommitted)
            .await;
        let stable = listed
            .remove(partition)
            .expect("each query has a result")?
            .context("a partition has no end")?
            .offset;
        for (file, isolation, end) in [
            (&mut self.committed, IsolationLevel::ReadCommitted, stable),
            (&mut self.undecided, IsolationLevel::ReadUncommitted, it.end),
        ] {
            while next < end {
                let fetched = admin
                    .fetch_batches(partition, next, FETCH_BYTES, isolation)
                    .await?;
                if fetched.next_offset == next {
                    bail!("{partition} sends no records from offset {next}");
                }
                fetched
                    .batches
                    .iter()
                    .filter(|it| is_lost(it))
                    .try_for_each(|it| file.append(it))?;
                next = fetched.next_offset;
            }
        }
        Ok(())
    }

    /// A later run may find the records removed, so it must not seem that this file can go.
    pub(super) fn mention_after(&self, message: &str) -> String {
        let written = [&self.committed, &self.undecided]
            .into_iter()
            .filter(|it| it.records > 0);
        written.fold(message.to_owned(), |message, it| {
            format!("{message}; keep {}", it.path.display())
        })
    }

    pub(super) fn into_written(self) -> Vec<SavedFile> {
        [self.committed, self.undecided]
            .into_iter()
            .filter(|it| it.records > 0)
            .collect()
    }
}

fn create(path: &Path) -> anyhow::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.with_context(|| {
        format!(
            "cannot create {} (--save names another file)",
            path.display()
        )
    })
}

impl SavedFile {
    fn append(&mut self, batch: &ConsumerBatch) -> anyhow::Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(BufWriter::new(create(&self.path)?)),
        };
        for record in batch.records()? {
            serde_json::to_writer(&mut *writer, &OutputRecord::from(&record))?;
            writer.write_all(b"\n")?;
            self.records += 1;
        }
        Ok(())
    }

    fn sync(&mut self) -> anyhow::Result<()> {
        if let Some(writer) = &mut self.writer {
            writer.flush()?;
            writer.get_ref().sync_all()?;
            let path = self.path.canonicalize()?;
            File::open(path.parent().unwrap_or(&path))?.sync_all()?;
        }
        Ok(())
    }
}

impl fmt::Display for SavedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.may_have_aborted_records {
            true => "records that follow an open transaction, and that may be aborted",
            false => "committed records that the source lacks",
        };
        write!(
            f,
            "{} has the {what}: {}",
            self.path.display(),
            self.records
        )
    }
}
