//! The confirmation prompt for irreversible operations.

use std::io::{self, BufRead, Read};

use anyhow::{Context, bail};

use crate::output;

/// # Errors
/// The response is not `yes`, or nobody is there to give one.
pub fn ask() -> anyhow::Result<()> {
    output::print_stderr("Type `yes` to go on:");
    let mut answer = String::new();
    let read = io::stdin().lock().take(100).read_line(&mut answer);
    read.context("cannot read the answer")?;
    if !answer.trim().eq_ignore_ascii_case("yes") {
        bail!("nothing was changed: answer `yes`, or give --yes");
    }
    Ok(())
}
