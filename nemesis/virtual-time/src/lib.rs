//! Runs an unmodified program in virtual time, so that a run can be reproduced from its seed. The program can
//! use any network protocol.
//!
//! A program uses system calls to read the time, get random bytes and wait. A seccomp filter intercepts those
//! calls, and a tracer emulates them. Clocks return the virtual time, random bytes come from the seed, and a
//! thread that makes a blocking call is suspended by the tracer. Only one thread runs at a time, and the seed
//! determines the order.
//!
//! When all threads are blocked, [`Process::run`] returns. The caller then advances the time to
//! [`Process::next_wakeup`] or to the next input. Waiting therefore takes no real time, and the same inputs
//! at the same times produce the same output.
//!
//! Only the program and its descendants are traced. They are killed when the [`Process`] is dropped, or when
//! the thread that created the `Process` exits for any reason.
//!
//! In a [`Cluster`], the processes run on several hosts, and their TCP connections go through a [`Network`].
//! A host can also lose power (see [`Disks`]), or have a wrong wall clock.
//!
//! Start reading at `scheduler`. It picks the next thread to run and keeps the virtual time, without doing
//! any I/O. `tracer` traces the threads, and `tracer::calls` lists the system calls. All `unsafe` code is in
//! `sys`.
//!
//! Only x86-64 is supported. Threads only switch at system calls, so races in the code that runs between
//! system calls are never explored. The contents of files aren't virtualized. File timestamps, the statistics
//! in `/proc` and the CPU's features are only virtualized in a [`Cluster`]. [`Process::leaks`] counts the
//! system calls that are known to leak real time or real randomness into the program.
#![cfg_attr(not(target_arch = "x86_64"), allow(dead_code, reason = "there is no tracer"))]

mod cluster;
mod disks;
mod network;
mod one_core;
mod process;
mod scheduler;
#[cfg(target_arch = "x86_64")]
mod sys;
#[cfg_attr(not(target_arch = "x86_64"), path = "no_tracer.rs")]
mod tracer;

pub use cluster::{Cluster, FILES, HOST_VARIABLE};
pub use disks::Disks;
pub use network::{Cut, Network, Stopped};
pub use one_core::OneCore;
pub use process::{End, Output, Process, Program, Stream, check_machine};
