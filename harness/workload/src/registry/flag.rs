//! The flags of `harness run` and `harness check` that belong to a workload.

use std::fmt;

/// A flag of a workload, with its value if it takes one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flag {
    name: &'static str,
    help: &'static str,
    form: Form,
    is_for_runs: bool,
    may_be_zero: bool,
    has_default: bool,
}

/// A flag's command-line syntax.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// `--NAME`.
    Switch,
    /// `--expect NAME`: a guarantee that is checked only on request.
    Guarantee,
    /// `--NAME SECONDS`.
    Seconds {
        /// The given value, or else the default.
        value: u32,
        /// The maximum value.
        max: u32,
    },
}

impl Flag {
    pub(crate) const fn new(name: &'static str, help: &'static str) -> Flag {
        Flag { name, help, form: Form::Switch, is_for_runs: true, may_be_zero: true, has_default: true }
    }

    pub(crate) const fn guarantee(name: &'static str, help: &'static str) -> Flag {
        Flag { form: Form::Guarantee, ..Flag::new(name, help) }
    }

    pub(crate) const fn seconds(name: &'static str, help: &'static str, default: u32, max: u32) -> Flag {
        Flag { form: Form::Seconds { value: default, max }, ..Flag::new(name, help) }
    }

    pub(crate) const fn above_zero(self) -> Flag {
        Flag { may_be_zero: false, ..self }
    }

    pub(crate) const fn without_default(self) -> Flag {
        Flag { has_default: false, ..self }
    }

    /// False if omitting the flag differs from passing any value.
    pub fn has_default(self) -> bool {
        self.has_default
    }

    pub(super) fn is_too_short(self) -> bool {
        !self.may_be_zero && matches!(self.form, Form::Seconds { value: 0, .. })
    }

    pub(crate) const fn only_for_histories(self) -> Flag {
        Flag { is_for_runs: false, ..self }
    }

    /// True if `harness run` accepts the flag. False for a flag that only applies to checking an existing
    /// history.
    pub fn is_for_runs(self) -> bool {
        self.is_for_runs
    }

    /// The flag's name, without leading dashes.
    pub fn name(self) -> &'static str {
        self.name
    }

    /// The flag's description in `--help`.
    pub fn help(self) -> &'static str {
        self.help
    }

    /// The flag's command-line syntax.
    pub fn form(self) -> Form {
        self.form
    }

    /// Sets the value, if the flag takes a number of seconds.
    #[must_use]
    pub fn with_seconds(self, value: u32) -> Flag {
        match self.form {
            Form::Seconds { max, .. } => Flag { form: Form::Seconds { value, max }, ..self },
            _ => self,
        }
    }

    /// Formats the flag for a run's record, as `NAME` or `NAME=VALUE`.
    pub fn to_record(self) -> String {
        match self.form {
            Form::Seconds { value, .. } => format!("{}={value}", self.name),
            _ => self.name.to_owned(),
        }
    }

    /// Parses this flag from its [recorded](Flag::to_record) form. Returns `None` for a different flag or an
    /// invalid value.
    pub fn recorded(self, text: &str) -> Option<Flag> {
        match text.split_once('=') {
            Some((name, value)) if name == self.name => Some(self.with_seconds(value.parse().ok()?)),
            _ => (text == self.name).then_some(self),
        }
    }
}

impl fmt::Display for Flag {
    /// Formats the flag as it appears on a command line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.form {
            Form::Switch => write!(f, "--{}", self.name),
            Form::Guarantee => write!(f, "--expect {}", self.name),
            Form::Seconds { value, .. } => write!(f, "--{} {value}", self.name),
        }
    }
}
