//! Rechecks the findings of node programs and of `harness crash`, which are defined by the user's command line.

use std::env;
use std::ffi::OsString;
use std::path::{self, Path};

use frontend::Board;
use frontend::exit::Refusal;
use frontend::recheck::{SavedCommand, SavedEngine, Variations};

use crate::args::Changes;
use crate::command_line::{Command, Harness};
use crate::saved_findings::Located;

/// The flags that select runs or say where results go. The recheck decides that itself.
const DROPPED_FLAGS: &str = "--out --junit --summary --part --seeds --seed --replay --threads --test-count";
const DROPPED_SWITCHES: &str = "--json --shrink --log-stderr --log-net-send --log-net-recv";

/// Calls `work` with the variations of a finding, in the working directory that its command needs.
pub(super) fn with_variations<T>(
    Located { directory, saved }: &Located,
    changes: &Changes,
    out: &Path,
    work: impl FnOnce(&dyn Variations) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let wrong = |why: &dyn std::fmt::Display| Refusal::wrong(format_args!("{}: {why}", directory.display()));
    let command = saved.command.as_ref().ok_or_else(|| wrong(&"finding.json has no `command`"))?;
    let words = changed_words(command, saved.engine, changes, out)?;
    let arguments = maelstrom::with_implied_command(words.iter().map(OsString::from).collect());
    let parsed = Harness::parse_from_words(&arguments).map_err(|error| {
        wrong(&format_args!(
            "the saved command is not valid: {}",
            error.to_string().lines().next().unwrap_or_default()
        ))
    })?;

    let here = env::current_dir().map_err(Refusal::broken)?;
    let absolute = here.join(directory);
    if changes.words.is_empty() && needs_own_directory(command, &here) {
        Board::new().line(&format!(
            "note: its files aren't here, so its command runs in {}",
            command.directory.display()
        ));
        env::set_current_dir(&command.directory).map_err(|error| wrong(&error))?;
    }
    let variations = match parsed.command {
        Command::Maelstrom(args) => args.variations(&words, &absolute, saved),
        Command::Challenge(args) => args.variations(&words, &absolute, saved),
        Command::Course(args) => args.variations(&words, &absolute, saved),
        Command::Crash(args) => args.variations(&words, saved),
        _ => Err(wrong(&"the saved command is not a test")),
    };
    let result = variations.and_then(|variations| work(&*variations));
    env::set_current_dir(here).map_err(Refusal::broken)?;
    result
}

/// True if the files that a command names are in its original directory, and none of them is `here`. Another checkout of
/// the project must test its own files.
fn needs_own_directory(command: &SavedCommand, here: &Path) -> bool {
    let parts = command.words.iter().skip(1).flat_map(|word| word.split([' ', '=', '\'', '"', ';']));
    let mut files: Vec<String> = parts.map(str::to_owned).collect();
    // The course implies the name of the program.
    files.extend(command.words.iter().map(|word| format!("{word}.py")));
    files.retain(|file| Path::new(file).is_relative() && command.directory.join(file).is_file());
    !files.is_empty() && !files.iter().any(|file| here.join(file).is_file())
}

/// Returns the words of a command with the user's changes.
fn changed_words(
    command: &SavedCommand,
    engine: SavedEngine,
    changes: &Changes,
    out: &Path,
) -> Result<Vec<String>, Refusal> {
    let end_of_flags = command.words.iter().position(|word| word == "--").unwrap_or(command.words.len());
    let (flags, rest) = command.words.split_at(end_of_flags);
    let mut program =
        if changes.words.is_empty() { rest.get(1..).unwrap_or_default() } else { &changes.words }.to_vec();
    let bin = match &changes.bin[..] {
        [] => None,
        // A bare name may be on the PATH. A path must survive a change of the working directory.
        [bin] if bin.exists() => Some(path::absolute(bin).map_err(Refusal::broken)?),
        [bin] => Some(bin.clone()),
        _ => return Err(Refusal::wrong("--bin: this finding has only one program")),
    };

    let mut words = Vec::new();
    let mut flags = flags.iter();
    while let Some(word) = flags.next() {
        let name = word.split('=').next().unwrap_or_default();
        let is_listed = |names: &str| names.split(' ').any(|listed| listed == name);
        if is_listed(DROPPED_FLAGS) || (name == "--bin" && bin.is_some()) {
            if name == word {
                flags.next();
            }
        } else if !is_listed(DROPPED_SWITCHES) {
            words.push(word.clone());
        }
    }
    words.push(format!("--out={}", out.display()));

    match (bin, program.first_mut()) {
        (Some(bin), Some(first)) if engine == SavedEngine::Crash => {
            *first = bin.to_string_lossy().into_owned();
        }
        (Some(bin), _) => words.push(format!("--bin={}", bin.display())),
        (None, _) => {}
    }
    if !program.is_empty() {
        words.push("--".to_owned());
    }
    Ok([words, program].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(engine: SavedEngine, line: &str, bin: &[&str], words: &[&str]) -> String {
        let command = SavedCommand::new(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        let changes = Changes {
            bin: bin.iter().map(Into::into).collect(),
            words: words.iter().map(ToString::to_string).collect(),
            ..Changes::default()
        };
        changed_words(&command, engine, &changes, Path::new("o")).unwrap().join(" ")
    }

    #[test]
    fn only_the_program_and_the_selection_of_runs_change() {
        let node =
            "/bin/harness maelstrom test --bin old --seeds 0..9 --json --rate=5 --junit=a.xml -- --seed 1";
        assert_eq!(
            changed(SavedEngine::Maelstrom, node, &["new"], &[]),
            "harness maelstrom test --rate=5 --out=o --bin=new -- --seed 1"
        );
        let crash = "harness crash --check c --out x -- old {data}";
        assert_eq!(
            changed(SavedEngine::Crash, crash, &["new"], &[]),
            "harness crash --check c --out=o -- new {data}"
        );
        assert_eq!(
            changed(SavedEngine::Crash, crash, &[], &["p", "q"]),
            "harness crash --check c --out=o -- p q"
        );
    }
}
