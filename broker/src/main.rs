//! The broker binary. Its work is in `corelog-server`, which a new commit does not recompile.

use std::process::ExitCode;

use corelog_runtime::ReleasingAllocator;
// Cargo would warn that it is unused. `Cargo.toml` says why it is a dependency.
use hdrhistogram as _;
use mimalloc::MiMalloc;

/// mimalloc uses huge pages, so a 1 MiB direct write is one DMA segment, not hundreds.
#[global_allocator]
static ALLOCATOR: ReleasingAllocator<MiMalloc> = ReleasingAllocator::new(MiMalloc);

fn main() -> ExitCode {
    corelog_server::run_program(env!("BUILT_VERSION"))
}
