//! Counts the events that aren't violations, but explain why a run made slow progress.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

/// The failed commands and automatic restarts of a run, or of a series of runs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Setbacks {
    /// The outcomes of each op that runs a command.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    commands: BTreeMap<String, CommandCounts>,
    /// The number of times that a supervised node exited and was restarted, by role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub restarts: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct CommandCounts {
    succeeded: u64,
    failed: u64,
}

impl Setbacks {
    /// Adds outcomes of the op with this name, which runs a command.
    pub fn add_command(&mut self, name: &str, succeeded: u64, failed: u64) {
        let counts = self.commands.entry(name.to_owned()).or_default();
        counts.succeeded += succeeded;
        counts.failed += failed;
    }

    pub(crate) fn merge(&mut self, other: &Setbacks) {
        for (name, counts) in &other.commands {
            self.add_command(name, counts.succeeded, counts.failed);
        }
        for (role, restarts) in &other.restarts {
            *self.restarts.entry(role.clone()).or_default() += restarts;
        }
    }

    /// Returns a label and a text for each kind of setback that occurred.
    pub fn fields(&self) -> Vec<(&'static str, String)> {
        let failing = self.commands.iter().filter(|(_, counts)| counts.failed > 0);
        let commands = failing
            .map(|(name, CommandCounts { succeeded, failed })| {
                format!("{failed} of {} ({name})", succeeded + failed)
            })
            .join(", ");
        let restarts = self.restarts.iter().map(|(role, times)| format!("{times} ({role})")).join(", ");
        let fields = [("failed commands", commands), ("automatic restarts", restarts)];
        fields.into_iter().filter(|(_, text)| !text.is_empty()).collect()
    }

    /// Returns each of the [fields](Self::fields) as a line, such as `automatic restarts: 2 (worker)`.
    pub fn lines(&self) -> Vec<String> {
        self.fields().iter().map(|(label, text)| format!("{label}: {text}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::Coverage;

    #[test]
    fn setbacks_of_runs_are_added_up() {
        let mut all = Coverage::default();
        assert!(all.setbacks.lines().is_empty());
        for run in [
            json!({ "restarts": { "worker": 2 }, "commands": { "suite": { "succeeded": 5, "failed": 1 } } }),
            json!({ "restarts": { "api": 1, "worker": 1 }, "commands": { "list": { "succeeded": 1, "failed": 0 } } }),
            json!({ "commands": { "suite": { "succeeded": 2, "failed": 2 } } }),
        ] {
            all.merge(&serde_json::from_value(run).unwrap());
        }
        assert_eq!(
            all.setbacks.lines(),
            ["failed commands: 3 of 10 (suite)", "automatic restarts: 1 (api), 3 (worker)"]
        );
    }
}
