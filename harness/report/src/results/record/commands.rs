//! The commands that a run suggests to its user.

use serde::{Deserialize, Serialize};

/// Shell commands that repeat a run or check its history again.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Commands {
    /// Checks the history again.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub check: String,
    /// Injects the same faults again.
    pub same_faults: Option<String>,
    /// Runs the same command again.
    pub repeat: String,
}
