//! The `raft-node` program. Its code is in the library, so that `harness` can run it too.

use std::process::ExitCode;

/// Uses mimalloc, because each request makes dozens of small allocations, which are slow with glibc's
/// allocator.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    raft_node::main_from(std::env::args_os())
}
