//! Stops the build with one clear error on operating systems other than Linux.
//!
//! Cargo runs this script early, because it has no dependencies. A `compile_error!` would come too late, and
//! would be buried under errors about missing system calls.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!("cargo::error=the harness needs Linux; to use a VM or WSL 2, see docs/testing/install.md");
    }
}
