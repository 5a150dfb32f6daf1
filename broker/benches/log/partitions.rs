//! Round-robin appends to 1,000 partitions, compared with one partition.

use std::path::PathBuf;
use std::time::Duration;

use corelog_broker::log::{LogConfig, LogOptions};

use crate::fixture::{append_round_robin, median, open, open_with, record};

const PARTITIONS: i32 = 1000;
const ROUNDS: usize = 7;
const SLICE: Duration = Duration::from_millis(1000);

pub(crate) async fn run(root: PathBuf) -> anyhow::Result<String> {
    let fixture = open(root.join("all"), 1 + PARTITIONS, LogConfig::default()).await?;
    let (one, many) = fixture.logs.split_at(1);
    // Large appends to one partition bypass the journal. Disabling that isolates the cost of many
    // partitions.
    let no_bypass = LogOptions {
        bypass_bytes: 8 << 20,
        ..LogOptions::default()
    };
    let journaled = open_with(root.join("journaled"), 1, LogConfig::default(), no_bypass).await?;
    let batch = record(1024);
    // The first appends of a partition create its files.
    append_round_robin(many, &batch, SLICE).await?;
    let mut rates = [const { Vec::new() }; 3];
    let mut ratios = [const { Vec::new() }; 2];
    for _ in 0..ROUNDS {
        let rate_many = append_round_robin(many, &batch, SLICE).await?;
        let rate_one = append_round_robin(one, &batch, SLICE).await?;
        let rate_journaled = append_round_robin(&journaled.logs, &batch, SLICE).await?;
        for (rates, rate) in rates.iter_mut().zip([rate_many, rate_one, rate_journaled]) {
            rates.push(rate);
        }
        ratios[0].push(rate_many / rate_one);
        ratios[1].push(rate_many / rate_journaled);
    }
    fixture.shard.close().await?;
    journaled.shard.close().await?;
    let [many, one, journaled] = rates.map(median);
    let [of_one, of_journaled] = ratios.map(median);
    Ok(format!(
        "partitions: {many:.0} records/s of 1 KiB at sync in {PARTITIONS} partitions; {one:.0} in one: \
         {:.0} %; {journaled:.0} in one through the journal: {:.0} %",
        100.0 * of_one,
        100.0 * of_journaled,
    ))
}
