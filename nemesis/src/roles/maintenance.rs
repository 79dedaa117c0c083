//! The maintenance commands of each role, such as a compaction or a checkpoint.
//!
//! The fault `maintenance` runs one of them. This crate only knows their names. If a step names no command,
//! the role's least-used command is chosen, and recorded in the saved schedule.

use itertools::Itertools as _;
use rand::Rng;
use rand::seq::IteratorRandom as _;

use super::{BadTarget, Role, Roles};
use crate::fault::Fault;
use crate::ids::Nodes;

impl Roles {
    /// Adds a command that the fault `maintenance` can run on the nodes of a role.
    pub fn add_maintenance(&mut self, role: &str, command: &str) {
        self.maintenance.push((role.to_owned(), command.to_owned()));
    }

    /// Returns the roles that have maintenance commands.
    pub(crate) fn maintained(&self) -> impl Iterator<Item = &Role> {
        self.all.iter().filter(|role| !self.commands_of(&role.nodes).is_empty())
    }

    fn commands_of(&self, nodes: &Nodes) -> Vec<&str> {
        let has_nodes = |role: &str| self.get(role).is_some_and(|role| nodes.is_subset(&role.nodes));
        self.maintenance.iter().filter(|(role, _)| has_nodes(role)).map(|(_, name)| name.as_str()).collect()
    }

    /// Checks that `nodes` support the given maintenance command. If `command` is `None`, checks that they
    /// support at least one command.
    pub(crate) fn check_maintenance(&self, nodes: &Nodes, command: Option<&str>) -> Result<(), BadTarget> {
        let known = self.commands_of(nodes);
        let problem = match command {
            _ if self.maintenance.is_empty() => {
                "this system has no maintenance commands; a system file lists them under `maintenance`"
                    .to_owned()
            }
            _ if known.is_empty() => {
                let roles = self.maintained().map(Role::name).join(", ");
                format!("`maintenance` must target one role that has maintenance commands: {roles}")
            }
            Some(name) if !known.contains(&name) => {
                format!("unknown maintenance command `{name}`; known: {}", known.join(", "))
            }
            _ => return Ok(()),
        };
        Err(BadTarget(problem))
    }

    /// Chooses the command for a `maintenance` fault that doesn't name one. Picks the command that the
    /// `earlier` faults used least often.
    pub(crate) fn choose_command<'a>(
        &self,
        fault: &mut Fault,
        earlier: impl Iterator<Item = &'a Fault>,
        rng: &mut impl Rng,
    ) {
        if let Fault::Maintenance { nodes, command: command @ None } = fault {
            let uses = earlier.filter_map(Fault::command).collect_vec();
            let count = |known: &&str| uses.iter().filter(|used| *used == known).count();
            let least_used = self.commands_of(nodes).into_iter().min_set_by_key(count);
            *command = least_used.into_iter().choose(rng).map(str::to_owned);
        }
    }
}
