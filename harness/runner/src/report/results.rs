//! A report, with the results that it has no field for.

use std::collections::BTreeMap;

use checker::Writes;
use nemesis::Nodes;
use serde::Serialize;

use super::Report;
use crate::system::{Layout, LeaderSource};

/// All results of a run: the content of `results.json`.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Results {
    /// The verdict, its evidence, and figures.
    #[serde(flatten)]
    pub report: Report,
    /// How the run knew which node leads.
    pub leader: LeaderSource,
    /// The nodes of each role.
    pub roles: BTreeMap<String, Nodes>,
    /// The longest time without a successful write, and how many acknowledged writes were lost.
    pub writes: Writes,
}

impl Results {
    pub(crate) fn new(report: Report, layout: &Layout, writes: Writes) -> Results {
        let roles = layout.roles.as_slice().iter().map(|role| (role.name().to_owned(), role.nodes().clone()));
        Results { report, leader: layout.leader, roles: roles.collect(), writes }
    }
}
