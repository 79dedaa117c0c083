//! Flags and choices that come from the registry, so that a new workload or place changes nothing here.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum as _};
use runner::{NetworkKind, registry};
use terminal::source::{Model, workloads_without_model};
use workload::registry::{Flag, flags};

/// The flags of workloads that were given.
#[derive(Debug)]
pub(crate) struct WorkloadFlags(pub(crate) Vec<Flag>);

impl Args for WorkloadFlags {
    fn augment_args(command: Command) -> Command {
        let switch = |flag: Flag| Arg::new(flag.name()).long(flag.name()).help(flag.help());
        command.args(flags().into_iter().map(|flag| switch(flag).action(ArgAction::SetTrue)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        WorkloadFlags::augment_args(command)
    }
}

impl FromArgMatches for WorkloadFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<WorkloadFlags, clap::Error> {
        Ok(WorkloadFlags(flags().into_iter().filter(|flag| matches.get_flag(flag.name())).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = WorkloadFlags::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Parses the value of `--network`.
pub(super) fn network() -> impl TypedValueParser<Value = NetworkKind> {
    let choices =
        registry::places().iter().map(|place| PossibleValue::new(place.name()).help(place.description()));
    PossibleValuesParser::new(choices).try_map(|name| name.parse::<NetworkKind>())
}

/// The values of `--model`.
pub(super) fn models() -> PossibleValuesParser {
    let models = Model::value_variants().iter().filter_map(Model::to_possible_value);
    let workloads =
        workloads_without_model().map(|entry| PossibleValue::new(entry.name()).help(entry.description()));
    PossibleValuesParser::new(models.chain(workloads))
}
