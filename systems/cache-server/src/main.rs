//! The `cache-server` program. Its code is in the library, so that `harness` can run it too.

use std::process::ExitCode;

fn main() -> ExitCode {
    cache_server::main_from(std::env::args_os())
}
