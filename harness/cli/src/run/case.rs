//! `case.json`: all that decides a run in virtual time, and `--replay`, which makes that run again.

use std::path::{Path, PathBuf};
use std::{fmt, path};

use clap::parser::ValueSource;
use frontend::exit::Refusal;
use frontend::formats;
use runner::ScriptedOp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::args::{Command, Harness, RunArgs};

/// The file of a case.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CaseFile {
    pub(crate) format: u64,
    /// Those of `harness run`, each as one word under its main name.
    pub(crate) flags: Vec<String>,
    /// The text of a file for `--schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schedule: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ops: Option<Vec<ScriptedOp>>,
    /// The checksum of the run that has written the case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) checksum: Option<String>,
}

/// The version of the file's format.
const FORMAT: u64 = 1;

/// The flags that are no part of a case.
const OTHER_FLAGS: [&str; 9] =
    ["check", "json", "keep", "out", "part", "replay", "schedule", "seeds", "virtual-time"];

impl CaseFile {
    pub(crate) const NAME: &str = "case.json";

    /// The case of a command line, without its schedule and ops. Its paths hold in any folder.
    pub(crate) fn of(argv: &[String]) -> Result<CaseFile, Refusal> {
        let absolute = |flag: String| match flag.split_once('=') {
            Some((name @ ("--system" | "--bin" | "--upgrade-to"), file)) if Path::new(file).is_file() => {
                format!("{name}={}", path::absolute(file).unwrap_or_else(|_| PathBuf::from(file)).display())
            }
            _ => flag,
        };
        let flags = given_flags(argv, &OTHER_FLAGS)?.into_iter().map(absolute).collect();
        Ok(CaseFile { format: FORMAT, flags, ..CaseFile::default() })
    }

    /// Reads this file, or that in this folder.
    pub(crate) fn read(path: &Path) -> Result<CaseFile, Refusal> {
        let path = if path.is_dir() { path.join(CaseFile::NAME) } else { path.to_owned() };
        let wrong =
            |why: &dyn fmt::Display| Refusal::wrong(format_args!("--replay {}: {why}", path.display()));
        let text = history::read_text(&path).map_err(|error| wrong(&error))?;
        let fields: Value = serde_json::from_str(&text).unwrap_or_default();
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT) {
            return Err(wrong(&format_args!("this case has format {format}, and needs a newer release")));
        }
        let mut case: CaseFile = serde_json::from_str(&text)
            .map_err(|error| wrong(&format_args!("this is no case of `harness run`: {error}")))?;

        // The reader of a bug report has the system file beside the case.
        for flag in &mut case.flags {
            let file = flag
                .strip_prefix("--system=")
                .map(Path::new)
                .filter(|file| file.is_absolute() && !file.exists());
            let beside = file.and_then(Path::file_name).map(|name| path.with_file_name(name));
            if let Some(beside) = beside.filter(|file| file.is_file()) {
                *flag = format!("--system={}", beside.display());
            }
        }
        Ok(case)
    }

    /// The command line with the flags of the case that it does not have itself.
    pub(super) fn merged_with(&self, argv: &[String]) -> Result<(RunArgs, Vec<String>), Refusal> {
        let given = given_flags(argv, &[])?;
        // Each setting is a flag of its own.
        let name = |flag: &String| {
            let parts = if flag.starts_with("--set=") { 2 } else { 1 };
            flag.split('=').take(parts).collect::<String>()
        };
        let has_seeds = given.iter().any(|flag| flag.starts_with("--seeds="));
        let is_open = |flag: &&String| {
            !(given.iter().any(|other| name(other) == name(flag)) || has_seeds && name(flag) == "--seed")
        };
        let flags: Vec<String> = self.flags.iter().filter(is_open).chain(&given).cloned().collect();
        parse(&flags)
    }
}

/// The flags on a command line, each as one word under its main name, except these and those for reports.
pub(crate) fn given_flags(argv: &[String], except: &[&str]) -> Result<Vec<String>, Refusal> {
    let harness = Harness::organized();
    let matches = harness.clone().try_get_matches_from(argv).map_err(Refusal::wrong)?;
    let (name, matches) = matches.subcommand().expect("there is a command");
    let command = harness.find_subcommand(name).expect("it was just parsed");
    let mut flags = Vec::new();
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        let is_passed_on = |long: &&str| !except.contains(long) && !formats::flags().any(|own| own == *long);
        let Some(long) = arg.get_long().filter(is_passed_on) else { continue };
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        if arg.get_action().takes_values() {
            let values = matches.get_raw(id).into_iter().flatten();
            flags.extend(values.map(|value| format!("--{long}={}", value.to_string_lossy())));
        } else {
            flags.push(format!("--{long}"));
        }
    }
    Ok(flags)
}

/// Parses flags of `harness run`. Returns them with the whole command line.
pub(crate) fn parse(flags: &[String]) -> Result<(RunArgs, Vec<String>), Refusal> {
    let argv = [&["harness".to_owned(), "run".to_owned()], flags].concat();
    match Harness::parse_from_words(argv.iter().map(Into::into).collect()) {
        Ok(Harness { command: Command::Run(args) }) => Ok((*args, argv)),
        Ok(_) => unreachable!("the command is `run`"),
        Err(error) => {
            let message = error.to_string();
            Err(Refusal::wrong(message.lines().next().unwrap_or_default().trim_start_matches("error: ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_case_format_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            CaseFile::read(file.path()).map(|case| case.flags).map_err(|error| error.why().to_owned())
        };
        assert_eq!(read(r#"{"format":1,"flags":["--seed=7"]}"#).unwrap(), ["--seed=7"]);
        assert!(read(r#"{"format":2,"new":true}"#).unwrap_err().contains("needs a newer release"));
        assert!(read(r#"{"workload":"echo"}"#).unwrap_err().contains("no case of `harness run`"));
    }
}
