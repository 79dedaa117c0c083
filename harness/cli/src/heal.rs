//! `harness heal`: heals the faults and removes the test data that a killed run left behind.

use std::path::PathBuf;

use clap::Args;
use report::exit::{CliError, Exit};
use report::render;

use crate::logging::log_warnings;
use crate::run::to_cli_error;

/// Heal the custom faults and remove the test data that a killed run left behind.
///
/// Runs the heal commands that are recorded in the run directory, so use it only on directories that you
/// trust. Passwords come from the environment or the usual files, such as PGPASSWORD or ~/.pgpass.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 cleaned up, 254 wrong arguments, 255 the cleanup is incomplete.
Example:   harness heal histories/runs/latest")]
pub(crate) struct HealArgs {
    /// Run directory
    #[arg(id = "folder", value_name = "RUN", default_value = "histories/runs/latest")]
    pub(crate) directory: PathBuf,
}

/// Runs `harness heal`.
pub(crate) fn heal(args: &HealArgs) -> Result<Exit, CliError> {
    log_warnings();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::internal)?;
    // Ignore output errors, so that the cleanup continues even if stdout is closed.
    let print_line = |line: &str| drop(render::text(&format!("{}\n", history::printable(line))));
    runtime.block_on(runner::heal(&args.directory, &print_line)).map_err(|error| to_cli_error(&error))?;
    Ok(Exit::Valid)
}
