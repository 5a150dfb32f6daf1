//! Schedules the delayed requests.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::native::ApiKey;
use rand::RngExt;

use super::Run;
use super::proxy::Trap;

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
    let Some(proxy) = &run.workload.proxy else {
        return;
    };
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
