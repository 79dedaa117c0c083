//! The rule that combines the results of a *series* of runs, one per seed, into one verdict. All engines use
//! it.
//!
//! A single invalid run makes the series *invalid*. But finding no violation is not enough for *valid*,
//! because the runs may have tested too little. The series is *unknown* in any of these cases:
//!
//! - A run is *undecided*: its checks could neither confirm nor rule out a violation.
//! - Most runs are *inconclusive*: they tested too little to detect a violation.
//! - Too few runs are valid.
//! - None of the requested faults ever took effect.
//! - The series has at least [`Rule::enough_runs`] runs, and one requested kind of fault never took effect.
//! - The system is expected to fail over, but the leader never changed even though faults hit it.
//! - A write between two roles hasn't had every requested fault, or a role was never killed.
//! - Some seeds have not run.
//!
//! The user can list previously saved findings with `--known`. A run that hits only those findings doesn't
//! count as a failure. Such a run proves that the series can find bugs, so the minimum number of valid runs
//! no longer applies.
//!
//! The rule reads only [`Totals`], so the verdict doesn't depend on whether the series ran as a whole or was
//! split into parts.

use std::{fmt, iter};

use crate::results::finding::{Finding, RunOutcome, Severity};
use crate::results::totals::{Example, Group, Inconclusive, Note, Tally, Totals};
use crate::results::verdict::RunVerdict;

/// The default value of [`Rule::enough_runs`].
pub(crate) const ENOUGH_RUNS: u64 = 100;
/// The value of [`Rule::enough_runs`] if the user has named the kinds of fault. Each seed samples only some
/// of them, so a single run, which usually repeats a failure, can't be required to have them all.
pub const ENOUGH_RUNS_FOR_NAMED_KINDS: u64 = 2;

/// The requirements that a series of runs must meet to be valid, beyond finding no violation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the requirements are independent")]
pub struct Rule {
    /// True if the requested faults must take effect for the series to be valid.
    pub requires_faults: bool,
    /// In a series with at least this many runs, every requested kind of fault must take effect at least
    /// once. In a shorter series, only one kind has to take effect.
    pub enough_runs: u64,
    /// True if a single inconclusive run makes the series unknown.
    pub requires_every_run: bool,
    /// The minimum number of valid runs in the whole series. If any run has faults, only runs with faults
    /// count.
    pub min_valid_runs: u64,
    /// True if a series in which faults hit the leader must include at least one leader change.
    pub requires_failover: bool,
    /// True if each write between roles must get each requested fault in some run.
    pub requires_requests: bool,
    /// True if each role that allows `kill` must be killed in some run.
    pub requires_kills: bool,
}

impl Default for Rule {
    fn default() -> Rule {
        Rule {
            requires_faults: true,
            enough_runs: ENOUGH_RUNS,
            requires_every_run: false,
            min_valid_runs: 0,
            requires_failover: false,
            requires_requests: false,
            requires_kills: false,
        }
    }
}

/// A reason why the verdict of a series is unknown, even though no run found a violation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// This kind of fault was requested but never took effect.
    NoEffect(String),
    /// Most runs were inconclusive, which means that they could not have detected a violation.
    Inconclusive {
        /// The number of inconclusive runs.
        runs: u64,
        /// The total number of runs.
        of: u64,
        /// The reason why the first of these runs was inconclusive.
        why: Option<String>,
    },
    /// Too few runs were valid.
    TooFewRuns {
        /// The number of valid runs.
        valid: u64,
        /// The required number of valid runs.
        needed: u64,
        /// The number of further valid runs that don't count, because they had no faults.
        fault_free: u64,
    },
    /// Faults hit the leader, but no other node ever took over.
    NoFailover,
    /// Some writes between roles haven't had every requested fault. The string describes them.
    UntestedWrites(String),
    /// These roles were never killed.
    UnkilledRoles(Vec<String>),
    /// Some seeds have not run, or their results can't be used. The string explains why.
    Incomplete(String),
}

