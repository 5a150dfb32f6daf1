//! `corelog`: the operator's command line. Only this package is compiled again for a new commit.

use std::process::ExitCode;

fn main() -> ExitCode {
    corelog_cli::main(env!("BUILT_VERSION"))
}
