//! The verdict on a whole run, with its reason.

use checker::{Verdict, Why};
use engine::Verdict::{Invalid, Unknown, Valid};

use crate::execution::findings::Check;
use crate::execution::recorder::Violation;

/// A contradiction makes a run `invalid` whatever else is wrong. Without one, any doubt makes it `unknown`.
/// `of_nodes` is a finding outside of the history.
pub(crate) fn combined_verdict(
    checks: &[Check],
    violations: &[Violation],
    of_nodes: Option<&str>,
    doubts: &[String],
) -> (engine::Verdict, Option<String>) {
    if let Some(violation) = violations.first() {
        return (Invalid, Some(violation.sentence.clone()));
    }
    let worst = checks.iter().map(|check| check.verdict.clone()).reduce(Verdict::and);
    let doubts = itertools::join(doubts, "; ");
    match worst {
        Some(Verdict::Invalid { witness }) => (Invalid, Some(witness.sentence)),
        _ if of_nodes.is_some() => (Invalid, of_nodes.map(str::to_owned)),
        None => {
            let none = "this workload has no checker yet".to_owned();
            (Unknown, Some(if doubts.is_empty() { none } else { format!("{none}; {doubts}") }))
        }
        _ if !doubts.is_empty() => (Unknown, Some(doubts)),
        Some(Verdict::Unknown { why: Why::OutOfTime }) => {
            (Unknown, Some("the checker ran out of time".to_owned()))
        }
        Some(Verdict::Unknown { why: Why::OutOfMemory }) => {
            (Unknown, Some("the checker ran out of memory".to_owned()))
        }
        Some(Verdict::Valid { .. }) => (Valid, None),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use checker::Witness;

    use super::*;

    fn check(verdict: Verdict) -> Check {
        Check { name: "register", verdict, remarks: Vec::new() }
    }

    pub(crate) fn invalid(sentence: &str) -> Verdict {
        let witness = Witness {
            sentence: sentence.to_owned(),
            key: None,
            by: checker::By { engine: "zones".into(), since: "every value is written once".into() },
            prefix_ends: 3,
            shortest: true,
            ops: Vec::new(),
            minimal: true,
            since: None,
            others: 0,
            states: Vec::new(),
        };
        Verdict::Invalid { witness: Box::new(witness) }
    }

    fn valid() -> Check {
        check(Verdict::Valid { linearization: None })
    }

    #[test]
    fn contradiction_decides_over_doubts_and_doubts_over_valid() {
        let invalid = check(invalid("n1 answered 1 after 2"));
        let doubt = ["no fault took effect".to_owned()];
        assert_eq!(combined_verdict(&[valid()], &[], None, &[]), (Valid, None));
        assert_eq!(combined_verdict(&[valid()], &[], None, &doubt), (Unknown, Some(doubt[0].clone())));
        let sentence = Some("n1 answered 1 after 2".to_owned());
        assert_eq!(combined_verdict(&[valid(), invalid], &[], None, &doubt), (Invalid, sentence));
        let differ = (Invalid, Some("n1 and n2 differ".to_owned()));
        assert_eq!(combined_verdict(&[valid()], &[], Some("n1 and n2 differ"), &doubt), differ);
        let unknown = check(Verdict::Unknown { why: Why::OutOfTime });
        assert_eq!(combined_verdict(&[valid(), unknown], &[], None, &[]).0, Unknown);
        let none = "this workload has no checker yet".to_owned();
        assert_eq!(combined_verdict(&[], &[], None, &[]), (Unknown, Some(none.clone())));
        assert_eq!(combined_verdict(&[], &[], None, &doubt).1, Some(none + "; no fault took effect"));
        assert_eq!(combined_verdict(&[], &[], Some("n1 and n2 differ"), &doubt), differ);
        let violation = Violation {
            sentence: "n1 answered with `x`".to_owned(),
            index: 3,
            process: history::Process(0),
            node: None,
            key: None,
        };
        let invalid = (Invalid, Some("n1 answered with `x`".to_owned()));
        assert_eq!(combined_verdict(&[valid()], &[violation], None, &doubt), invalid);
    }
}
