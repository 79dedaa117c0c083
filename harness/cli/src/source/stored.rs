//! Reads the parts of `results.json` and `run.json` that old runs store differently.

use runner::directory::RunSetup;
use serde::Deserialize;

/// The failure of a simulated run.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct SimulatedFailure {
    kind: Option<String>,
    /// The key for `kind` in old files. It can't be a serde alias, because some files have both keys.
    sort: String,
    pub(super) sentence: String,
    /// The failure of the reduced run.
    pub(super) shrunk: Option<Box<SimulatedFailure>>,
}

impl SimulatedFailure {
    /// Returns the kind of failure, such as `history` or `invariant`.
    pub(super) fn kind(&self) -> &str {
        self.kind.as_deref().unwrap_or(&self.sort)
    }
}

/// True if `reason` says that the checker ran out of time or memory. Old files lack `checker_gave_up`.
pub(super) fn gave_up(reason: Option<&str>) -> bool {
    reason.is_some_and(|reason| reason.starts_with("the checker ran out of "))
}

/// True if a run tested the bundled event store. Its redelivery time is known, but old runs don't record it.
/// Neither do simulated runs, which have no `setup`.
pub(super) fn has_group_redelivery(setup: Option<&RunSetup>) -> bool {
    setup.is_none_or(|setup| setup.system == "event-store")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_of_failure_is_read_from_either_key() {
        for keys in
            [r#""sort": "history""#, r#""kind": "history""#, r#""kind": "history", "sort": "history""#]
        {
            let failure: SimulatedFailure = serde_json::from_str(&format!("{{{keys}}}")).unwrap();
            assert_eq!(failure.kind(), "history", "{keys}");
        }
    }
}
