//! A case: one serializable value that fully describes a run.
//!
//! A case has two layers of flags. The user *chose* one, and the harness *generated* the other: the seed, and
//! whatever a search sampled or the reducer changed. Keeping them apart lets the reducer drop a sampled
//! setting without touching the user's. The defaults of the system file form a third layer below these two,
//! and are not part of the case.
//!
//! Every run saves its case as `case.json`. Child processes, `search`, `reduce` and `--replay` pass the value
//! around, and the commands that we print are rendered from it.

pub(crate) mod bug_report;
mod environment;
mod file;
mod identity;
mod roles;
mod secrets;
mod stored;
mod variables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use report::exit::CliError;
use report::words::{program, quote};
use runner::{ComposeVariables, ScriptedOp};
use serde::{Deserialize, Serialize};

use self::bug_report::Unpacked;
pub(crate) use self::environment::{Environment, Variables, variables_for_run};
pub(crate) use self::file::FILE;
pub(crate) use self::identity::Identity;
pub(crate) use self::roles::schedule_of_run;
pub(crate) use self::secrets::{PASSWORD_VARIABLE, resolved_value, variable_for};
use crate::args::{RunArgs, RunFlags};

/// All inputs that are needed to repeat a run.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub(crate) struct Case {
    /// The flags that the user gave.
    pub(crate) chosen: RunFlags,
    /// The flags that the harness generated, such as the seed. `chosen` overrides them.
    pub(crate) generated: RunFlags,
    /// The faults, in the format of `--schedule`.
    pub(crate) schedule: Option<String>,
    /// True if the case was saved by a release whose `--chain` didn't crash recovering nodes. A replay then
    /// omits those crashes, so that the seed generates the same faults.
    #[serde(default)]
    pub(crate) has_old_chain: bool,
    /// True if the case was saved by a release that checked `repeatable-read` as snapshot isolation on every
    /// database. A replay checks that level too, so that the finding doesn't seem to be fixed.
    #[serde(default)]
    pub(crate) has_old_level: bool,
    /// How often the original run retried each kind of fault that had no effect. A replay repeats these
    /// retries.
    #[serde(default)]
    pub(crate) retries: BTreeMap<String, usize>,
    /// The only operations to execute, instead of those that the workload generates.
    pub(crate) ops: Option<Vec<ScriptedOp>>,
    /// The seconds to add to the deadline of each `eventually` invariant. `harness recheck` sets this when it
    /// lengthens the faults, so that the system has time to catch up.
    pub(crate) catch_up_s: Option<u16>,
    /// True if a power failure loses everything that a node has written since the clients started. `harness
    /// recheck` sets this in its control runs.
    #[serde(default)]
    pub(crate) loses_synced_writes: bool,
    /// The request faults that earlier runs have injected, so that this run prefers others. Not saved in
    /// `case.json`, because `schedule.toml` records the faults that were chosen.
    #[serde(default)]
    pub(crate) earlier_requests: report::RequestTable,
    /// True if the caller combines the faults at requests of several runs, so that this run needn't test
    /// every write. Not saved in `case.json`, because a replay stands alone.
    #[serde(default)]
    pub(crate) shares_requests: bool,
    /// The checksum of the original run, if it ran in virtual time and is therefore deterministic.
    pub(crate) checksum: Option<String>,
    /// The environment variables and executables of the original run, if it ran in virtual time.
    pub(crate) environment: Option<Environment>,
    /// The variables that the system's Compose project uses.
    #[serde(default)]
    pub(crate) compose_variables: ComposeVariables,
    /// The environment variable that can supply the password of the system's URL, if the URL had one.
    pub(crate) password_variable: Option<String>,
    /// The file that the case was read from or saved to.
    pub(crate) file: Option<PathBuf>,
    /// A note that tells the user whether the replay of a bug report uses the project's system file or the
    /// report's copy, and which Compose variables have changed.
    pub(crate) note_on_system: Option<String>,
    /// A temporary copy of a bug report's files with their placeholders filled in. If set, it is used instead
    /// of the system file in the report.
    pub(crate) unpacked: Option<Unpacked>,
}

