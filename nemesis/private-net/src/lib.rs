//! A private network in which each node has its own IP address, and all packets pass through a switch that
//! injects faults.
//!
//! The network needs no privileges or external tools. The caller starts the nodes and chooses the faults.
//!
//! ```text
//!  this process       n1            n2            one network namespace each, with an interface `eth0`
//!  10.77.0.254     10.77.0.1     10.77.0.2
//!       │              │             │            pairs of virtual Ethernet interfaces
//!       └──────── the switch ────────┘            one thread, with a packet socket for each host
//! ```
//!
//! To use this crate, call [`helper`] at the start of `main`, and call [`enter`] before spawning any threads.
//! You can then open one [`Network`] at a time. The namespaces are anonymous, so the kernel cleans up
//! everything when the last process that uses them exits.
//!
//! To read the code, start with the `switch` and `wire` modules, which decide what happens to each Ethernet
//! frame (see `frame`) and do no I/O. `forward` moves the frames, and `capture` records them. `namespaces`
//! and `netlink` build the network, and `host` starts a program as if it had its own machine. `holder`
//! connects a container instead. All `unsafe` code is in `sys`. For faults at single requests, `requests`
//! follows connections and `naming` parses them.
//!
//! IPv6 between hosts isn't supported, and there is no route to outside networks.

mod addresses;
mod capture;
mod forward;
mod frame;
mod holder;
mod host;
mod namespaces;
mod naming;
mod netlink;
mod network;
mod own_files;
mod requests;
mod switch;
mod sys;
mod wire;

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

pub use addresses::address;
pub use holder::{HOLDER, HeldHost};
pub use host::{FILES_HELPER, HELPER, on_host, variable_for_program, variable_on_host};
pub use namespaces::{enter, namespace_hint};
pub use network::{Network, NetworkSettings};
pub use requests::{Excerpt, Release};
pub use wire::Disturbed;

/// Acts as one of this crate's helper programs if `argv[0]` names one, and returns its exit code. Otherwise
/// returns `None`. A helper is this executable started again, because entering a user namespace requires a
/// single-threaded process.
#[expect(clippy::print_stderr, reason = "the parent of a helper reads its standard error")]
pub fn helper(arguments: &[OsString]) -> Option<ExitCode> {
    let done = match arguments {
        [name] if name == namespaces::TRIAL => namespaces::trial().map(|()| ExitCode::SUCCESS),
        [name, rest @ ..] if name == HELPER => host::run(rest),
        [name, rest @ ..] if name == FILES_HELPER => host::run_with_own_files(rest),
        [name, rest @ ..] if name == HOLDER => holder::run(rest).map(|()| ExitCode::SUCCESS),
        _ => return None,
    };
    Some(done.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(u8::MAX)
    }))
}

/// Returns a function for `map_err` that prefixes an error with the action that failed.
fn cannot<E: Into<io::Error>>(what: &str) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error: io::Error = error.into();
        io::Error::new(error.kind(), format!("cannot {what}: {error}"))
    }
}
