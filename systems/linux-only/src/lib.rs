//! Stops the build with one clear error on operating systems other than Linux.
//!
//! A check in a binary would come too late, because Cargo compiles its dependencies first, and they would
//! fail with many errors about missing system calls. Instead, each low-level crate that needs Linux or Unix
//! depends on this crate when it is built for an unsupported target. The build then fails here, before Cargo
//! compiles those crates.
//!
//! The `checker` library is portable, so neither it nor its dependencies may depend on this crate.

#[cfg(not(target_os = "linux"))]
compile_error!("the harness and the servers need Linux; to use a VM or WSL 2, see docs/testing/install.md");
