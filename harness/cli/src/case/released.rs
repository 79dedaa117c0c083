//! Loads cases and run directories written by earlier releases, which saved a run's flags as a command line.
//!
//! A case keeps the flags that the user chose separate from those that the harness generated, such as the seed.
//! Earlier releases didn't record that distinction, so their flags are loaded as if the user had chosen them. No
//! other module parses a command line that the harness printed.

use std::path::Path;

use engine::Folder;
use frontend::exit::Refusal;
use runner::Commands;
use serde::Deserialize;

use super::Case;
use crate::args::{RunArgs, RunFlags};

const SCHEDULE: &str = "schedule.toml";

#[derive(Deserialize)]
struct OldResults {
    commands: Commands,
}

/// Parses the `flags` field of a `case.json` file that uses format version 1.
pub(super) fn parse_flags(words: &[String]) -> Result<RunFlags, Refusal> {
    Ok(RunArgs::parse(words)?.flags)
}

/// Reconstructs a case from the command lines recorded in an old run directory, which has no `case.json`.
pub(super) fn case_of_old_run(run: &Path) -> Result<Case, Refusal> {
    let not_a_run =
        || Refusal::wrong(format_args!("{}: this is not a run directory from `harness run`", run.display()));
    let text = history::read_text(&run.join(Folder::RESULTS)).map_err(|_| not_a_run())?;
    let OldResults { commands } = serde_json::from_str(&text).map_err(|_| not_a_run())?;

    // An old run directory records two command lines. Prefer `same_faults`, because its paths are absolute. The
    // paths in `repeat` may be relative to an unknown directory.
    let command = commands.same_faults.as_ref().unwrap_or(&commands.repeat);
    let words = shlex::split(command).ok_or_else(not_a_run)?;
    let position = words.iter().take(3).position(|word| word == "run").ok_or_else(not_a_run)?;
    let mut case = Case { chosen: parse_flags(&words[position + 1..])?, ..Case::default() };

    if commands.same_faults.is_some() {
        // Use the schedule in the run directory instead of the recorded path, because the directory may have moved.
        let path = run.join(SCHEDULE);
        let schedule = history::read_text(&path);
        case.schedule =
            Some(schedule.map_err(|error| Refusal::wrong(format_args!("{}: {error}", path.display())))?);
        case.chosen.common.schedule = Some(path);
        // `same_faults` includes the client and node counts even if the user didn't choose them. Mark them as
        // generated, so that the reducer may lower them.
        case.generated.common.concurrency = case.chosen.common.concurrency.take();
        case.generated.common.node_counts = std::mem::take(&mut case.chosen.common.node_counts);
    }
    Ok(case)
}
