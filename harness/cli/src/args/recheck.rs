//! The flags of `harness recheck`.

use std::path::PathBuf;

use clap::Args;
use report::flags::in_seconds;

use super::common::Destination;
use super::values::Setting;

/// Test whether a finding is fixed.
///
/// Runs the saved case and variations of it, until one fails, or until an unfixed system would have had
/// less than a 0.5% chance of passing them all.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 fixed, 1 this or another bug appeared, 2 unknown, 254 wrong arguments,
           255 the harness itself failed.
Example:   harness recheck findings/lost-write --set appendonly=yes",
    mut_arg("out", |arg| arg.help("Output directory; a run that fails is kept in its subdirectory `rechecks`"))
)]
pub(crate) struct RecheckArgs {
    /// Directory of a finding or of a failed run, or a directory that contains several
    #[arg(value_name = "FINDING", required = true)]
    pub(crate) findings: Vec<PathBuf>,

    #[command(flatten)]
    pub(crate) changes: Changes,

    /// Measure and save how often the unfixed system fails, which a finding needs before it can be fixed
    #[arg(long)]
    pub(crate) measure: bool,

    /// Whether one run makes the faults 20 times as long, so that a raised timeout doesn't count as a fix
    /// [default: yes, but an external cluster needs your choice]
    #[arg(long, value_name = "yes|no", hide_possible_values = true,
        value_parser = clap::builder::BoolishValueParser::new())]
    pub(crate) long_faults: Option<bool>,

    /// Time limit for each finding
    #[arg(long = "for", value_name = "TIME", default_value = "30m", value_parser = in_seconds)]
    pub(crate) budget: f64,

    /// Maximum number of concurrent runs [default: as when the finding was saved]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<usize>,

    #[command(flatten)]
    pub(crate) destination: Destination,
}

// The flags that tell a recheck how the system has changed. This is not a doc comment, because clap would use
// it as the description of the command.
#[derive(Args, Clone, Default, Debug)]
pub(crate) struct Changes {
    /// Test this system or system file instead of the finding's
    #[arg(long, value_name = "SYSTEM")]
    pub(crate) system: Option<String>,

    /// Add or replace a setting of the system; repeatable
    #[arg(long = "set", value_name = "FLAG=VALUE")]
    pub(crate) settings: Vec<Setting>,

    /// Test this executable instead of the finding's; ROLE=PATH sets it for one role, and is repeatable
    #[arg(long, value_name = "[ROLE=]PATH")]
    pub(crate) bin: Vec<PathBuf>,

    /// Enable these known bugs of a built-in server instead of the finding's, or `none`; repeatable
    #[arg(long, value_name = "NAME")]
    pub(crate) bug: Vec<String>,

    /// Replace the arguments after -- in the command of a node program or of `harness crash`
    #[arg(value_name = "ARGS", last = true)]
    pub(crate) words: Vec<String>,
}

impl Changes {
    /// Returns the known bugs to enable, or `None` if `--bug` was not given and the finding's bugs apply.
    pub(crate) fn bugs(&self) -> Option<Vec<String>> {
        (!self.bug.is_empty()).then(|| self.bug.iter().filter(|name| *name != "none").cloned().collect())
    }

    /// Returns the names of the flags that the user gave.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let flags = [
            ("--system", self.system.is_some()),
            ("--set", !self.settings.is_empty()),
            ("--bin", !self.bin.is_empty()),
            ("--bug", !self.bug.is_empty()),
            ("--", !self.words.is_empty()),
        ];
        flags.into_iter().filter(|(_, is_given)| *is_given).map(|(flag, _)| flag).collect()
    }
}
