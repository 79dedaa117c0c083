//! Compares a finding with a name that was saved from another run, perhaps by an earlier release.
//!
//! `--known` hides a finding, so it needs a certain match: [`Finding::has_name`]. The reducer and `recheck`
//! repeat a case that is known to fail, so they also accept a possible match: [`RunOutcome::recurrence_of`].
//! For example, a `lost write` becomes a `missed write` if a client overwrites the key before the final
//! reads.

use super::{Finding, Naming, RunOutcome};
use crate::results::verdict::RunVerdict;

pub(super) const HISTORY: &str = "history: ";
const CRASH: &str = "crash: ";
const FAILED_RESTART: &str = "failed restart: ";
/// Pairs of name fragments that can describe the same bug, depending on the timing of a run.
const TIMING_DEPENDENT: [(&str, &str); 4] = [
    ("missed write", "lost write"),
    ("missed write", "stale read"),
    ("skipped message", "message missing at a node"),
    // A failed restart looks like a crash if the server responds before it has read its files.
    (CRASH, FAILED_RESTART),
];

impl Finding {
    /// True if the saved `name` definitely identifies this finding. `naming` says which release's rules
    /// produced the name.
    pub fn has_name(&self, name: &str, naming: Naming) -> bool {
        self.signature == name || self.is_same_exit(name) || self.had_name(name, naming)
    }

    /// True if `name` is a crash or a failed restart with the same error message as this finding.
    fn is_same_exit(&self, name: &str) -> bool {
        // A bare status, such as `exit 1`, has at most two words and doesn't identify a bug.
        let has_message = exit_cause(self.plain_name()).is_some_and(|cause| cause.split(' ').count() > 2);
        has_message && exit_cause(&self.signature) == exit_cause(name)
    }

    /// Removes this finding's precondition suffix, such as ` (after a flipped bit)`, from `name`. Returns
    /// `None` if the finding has a precondition that `name` lacks.
    fn strip_precondition<'a>(&self, name: &'a str) -> Option<&'a str> {
        match &self.precondition {
            Some(precondition) => name.strip_suffix(format!(" ({precondition})").as_str()),
            None => Some(name),
        }
    }

    /// Returns the signature without the [precondition](Finding::precondition).
    pub fn plain_name(&self) -> &str {
        self.strip_precondition(&self.signature).unwrap_or(&self.signature)
    }

    pub(super) fn is_name_of_checker(&self, name: &str) -> bool {
        self.checker.is_some() && name.strip_prefix(HISTORY) == self.checker.as_deref()
    }

    /// True if the bug behind this finding could get this name in another run.
    pub fn may_have_name(&self, name: &str, naming: Naming) -> bool {
        if self.has_name(name, naming) {
            return true;
        }
        // Both names must have the same precondition, such as `(after a flipped bit)`. Names from 0.1.5 never
        // include one, so they are exempt.
        let name = match self.strip_precondition(name) {
            Some(plain) => plain,
            None if naming == Naming::Former => name,
            None => return false,
        };
        let own = self.plain_name();
        let differs_by = |&(one, other): &(&str, &str)| {
            own.replacen(one, other, 1) == name || own.replacen(other, one, 1) == name
        };
        let is_plain_anomaly = name.starts_with(HISTORY) && !name.ends_with(')');
        TIMING_DEPENDENT.iter().any(differs_by)
            || self.is_name_of_checker(name)
            || (self.is_name_of_checker(own) && is_plain_anomaly)
    }
}

fn exit_cause(name: &str) -> Option<&str> {
    name.strip_prefix(CRASH).or_else(|| name.strip_prefix(FAILED_RESTART))
}

impl RunOutcome {
    /// Returns the violation with this name, or else one that may be the same bug under a different name.
    pub fn recurrence_of(&self, name: &str, naming: Naming) -> Option<&Finding> {
        let violations = self.findings().filter(|finding| finding.verdict() == RunVerdict::Invalid);
        let (possible, others): (Vec<_>, Vec<_>) =
            violations.partition(|finding| finding.may_have_name(name, naming));
        let certain = possible.iter().filter(|finding| finding.has_name(name, naming));
        if let Some(certain) = certain.min_by_key(|finding| finding.signature != name) {
            return Some(certain);
        }
        // Reject a possible match that another finding explains. For example, if the run has a stale read,
        // its missed write is no evidence of a lost write.
        possible.into_iter().find(|finding| {
            !others.iter().any(|other| other.may_have_name(&finding.signature, Naming::Current))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn imprecise_name_is_a_possible_recurrence() {
        for (saved, found, expected) in [
            ("lost write", "missed write", Some("missed write")),
            ("lost write", "set", Some("set")),
            ("missed write", "stale read", Some("stale read")),
            ("set", "lost write", Some("lost write")),
            ("stale read", "missed write,stale read", Some("stale read")),
            ("lost write", "stale read", None),
            ("lost write", "stale read,missed write", None),
            ("lost update", "missed write", None),
        ] {
            let mut outcome = RunOutcome::default();
            outcome.set_findings(found.split(',').map(|name| Finding {
                checker: Some("set".to_owned()),
                ..Finding::new(Kind::History, format!("history: {name}"), name)
            }));
            let recurrence = outcome.recurrence_of(&format!("history: {saved}"), Naming::Current);
            assert_eq!(recurrence.map(|finding| &*finding.sentence), expected, "{saved}: {found}");
            assert_eq!(outcome.recurrence_of("crash: exit 1", Naming::Current), None);
        }
    }

    #[test]
    fn precondition_must_agree_unless_the_name_is_older() {
        let plain =
            Finding { checker: Some("set".to_owned()), ..Finding::new(Kind::History, "history: set", "") };
        let mut flipped = plain.clone();
        flipped.signature.push_str(" (after a flipped bit)");
        flipped.precondition = Some("after a flipped bit".to_owned());
        flipped.former_signatures.push(plain.signature.clone());

        assert!(flipped.has_name("history: set", Naming::Former));
        assert!(flipped.may_have_name("history: lost write", Naming::Former));
        assert!(!flipped.may_have_name("history: set", Naming::Current));
        let flipped_loss = "history: lost write (after a flipped bit)";
        assert!(flipped.may_have_name(flipped_loss, Naming::Current));
        assert!(!plain.may_have_name(flipped_loss, Naming::Current));
    }
}
