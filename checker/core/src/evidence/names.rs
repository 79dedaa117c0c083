//! The display names of clients and nodes in explanations and reports.
//!
//! A history only has process numbers and node IDs. A client gets a new process number after each timeout, so
//! a run with six clients can have a process 21. The run knows that this is client 3, and that `n2` is the
//! database.

use std::collections::BTreeMap;
use std::fmt::Display;

use history::Process;

use crate::verdict::Witness;

/// Names for the processes and nodes of a history. The default keeps the history's own numbers and IDs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names {
    /// The number of clients. Client `c` has the processes `c`, `c + clients`, `c + 2 * clients` and so on.
    clients: Option<u64>,
    /// The role of each node, by the node's ID.
    roles: BTreeMap<String, String>,
}

impl Names {
    /// Creates the names of a run with this many clients. `roles` has pairs of a node's ID and its role, and
    /// should be empty if all nodes have the same role.
    pub fn new(clients: u64, roles: impl IntoIterator<Item = (String, String)>) -> Names {
        Names { clients: (clients > 0).then_some(clients), roles: roles.into_iter().collect() }
    }

    /// Returns `client 3`, or `process 21` if the clients are not known.
    pub fn client(&self, process: Process) -> String {
        match self.clients {
            Some(clients) => format!("client {}", process.0 % clients),
            None => format!("process {process}"),
        }
    }

    /// Replaces process numbers with client names in a checker's sentence, for example `process 21` with
    /// `client 3`. Only processes that appear in `witness` are replaced.
    pub fn with_clients(&self, sentence: &str, witness: &Witness) -> String {
        let mut parts = sentence.split("process ");
        let mut renamed = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|letter: char| letter.is_ascii_digit());
            let number = part[..part.len() - rest.len()].parse().map(Process);
            match number.ok().filter(|process| witness.ops.iter().any(|op| op.process == *process)) {
                Some(process) => renamed.extend([&self.client(process), rest]),
                None => renamed.extend(["process ", part]),
            }
        }
        renamed
    }

    /// Returns `db (n2)`, or `n2` if the node has no role.
    pub fn node(&self, id: impl Display) -> String {
        let id = id.to_string();
        match self.roles.get(&id) {
            Some(role) => format!("{role} ({id})"),
            None => id,
        }
    }
}
