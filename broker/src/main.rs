//! The broker binary. Its work is in `corelog-server`, which a new commit does not recompile.

use std::process::ExitCode;

use corelog_runtime::ReleasingAllocator;
use mimalloc::MiMalloc;

/// mimalloc uses huge pages, so a 1 MiB direct write is one DMA segment, not hundreds.
#[global_allocator]
static ALLOCATOR: ReleasingAllocator<MiMalloc> = ReleasingAllocator::new(MiMalloc);

fn main() -> ExitCode {
    corelog_server::run_program(env!("BUILT_VERSION"))
}
