//! The shell commands that check or repeat a run. The CLI supplies their flags through `Overrides`.

use std::path::Path;

use engine::words::{program, quote};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::settings::Settings;
use crate::settings::plan::Plan;

/// Shell commands that check or repeat a run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Commands {
    /// Checks the recorded history again.
    pub check: String,
    /// Injects the same faults at the same times. `None` if the run had no faults or used a script of ops.
    pub same_faults: Option<String>,
    /// The original command, with its seed.
    pub repeat: String,
}

/// Builds the command lines when a library caller supplies no flags. The `released` module implements this
/// trait for [`Plan`].
pub(crate) trait DefaultCommands {
    fn repeat_command(&self) -> String;
    fn flags_without_faults(&self, settings: &Settings) -> String;
}

impl Commands {
    /// Returns the commands for a run. `requested` is its plan without the system's defaults.
    pub(crate) fn of_run(requested: &Plan, settings: &Settings, folder: &Path) -> Commands {
        let join = |words: &[String]| words.iter().map(|word| quote(word)).join(" ");
        let flags = match &settings.overrides.flags_without_faults {
            Some(words) => format!("{} --time-limit {}", join(words), requested.time_limit.as_secs_f64()),
            None => requested.flags_without_faults(settings),
        };
        let repeat = match &settings.overrides.repeat_flags {
            Some(words) => format!("{} run {}", program(), join(words)),
            None => requested.repeat_command(),
        };
        // Offer no `same_faults` command for a run with a script of operations, because flags can't express
        // the script.
        let can_repeat_faults = settings.has_faults() && settings.overrides.script.is_none();
        let mut commands = Commands::new(repeat, can_repeat_faults, &flags, folder);
        let variables = settings.layout.compose_variables().shell_prefix();
        for command in commands.same_faults.iter_mut().chain([&mut commands.repeat]) {
            command.insert_str(0, &variables);
        }
        commands
    }

    /// Builds the commands. `flags` must reproduce all of the run's settings except its faults.
    pub(crate) fn new(repeat: String, has_faults: bool, flags: &str, folder: &Path) -> Commands {
        let program = program();
        let path = quote(&folder.to_string_lossy());
        let schedule = quote(&folder.join("schedule.toml").to_string_lossy());
        Commands {
            check: format!("{program} check {path}"),
            same_faults: has_faults.then(|| format!("{program} run --schedule {schedule} {flags}")),
            repeat,
        }
    }
}
