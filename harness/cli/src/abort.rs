//! Ends the program with a documented exit code if it aborts, as it does when memory runs out.
#![expect(unsafe_code, reason = "no crate in this program offers a safe way to exit in a signal handler")]

use std::ffi::c_int;

use nix::libc;
use nix::sys::signal::{SigHandler, Signal, signal};

const MESSAGE: &str = "harness: aborted; if it ran out of memory, give it more, or lower --max-memory\n";

extern "C" fn exit_as_broken(_: c_int) {
    // SAFETY: `write` and `_exit` are async-signal-safe, and the message is static.
    unsafe {
        libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len());
        libc::_exit(255);
    }
}

/// Installs a SIGABRT handler that prints a message and exits with 255. Programs that the harness starts
/// don't inherit the handler.
pub(crate) fn exit_on_abort() {
    // SAFETY: the handler touches no state of the program.
    let installed = unsafe { signal(Signal::SIGABRT, SigHandler::Handler(exit_as_broken)) };
    installed.expect("SIGABRT can be caught");
}