impl Case {
    /// Builds a case from the command line, and reads the files given with `--replay` and `--schedule`.
    pub(crate) fn from_args(args: &RunArgs) -> Result<Case, CliError> {
        args.flags.check_limits()?;
        let saved = match &args.replay {
            Some(path) => Case::read(path)?,
            None => Case::default(),
        };
        let mut case = saved.clone();
        case.apply(&args.flags)?;
        if args.flags.common.schedule.is_none() {
            let retargeted = case.retarget(&saved);
            // Ignore a retargeting error if the user passed `--system`. That system may have different roles,
            // so the schedule keeps its node numbers.
            if args.flags.common.system.is_none() {
                retargeted?;
            }
        }
        Ok(case)
    }

    /// Prepares a loaded case to run: overrides its flags with the user's `flags`, and restores the secrets
    /// that were omitted when it was saved.
    pub(crate) fn apply(&mut self, flags: &RunFlags) -> Result<(), CliError> {
        self.choose(flags)?;
        self.resolve_secrets()?;
        self.unpack_system()?;
        self.update_variables()
    }

    /// Overrides the case's flags with the user's flags.
    fn choose(&mut self, flags: &RunFlags) -> Result<(), CliError> {
        // Clear the saved `--virtual-time`. A replay runs in real time unless the user passes the flag again.
        self.chosen.virtual_time = false;
        self.generated.virtual_time = false;
        self.chosen = flags.over(&self.chosen);
        if flags.common.system.is_some() {
            self.note_on_system = None;
        }
        if flags.common.nemesis.is_some() {
            self.schedule = None;
            self.retries.clear();
        }
        if let Some(path) = &flags.common.schedule {
            let text = history::read_text(path);
            let usage_error = |error| CliError::usage(format_args!("--schedule {}: {error}", path.display()));
            self.schedule = Some(text.map_err(usage_error)?);
        }
        Ok(())
    }

    /// Returns the effective flags: `chosen` merged over `generated`.
    pub(crate) fn flags(&self) -> RunFlags {
        self.chosen.over(&self.generated)
    }

    /// Returns this case with another seed.
    pub(crate) fn with_seed(&self, seed: u64) -> Case {
        let mut case = self.clone();
        case.chosen.seed = None;
        case.generated.seed = Some(seed);
        case
    }

    /// Removes the fault schedule and the flags that select faults. Also removes the time limit, which was
    /// chosen to fit those faults.
    pub(crate) fn clear_faults(&mut self) {
        self.has_old_chain = false;
        self.retries.clear();
        self.schedule = None;
        for flags in [&mut self.chosen, &mut self.generated] {
            flags.common.nemesis = None;
            flags.common.schedule = None;
            flags.common.time_limit = None;
            flags.interval = None;
            flags.chain = None;
            flags.long_fault = None;
            flags.steer_elections = false;
        }
    }

    /// Returns this case with paths that are valid in any working directory.
    pub(crate) fn with_absolute_paths(&self) -> Case {
        let mut case = self.clone();
        case.chosen.make_paths_absolute();
        case.generated.make_paths_absolute();
        case.file = case.file.map(|file| std::path::absolute(&file).unwrap_or(file));
        case
    }

    /// Returns the arguments of `harness run` that repeat this case.
    pub(crate) fn words(&self) -> Vec<String> {
        let flags = self.flags();
        // Use `--replay` if flags can't express the case: it has a list of operations, a chain or level
        // from an earlier release, the disks of a control run, or an embedded schedule.
        let needs_file = self.ops.is_some()
            || self.has_old_chain
            || self.has_old_level
            || self.loses_synced_writes
            || self.schedule.is_some() && flags.common.schedule.is_none();
        match &self.file {
            Some(file) if needs_file => [replay_flag(file), flags.words()].concat(),
            _ => flags.words(),
        }
    }

    /// Returns the shortest arguments of `harness run` that repeat this case, once it was saved to `file`.
    pub(crate) fn replay_words(&self, file: &Path) -> Vec<String> {
        let unsaved = RunFlags {
            virtual_time: self.flags().virtual_time,
            settings: self.unsaved_settings(),
            ..RunFlags::default()
        };
        [unsaved.words(), replay_flag(file)].concat()
    }

    /// Returns the shell command that calls `harness run` with these arguments, and with this case's Compose
    /// variables.
    pub(crate) fn run_command(&self, words: &[String]) -> String {
        let arguments = words.iter().map(|word| quote(word)).join(" ");
        format!("{}{} run {arguments}", self.compose_variables.shell_prefix(), program())
    }
}

fn replay_flag(file: &Path) -> Vec<String> {
    vec!["--replay".to_owned(), file.to_string_lossy().into_owned()]
}

#[cfg(test)]
mod tests;
