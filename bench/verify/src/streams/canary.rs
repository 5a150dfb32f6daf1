//! Plants a bug in the application's processes, to show that a run catches it.

use anyhow::{Result, bail};
use corelog_streams::canary::{Canary, plant_in_process};

const VARIABLE: &str = "CORELOG_STREAMS_CANARY";

pub(super) fn plant_if_named() -> Result<()> {
    let Ok(name) = std::env::var(VARIABLE) else {
        return Ok(());
    };
    plant_in_process(match name.as_str() {
        "unchanged-offsets-not-sent" => Canary::UnchangedOffsetsNotSent,
        "restore-ends-at-last-stable-offset" => Canary::RestoreEndsAtLastStableOffset,
        _ => bail!(
            "{VARIABLE}: there is no canary (deliberate bug) named {name}; .ci/suites.toml lists them"
        ),
    });
    Ok(())
}
