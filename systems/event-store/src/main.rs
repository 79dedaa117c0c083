//! The `event-store` program. Its code is in the library, so that `harness` can run it too.

use std::process::ExitCode;

/// A request makes dozens of small allocations, for which the allocator of glibc is slow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    event_store::main_from(std::env::args_os())
}