impl Rule {
    /// Converts the outcome of one run into totals that can be added to the totals of its series.
    pub fn count(&self, outcome: RunOutcome) -> Totals {
        let known_runs = outcome.has_only_known_findings().into();
        let RunOutcome {
            seed,
            finding,
            other_findings,
            known,
            ops,
            faults,
            requested_faults,
            coverage,
            situations,
            notes,
            checksum,
            repeat,
            directory,
        } = outcome;

        // Include the run's counters in the totals, regardless of its verdict.
        let tally = |(name, times): (&str, u64)| (name.to_owned(), Tally::of_run(times));
        let engine_situations = situations.iter().map(|(name, times)| (name.as_str(), *times));
        let note = |(signature, sentence)| (signature, Note { runs: 1, seed, sentence });
        let mut totals = Totals {
            runs: 1,
            conclusive: finding
                .as_ref()
                .is_none_or(|finding| finding.verdict() == RunVerdict::Invalid)
                .into(),
            ops,
            checksum,
            faults: requested_faults.iter().map(|kind| tally((kind, coverage.effective(kind)))).collect(),
            situations: engine_situations.chain(coverage.situations()).map(tally).collect(),
            coverage,
            notes: notes.into_iter().map(note).collect(),
            known,
            known_runs,
            ..Totals::default()
        };
        let Some(first) = finding else {
            if self.min_valid_runs > 0 && totals.known_runs == 0 && totals.faults.is_empty() {
                totals.fault_free_runs = 1;
            }
            return totals;
        };

        // By default, a single inconclusive run isn't reported as a finding. Keep its reason, which is shown
        // if most runs turn out to be inconclusive.
        if first.severity() == Severity::Inconclusive && !self.requires_every_run {
            let hint = first.synopsis.and_then(|synopsis| synopsis.hint);
            totals.first_inconclusive = Some(Inconclusive { seed, sentence: first.sentence, repeat, hint });
            return totals;
        }

        // Runs are grouped by finding, so add this run to one group per finding. Skip any finding whose
        // verdict differs from the run's verdict, so that an invalid run isn't also counted as unknown.
        let verdict = first.verdict();
        let groups = if verdict == RunVerdict::Invalid { &mut totals.failures } else { &mut totals.unknown };
        let counts =
            |other: &Finding| other.verdict() == verdict && other.severity() != Severity::Inconclusive;
        for finding in iter::once(first).chain(other_findings.into_iter().filter(counts)) {
            let smallest = Example {
                seed,
                kind: Some(finding.stored_kind()),
                precondition: finding.precondition,
                sentence: finding.sentence,
                ops,
                faults,
                evidence: finding.evidence,
                repeat: repeat.clone(),
                directory: directory.clone(),
                synopsis: finding.synopsis,
                ..Example::default()
            };
            groups.insert(finding.signature, Group { seeds: [seed].into(), smallest });
        }
        totals
    }

    /// Returns the reasons why these runs are not enough for a valid verdict.
    ///
    /// `is_whole` is false if `totals` covers only one part of a split series. The requirements for faults,
    /// failover and valid runs are then skipped, because the other parts may satisfy them.
    pub fn doubts(&self, totals: &Totals, is_whole: bool) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        // Any failure makes the series invalid, so gaps in coverage don't matter. The series may even have
        // stopped early because of the failure.
        if !totals.failures.is_empty() {
            return doubts;
        }
        // Require a minimum number of valid runs. Skip this check if a run hit a bug listed with `--known`,
        // because that already proves that the series can find bugs.
        let fault_free = if totals.faults.is_empty() { 0 } else { totals.fault_free_runs };
        let valid = totals.valid_runs().saturating_sub(fault_free);
        if is_whole && totals.known_runs == 0 && valid < self.min_valid_runs {
            doubts.push(Doubt::TooFewRuns { valid, needed: self.min_valid_runs, fault_free });
        }
        if totals.runs == 0 {
            return doubts;
        }

        // In a short series, one kind of fault can have no effect purely by chance. So report an ineffective
        // kind only if there were enough runs to rule out chance, or if no fault took effect at all.
        let has_any_effect = totals.faults.values().any(|tally| tally.runs > 0);
        if is_whole && self.requires_faults && (!has_any_effect || totals.runs >= self.enough_runs) {
            let without_effect = totals.faults.iter().filter(|(_, tally)| tally.runs == 0);
            doubts.extend(without_effect.map(|(kind, _)| Doubt::NoEffect(kind.clone())));
        }

