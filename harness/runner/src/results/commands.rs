//! The shell commands that check or repeat a run. The CLI supplies their flags in the plan.

use std::path::Path;
use std::time::Duration;

use itertools::Itertools as _;
use report::Commands;
use report::words::{program, quote};

use crate::cluster::plan::Plan;

/// Returns the commands for the run in `directory`. The command that replays its faults uses `time_limit`.
pub(crate) fn of_run(plan: &Plan, time_limit: Duration, directory: &Path) -> Commands {
    let join = |words: &[String]| words.iter().map(|word| quote(word)).join(" ");
    let run = format!("{}{} run", plan.layout.compose_variables().shell_prefix(), program());

    // Offer no `same_faults` command for a run with a script of operations, because flags can't express the
    // script.
    let can_repeat_faults = !plan.faults.is_empty() && plan.load.script.is_none();
    let same_faults = can_repeat_faults.then(|| {
        let schedule = quote(&directory.join("schedule.toml").to_string_lossy());
        let flags = join(&plan.output.flags_without_faults);
        format!("{run} --schedule {schedule} {flags} --time-limit {}", time_limit.as_secs_f64())
    });
    Commands {
        check: format!("{} check {}", program(), quote(&directory.to_string_lossy())),
        same_faults,
        repeat: format!("{run} {}", join(&plan.output.repeat_flags)),
    }
}
