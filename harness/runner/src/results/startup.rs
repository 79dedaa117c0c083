//! Classifies a node's exit during the first startup as either a crash or a rejected setting.

use std::path::Path;

use nemesis::NodeId;
use report::{Crash, Finding, Kind};

use crate::cluster::failures::finding_of;
use crate::error::Error;
use crate::settings::layout::Layout;

impl Error {
    /// Converts this error to a finding if the system under test crashed during its first startup, or if a
    /// built-in system never became ready.
    ///
    /// A node that dies from a fatal signal or a panic has crashed. Any other error exit is how a server
    /// [rejects a setting](Error::is_rejected_setting).
    ///
    /// The secrets in `layout` are redacted from the finding.
    pub fn finding(&self, layout: &Layout) -> Option<Finding> {
        if let Some((node, crash)) = self.startup_exit() {
            let mut finding = finding_of(crash, false, format!("{node} crashed during the first startup"));
            finding.former_signatures.push("a node ended during the start".to_owned());
            finding.evidence = layout.concealed_log(&finding.evidence);
            finding.nodes.push(node.to_string());
            let mut synopsis = finding.synopsis();
            synopsis.headline = format!("{node} crashed: {}", crash.description());
            synopsis.sentences =
                vec![format!("{node} crashed during its first startup, before any fault or operation.")];
            finding.synopsis = Some(synopsis);
            return crash.is_signal_or_panic().then_some(finding);
        }
        // A built-in system needs no setup from the user, so report a bug if it never becomes ready. Errors
        // of user-defined systems are wrapped in `UserSystem`, and don't match here.
        let is_stuck = matches!(self, Error::NotReady { .. });
        is_stuck.then(|| Finding::new(Kind::Liveness, "the cluster did not start", self.to_string()))
    }

    /// True if a node exited during the first startup without a fatal signal or panic. The harness assumes
    /// that such a node rejected one of its settings.
    pub fn is_rejected_setting(&self) -> bool {
        self.startup_exit().is_some_and(|(_, exit)| !exit.is_signal_or_panic())
    }

    /// Returns the directory of the run, if a node exited during the first startup.
    pub fn run_directory(&self) -> Option<&Path> {
        match self {
            Error::UserSystem(error) => error.run_directory(),
            // The file is `RUN/nodes/NODE/stderr`.
            Error::Start { stderr, .. } => stderr.ancestors().nth(3),
            _ => None,
        }
    }

    pub(crate) fn is_crash_at_startup(&self) -> bool {
        self.startup_exit().is_some_and(|(_, exit)| exit.is_signal_or_panic())
    }

    fn startup_exit(&self) -> Option<(NodeId, &Crash)> {
        match self {
            Error::UserSystem(error) => error.startup_exit(),
            Error::Start { node, crash, .. } => Some((*node, crash.as_ref())),
            _ => None,
        }
    }

    /// Updates the file path in this error after the run directory has moved from `from` to `to`.
    pub(crate) fn moved(self, from: &Path, to: &Path) -> Error {
        match self {
            Error::UserSystem(error) => Error::UserSystem(Box::new(error.moved(from, to))),
            Error::Start { node, status, stderr, output, crash } => {
                let stderr = stderr.strip_prefix(from).map_or_else(|_| stderr.clone(), |rest| to.join(rest));
                Error::Start { node, status, stderr, output, crash }
            }
            other => other,
        }
    }
}
