//! Builds the text that the `cluster` command displays: the node table, the headline and example commands.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::Supervisor;
use crate::local::layout::Layout;
use crate::local::server::Clients;
use crate::table::table;

impl Supervisor<'_> {
    pub(in crate::local) fn take_events(&mut self) -> Vec<String> {
        std::mem::take(&mut self.events)
    }

    pub(in crate::local) fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Sentences that name the leader and the primary of the example key.
    pub(super) fn roles(&self) -> [Option<String>; 2] {
        let leader = self.leader().map(|index| {
            let slot = &self.slots[index];
            let term = slot.observation.as_ref().map_or(0, |observation| observation.term);
            format!("{} is the leader in term {term}", slot.name())
        });
        let primary = self.primary().zip(self.server.example_key());
        let primary =
            primary.map(|(index, key)| format!("{} is the primary of `{key}`", self.slots[index].name()));
        [leader, primary]
    }

    pub(in crate::local) fn headline(&self) -> String {
        let [leader, primary] = self.roles();
        let running = self.running().len();
        if leader.is_none() && 2 * running <= self.slots.len() {
            let all = self.slots.len();
            return format!(
                "There is no quorum, with {running} of {all} nodes running. Type `restart` or `resume`."
            );
        }
        let leader = leader.unwrap_or_else(|| "There is no leader".to_owned());
        match (primary, self.server.example_key()) {
            (Some(primary), _) => format!("{leader}. {primary}."),
            (None, Some(key)) => format!("{leader}. `{key}` has no primary."),
            (None, None) => format!("{leader}."),
        }
    }

    pub(in crate::local) fn table(&self) -> String {
        let columns = self.server.columns();
        let rows: Vec<Vec<String>> = self.slots.iter().map(|slot| slot.row(columns.len())).collect();
        table(&[&["NODE", "ADDRESS", "PID", "STATE"], columns].concat(), &rows)
    }

    pub(in crate::local) fn examples(&self) -> Vec<String> {
        let all: Vec<SocketAddr> =
            self.layout.members().iter().map(|member| member.node.client_address()).collect();
        let running = self.running();
        let primary = self.primary().map(|index| self.slots[index].node().client_address());
        // Prefer a running node that isn't the primary, so that the examples survive `kill`. Ties go to the
        // last node, because a new cluster's primary is usually the first.
        let safest = all.iter().max_by_key(|address| (running.contains(address), Some(**address) != primary));
        let addresses: Vec<String> = all.iter().map(ToString::to_string).collect();
        let extra = self.layout.members().iter().filter_map(|member| member.node.extra_address());
        let extra: Vec<String> = extra.map(|address| address.to_string()).collect();
        self.server.examples(&Clients {
            addresses: addresses.join(","),
            extra_addresses: extra.join(","),
            running: *safest.expect("a cluster has a member"),
            program: invocation(),
        })
    }
}

/// The command that starts this program, in a form that also works in another terminal.
fn invocation() -> String {
    let called = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let is_in_path = called.parent() == Some(Path::new(""));
    let path = if is_in_path { called } else { std::path::absolute(&called).unwrap_or(called) };
    let path = path.to_string_lossy();
    let is_plain = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    if is_plain { path.into_owned() } else { format!("'{}'", path.replace('\'', r"'\''")) }
}
