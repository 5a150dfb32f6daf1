//! Runs this program under callgrind.

use std::process::Command;

use anyhow::{Context, bail};

/// Batches of the short run, for batches of one record.
const BATCHES: u32 = 2_000;
/// Length of the long run, as a multiple of the short one.
const TIMES: u32 = 3;
/// Bytes of records that a short run holds, at most, if that is a few batches.
const MOST_BYTES: u32 = 8 << 20;
const LEAST_BATCHES: u32 = 10;

/// One run.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) idempotent: bool,
    pub(crate) batches: u32,
    /// In each batch.
    pub(crate) records: u32,
    pub(crate) value_bytes: u32,
}

impl Load {
    pub(crate) fn parse(arguments: [&str; 4]) -> anyhow::Result<Self> {
        let [idempotent, batches, records, value_bytes] = arguments;
        Ok(Self {
            idempotent: idempotent.parse()?,
            batches: batches.parse()?,
            records: records.parse()?,
            value_bytes: value_bytes.parse()?,
        })
    }

    pub(crate) fn arguments(self) -> [String; 4] {
        [
            self.idempotent.to_string(),
            self.batches.to_string(),
            self.records.to_string(),
            self.value_bytes.to_string(),
        ]
    }

    /// A record's value.
    pub(crate) fn value(self) -> Vec<u8> {
        vec![b'x'; self.value_bytes as usize]
    }

    /// An upper bound on a batch's size.
    pub(crate) fn batch_bytes(self) -> u32 {
        self.records * (self.value_bytes + 32) + 128
    }
}

/// Instructions per record: the difference between a long and a short run, whatever `load` says of
/// the number of batches.
pub(crate) fn of_a_record(
    load: Load,
    arguments: impl Fn(Load) -> Vec<String>,
) -> anyhow::Result<f64> {
    let most = (MOST_BYTES / load.batch_bytes()).max(LEAST_BATCHES);
    let batches = (BATCHES / load.records.min(10)).min(most);
    let run = |batches| count(&arguments(Load { batches, ..load }));
    let (short, long) = (run(batches)?, run(batches * TIMES)?);
    let more_records = batches * (TIMES - 1) * load.records;
    Ok((long as f64 - short as f64) / f64::from(more_records))
}

/// Instructions within `measured`.
fn count(arguments: &[String]) -> anyhow::Result<u64> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        // The pattern must not match nested functions, which would toggle collection off.
        .arg("--toggle-collect=*::measured")
        .arg(std::env::current_exe()?)
        .args(arguments)
        .output()
        .context("cannot start valgrind: it has to be installed")?;
    let said = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        bail!("{arguments:?} under valgrind: {}: {said}", output.status);
    }
    let collected = said.lines().find_map(|line| line.split_once("Collected :"));
    let (_, collected) = collected.with_context(|| format!("callgrind tells no count: {said}"))?;
    Ok(collected.trim().parse()?)
}
