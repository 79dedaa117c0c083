//! Decides whether a timeout was caused by a bug or by an overloaded machine.
//!
//! A correct system can miss a deadline if it gets no CPU time. But overload must not cancel a finding automatically,
//! because a system that is stuck in a busy loop can cause that overload. So the search repeats such a run alone.

use engine::{Finding, Kind, Outcome, Verdict};

use super::process::{Ended, Response};

/// Returns the result of a seed, given its `first` run on an overloaded machine and its `rerun` with no other runs.
pub(super) fn settle(first: Ended, rerun: Response) -> Ended {
    let Ended::Outcome(mut first) = first else { return first };
    let Ended::Outcome(mut outcome) = rerun.ended else {
        doubt_timeouts(&mut first, "the run could not be repeated alone");
        return Ended::Outcome(first);
    };
    // The rerun can't take back a finding that doesn't depend on timing.
    if first.findings().any(|finding| finding.verdict() == Verdict::Invalid && !finding.is_timeout) {
        return Ended::Outcome(first);
    }
    if rerun.may_be_overload {
        doubt_timeouts(&mut outcome, "that happened again when the run was repeated alone");
    }
    let is_repeated =
        |timeout: &Finding| outcome.findings().any(|finding| finding.signature == timeout.signature);
    let vanished: Vec<&Finding> =
        first.findings().filter(|finding| finding.is_timeout && !is_repeated(finding)).collect();
    for Finding { signature, .. } in vanished {
        let note =
            format!("not counted, because it only happened while the machine was overloaded: {signature}");
        outcome.notes.insert(signature.clone(), note);
    }
    Ended::Outcome(outcome)
}

/// Turns the timeouts into doubts, which make the search unknown.
fn doubt_timeouts(outcome: &mut Outcome, why: &str) {
    let mut findings: Vec<Finding> = outcome.findings().cloned().collect();
    for finding in
        findings.iter_mut().filter(|finding| finding.is_timeout && finding.verdict() == Verdict::Invalid)
    {
        finding.kind = Kind::Undecided;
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
    use super::*;

    fn ended(kinds: &[Kind]) -> Ended {
        let mut outcome = Outcome::default();
        outcome.set_findings(kinds.iter().map(|kind| {
            let mut finding = Finding::new(*kind, &format!("{kind:?}"), "");
            finding.is_timeout = *kind == Kind::Liveness;
            finding
        }));
        Ended::Outcome(Box::new(outcome))
    }

    /// The verdict and the number of notes.
    fn settled(first: &[Kind], rerun: Ended, may_be_overload: bool) -> (Verdict, usize) {
        let Ended::Outcome(outcome) = settle(ended(first), Response { ended: rerun, may_be_overload }) else {
            panic!("the first run has an outcome")
        };
        (outcome.finding.as_ref().map_or(Verdict::Valid, Finding::verdict), outcome.notes.len())
    }

    #[test]
    fn timeout_is_dropped_only_if_the_rerun_passes() {
        let timeout = [Kind::Liveness];
        assert_eq!(settled(&timeout, ended(&[]), false), (Verdict::Valid, 1));
        assert_eq!(settled(&timeout, ended(&timeout), false), (Verdict::Invalid, 0));
        assert_eq!(settled(&timeout, ended(&timeout), true), (Verdict::Unknown, 0));
        assert_eq!(settled(&timeout, Ended::Interrupted, false), (Verdict::Unknown, 0));
        assert_eq!(settled(&[Kind::History, Kind::Liveness], ended(&[]), false), (Verdict::Invalid, 0));
    }
}
