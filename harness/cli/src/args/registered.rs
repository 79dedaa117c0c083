//! Flags and flag values that are generated from the registry, so that a new workload or network needs no
//! change in the CLI.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use itertools::Itertools as _;
use report::flags::in_seconds;
use runner::registry;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use transactions::Isolation;
use workload::registry::{Flag, Form, flags};

use super::values::Network;
use crate::source::Model;

/// The workload-specific flags that the user gave.
///
/// `IS_RUN` selects the available flags. If true (`harness run`), flags that only describe third-party
/// histories are omitted. If false (`harness check`), switches that only affect clients are omitted.
#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) struct WorkloadFlags<const IS_RUN: bool>(pub(crate) Vec<Flag>);

impl<const IS_RUN: bool> Args for WorkloadFlags<IS_RUN> {
    fn augment_args(command: Command) -> Command {
        command.args(flags_of(IS_RUN).filter_map(|flag| {
            let arg = Arg::new(flag.name()).long(flag.name());
            match flag.form() {
                Form::Switch => Some(arg.help(flag.help()).action(ArgAction::SetTrue)),
                Form::Seconds { value, max } => Some(
                    arg.help(with_default(flag, value))
                        .value_name("SECONDS")
                        .allow_negative_numbers(true)
                        .value_parser(move |text: &str| whole_seconds(text, max)),
                ),
                Form::Guarantee => None,
            }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_RUN: bool> FromArgMatches for WorkloadFlags<IS_RUN> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = flags_of(IS_RUN).filter_map(|flag| match flag.form() {
            Form::Switch => matches.get_flag(flag.name()).then_some(flag),
            Form::Seconds { .. } => matches.get_one(flag.name()).map(|value| flag.with_seconds(*value)),
            Form::Guarantee => None,
        });
        Ok(WorkloadFlags(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Serialize for WorkloadFlags<true> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|flag| match flag.form() {
            Form::Seconds { value, .. } => (flag.name(), json!(value)),
            _ => (flag.name(), json!(true)),
        }))
    }
}

impl<'de> Deserialize<'de> for WorkloadFlags<true> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut values = BTreeMap::<String, Value>::deserialize(deserializer)?;
        let mut given = Vec::new();
        for flag in flags_of(true).filter(|flag| flag.form() != Form::Guarantee) {
            let wrong = |why: &str| D::Error::custom(format_args!("`{}`: {why}", flag.name()));
            match (flag.form(), values.remove(flag.name())) {
                (_, None) | (Form::Switch, Some(Value::Bool(false))) => {}
                (Form::Switch, Some(Value::Bool(true))) => given.push(flag),
                (Form::Seconds { max, .. }, Some(value)) => {
                    given.push(
                        flag.with_seconds(whole_seconds(&value.to_string(), max).map_err(|why| wrong(&why))?),
                    );
                }
                _ => return Err(wrong("expected true or false")),
            }
        }
        match values.keys().next() {
            Some(name) => Err(D::Error::custom(format_args!("unknown flag `{name}`"))),
            None => Ok(WorkloadFlags(given)),
        }
    }
}

/// Returns the help of a flag that takes seconds, including its default value if it has one.
fn with_default(flag: Flag, value: u32) -> String {
    if flag.has_default() { format!("{} [default: {value}]", flag.help()) } else { flag.help().to_owned() }
}

/// Parses a duration of at most `max` seconds. Rejects fractions, because workloads and run records store
/// whole seconds.
fn whole_seconds(text: &str, max: u32) -> Result<u32, String> {
    let seconds = in_seconds(text)?;
    if !(0.0..=f64::from(max)).contains(&seconds) {
        return Err(format!("must be between 0 and {max} s"));
    }
    if (seconds - seconds.round()).abs() > 1e-9 {
        return Err(format!("must be a whole number of seconds, such as {}s", seconds.ceil()));
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range was checked")]
    Ok(seconds.round() as u32)
}

fn flags_of(is_run: bool) -> impl Iterator<Item = Flag> {
    flags()
        .into_iter()
        .filter(move |flag| if is_run { flag.is_for_runs() } else { flag.form() != Form::Switch })
}

/// A value of `--expect`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Expected {
    Level(Isolation),
    Guarantee(Flag),
}

impl FromStr for Expected {
    type Err = String;

    fn from_str(text: &str) -> Result<Expected, String> {
        if let Some(flag) = guarantees().find(|flag| flag.name() == text) {
            return Ok(Expected::Guarantee(flag));
        }
        let others = guarantees().map(Flag::name).join(", ");
        text.parse()
            .map(Expected::Level)
            .map_err(|why| format!("{why}; or one of these guarantees: {others}"))
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expected::Level(level) => level.fmt(f),
            Expected::Guarantee(flag) => f.write_str(flag.name()),
        }
    }
}

impl Expected {
    pub(crate) fn level(self) -> Option<Isolation> {
        if let Expected::Level(level) = self { Some(level) } else { None }
    }

    pub(crate) fn guarantee(self) -> Option<Flag> {
        if let Expected::Guarantee(flag) = self { Some(flag) } else { None }
    }

    /// Returns the help text for `--expect`: the sentence `first`, followed by a description of each
    /// guarantee.
    pub(super) fn help(first: &str) -> String {
        let each = guarantees().map(|flag| format!("{}: {}", flag.name(), flag.help()));
        format!("{first}; repeatable. {}", each.format(". "))
    }
}

fn guarantees() -> impl Iterator<Item = Flag> {
    flags().into_iter().filter(|flag| flag.form() == Form::Guarantee)
}

/// Parses the value of `--network`.
pub(super) fn network() -> impl TypedValueParser<Value = Network> {
    let choices =
        registry::places().iter().map(|place| PossibleValue::new(place.name()).help(place.description()));
    PossibleValuesParser::new(choices).try_map(|name| name.parse::<Network>())
}

/// The values of `--model`.
pub(super) fn models() -> PossibleValuesParser {
    let auto = PossibleValue::new("auto").help("Detect the model from the ops in the history");
    let models = Model::all().map(|model| PossibleValue::new(model.name()).help(model.help()));
    PossibleValuesParser::new(std::iter::once(auto).chain(models))
}
