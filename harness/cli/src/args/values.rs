//! Types for parsed flag values, such as `etcd=3` for `--nodes`. They are saved in `case.json` with the same
//! syntax as on the command line.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use clap::ValueEnum;
use runner::{Keep, NetworkKind, Reads};
use serde::{Deserialize, Serialize};
use transactions::Isolation;

use super::registered::Expected;

/// Implements serde's traits with `Display` and `FromStr`.
macro_rules! serialize_as_string {
    ($($name:ty),*) => {$(
        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
    )*};
}

serialize_as_string!(Expected, Level, Network, NodeCount, Setting);

/// A value of `--set`, such as `election-timeout=300`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Setting, String> {
        let both = text.split_once('=').filter(|(name, _)| !name.is_empty() && !name.starts_with('-'));
        let (name, value) =
            both.ok_or("expected FLAG=VALUE without leading dashes, such as election-timeout=300")?;
        let flag = name.split_once(':').map_or(name, |(_, flag)| flag);
        if matches!(flag, "bug" | "disk") {
            return Err(format!("use the flag --{flag} of harness run instead, so that it is recorded"));
        }
        Ok(Setting { name: name.to_owned(), value: value.to_owned() })
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value)
    }
}

/// A value of `--nodes`, such as `3` or `etcd=3`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NodeCount {
    /// The role that the count applies to, or `None` for the role that clients connect to.
    pub(crate) role: Option<String>,
    pub(crate) count: u16,
}

impl FromStr for NodeCount {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<NodeCount, ParseIntError> {
        Ok(match text.split_once('=') {
            Some((role, count)) => NodeCount { role: Some(role.to_owned()), count: count.parse()? },
            None => NodeCount { role: None, count: text.parse()? },
        })
    }
}

impl fmt::Display for NodeCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.role.iter().try_for_each(|role| write!(f, "{role}="))?;
        write!(f, "{}", self.count)
    }
}

/// A value of `--isolation`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Level(pub(crate) Isolation);

impl FromStr for Level {
    type Err = <Isolation as FromStr>::Err;

    fn from_str(text: &str) -> Result<Level, Self::Err> {
        text.parse().map(Level)
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A value of `--network`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Network(pub(crate) NetworkKind);

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Network, String> {
        text.parse().map(Network).map_err(|_| format!("unknown network `{text}`"))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str())
    }
}

/// What happens to unsynced writes when a node is killed.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum DiskArg {
    /// They survive in the page cache, so killing a node does not reveal a missing fsync
    Real,
    /// They are lost, as in a power failure; for raft and event-store only
    Lossy,
    /// They survive, but on the faulty disk that `power` and the other disk faults use; needs FUSE
    Faulty,
}

/// Which state a read returns.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReadsArg {
    /// The latest committed state
    Linearizable,
    /// The local state of the contacted node, which may be stale; also called `serializable` (etcd) and
    /// `replica` (Redis)
    #[value(aliases = ["serializable", "replica"])]
    Local,
}

impl From<ReadsArg> for Reads {
    fn from(reads: ReadsArg) -> Reads {
        match reads {
            ReadsArg::Linearizable => Reads::Linearizable,
            ReadsArg::Local => Reads::Local,
        }
    }
}

/// When to keep the nodes' data.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KeepArg {
    /// Unless the verdict is valid
    UnlessValid,
    /// After every run
    Always,
    /// Never
    Never,
}

impl From<KeepArg> for Keep {
    fn from(keep: KeepArg) -> Keep {
        match keep {
            KeepArg::UnlessValid => Keep::Doubtful,
            KeepArg::Always => Keep::Always,
            KeepArg::Never => Keep::Never,
        }
    }
}
