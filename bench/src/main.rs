//! `corelog-bench`: the load test and end-to-end verifier for Corelog.
//!
//! Every commit recompiles this package, so the work is in `corelog-bench-cli`.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The broker's allocator, so that an embedded broker performs like a standalone one.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    corelog_bench_cli::main(env!("BUILT_VERSION"))
}
