//! What a run would set off in a system that already runs.
//!
//! A prefix keeps a run away from the data of others, but not from what reacts to all data: a subscriber of all tables
//! stops at the first row of a table that it lacks. So each node is surveyed before anything is created.

use std::net::SocketAddr;

use itertools::Itertools as _;

use super::Running;
use crate::registry;

/// The free memory, in bytes, that a store with a memory limit needs. A full store rejects writes or evicts keys.
pub(crate) const MIN_FREE_BYTES: u32 = 64 << 20;

/// A node to look at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surveyed {
    pub(crate) address: SocketAddr,
    /// How many nodes the user has listed, this one included.
    pub(crate) listed: usize,
}

/// What was found at one node. Each entry is a sentence.
#[derive(Default, Debug)]
pub(crate) struct Survey {
    /// What would reach the tables or keys of the run, or suffer from them, with the remedy.
    pub(crate) hazards: Vec<String>,
    /// What may do so, though the server does not tell.
    pub(crate) doubts: Vec<String>,
}

impl Running {
    /// Returns warnings, or why the run must not begin. A node that cannot be surveyed is such a reason.
    pub(crate) async fn survey(&self, addresses: &[SocketAddr]) -> Result<Vec<String>, String> {
        let Some(client) = registry::client(self.url.protocol()).and_then(|client| client.for_running) else {
            return Ok(Vec::new());
        };
        let mut warnings = Vec::new();
        for &address in addresses {
            let host = self.login.transport.host(address);
            let survey = (client.survey)(&self.login, Surveyed { address, listed: addresses.len() }).await;
            let Survey { hazards, doubts } = survey.map_err(|why| {
                format!(
                    "cannot find out whether a run would harm {host}: {}",
                    history::printable(&self.explain(&why))
                )
            })?;
            if !hazards.is_empty() {
                let hazards = hazards.iter().map(|hazard| history::printable(hazard)).join("; ");
                return Err(format!("the run was not begun at {host}: {hazards}"));
            }
            warnings.extend(doubts.iter().map(|doubt| format!("{host}: {}", history::printable(doubt))));
        }
        Ok(warnings)
    }
}
