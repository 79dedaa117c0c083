//! A workload with the flags that a user has given.

use std::fmt;

use super::definition::{Entry, Flag};

/// The workload of a run.
#[derive(Clone, Debug)]
pub struct Choice {
    entry: &'static Entry,
    flags: Vec<Flag>,
}

impl Choice {
    /// This workload without flags.
    pub fn new(entry: &'static Entry) -> Choice {
        Choice { entry, flags: Vec::new() }
    }

    /// The same with these flags, which [may not belong to it](Choice::check).
    #[must_use]
    pub fn with_flags(self, flags: impl IntoIterator<Item = Flag>) -> Choice {
        Choice { flags: flags.into_iter().collect(), ..self }
    }

    /// The workload.
    pub fn entry(&self) -> &'static Entry {
        self.entry
    }

    /// The flags that were given.
    pub fn flags(&self) -> &[Flag] {
        &self.flags
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Refuses a flag of another workload.
    pub fn check(&self) -> Result<(), String> {
        let Some(flag) = self.flags.iter().find(|flag| !self.entry.flags().contains(flag)) else {
            return Ok(());
        };
        let owners = super::entries().iter().filter(|entry| entry.flags().contains(flag));
        let owners = owners.map(Entry::name).collect::<Vec<_>>().join(" or ");
        Err(format!("--{} applies only to the {owners} workload, not to {self}", flag.name()))
    }
}

impl fmt::Display for Choice {
    /// The name of the workload.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entry.fmt(f)
    }
}
