//! Decides whether a timeout was caused by a bug or by an overloaded machine.
//!
//! A correct system can miss a deadline if it gets no CPU time. But overload must not cancel a finding
//! automatically, because a system that is stuck in a busy loop can cause that overload. So the search
//! repeats such a run alone.

use report::{RunOutcome, RunVerdict, Severity};

use super::process::{Ended, Response};

/// Combines the two results of a seed: its `first` run, which timed out on an overloaded machine, and its
/// `rerun`, which ran alone.
pub(super) fn settle(first: Ended, rerun: Response) -> Ended {
    let Ended::Outcome(mut first) = first else { return first };
    let Ended::Outcome(mut second) = rerun.ended else {
        mark_timeouts_undecided(&mut first, "the run could not be repeated alone");
        return Ended::Outcome(first);
    };
    if rerun.may_be_overload {
        mark_timeouts_undecided(&mut second, "that happened again when the run was repeated alone");
    }

    // An inconclusive rerun doesn't show that overload caused the timeouts, so keep them as undecided.
    let is_cleared =
        second.finding.as_ref().is_none_or(|finding| finding.severity() != Severity::Inconclusive);
    if !is_cleared {
        mark_timeouts_undecided(&mut first, "the run was inconclusive when it was repeated alone");
    }

    // Merge the findings of both runs. Drop timeouts that a conclusive rerun didn't reproduce, but keep the
    // first run's other findings.
    let mut findings = second.take_findings();
    let rerun_has_bug = findings.iter().any(|finding| finding.verdict() == RunVerdict::Invalid);
    for finding in first.findings().filter(|finding| finding.severity() != Severity::Inconclusive) {
        let signature = &finding.signature;
        if findings.iter().any(|other| other.signature == *signature) {
            continue;
        }
        if finding.is_timeout && is_cleared {
            let note = format!(
                "not counted, because it only happened while the machine was overloaded: {signature}"
            );
            second.notes.insert(signature.clone(), note);
        } else {
            findings.push(finding.clone());
        }
    }
    // If the rerun found no bug but findings from the first run remain, point to the first run's directory,
    // which has their evidence.
    if !rerun_has_bug
        && findings.iter().any(|finding| first.findings().any(|own| own.signature == finding.signature))
    {
        second.directory = first.directory.take();
    }
    second.set_findings(findings);
    Ended::Outcome(second)
}

/// Downgrades timeout findings to undecided, so that they make the verdict unknown instead of invalid. `why`
/// is appended to their message.
fn mark_timeouts_undecided(outcome: &mut RunOutcome, why: &str) {
    let mut findings = outcome.take_findings();
    for finding in
        findings.iter_mut().filter(|finding| finding.is_timeout && finding.verdict() == RunVerdict::Invalid)
    {
        finding.downgraded_to = Some(Severity::Undecided);
        finding.sentence = format!("{}; the machine was overloaded, and {why}", finding.sentence);
        finding.synopsis = None;
        let mut synopsis = finding.synopsis();
        synopsis.hint = Some(
            "repeat the run on an idle machine, and check whether the system itself uses the CPU".to_owned(),
        );
        finding.synopsis = Some(synopsis);
    }
    outcome.set_findings(findings);
}

#[cfg(test)]
mod tests {
    use report::{Finding, Kind};

    use super::*;

    fn ended(kinds: &[Kind]) -> Ended {
        let mut outcome = RunOutcome::default();
        outcome.set_findings(kinds.iter().map(|kind| {
            let mut finding = Finding::new(*kind, format!("{kind:?}"), "");
            finding.is_timeout = *kind == Kind::Liveness;
            finding
        }));
        Ended::Outcome(Box::new(outcome))
    }

    /// Calls `settle`, and returns the resulting verdict and number of notes.
    fn settled(first: &[Kind], rerun: Ended, may_be_overload: bool) -> (RunVerdict, usize) {
        let Ended::Outcome(outcome) = settle(ended(first), Response { ended: rerun, may_be_overload }) else {
            panic!("the first run has an outcome")
        };
        (outcome.finding.as_ref().map_or(RunVerdict::Valid, Finding::verdict), outcome.notes.len())
    }

    #[test]
    fn timeout_is_dropped_only_if_the_rerun_passes() {
        let timeout = [Kind::Liveness];
        assert_eq!(settled(&timeout, ended(&[]), false), (RunVerdict::Valid, 1));
        assert_eq!(settled(&timeout, ended(&timeout), false), (RunVerdict::Invalid, 0));
        assert_eq!(settled(&timeout, ended(&timeout), true), (RunVerdict::Unknown, 0));
        assert_eq!(settled(&timeout, Ended::Interrupted, false), (RunVerdict::Unknown, 0));
        assert_eq!(settled(&timeout, ended(&[Kind::Inconclusive]), false), (RunVerdict::Unknown, 0));
    }

    #[test]
    fn passing_rerun_discards_only_timeouts() {
        assert_eq!(settled(&[Kind::History, Kind::Liveness], ended(&[]), false), (RunVerdict::Invalid, 1));
        assert_eq!(settled(&[Kind::Undecided, Kind::Liveness], ended(&[]), false), (RunVerdict::Unknown, 1));
    }
}
