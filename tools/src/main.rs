//! `corelog`: the operator's command line. Only this package is compiled again for a new commit.

use std::process::ExitCode;

// A dependency only for its features: see Cargo.toml.
use jsonwebtoken as _;

fn main() -> ExitCode {
    corelog_cli::main(env!("BUILT_VERSION"))
}
