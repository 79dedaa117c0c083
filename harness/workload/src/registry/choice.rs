//! A workload with the flags that a user has given.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::definition::Entry;
use super::flag::{Flag, Form};
use crate::application::Ops;

/// The workload selected for a run, with its flags and any user-defined ops.
#[derive(Clone, Debug)]
pub struct Choice {
    entry: &'static Entry,
    flags: Vec<Flag>,
    ops: Arc<Ops>,
}

impl Choice {
    /// Selects this workload, with no flags.
    pub fn new(entry: &'static Entry) -> Choice {
        Choice { entry, flags: Vec::new(), ops: Arc::default() }
    }

    /// Sets the flags, without [checking](Choice::check) that they belong to the workload.
    #[must_use]
    pub fn with_flags(self, flags: impl IntoIterator<Item = Flag>) -> Choice {
        Choice { flags: flags.into_iter().collect(), ..self }
    }

    /// Sets the ops that a system file defines.
    #[must_use]
    pub fn with_ops(self, ops: Arc<Ops>) -> Choice {
        Choice { ops, ..self }
    }

    pub(crate) fn ops(&self) -> &Arc<Ops> {
        &self.ops
    }

    /// Returns the workload's registry entry.
    pub fn entry(&self) -> &'static Entry {
        self.entry
    }

    /// The workload's name on the command line.
    pub fn name(&self) -> &'static str {
        self.entry.name()
    }

    /// The flags that were given.
    pub fn flags(&self) -> &[Flag] {
        &self.flags
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// The value of a flag that takes seconds: the last one given, or its default.
    pub(crate) fn duration(&self, flag: Flag) -> Duration {
        self.given_duration(flag).unwrap_or_else(|| seconds(flag))
    }

    /// The last value that was given for a flag that takes seconds.
    pub(crate) fn given_duration(&self, flag: Flag) -> Option<Duration> {
        self.flags.iter().rfind(|given| given.name() == flag.name()).copied().map(seconds)
    }

    /// Rejects flags that belong to other workloads, and a zero duration that would disable a check.
    pub fn check(&self) -> Result<(), String> {
        if let Some(flag) = self.flags.iter().find(|flag| flag.is_too_short()) {
            return Err(format!("{flag}: must be at least 1 s"));
        }
        let Some(flag) = self.flags.iter().find(|flag| !self.entry.takes(**flag)) else {
            return Ok(());
        };
        let owners = super::entries().iter().filter(|entry| entry.takes(*flag));
        let owners = owners.map(Entry::name).collect::<Vec<_>>().join(" or ");
        Err(format!("{flag} applies only to the {owners} workload, not to {self}"))
    }
}

fn seconds(flag: Flag) -> Duration {
    match flag.form() {
        Form::Seconds { value, .. } => Duration::from_secs(value.into()),
        _ => unreachable!("the flag takes seconds"),
    }
}

impl fmt::Display for Choice {
    /// The name of the workload.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entry.fmt(f)
    }
}
