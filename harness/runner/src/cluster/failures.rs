//! Findings about nodes that exit unexpectedly, or that don't start again after a fault.
//!
//! A restarted node has *failed to restart* if it hangs or exits before its first response. Any other
//! unexpected exit is a *crash*, and a panic or a fatal signal always counts as a crash. Both findings are
//! named after the stack trace, if there is one, so that different bugs get different names.

use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Instant;

use nemesis::NodeId;
use nemesis_net::process::describe;
use report::{Crash, Finding, Kind};

use super::restarts::Restart;
use super::stored::former_signature;
use super::{Cluster, Member};
use crate::capture::Transcript;
use crate::logs::quotes::output_since;
use crate::settings::layout::Layout;

/// A finding that a node crashed or failed to restart.
#[derive(Clone, Debug)]
pub(crate) struct NodeFailure {
    pub(crate) finding: Finding,
    /// The state of the node when the failure was noticed, such as `had exited unexpectedly (exit 3)`.
    pub(crate) state: String,
    /// The description of the failure, such as `panic at log.rs:40:9`, if the process has exited.
    pub(crate) cause: Option<String>,
    /// When the process started.
    pub(crate) started: Instant,
    /// When the process printed its stack trace. Without a trace, this is when the harness noticed the
    /// failure.
    pub(crate) noticed: Instant,
    /// True if a disk fault allowed the node to exit, so the failure is only that it stayed down.
    pub(crate) was_exit_allowed: bool,
}

/// The start time, output offsets and restart state of a node's current process.
#[derive(Debug)]
pub(super) struct Incarnation {
    started: Instant,
    /// The offsets in the node's stderr and stdout at which this process's output begins.
    output_offsets: [u64; 2],
    /// Set if the process was restarted after a fault.
    pub(super) restart: Option<Restart>,
}

impl Incarnation {
    /// Records the start time and the output offsets. Call this just before the process starts.
    pub(super) fn begin(output: &[Arc<Transcript>; 2]) -> Incarnation {
        let output_offsets = output.each_ref().map(|stream| stream.catch_up());
        Incarnation { started: Instant::now(), output_offsets, restart: None }
    }

    /// True if the process was restarted, and has not responded since.
    fn is_restarting(&self) -> bool {
        self.restart.as_ref().is_some_and(|restart| !restart.has_responded())
    }
}

impl Cluster {
    /// Returns the failure of every node that exited unexpectedly, including those that were restarted since.
    pub(crate) fn exit_failures(&mut self) -> Vec<NodeFailure> {
        let mut all = self.unexpected_exits.clone();
        let ended = self.ended().into_iter().filter(|(node, status)| !self.may_end(*node, *status));
        all.extend(ended.map(|(node, status)| self.exit_failure(node, status)));
        all
    }

    /// Checks whether crashes have cost the cluster its majority, and if so returns the crashed nodes. Only
    /// nodes of the default role count.
    pub(crate) fn crashed_quorum(&mut self) -> Option<Vec<NodeId>> {
        let mut crashed = self.ended();
        let nodes = self.layout.roles.default_role().nodes();
        crashed.retain(|(node, status)| nodes.contains(node) && !self.may_end(*node, *status));
        (2 * crashed.len() >= nodes.len()).then(|| crashed.into_iter().map(|(node, _)| node).collect())
    }

    /// Records that the node's process has exited, unless a fault explains that. Call it before the node
    /// restarts.
    pub(super) fn note_exit(&mut self, node: NodeId, status: ExitStatus) {
        if !self.may_end(node, status) {
            self.unexpected_exits.push(self.exit_failure(node, status));
        }
    }

