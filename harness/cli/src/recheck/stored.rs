//! Converts the command lines that release 0.1.5 saved for node programs and `harness crash` into cases.

use report::exit::CliError;
use report::recheck::SavedCommand;

use super::programs::ProgramCase;
use crate::command_line::{Command, Harness};

pub(super) fn case_from_command(SavedCommand { words, .. }: &SavedCommand) -> Result<ProgramCase, CliError> {
    let arguments = maelstrom::with_implied_command(words.iter().map(Into::into).collect());
    let parsed = Harness::parse_from_words(&arguments).map_err(|error| {
        let message = error.to_string();
        let first_line = message.lines().next().unwrap_or_default();
        CliError::usage(format_args!("the saved command is not valid: {first_line}"))
    })?;
    match parsed.command {
        Command::Crash(args) => Ok(ProgramCase::Crash(args.into())),
        Command::Maelstrom(args) => args.into_case(words).map(ProgramCase::Node),
        Command::Challenge(args) => Ok(ProgramCase::Node(args.to_case(words))),
        Command::Course(args) => Ok(ProgramCase::Node(args.to_case(words))),
        _ => Err(CliError::usage("the saved command is not a test")),
    }
}
