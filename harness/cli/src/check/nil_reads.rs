//! Checks both meanings of a read of `nil`, unless the user chose one with `--semantics`.
//!
//! Some Jepsen clients record `nil` when a register is empty, and others when they got no response. The
//! history is first checked without these reads, so that a violation never depends on them. If it has no
//! violation, it is checked again with them. If only that check finds a violation, the register may have lost
//! its value, and the verdict is *unknown*.

use checker::Verdict;
use history::{History, Kind, Line, Observation, Operation, Outcome};

const IGNORED: &str = "read nil, which may stand for any value";

const HINT: &str = "pass --semantics literal if nil means that the register was empty, or --semantics knossos \
    if it means that the client got no response";

/// Marks the reads that completed at these sorted `indexes` as failed, so that checkers ignore them.
pub(super) fn ignore<O: Operation>(history: &mut History<O, O::Ret>, indexes: &[u64]) {
    for attempt in &mut history.attempts {
        if attempt.completed.is_some_and(|end| indexes.binary_search(&end.index).is_ok()) {
            attempt.outcome = Outcome::Fail(IGNORED.to_owned());
        }
    }
}

/// Marks the read that this line completes as failed.
pub(super) fn ignore_line<O: Operation>(line: &mut Line<O, O::Ret>) {
    if let Line::Client(Observation { kind, .. }) = line {
        *kind = Kind::Fail(IGNORED.to_owned());
    }
}

/// Returns why a history that is valid without its reads of `nil` is inconclusive. `literal` is the verdict
/// with those reads, or `None` if they weren't checked.
pub(super) fn doubt(literal: Option<&Verdict>) -> Option<String> {
    let why = match literal {
        Some(Verdict::Valid { .. }) => return None,
        Some(Verdict::Invalid { witness }) => {
            format!("it is valid only if reads of nil are ignored (see index {})", witness.prefix_ends)
        }
        Some(Verdict::Unknown { .. }) => {
            "it is valid without its reads of nil, but the checker ran out of time or memory with them"
                .to_owned()
        }
        None => "it is valid without its reads of nil, which --online didn't check".to_owned(),
    };
    Some(format!("{why}: {HINT}"))
}

/// Extends the reason why a history proves too little, because its reads of `nil` may be the missing results.
pub(super) fn explain_unproven(why: &str) -> String {
    format!("{why}, and reads of nil don't count: {HINT}")
}

#[cfg(test)]
mod tests {
    use super::super::testing::check;

    /// Returns an EDN history of sequential ops, each given as `F ARGUMENT -> RESULT`.
    fn edn(ops: &[&str]) -> String {
        let lines = ops.iter().flat_map(|op| {
            let (f, values) = op.split_once(' ').unwrap();
            let (argument, result) = values.split_once(" -> ").unwrap();
            [("invoke", argument), ("ok", result)].map(|(kind, value)| (kind, f, value))
        });
        let lines = lines.zip(1..).map(|((kind, f, value), second): (_, u32)| {
            format!("{{:process 0 :type :{kind} :f :{f} :value {value} :time {second}000000000}}\n")
        });
        lines.collect::<Vec<_>>().concat()
    }

    #[test]
    fn verdict_is_unknown_only_if_it_depends_on_nil() {
        let wiped = edn(&["write 4 -> 4", "read nil -> 4", "read nil -> nil"]);
        let keyed = edn(&["write [7 4] -> [7 4]", "read [7 nil] -> [7 4]", "read [7 nil] -> [7 nil]"]);
        let empty_at_first = edn(&["read nil -> nil", "write 4 -> 4", "read nil -> 4"]);
        let stale = edn(&["write 4 -> 4", "read nil -> nil", "write 5 -> 5", "read nil -> 4"]);
        for (history, semantics, verdict) in [
            (&wiped, "auto", "unknown"),
            (&wiped, "literal", "invalid"),
            (&wiped, "knossos", "valid"),
            (&keyed, "auto", "unknown"),
            (&empty_at_first, "auto", "valid"),
            (&stale, "auto", "invalid"),
        ] {
            for mode in ["", "--online", "--together"] {
                let output = check(&[history], &format!("--semantics {semantics} {mode}"));
                assert!(output.contains(&format!("verdict: {verdict}")), "{mode}\n{history}{output}");
                let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
                let names_both =
                    words.contains("--semantics literal") && words.contains("--semantics knossos");
                assert_eq!(names_both, verdict == "unknown", "{output}");
            }
        }
    }
}
