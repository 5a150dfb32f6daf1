//! How long a follower waits for a truncation, which a checkpoint makes durable.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use corelog_broker::log::{LogConfig, PartitionLog};
use corelog_broker::runtime::{now, sleep};
use corelog_protocol::Offset;
use futures_util::future::{try_join, try_join_all};

use crate::fixture::{append_round_robin, dirty, median, open, record};

const PARTITIONS: i32 = 1000;
const BUSY_PARTITIONS: usize = 8;
const ROUNDS: usize = 7;
/// The truncation happens halfway through.
const LOAD: Duration = Duration::from_secs(2);

pub(crate) async fn run(root: PathBuf) -> anyhow::Result<String> {
    let fixture = open(root, 1 + PARTITIONS, LogConfig::default()).await?;
    let (one, others) = fixture.logs.split_at(1);
    let (mut idle, mut among_dirty, mut busy, mut all) = (vec![], vec![], vec![], vec![]);
    let large = record(64 << 10);
    for _ in 0..ROUNDS {
        fixture.shard.checkpoint_now().await?;
        idle.push(cut_last_record(one).await?);
        dirty(others).await?;
        among_dirty.push(cut_last_record(one).await?);
        all.push(cut_last_record(others).await?);
        let loaded = &others[..BUSY_PARTITIONS];
        let cut = async {
            sleep(LOAD / 2).await;
            cut_last_record(one).await
        };
        let (_, waited) = try_join(append_round_robin(loaded, &large, LOAD), cut).await?;
        busy.push(waited);
        for log in loaded {
            log.advance_log_start(log.log_end_offset()).await?;
        }
    }
    fixture.shard.close().await?;
    Ok(format!(
        "truncation: a cut takes {:.1} ms on an idle core, {:.1} ms among {PARTITIONS} dirty partitions, \
         {:.1} ms while {BUSY_PARTITIONS} take all that the disk does; {PARTITIONS} cuts at once {:.1} ms",
        median(idle),
        median(among_dirty),
        median(busy),
        median(all),
    ))
}

/// Appends a record to each log, and returns the milliseconds needed to truncate them all again.
async fn cut_last_record(logs: &[Rc<PartitionLog>]) -> anyhow::Result<f64> {
    dirty(logs).await?;
    let start = now();
    let last = |log: &PartitionLog| Offset::new(log.log_end_offset().get() - 1);
    try_join_all(logs.iter().map(|log| log.truncate(last(log)))).await?;
    Ok((now() - start).as_secs_f64() * 1e3)
}
