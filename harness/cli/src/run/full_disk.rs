//! Keeps a full disk from hiding a violation that a series or a search has already found.

use std::path::Path;

use report::exit::{CliError, Exit};

/// Prints the error that ended a series or a search early, and returns the exit code. `exit` is the code for
/// the verdict of the runs so far, and `out` is their output directory.
///
/// An error normally outweighs the verdict. But on a full disk, it only means that a further run or a bug
/// report had no room, and a violation stands without those.
pub(crate) fn exit_after_error(exit: Exit, error: CliError, out: &Path) -> Exit {
    let of_error = error.print();
    if exit == Exit::Invalid && runner::is_disk_nearly_full(out) { exit } else { of_error.worse(exit) }
}
