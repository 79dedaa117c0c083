//! `harness show`: prints the summary of a past run.

use std::path::PathBuf;

use clap::Args;
use report::RunDirectory;
use report::exit::{CliError, Exit};

use super::{OutputDirectory, resolve};
use crate::run_summary::summary;

/// Print the summary of a past run again, without checking its history.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments or no such run.
Example:   harness show latest --verbose")]
pub(crate) struct ShowArgs {
    /// A run directory, a name from `harness runs`, or `latest`
    #[arg(value_name = "RUN", default_value = RunDirectory::LATEST)]
    run: PathBuf,

    #[command(flatten)]
    directory: OutputDirectory,

    /// Don't shorten the summary
    #[arg(long, short)]
    verbose: bool,
}

/// Runs `harness show`.
pub(crate) fn show(args: &ShowArgs) -> Result<Exit, CliError> {
    let mut run = args.run.clone();
    resolve(&mut run, Some(&args.directory.out));
    let record = runner::Observed::read(&run)?;
    summary(&record).print(args.verbose)?;
    Ok(record.verdict.into())
}