    /// Returns a finding if the node is running, but hasn't responded since its last restart.
    pub(crate) fn hanging_restart(&mut self, node: NodeId) -> Option<NodeFailure> {
        let is_running = !self.has_ended(node).unwrap_or(true);
        if !is_running || !self.members[&node].incarnation.is_restarting() {
            return None;
        }
        let sentence =
            format!("{node} is running, but doesn't respond after a restart; {}", self.last_words(node));
        let mut finding = Finding::new(Kind::Restart, "failed restart: the node doesn't respond", sentence);
        finding.former_signatures.push("the cluster did not recover".to_owned());
        finding.is_timeout = true;
        finding.evidence = self.last_words(node).to_string();
        Some(self.failure_of(
            node,
            finding,
            "was running again, but had not responded since its restart".to_owned(),
        ))
    }

    /// Returns a finding if the node exited after a disk fault, and is still down although its disk was
    /// repaired.
    pub(crate) fn exit_after_repair(&mut self, node: NodeId) -> Option<NodeFailure> {
        let (_, status) = self.ended().into_iter().find(|(ended, _)| *ended == node)?;
        // Skip an exit that no disk fault explains, because `exit_failures` already reports it.
        if !self.mounted.get(node)?.explains_exit() {
            return None;
        }
        let sentence = format!(
            "{node} does not start after a disk fault ({}); {}",
            describe(status),
            self.last_words(node)
        );
        let mut failure = self.identified_failure(node, status, true, sentence);
        failure.finding.former_signatures.push("the cluster did not recover".to_owned());
        failure.was_exit_allowed = true;
        Some(failure)
    }

    pub(super) fn exit_failure(&self, node: NodeId, status: ExitStatus) -> NodeFailure {
        // After a power failure, a restart lasts until the node has served clients, because a server may
        // respond to probes while it is still loading its files.
        let is_restart =
            self.members[&node].incarnation.is_restarting() || self.is_recovering_from_power_failure(node);
        let how = format!("({}); {}", describe(status), self.last_words(node));
        let when = if is_restart { " while restarting" } else { "" };
        let sentence = format!("{node} exited unexpectedly{when} {how}");
        let mut failure = self.identified_failure(node, status, is_restart, sentence);
        failure.finding.former_signatures.push(former_signature(&how));
        // Release 0.1.5 reported this exit as a crash, not a failed restart, if the process had already
        // responded. Keep the crash signature as an alias.
        if failure.finding.kind == Kind::Restart && !self.members[&node].incarnation.is_restarting() {
            let mut crash = self.identified_failure(node, status, false, String::new()).finding;
            failure.finding.former_signatures.push(crash.former_signatures.pop().unwrap_or(crash.signature));
        }
        failure
    }

    /// Builds the failure for a node's exit. Its signature comes from the exit status and the process's
    /// output, such as a stack trace.
    pub(super) fn identified_failure(
        &self,
        node: NodeId,
        status: ExitStatus,
        is_restart: bool,
        sentence: String,
    ) -> NodeFailure {
        let crash = self.identify_crash(node, status);
        let how = if is_restart { "during its restart" } else { "unexpectedly" };
        let state = format!("had exited {how} ({})", describe(status));
        let mut failure = self.failure_of(node, finding_of(&crash, is_restart, sentence), state);
        failure.cause = Some(crash.description());
        failure.finding.evidence = self.layout.concealed_log(&failure.finding.evidence);

        // If there is a stack trace, use the time of the last output as the time of the crash. The harness
        // may not notice the exit until the run ends.
        let last_output = self.members[&node].output.iter().filter_map(|stream| stream.last_arrival()).max();
        if let Some(printed) = last_output
            && !crash.trace().is_empty()
        {
            failure.noticed = printed.max(failure.started);
        }
        failure
    }

    /// Identifies why a node's current process has exited, from its exit status and its output.
    pub(super) fn identify_crash(&self, node: NodeId, status: ExitStatus) -> Crash {
        let Member { output, incarnation, .. } = &self.members[&node];
        let streams = [0, 1].map(|index| output_since(&output[index], incarnation.output_offsets[index]));
        identify_without_secrets(&streams, status, &self.layout)
    }

