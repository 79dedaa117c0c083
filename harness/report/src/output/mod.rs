//! Prints a command's progress and results, and writes its HTML reports and CI report files.

pub(crate) mod board;
pub mod formats;
pub mod overwrite;
pub mod page;
pub mod render;
pub(crate) mod summary;

use clap::Args;
use serde::Serialize;

use self::formats::{Reports, TestCase};
use self::summary::TerminalSummary;
use crate::exit::{CliError, Exit};

/// The flags for the results of a command.
#[derive(Args, Clone, Debug, Default, Serialize)]
pub struct Output {
    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    pub json: bool,

    /// Print all details before the summary, and don't shorten the summary
    #[arg(long, short)]
    pub verbose: bool,

    /// The files for build servers.
    #[command(flatten)]
    #[serde(skip)]
    pub reports: Reports,
}

impl Output {
    /// Prints human-readable text, unless `--json` was given.
    pub fn print(&self, text: &str) -> Result<(), CliError> {
        if self.json { Ok(()) } else { render::text(text) }
    }

    /// Prints the summary of a command, unless `--json` was given. With `--verbose`, prints `details` before
    /// it.
    pub fn print_summary(&self, details: &str, summary: &TerminalSummary) -> Result<(), CliError> {
        if self.json {
            return Ok(());
        }
        if self.verbose && !details.is_empty() {
            render::text(&format!("{details}\n"))?;
        }
        summary.print(self.verbose)
    }

    /// Writes the CI report files after a command has printed its result or failed. Returns the command's
    /// exit status, which also reflects any failure to write the files.
    pub fn report(
        &self,
        title: &str,
        mut cases: Vec<TestCase>,
        result: Result<Exit, CliError>,
    ) -> Result<Exit, CliError> {
        // If the command failed, add the error to the report as a test case, so that CI doesn't show a
        // success.
        if let Err(error) = &result {
            cases.push(TestCase::of_error("the harness can run the test", error));
        }
        let written = self.reports.write(title, &cases);
        let exit = result?;
        Ok(written.err().map_or(exit, |error| error.print().worse(exit)))
    }
}
