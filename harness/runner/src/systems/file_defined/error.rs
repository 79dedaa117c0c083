//! Errors for a system file that parses, but can't be used for the requested run.

use std::path::PathBuf;

use nemesis::NodeId;
use system_file::{BadNodeCount, MAX_NODES};

use crate::error::Error;

/// A conflict between a system file and the files that it includes, the run's flags, or the installed
/// programs.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigError {
    /// Wraps an error with its location, such as a line, role or key.
    #[error("{place}: {why}")]
    At { place: String, why: Box<ConfigError> },

    // Errors in included systems.
    #[error(transparent)]
    Unreadable(Box<Error>),
    /// `hint` suggests a similar name, or lists the known ones.
    #[error("unknown system `{name}`; {hint}")]
    UnknownSystem { name: String, hint: String },
    #[error("system files include each other")]
    IncludeCycle,
    #[error("{system} has external nodes, so it cannot be included; use `addresses` here")]
    IncludesRunning { system: String },
    #[error(
        "{system} runs in containers, so it cannot be included; use the key `compose` in this file instead"
    )]
    IncludesContainers { system: String },
    #[error("{system} needs a private network, which cannot reach external nodes")]
    PrivateBesideRunning { system: String },
    #[error("{system} has its own `setup`; use `prepare` in a later role instead")]
    TwoSetups { system: String },
    #[error("this file and an included one both have a role `{role}`")]
    RoleTwice { role: String },

    // Errors in command-line flags.
    #[error(transparent)]
    NodeCount(#[from] BadNodeCount),
    #[error("all roles together can have at most {MAX_NODES} nodes")]
    TooManyNodes,
    #[error("there is no role `{role}` in this run; the roles are {known}")]
    UnknownRole { role: String, known: String },
    #[error("--set {name}={value}: expected one of {values}")]
    OptionValue { name: String, value: String, values: String },
    #[error(
        "--set {name}: did you mean the option `{meant}`? To pass `{name}` on to the nodes, write {role}:{name}={value}"
    )]
    MisspeltOption { name: String, value: String, meant: String, role: String },

    // References to nodes or roles that don't exist or are ambiguous.
    #[error("the primary is {primary}, but there are only {nodes} nodes")]
    NoPrimary { primary: NodeId, nodes: usize },
    #[error("it refers to {{{placeholder}}}, but `--nodes` is only {nodes}")]
    NoNode { placeholder: String, nodes: usize },
    #[error("it refers to {{{placeholder}}}, but the options disable the role `{role}`")]
    RoleIsOff { placeholder: String, role: String },
    #[error("`sql` needs a role whose `protocol` or `system` is PostgreSQL or MySQL")]
    NoDatabase,
    #[error(
        "`on` must name the role that runs the query: {roles}\n  hint: for example, set `on = \"{example}\"` in the invariant"
    )]
    WhichDatabase { roles: String, example: String },

    // Missing programs.
    #[error("{name} is not installed: {install}")]
    NotInstalled { name: String, install: String },
    #[error("program {program} not found in {}", directory.display())]
    NotInDirectory { program: String, directory: PathBuf },
    #[error("program {program} not found in PATH")]
    NotInPath { program: String },
}

impl ConfigError {
    pub(super) fn at(self, place: String) -> ConfigError {
        ConfigError::At { place, why: Box::new(self) }
    }

    /// Converts this error to a usage error that starts with the system's name.
    pub(super) fn of(&self, system: &str) -> Error {
        Error::Plan(format!("{system}: {self}"))
    }
}
