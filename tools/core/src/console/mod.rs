//! What the console reads from the cluster: samples with their history, and records.

pub mod error;
pub mod history;
pub mod records;
pub mod sample;
pub mod sampler;

use std::time::Duration;

use corelog_client::Admin;

use crate::admin::API_TIMEOUT;
use crate::args::Global;

/// After this time, what only a silent broker knows is shown as unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub fn with_call_timeout(admin: &Admin, global: &Global) -> Admin {
    match global.sets(API_TIMEOUT) {
        true => admin.clone(),
        false => admin.with_timeouts(CALL_TIMEOUT, CALL_TIMEOUT),
    }
}
