//! What commands print and write: results, progress, pages and files for build servers.

pub(crate) mod board;
pub mod formats;
pub mod overwrite;
pub mod page;
pub mod render;

use clap::Args;

use self::formats::{Reports, TestCase};
use crate::exit::{Exit, Refusal};

/// The flags for the results of a command.
#[derive(Args, Clone, Debug, Default)]
#[non_exhaustive]
pub struct Output {
    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    pub json: bool,

    /// The files for build servers.
    #[command(flatten)]
    pub reports: Reports,
}

impl Output {
    /// Prints text for people, unless the result is JSON.
    pub fn print(&self, text: &str) -> Result<(), Refusal> {
        if self.json { Ok(()) } else { render::text(text) }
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