        if is_whole && self.requires_failover && totals.lacks_failover() {
            doubts.push(Doubt::NoFailover);
        }

        if is_whole && self.requires_requests {
            doubts.extend(totals.coverage.requests().describe_gaps().map(Doubt::UntestedWrites));
        }
        let unkilled = totals.coverage.unkilled_roles();
        if is_whole && self.requires_kills && !unkilled.is_empty() {
            doubts.push(Doubt::UnkilledRoles(unkilled));
        }

        // A few inconclusive runs are normal, but a majority means that the series tested very little.
        let runs = totals.inconclusive_runs();
        if runs > totals.runs / 2 {
            let why = totals.first_inconclusive.clone().map(|first| first.sentence);
            doubts.push(Doubt::Inconclusive { runs, of: totals.runs, why });
        }
        doubts
    }

    /// Returns the verdict of a series. `doubts` holds the result of [`Rule::doubts`], plus any doubts about
    /// missing seeds.
    pub fn verdict(totals: &Totals, doubts: &[Doubt]) -> RunVerdict {
        if !totals.failures.is_empty() {
            RunVerdict::Invalid
        } else if totals.unknown.is_empty() && doubts.is_empty() {
            RunVerdict::Valid
        } else {
            RunVerdict::Unknown
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Doubt::NoFailover => {
                f.write_str("faults hit the leader, but no other node took over while they lasted")
            }
            Doubt::NoEffect(kind) => write!(f, "not tested: {kind} had no effect in any run"),
            Doubt::Inconclusive { runs, of, why } => {
                if runs == of {
                    f.write_str("no run could have shown a violation")?;
                } else {
                    write!(f, "{runs} of {of} runs could not have shown a violation")?;
                }
                why.iter().try_for_each(|why| write!(f, ": {why}"))
            }
            Doubt::TooFewRuns { valid, needed, fault_free } => {
                let runs = if *fault_free > 0 { "runs with faults" } else { "runs" };
                write!(f, "too few valid {runs}: {valid} of the required {needed}")
            }
            Doubt::UnkilledRoles(roles) => write!(f, "no run killed {}", roles.join(" or ")),
            Doubt::UntestedWrites(sentence) | Doubt::Incomplete(sentence) => f.write_str(sentence),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;
    use crate::results::coverage::Coverage;

    /// Returns the totals of a series that requests `kill` and `pause`, but not `power`. `runs` has one
    /// letter per run:
    ///
    /// - `b`, `k`, `n`: valid, and both faults, only `kill`, or neither took effect
    /// - `i`: inconclusive
    /// - `u`: undecided
    /// - `f`: failed
    fn totals_of(rule: Rule, runs: &str) -> Totals {
        let mut totals = Totals::default();
        for (seed, letter) in (0..).zip(runs.chars()) {
            let kind = match letter {
                'i' => Some(Kind::Inconclusive),
                'u' => Some(Kind::Undecided),
                'f' => Some(Kind::History),
                _ => None,
            };
            let mut coverage = Coverage::default();
            coverage.add_faults("kill", (letter != 'n').into());
            coverage.add_faults("pause", (!"nk".contains(letter)).into());
            coverage.add_faults("power", 0);
            let outcome = RunOutcome {
                seed,
                ops: 100 - seed % 3,
                finding: kind.map(|kind| Finding::new(kind, letter, format!("seed {seed}"))),
                requested_faults: ["kill", "pause"].map(str::to_owned).into(),
                coverage,
                ..RunOutcome::default()
            };
            totals.add(rule.count(outcome));
        }
        totals
    }

    fn verdict_on(rule: Rule, runs: &str) -> RunVerdict {
        let totals = totals_of(rule, runs);
        Rule::verdict(&totals, &rule.doubts(&totals, true))
    }

    #[test]
    fn valid_requires_effective_faults_and_conclusive_runs() {
        let rule = Rule { enough_runs: 4, ..Rule::default() };
        for (expected, series) in [
            (RunVerdict::Valid, &["b", "nnk", "kkkb", "bi", "bbbii"][..]),
            (RunVerdict::Unknown, &["n", "nnn", "kkkk", "i", "bii", "bbbu"]),
            (RunVerdict::Invalid, &["f", "nnnf", "uiif"]),
        ] {
            for runs in series {
                assert_eq!(verdict_on(rule, runs), expected, "{runs}");
            }
        }
    }

    #[test]
    fn parameters_make_the_rule_stricter_or_milder() {
        assert_eq!(
            verdict_on(Rule { requires_every_run: true, ..Rule::default() }, "bbbi"),
            RunVerdict::Unknown
        );
        assert_eq!(verdict_on(Rule { requires_faults: false, ..Rule::default() }, "nnn"), RunVerdict::Valid);
        let verdicts =
            ["", "bbi", "bbb"].map(|runs| verdict_on(Rule { min_valid_runs: 3, ..Rule::default() }, runs));
        assert_eq!(verdicts, [RunVerdict::Unknown, RunVerdict::Unknown, RunVerdict::Valid]);
    }

    #[test]
    fn one_part_need_not_test_every_fault() {
        let rule = Rule::default();
        assert_eq!(rule.doubts(&totals_of(rule, "nn"), false), []);
    }

    #[test]
    fn totals_have_each_kind_of_run_and_the_smallest_example() {
        let totals = totals_of(Rule::default(), "fffiubif");
        let runs =
            [totals.valid_runs(), totals.invalid_runs(), totals.unknown_runs(), totals.inconclusive_runs()];
        assert_eq!(runs, [1, 4, 1, 2]);
        assert_eq!(totals.failures["f"].seeds, [0, 1, 2, 7].into());
        assert_eq!(totals.failures["f"].smallest.seed, 2);
        assert_eq!(totals.first_inconclusive.unwrap().sentence, "seed 3");
    }

    #[test]
    fn run_joins_the_group_of_each_finding_but_counts_once() {
        let totals_with = |findings: &[(Kind, &str)]| {
            let mut outcome = RunOutcome::default();
            outcome.set_findings(findings.iter().map(|(kind, name)| Finding::new(*kind, *name, "")));
            Rule::default().count(outcome)
        };
        let doubts = [(Kind::Inconclusive, "no fault"), (Kind::Undecided, "no agreement")];

        let totals = totals_with(&[doubts[0], doubts[1], (Kind::Crash, "crash"), (Kind::History, "lost")]);
        assert_eq!(totals.failures.keys().collect::<Vec<_>>(), ["crash", "lost"]);
        assert_eq!([totals.invalid_runs(), totals.unknown_runs(), totals.valid_runs()], [1, 0, 0]);

        // A run that is both inconclusive and undecided counts as undecided.
        let totals = totals_with(&doubts);
        assert_eq!(totals.unknown.keys().collect::<Vec<_>>(), ["no agreement"]);
        assert_eq!(totals.inconclusive_runs(), 0);
    }

    #[test]
    fn finding_with_a_precondition_is_listed_last() {
        let mut flipped = Finding::new(Kind::Crash, "crash (after a flipped bit)", "");
        flipped.precondition = Some("after a flipped bit".to_owned());
        let mut outcome = RunOutcome::default();
        outcome.set_findings([flipped, Finding::new(Kind::History, "lost", "")]);
        let totals = Rule::default().count(outcome);
        assert_eq!(totals.ordered_failures().next().unwrap().0, "lost");
    }

    #[test]
    fn runs_without_faults_count_only_if_no_run_has_faults() {
        let rule = Rule { min_valid_runs: 2, ..Rule::default() };
        let mut totals = rule.count(RunOutcome::default());
        totals.add(rule.count(RunOutcome::default()));
        assert!(rule.doubts(&totals, true).is_empty());

        let mut killed = RunOutcome::default();
        killed.requested_faults.insert("kill".to_owned());
        killed.coverage.add_faults("kill", 1);
        totals.add(rule.count(killed));
        assert_eq!(rule.doubts(&totals, true), [Doubt::TooFewRuns { valid: 1, needed: 2, fault_free: 2 }]);
    }
}
