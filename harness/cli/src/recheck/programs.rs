//! Rechecks findings in the user's own programs: Maelstrom-style node programs, and programs tested with
//! `harness crash`.

use std::env;
use std::path::{self, Path, PathBuf};

use crash::CrashCase;
use maelstrom::NodeCase;
use report::exit::CliError;
use report::recheck::{SavedCommand, Variations};
use report::{Board, RecordError, RunRecord, SavedEngine};
use serde::Deserialize as _;
use serde::de::DeserializeOwned;

use super::stored;
use crate::args::Changes;
use crate::saved_findings::Located;

pub(super) enum ProgramCase {
    Crash(CrashCase),
    Node(NodeCase),
}

/// Loads the finding's test case, and calls `work` with a `Variations` object that reruns it. If the saved
/// command's files aren't in the current directory, temporarily changes to the command's original directory.
pub(super) fn with_variations<T>(
    Located { directory, saved }: &Located,
    changes: &Changes,
    out: &Path,
    work: impl FnOnce(&dyn Variations) -> Result<T, CliError>,
) -> Result<T, CliError> {
    let usage_error =
        |why: &dyn std::fmt::Display| CliError::usage(format_args!("{}: {why}", directory.display()));
    let command = saved.command.as_ref().ok_or_else(|| usage_error(&"finding.json has no `command`"))?;
    let case = match saved.engine {
        SavedEngine::Crash => read_case(directory)?.map(ProgramCase::Crash),
        _ => read_case(directory)?.map(ProgramCase::Node),
    };
    let case = match case {
        Some(case) => case,
        None => stored::case_from_command(command).map_err(|error| usage_error(&error.why()))?,
    };
    let bin = changed_bin(changes)?;

    let here = env::current_dir().map_err(CliError::internal)?;
    let absolute = here.join(directory);
    if changes.words.is_empty() && needs_own_directory(command, &here) {
        Board::new().line(&format!(
            "note: its files aren't here, so its command runs in {}",
            command.directory.display()
        ));
        env::set_current_dir(&command.directory).map_err(|error| usage_error(&error))?;
    }
    let variations = match case {
        ProgramCase::Crash(mut case) => {
            case.change_program(bin, &changes.words);
            case.variations(out, saved)
        }
        ProgramCase::Node(mut case) => {
            case.change_program(bin, &changes.words);
            case.variations(out, &absolute, saved)
        }
    };
    let result = variations.and_then(|variations| work(&*variations));
    env::set_current_dir(here).map_err(CliError::internal)?;
    result
}

/// True if the command must run in its original directory, because it refers to files there and none of them
/// exists in `here`. Preferring `here` lets another checkout test its own files.
fn needs_own_directory(command: &SavedCommand, here: &Path) -> bool {
    let parts = command.words.iter().skip(1).flat_map(|word| word.split([' ', '=', '\'', '"', ';']));
    let mut files: Vec<String> = parts.map(str::to_owned).collect();
    // Also try each argument with `.py`, because `harness course echo` implicitly runs `echo.py`.
    files.extend(command.words.iter().map(|word| format!("{word}.py")));
    files.retain(|file| Path::new(file).is_relative() && command.directory.join(file).is_file());
    !files.is_empty() && !files.iter().any(|file| here.join(file).is_file())
}

/// Returns the case that a run saved. Runs of earlier releases have none.
fn read_case<T: DeserializeOwned>(directory: &Path) -> Result<Option<T>, CliError> {
    let record = match RunRecord::read(directory) {
        Err(RecordError::Missing(_)) => return Ok(None),
        other => other?,
    };
    Option::deserialize(&record.case).map_err(|error| {
        CliError::usage(format_args!("{}: the saved case is damaged: {error}", directory.display()))
    })
}

fn changed_bin(changes: &Changes) -> Result<Option<PathBuf>, CliError> {
    match &changes.bin[..] {
        [] => Ok(None),
        // Make an existing path absolute, because the working directory may change. Leave other names for the
        // `PATH` lookup.
        [bin] if bin.exists() => path::absolute(bin).map(Some).map_err(CliError::internal),
        [bin] => Ok(Some(bin.clone())),
        _ => Err(CliError::usage("--bin: this finding has only one program")),
    }
}
