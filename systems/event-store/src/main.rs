//! The `event-store` program. Its code is in the library, so that `harness` can run it too.

use std::process::ExitCode;

/// Use mimalloc, because each request makes dozens of small allocations, which are slow with glibc's
/// allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    event_store::main_from(std::env::args_os())
}