    fn failure_of(&self, node: NodeId, mut finding: Finding, state: String) -> NodeFailure {
        finding.nodes.push(node.to_string());
        let started = self.members[&node].incarnation.started;
        NodeFailure { finding, state, cause: None, started, noticed: Instant::now(), was_exit_allowed: false }
    }
}

/// Identifies a crash from the unredacted stderr and stdout of a process.
fn identify_without_secrets(streams: &[String; 2], status: ExitStatus, layout: &Layout) -> Crash {
    // Redact first: a signature drops punctuation, and a secret wouldn't be recognized without it.
    let identify = |redact: &dyn Fn(&str) -> String| {
        let [stderr, stdout] = streams.each_ref().map(|stream| redact(stream));
        Crash::identify(&[&stderr, &stdout], status)
    };
    let displayed = identify(&|text| layout.concealed_log(text));
    let exact = identify(&|text| layout.secrets.concealed(text));

    // A weak password such as `main` may also be the name of a function, so it stays in the signature of a
    // stack trace. In an error message, it is more likely to be the password.
    let is_message = exact.is_signal_or_panic() == displayed.is_signal_or_panic()
        && streams.iter().all(|stream| Crash::find_all(stream).is_empty());
    if is_message || exact.signature() == displayed.signature() { displayed } else { exact }
}

/// Returns the finding for an exit. `is_restart` is true if the node was restarted and had not responded yet.
pub(crate) fn finding_of(crash: &Crash, is_restart: bool, sentence: String) -> Finding {
    let (kind, label) = if is_restart && !crash.is_signal_or_panic() {
        (Kind::Restart, "failed restart")
    } else {
        (Kind::Crash, "crash")
    };
    let mut finding = Finding::new(kind, format!("{label}: {}", crash.signature()), sentence);
    finding.former_signatures.extend(crash.former_signature().map(|name| format!("{label}: {name}")));
    crash.trace().clone_into(&mut finding.evidence);
    finding
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn only_an_error_exit_during_a_restart_is_a_failed_restart() {
        let error_exit = Crash::identify(&["cannot open the log\n"], ExitStatus::from_raw(3 << 8));
        let segfault = Crash::identify(&[""], ExitStatus::from_raw(11));
        let kind = |crash, is_restart| finding_of(crash, is_restart, String::new()).kind;
        assert_eq!(kind(&error_exit, true), Kind::Restart);
        assert_eq!(kind(&error_exit, false), Kind::Crash);
        assert_eq!(kind(&segfault, true), Kind::Crash);
    }

    #[test]
    fn crash_keeps_the_name_that_its_handler_gave_it() {
        let stack = "#0 0x41 in bail\n#1 0x42 in killpg+40\n#2 0x43 in evict";
        let finding = finding_of(&Crash::identify(&[stack], ExitStatus::from_raw(11)), false, String::new());
        assert_eq!(finding.signature, "crash: SIGSEGV in evict");
        assert!(finding.has_name("crash: SIGSEGV in bail, killpg", report::Naming::Former));
    }

    #[test]
    fn weak_password_is_redacted_in_an_error_message_but_does_not_rename_a_stack_frame() {
        let layout =
            Layout::of_one_role(1, crate::settings::layout::Ports::starting_at(1), std::time::Duration::ZERO);
        layout.secrets.learn_password("take");
        let signature = |stderr: &str| {
            let streams = [stderr.to_owned(), String::new()];
            identify_without_secrets(&streams, ExitStatus::from_raw(1 << 8), &layout).signature()
        };
        let trace = "Traceback (most recent call last):\n  File \"a.py\", line 7, in take\nKeyError: 3\n";
        assert_eq!(signature(trace), "KeyError in take (a.py:7)");
        let message = signature("error: the password take was rejected\n");
        assert!(message.contains("rejected") && !message.contains("take"), "{message}");
    }
}
