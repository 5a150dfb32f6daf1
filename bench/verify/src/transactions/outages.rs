//! Schedules broker kills and delayed requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use corelog_protocol::native::ApiKey;
use rand::Rng;

use super::proxy::Trap;
use super::{CHECK_INTERVAL, PROGRESS_TIMEOUT, Run};
use crate::broker::BrokerProcess;

/// The APIs to delay, in rotation.
pub(super) const TRAPPED: [ApiKey; 3] = [
    ApiKey::EndTransaction,
    ApiKey::Produce,
    ApiKey::TransactionOffsetCommit,
];
/// Between two traps.
const TRAP_EVERY: Duration = Duration::from_millis(200);
/// One trap in this many also delays InitTransactions, which then fences the id's current owner.
const TRAPS_FOR_AN_ID: u32 = 50;
/// Log2 of the maximum delay in milliseconds. Delays are log-uniform, so a request may arrive in
/// its own transaction, the next, or a much later one.
const LONGEST_DELAY_LOG2: f64 = 9.0;

pub(super) async fn set_traps(run: Arc<Run>) {
    let Some(proxy) = &run.proxy else { return };
    let mut random = run.random("traps");
    for api in TRAPPED.into_iter().cycle() {
        run.sleep_unless_over(TRAP_EVERY).await;
        if run.is_over() {
            break;
        }
        let millis = random.random_range(0.0..LONGEST_DELAY_LOG2).exp2() - 1.0;
        let trap = Trap {
            late_bytes: if random.random() {
                usize::MAX
            } else {
                random.random_range(1..=64)
            },
            delay: Duration::from_secs_f64(millis / 1e3),
        };
        proxy.set_trap(api, trap);
        if random.random_ratio(1, TRAPS_FOR_AN_ID) {
            proxy.set_trap(ApiKey::InitTransactions, trap);
        }
    }
    proxy.remove_traps();
}

/// Kills the broker repeatedly, each time after something was committed. Gives it back at the end.
pub(super) fn kill(run: &Run, mut broker: BrokerProcess) -> Result<BrokerProcess> {
    let Some(every) = run.plan.kill_every else {
        return Ok(broker);
    };
    let mut random = run.random("kills");
    await_commit(run, &mut broker)?;
    loop {
        let due = Instant::now() + every.mul_f64(random.random_range(0.5..1.5));
        while Instant::now() < due && !run.is_over() {
            std::thread::sleep(CHECK_INTERVAL);
        }
        if run.is_over() {
            return Ok(broker);
        }
        let killed = Instant::now();
        broker.kill_and_restart()?;
        run.events().kills += 1;
        if await_commit(run, &mut broker)? {
            run.events().recoveries.push(killed.elapsed());
        }
    }
}

/// False if the run has ended first.
fn await_commit(run: &Run, broker: &mut BrokerProcess) -> Result<bool> {
    let (began, before) = (Instant::now(), run.events().commits);
    while run.events().commits == before {
        if run.is_over() {
            return Ok(false);
        }
        broker.ensure_alive()?;
        ensure!(
            began.elapsed() < PROGRESS_TIMEOUT,
            "no transaction was committed for {} s after the broker had started",
            PROGRESS_TIMEOUT.as_secs()
        );
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(true)
}
