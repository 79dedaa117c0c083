//! The environment variables and executables of a run in virtual time. They are saved in `case.json`, so that
//! a replay can restore or compare them.
//!
//! A case may be published, so it never holds the value of a variable that could be a secret or a local path.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::PathBuf;

use itertools::Itertools as _;
use report::series::checksum_of;
use serde::{Deserialize, Serialize};

/// The variables that tune a language's runtime. A replay gives them their recorded values.
const RESTORED: &str = "GODEBUG GOGC GOMAXPROCS GOMEMLIMIT LANG LANGUAGE LC_ALL LC_COLLATE LC_CTYPE LC_MESSAGES \
    LC_NUMERIC LC_TIME MALLOC_ARENA_MAX PYTHONHASHSEED PYTHONOPTIMIZE PYTHONUNBUFFERED RUST_BACKTRACE";
/// The variables that describe a terminal or a login session. They differ between shells, so they are removed
/// from the environment of a run in virtual time. An entry such as `SSH_` matches every variable with that
/// prefix.
const REMOVED: &str = "COLORTERM COLUMNS DBUS_ DISPLAY GNOME_ HARNESS_RUN_LOG ITERM_ KITTY_ KONSOLE_ LINES LS_COLORS \
    OLDPWD PWD SHLVL SSH_ STY TERM TERM_ TMUX TMUX_ VSCODE_ VTE_ WINDOW WINDOWID WT_ XDG_SESSION_ _";
/// `PATH` is padded to a multiple of this length. Otherwise, a different `PATH` would shift a program's
/// memory addresses, and could change the replay.
const PATH_LENGTH: usize = 2048;
/// The maximum number of program or variable names in one message about a changed environment.
const MAX_LISTED: usize = 5;

/// Environment variables by name.
pub(crate) type Variables = BTreeMap<OsString, OsString>;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Environment {
    variables: BTreeMap<String, String>,
    /// The names of the variables that are not in `RESTORED`. Their values may be secret, and are not saved.
    other_variables: BTreeSet<String>,
    /// The CRC-32C of each executable, by its file name. Several executables can have the same name.
    programs: BTreeMap<String, BTreeSet<String>>,
}

/// Returns the environment variables for a run in virtual time: the current `variables` without those in
/// `REMOVED`. For a replay, the variables in `RESTORED` get their `recorded` values. `TZ` is set to UTC, and
/// `PATH` is padded.
pub(crate) fn variables_for_run(mut variables: Variables, recorded: Option<&Environment>) -> Variables {
    variables.retain(|name, _| !is_listed(REMOVED, &name.to_string_lossy()));
    if let Some(recorded) = recorded {
        variables.retain(|name, _| !is_listed(RESTORED, &name.to_string_lossy()));
        // Restore only the variables in `RESTORED`, so that an untrusted case file can't set `LD_PRELOAD`,
        // for example.
        let restored = recorded.variables.iter().filter(|(name, _)| is_listed(RESTORED, name));
        variables.extend(restored.map(|(name, value)| (name.into(), value.into())));
    }
    variables.insert("TZ".into(), "UTC".into());
    if let Some(path) = variables.get_mut(&OsString::from("PATH")) {
        path.push(":/nonexistent/");
        path.push("/".repeat(path.len().next_multiple_of(PATH_LENGTH) - path.len()));
    }
    variables
}

fn is_listed(list: &str, variable: &str) -> bool {
    let is_prefix = |name: &str| name.len() > 1 && name.ends_with('_');
    list.split_whitespace().any(|name| name == variable || is_prefix(name) && variable.starts_with(name))
}

impl Environment {
    /// Describes a run that had these variables and executed these programs.
    pub(crate) fn new(variables: &Variables, programs: &[PathBuf]) -> Environment {
        let mut environment = Environment::default();
        for (name, value) in variables {
            let name = name.to_string_lossy().into_owned();
            if is_listed(RESTORED, &name) {
                environment.variables.insert(name, value.to_string_lossy().into_owned());
            } else {
                environment.other_variables.insert(name);
            }
        }
        // Skip programs that can no longer be read, such as temporary executables that the run created.
        for (path, hash) in programs.iter().filter_map(|path| Some((path, checksum_of(path).ok()?))) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            environment.programs.entry(name).or_default().insert(format!("{hash:08x}"));
        }
        environment
    }

    /// Describes each difference from the environment of the recorded run.
    pub(crate) fn differences_from(&self, recorded: &Environment) -> Vec<String> {
        let has_changed =
            |name: &&String| recorded.programs.get(*name).is_some_and(|old| *old != self.programs[*name]);
        let only_in = |one: &Environment, other: &Environment| {
            one.programs.keys().filter(|name| !other.programs.contains_key(*name)).cloned().collect()
        };
        let differences: [(&str, BTreeSet<String>); 5] = [
            ("changed programs", self.programs.keys().filter(has_changed).cloned().collect()),
            ("programs that only this run executed", only_in(self, recorded)),
            ("programs that only the recorded run executed", only_in(recorded, self)),
            ("new variables", &self.other_variables - &recorded.other_variables),
            ("missing variables", &recorded.other_variables - &self.other_variables),
        ];
        let describe = |(label, names): &(&str, BTreeSet<String>)| {
            let more = if names.len() > MAX_LISTED { ", …" } else { "" };
            format!(
                "{label}: {}{more}",
                names.iter().take(MAX_LISTED).map(|name| name.escape_debug()).join(", ")
            )
        };
        differences.iter().filter(|(_, names)| !names.is_empty()).map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> Variables {
        pairs.iter().map(|(name, value)| (name.into(), value.into())).collect()
    }

    #[test]
    fn replay_restores_only_harmless_variables() {
        let mut recorded = Environment::new(&variables(&[("LANG", "C"), ("TOKEN", "secret")]), &[]);
        assert!(!serde_json::to_string(&recorded).unwrap().contains("secret"));
        recorded.variables.insert("LD_PRELOAD".to_owned(), "library.so".to_owned());

        let own = variables(&[
            ("LANG", "de_DE"),
            ("GOGC", "1"),
            ("TZ", "Asia/Tokyo"),
            ("SSH_TTY", "1"),
            ("A", "b"),
        ]);
        let expected = variables(&[("LANG", "C"), ("TZ", "UTC"), ("A", "b")]);
        assert_eq!(variables_for_run(own, Some(&recorded)), expected);
    }

    #[test]
    fn differences_name_programs_and_variables() {
        let directory = tempfile::tempdir().unwrap();
        let programs = ["server", "helper"].map(|name| directory.path().join(name));
        for path in &programs {
            fs::write(path, "old").unwrap();
        }
        let recorded = Environment::new(&variables(&[("OLD", "")]), &programs);
        assert!(recorded.differences_from(&recorded).is_empty());

        fs::write(&programs[0], "new").unwrap();
        assert_eq!(
            Environment::new(&variables(&[("NEW", "")]), &programs).differences_from(&recorded),
            ["changed programs: server", "new variables: NEW", "missing variables: OLD"]
        );
    }
}
