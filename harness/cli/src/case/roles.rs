//! Keeps the faults of a saved case on the same roles after the system has changed. For example, a saved
//! `kill n2` must still hit the database after a new API node has made the database `n3`.
//!
//! The schedule of a run, or of a bug report from 0.1.5, may identify nodes by number. Their original roles
//! are looked up in the run's record, or in the report's system file or history.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use nemesis::{NodeId, Nodes, Roles, Schedule};
use report::exit::CliError;
use runner::systems::{Layout, Lookup};
use runner::{Observed, RealRun};

use super::bug_report::ReportFiles;
use super::{Case, resolved_value};
use crate::args::parse_schedule;

impl Case {
    /// Updates the schedule so that its faults hit the same roles as in `saved`, even if node numbers have
    /// changed. `saved` is this case before the user's flags were applied. Fails if a target no longer
    /// exists.
    pub(crate) fn retarget(&mut self, saved: &Case) -> Result<(), CliError> {
        let Some(text) = &self.schedule else { return Ok(()) };
        let chosen = self.chosen.common.system();
        let system = self.unpacked.as_ref().map_or(chosen, |unpacked| &unpacked.system);
        // Ignore a system that fails to load, because planning the run reports it with a better message.
        let Ok(new) = self.roles_in(system) else { return Ok(()) };
        match saved.original_roles(&new) {
            // Keep the schedule if the roles are unchanged. Also keep it if it is invalid for the old roles,
            // because the user has then edited it for the new ones.
            Ok(old) if old == new || Schedule::parse(text, &old).is_err() => {}
            Ok(old) => self.schedule = Some(retargeted(text, &old, &new)?.to_toml_by_role(&new)),
            Err(_) if new.as_slice().len() == 1 || !has_node_numbers(text) => {}
            Err(error) => {
                return Err(CliError::usage(format_args!(
                    "the saved faults name nodes whose roles are unknown ({}); name their roles in case.json instead",
                    error.why()
                )));
            }
        }
        Ok(())
    }

    /// Returns the roles that the system had when this case was saved.
    fn original_roles(&self, current: &Roles) -> Result<Roles, CliError> {
        let Some(directory) = self.file.as_ref().and_then(|file| file.parent()) else {
            return Ok(current.clone());
        };
        if let Ok(run) = Observed::read(directory) {
            return Ok(roles_of_run(&run, current));
        }
        let loaded = match ReportFiles::read(directory)?.and_then(|files| files.system) {
            Some(copy) => self.roles_in(&directory.join(copy).to_string_lossy()),
            None => self.roles_in(self.chosen.common.system()),
        };
        // Fall back to the roles in the history. The copied system file can fail to load, because reports
        // omit files such as a Compose `env_file`.
        loaded
            .or_else(|error| roles_in_history(directory).map(|nodes| current.with_nodes(nodes)).ok_or(error))
    }

    /// Returns the roles of a system with the node counts and settings of this case.
    fn roles_in(&self, system: &str) -> Result<Roles, CliError> {
        Ok(self.layout_of(system)?.roles().clone())
    }

    /// Returns the layout of a system with the node counts and settings of this case.
    pub(super) fn layout_of(&self, system: &str) -> Result<Layout, CliError> {
        let flags = self.flags();
        let lookup = Lookup { role_nodes: flags.common.role_nodes(), ..Lookup::default() };
        let system = runner::systems::find(system, &lookup).map_err(CliError::usage)?;
        let mut settings = BTreeMap::new();
        for setting in &flags.settings {
            // Keep the unresolved value if a secret's variable is not set, because secrets don't affect the
            // roles.
            let value = resolved_value(setting, &*system).unwrap_or_else(|_| setting.value.clone());
            settings.insert(setting.name.clone(), value);
        }
        system.layout(flags.common.chosen_nodes(), &settings).map_err(CliError::usage)
    }
}

/// Parses the fault schedule that `run` recorded, and renumbers its nodes so that each fault hits the same
/// role in the `current` system.
pub(crate) fn schedule_of_run(text: &str, run: &RealRun, current: &Roles) -> Result<Schedule, CliError> {
    retargeted(text, &roles_of_run(run, current), current)
}

/// Reads the nodes of each role, which a system with several roles lists in the first line of its history.
fn roles_in_history(directory: &Path) -> Option<BTreeMap<String, Nodes>> {
    let history = BufReader::new(File::open(directory.join("history.jsonl")).ok()?);
    let mut line: serde_json::Value = history.lines().next()?.ok()?.parse().ok()?;
    if line["f"] != checker::proof::ROLES {
        return None;
    }
    serde_json::from_value(line["value"].take()).ok()
}

fn has_node_numbers(schedule: &str) -> bool {
    let mut words = schedule.split(|letter: char| !letter.is_ascii_alphanumeric());
    words.any(|word| word.parse::<NodeId>().is_ok_and(|node| node != NodeId::CLIENTS))
}

fn roles_of_run(run: &RealRun, current: &Roles) -> Roles {
    let mut nodes: BTreeMap<String, Nodes> = BTreeMap::new();
    for node in &run.nodes {
        nodes.entry(node.role.clone()).or_default().insert(node.name);
    }
    current.with_nodes(nodes)
}

fn retargeted(text: &str, old: &Roles, new: &Roles) -> Result<Schedule, CliError> {
    parse_schedule(text, None, old)?.retargeted(old, new).map_err(|error| {
        CliError::usage(format_args!(
            "a target of the saved faults no longer exists ({}); restore it, or search for the bug again",
            error.problem
        ))
    })
}
