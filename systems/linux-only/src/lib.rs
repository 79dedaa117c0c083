//! Stops the build with one clear error on operating systems other than Linux.
//!
//! A check in a binary would come too late, because Cargo compiles its dependencies first, and they would
//! fail with many errors about missing system calls. So the lowest crates that need Linux or Unix depend on
//! this crate, on the targets that they don't support. Cargo then never starts them, or any crate above them.
//!
//! The `checker` library is portable, so neither it nor its dependencies may depend on this crate.

#[cfg(not(target_os = "linux"))]
compile_error!("the harness and the servers need Linux; to use a VM or WSL 2, see docs/testing/install.md");
