//! The application under test. The inputs' keys are event ids.
//!
//! | input | operators | output |
//! |---|---|---|
//! | `views` | repartition by page, tumbling count, final results | `counts`: page, window start, count |
//! | `stragglers` | the same, with disorder beyond the grace period | `straggler-counts`; `late`: page, id, 0 |
//! | `orders`, `payments` | left join | `paid`: id, page, amount or 0 |
//! | `visits` | a processor that numbers new visitors | `numbered`: visitor, number, id |
//! | `idle`, with one record per partition | a processor that counts its wall-clock punctuations | `ticks`: partition, number, 0 |

use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_streams::{
    BoxError, ClientConfig, InitContext, JoinWindows, Json, KeyValueStore, Number, Processor,
    ProcessorContext, PunctuationType, Schedule, Store, StreamsBuilder, TimeWindows, Topology,
    TopologyError,
};

use super::input::{GRACE_MS, JOIN_WINDOW_MS, WINDOW_MS};
use super::{ABSENCE, SESSION};

pub(super) const VIEWS: &str = "views";
pub(super) const STRAGGLERS: &str = "stragglers";
pub(super) const ORDERS: &str = "orders";
pub(super) const PAYMENTS: &str = "payments";
pub(super) const VISITS: &str = "visits";
pub(super) const IDLE: &str = "idle";
pub(super) const INPUTS: [&str; 6] = [VIEWS, STRAGGLERS, ORDERS, PAYMENTS, VISITS, IDLE];

// All but `LATE` also name the store behind the topic.
pub(super) const COUNTS: &str = "counts";
pub(super) const STRAGGLER_COUNTS: &str = "straggler-counts";
pub(super) const LATE: &str = "late";
pub(super) const PAID: &str = "paid";
pub(super) const NUMBERED: &str = "numbered";
pub(super) const TICKS: &str = "ticks";
pub(super) const OUTPUTS: [&str; 6] = [COUNTS, STRAGGLER_COUNTS, LATE, PAID, NUMBERED, TICKS];

pub(super) const APPLICATION_ID: &str = "verify";
/// The store of each partition's last visitor number. It is in memory, so every start restores it.
pub(super) const LAST_NUMBER: &str = "last-number";
const TICK_INTERVAL: Duration = Duration::from_millis(250);

type Context<'a> = ProcessorContext<'a, u64, [u64; 2]>;

pub(super) fn config(servers: &str, state_dir: &Path) -> ClientConfig {
    super::client_config(servers)
        .set("application.id", APPLICATION_ID)
        .set("state.dir", state_dir.display())
        .set("num.stream.threads", 2)
        .set("num.standby.replicas", 1)
        .set("transaction.timeout.ms", SESSION.as_millis() + 1000)
        // Kills must meet checkpoints, and reads must reach the files.
        .set("statestore.checkpoint.interval.ms", 1000)
        .set("statestore.cache.max.bytes", 256 << 10)
        // A paused leader looks like an empty partition, and the join would go on without it.
        .set("max.task.idle.ms", 3_600_000)
}

/// The next punctuation of any instance removes this file, and blocks its worker for a while.
pub(super) fn block_request(state_dir: &Path) -> PathBuf {
    state_dir.with_file_name("block")
}

pub(super) fn topology(state_dir: &Path) -> Result<Topology, TopologyError> {
    let [window, join_window, grace] =
        [WINDOW_MS, JOIN_WINDOW_MS, GRACE_MS].map(Duration::from_millis);
    let builder = StreamsBuilder::new();
    let stream = |topic| builder.stream::<u64, u64>(topic, Number);

    for (input, output) in [(VIEWS, COUNTS), (STRAGGLERS, STRAGGLER_COUNTS)] {
        let by_page = stream(input)
            .map(|id, page| (page, [id, 0]))
            .repartition(input);
        let mut windowed = by_page
            .group_by_key()
            .windowed_by(TimeWindows::tumbling(window).grace(grace));
        if input == STRAGGLERS {
            windowed = windowed.late_to(LATE, Json);
        }
        windowed
            .count(output)
            .on_window_close()
            .map_values(|it| [it.window.start.get().unsigned_abs(), it.value])
            .to(output, Json);
    }

    let windows = JoinWindows::within(join_window).grace(grace);
    stream(ORDERS)
        .left_join(stream(PAYMENTS), windows, PAID, |_, page, amount| {
            [*page, amount.copied().unwrap_or(0)]
        })
        .to(PAID, Json);

    builder.add_store::<u64, u64>(NUMBERED);
    builder.add_store::<u64, u64>(Store::named(LAST_NUMBER).in_memory());
    stream(VISITS)
        .process("numbering", &[NUMBERED, LAST_NUMBER], |init| {
            Ok(Numbering {
                numbers: init.store(NUMBERED)?,
                counter: Counter::new(init, LAST_NUMBER)?,
            })
        })
        .to(NUMBERED, Json);

    builder.add_store::<u64, u64>(TICKS);
    let block_request = block_request(state_dir);
    stream(IDLE)
        .process("ticking", &[TICKS], move |init| {
            init.schedule(TICK_INTERVAL, PunctuationType::WallClockTime);
            Ok(Ticking {
                counter: Counter::new(init, TICKS)?,
                block_request: block_request.clone(),
            })
        })
        .to(TICKS, Json);
    builder.build()
}

/// Counts from 1 in each task. Lost state gives a number twice.
struct Counter {
    store: KeyValueStore<u64, u64>,
    partition: u64,
}

impl Counter {
    fn new(init: &mut InitContext<'_>, store: &str) -> Result<Self, BoxError> {
        Ok(Self {
            store: init.store(store)?,
            partition: init.partition().get().try_into()?,
        })
    }

    fn increment(&mut self) -> Result<u64, BoxError> {
        Ok(self.store.update(&self.partition, |last| {
            *last += 1;
            *last
        })?)
    }
}

struct Numbering {
    numbers: KeyValueStore<u64, u64>,
    counter: Counter,
}

impl Processor<u64, u64> for Numbering {
    type Key = u64;
    type Value = [u64; 2];

    fn process(
        &mut self,
        id: u64,
        visitor: u64,
        context: &mut Context<'_>,
    ) -> Result<(), BoxError> {
        if self.numbers.get(&visitor)?.is_none() {
            let number = self.counter.increment()?;
            self.numbers.put(visitor, number)?;
            context.forward(visitor, [number, id]);
        }
        Ok(())
    }
}

/// Its transactions move no offset, and a zombie's must be refused all the same.
struct Ticking {
    counter: Counter,
    block_request: PathBuf,
}

impl Processor<u64, u64> for Ticking {
    type Key = u64;
    type Value = [u64; 2];

    fn process(&mut self, _: u64, _: u64, _: &mut Context<'_>) -> Result<(), BoxError> {
        Ok(())
    }

    fn punctuate(&mut self, _: Schedule, context: &mut Context<'_>) -> Result<(), BoxError> {
        if std::fs::remove_file(&self.block_request).is_ok() {
            std::thread::sleep(ABSENCE);
        }
        context.forward(self.counter.partition, [self.counter.increment()?, 0]);
        Ok(())
    }
}
