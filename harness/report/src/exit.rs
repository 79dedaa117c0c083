//! Exit codes, and errors that end the program.
//!
//! | Code | Meaning |
//! |---|---|
//! | 0 | valid, or done |
//! | 1 | invalid: a guarantee was violated, and the evidence is printed |
//! | 2 | unknown: for example, a limit was reached, or no requested fault had an effect |
//! | 254 | wrong arguments or input |
//! | 255 | the harness or the machine failed |

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

use crate::{DirectoryError, RecordError, RunVerdict, render};

/// The exit code if the harness or the machine failed.
pub const INTERNAL: u8 = 255;

/// The outcome of a command, which determines the process's exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The verdict is valid, or a command without a verdict succeeded.
    Valid,
    /// A guarantee was violated.
    Invalid,
    /// The verdict is unknown: the test was inconclusive.
    Unknown,
    /// Wrong arguments or input.
    Usage,
    /// The harness or the machine failed.
    Internal,
}

impl Exit {
    /// The worse of the two. An error outweighs any verdict.
    #[must_use]
    pub fn worse(self, other: Exit) -> Exit {
        let weight = |exit| match exit {
            Exit::Valid => 0,
            Exit::Unknown => 1,
            Exit::Invalid => 2,
            Exit::Usage => 3,
            Exit::Internal => 4,
        };
        if weight(other) > weight(self) { other } else { self }
    }
}

impl From<RunVerdict> for Exit {
    fn from(verdict: RunVerdict) -> Exit {
        match verdict {
            RunVerdict::Valid => Exit::Valid,
            RunVerdict::Invalid => Exit::Invalid,
            RunVerdict::Unknown => Exit::Unknown,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(match exit {
            Exit::Valid => 0,
            Exit::Invalid => 1,
            Exit::Unknown => 2,
            Exit::Usage => 254,
            Exit::Internal => INTERNAL,
        })
    }
}

/// An error message with an exit code. It ends the command, or only the current file if the command processes
/// several.
#[derive(Debug)]
pub struct CliError {
    exit: Exit,
    why: String,
}

impl CliError {
    /// Creates an error for invalid arguments or input (exit code 254).
    pub fn usage(why: impl Display) -> CliError {
        CliError { exit: Exit::Usage, why: why.to_string() }
    }

    /// Creates an error for a failure of the harness or the machine (exit code 255).
    pub fn internal(why: impl Display) -> CliError {
        CliError { exit: Exit::Internal, why: why.to_string() }
    }

    /// Whether arguments or input are to blame.
    pub fn is_usage(&self) -> bool {
        self.exit == Exit::Usage
    }

    /// The message.
    pub fn why(&self) -> &str {
        &self.why
    }

    /// Prints the message to standard error, and returns the exit code.
    pub fn print(self) -> Exit {
        // Indent continuation lines, such as a node's output, so that they can't be mistaken for the
        // harness's own.
        let why = render::without_controls(&self.why).replace('\n', "\n  ");
        // Ignore a write error, because the exit code still reports the failure.
        let _ = writeln!(io::stderr(), "harness: {why}");
        self.exit
    }

    /// Prints the message to standard error, and with `json` also as an object to standard output.
    pub fn print_all(self, json: bool) -> Exit {
        if json {
            print_error(&self.why);
        }
        self.print()
    }
}

impl From<RecordError> for CliError {
    fn from(error: RecordError) -> CliError {
        CliError::usage(error)
    }
}

impl From<DirectoryError> for CliError {
    fn from(error: DirectoryError) -> CliError {
        if error.is_user_error { CliError::usage(error) } else { CliError::internal(error) }
    }
}

/// Prints `{"error": …}`, because `--json` must produce an object even on failure.
fn print_error(why: &str) {
    // Ignore a write error, because the exit code and standard error also report the failure.
    let _ = render::json(&serde_json::json!({ "error": why }));
}

/// Prints help or an error of the argument parser, and returns the exit code.
pub fn of_clap(error: &clap::Error, json: bool) -> Exit {
    // If printing fails, there is nowhere to report it.
    let _ = error.print();
    if !error.use_stderr() {
        return Exit::Valid;
    }
    if json {
        let text = error.render().to_string();
        let why: Vec<&str> = text.lines().take_while(|line| !line.starts_with("Usage:")).collect();
        print_error(why.join("\n").trim().trim_start_matches("error: "));
    }
    Exit::Usage
}
