//! Runs an unmodified program in virtual time, repeatably from a seed. It knows no protocol.
//!
//! A program learns the time, gets random bytes and waits only through system calls. A seccomp filter stops it at
//! those calls, and a tracer answers them: clocks show the virtual time, random bytes come from the seed, and a thread
//! that would wait is left stopped. Only one thread runs at a time, and the seed chooses which. When all threads
//! wait, [`Process::run`] returns, and the caller moves the time on to [`Process::next_wakeup`] or to the next input.
//! So waiting costs nothing, and the same input at the same times gives the same output.
//!
//! Only the started program and its descendants are traced. They are killed when the [`Process`] is dropped, or when
//! the thread that started it ends for any reason.
//!
//! In a [`Cluster`], those processes run on several hosts, and their TCP connections pass a [`Network`].
//!
//! Where to read: `scheduler` decides who runs and what time it is, and is pure. `tracer` follows the threads, and
//! `tracer::calls` lists the system calls. All `unsafe` code is in `sys`.
//!
//! Left out: architectures other than x86-64; races between two system calls, since a thread is never interrupted
//! there; the instruction `rdrand`; the contents of files, `/proc` included, and outside of a cluster their times. Calls that are known to let real
//! time or chance in are counted: see [`Process::leaks`].
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]
#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code, reason = "there is no tracer"))]

mod cluster;
mod network;
mod one_core;
mod process;
mod scheduler;
#[cfg(target_arch = "x86_64")]
mod sys;
#[cfg_attr(not(target_arch = "x86_64"), path = "no_tracer.rs")]
mod tracer;

pub use cluster::{Cluster, FILES, HOST_VARIABLE};
pub use network::{Cut, Network, Stopped};
pub use one_core::OneCore;
pub use process::{End, Output, Process, Program, Stream, check_machine};
