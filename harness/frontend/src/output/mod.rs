//! What commands print and write: results, progress, pages and files for build servers.

pub(crate) mod board;
pub mod formats;
pub mod overwrite;
pub mod page;
pub mod render;
pub(crate) mod summary;

use clap::Args;

use self::formats::{Reports, TestCase};
use self::summary::TerminalSummary;
use crate::exit::{Exit, Refusal};

/// The flags for the results of a command.
#[derive(Args, Clone, Debug, Default)]
#[non_exhaustive]
pub struct Output {
    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    pub json: bool,

    /// Print all details before the summary, and don't shorten the summary
    #[arg(long, short)]
    pub verbose: bool,

    /// The files for build servers.
    #[command(flatten)]
    pub reports: Reports,
}

impl Output {
    /// Prints text for people, unless the result is JSON.
    pub fn print(&self, text: &str) -> Result<(), Refusal> {
        if self.json { Ok(()) } else { render::text(text) }
    }

    /// Prints the result of a command, unless it is JSON. The `details` come first, and only with `--verbose`.
    pub fn print_summary(&self, details: &str, summary: &TerminalSummary) -> Result<(), Refusal> {
        if self.json {
            return Ok(());
        }
        if self.verbose && !details.is_empty() {
            render::text(&format!("{details}\n"))?;
        }
        summary.print(self.verbose)
    }

    /// Writes the files for build servers after a command has printed its result or has failed, and returns how it ends.
    pub fn report(
        &self,
        title: &str,
        mut cases: Vec<TestCase>,
        result: Result<Exit, Refusal>,
    ) -> Result<Exit, Refusal> {
        // A build server must not take an error for a success.
        if let Err(error) = &result {
            cases.push(TestCase::of_error("the harness can run the test", error));
        }
        let written = self.reports.write(title, &cases);
        let exit = result?;
        Ok(written.err().map_or(exit, |error| error.tell().worse(exit)))
    }
}
