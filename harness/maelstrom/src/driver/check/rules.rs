//! The rules of each workload: Maelstrom's, and our stricter rules of safety.
//!
//! The stricter rules use the harness's checkers. Maelstrom's rules mostly use the same checkers, but on a
//! filtered history that omits the responses that Maelstrom ignores.

use std::borrow::Cow;
use std::collections::BTreeSet;

use checker::Budget;
use history::{Completion, History, Outcome};
use serde_json::Value;
use transactions::{Check, Level};

use super::typed::{self, Checked, Job, PlainAttempt, whole};
use super::{DriverVerdict, Results, set_rule};
use crate::driver::record::{ErrorCodes, PlainHistory};
use crate::driver::settings::DriverSettings;
use crate::driver::workloads::{FINAL, Workload};

/// Stores the verdict under Maelstrom's rules in `results`, and returns the verdict under the stricter rules.
pub(super) fn apply(
    settings: &DriverSettings,
    history: &PlainHistory,
    error_codes: &ErrorCodes,
    budget: &Budget,
    results: &mut Results,
) -> DriverVerdict {
    let job = |rule| Job { rule, history, view: &whole, budget };
    let name = settings.workload.in_registry().unwrap_or_default();
    let (lenient, strict) = match settings.workload {
        Workload::Echo => {
            results.workload = echoes(history);
            return DriverVerdict::Valid;
        }
        Workload::UniqueIds => (job("duplicate-id").by_workload(name, &[]), None),
        Workload::Broadcast | Workload::GSet => {
            let (verdict, figures) = set_rule::check(history);
            results.workload = verdict;
            results.set = Some(figures);
            let strict = job("eventual-set").by_workload(name, &[]);
            results.is_suspicious = strict.is_suspicious();
            results.fates = strict.assessment.fates;
            return strict.verdict;
        }
        Workload::GCounter | Workload::PnCounter => {
            let lenient = Job { view: &without_early_reads, ..job("wrong-sum") }.by_workload(name, &[]);
            (lenient, Some(job("wrong-sum").by_workload(name, &[])))
        }
        Workload::LinKv => {
            if settings.needs_safety {
                let attempts =
                    history.attempts.iter().map(|attempt| with_errors_as_results(attempt, error_codes));
                let attempts = attempts.map(Cow::into_owned).collect();
                results.strict_history =
                    Some(History { attempts, nemesis: history.nemesis.clone(), ..*history });
            }
            let lenient = Job { view: &without_empty_reads, ..job("linearizability") }.by_workload(name, &[]);
            let strict = Job {
                view: &|attempt| Some(with_errors_as_results(attempt, error_codes)),
                ..job("linearizability")
            };
            (lenient, Some(strict.by_workload(name, &[])))
        }
        Workload::Kafka => {
            (job("logs").by_workload(name, &["jepsen-rules"]), Some(job("logs").by_workload(name, &[])))
        }
        Workload::TxnListAppend | Workload::TxnRwRegister => {
            return transactions(settings, job("isolation"), results);
        }
    };
    conclude(lenient, strict, results)
}

/// Adds `lenient`, the check under Maelstrom's rules, to `results`. Returns the verdict under our stricter
/// rules.
fn conclude(lenient: Checked, strict: Option<Checked>, results: &mut Results) -> DriverVerdict {
    results.is_suspicious |= lenient.is_suspicious() || strict.as_ref().is_some_and(Checked::is_suspicious);
    for Checked { assessment, .. } in [&lenient].into_iter().chain(&strict) {
        if let (checker::Verdict::Invalid { witness }, Some(anomaly)) =
            (&assessment.verdict, &assessment.isolation_anomaly)
        {
            results.isolation_anomalies.push(((**witness).clone(), anomaly.clone()));
        }
    }
    results.workload = results.workload.clone().and(lenient.verdict);
    results.remarks.extend(lenient.assessment.remarks);
    results.fates = lenient.assessment.fates;
    let mismatch = lenient.mismatch.map_or(DriverVerdict::Valid, DriverVerdict::Invalid);
    strict.map_or(DriverVerdict::Valid, |strict| strict.verdict).and(mismatch)
}

/// Checks that every echo request got a reply with the same payload.
fn echoes(history: &PlainHistory) -> DriverVerdict {
    if history.attempts.is_empty() {
        return DriverVerdict::Unknown("no op was invoked".to_owned());
    }
    let wrong = history.attempts.iter().find_map(|attempt| match attempt.ret() {
        Some(answered) => {
            (answered.value != attempt.op.0.value).then(|| typed::mismatched(attempt, answered))
        }
        None => unanswered(attempt, "every echo must be answered"),
    });
    wrong.map_or(DriverVerdict::Valid, DriverVerdict::Invalid)
}

/// Checks that every final read of a set or a counter succeeded.
pub(super) fn final_reads_answered(workload: Workload, history: &PlainHistory) -> DriverVerdict {
    if !matches!(workload, Workload::Broadcast | Workload::GSet | Workload::GCounter | Workload::PnCounter) {
        return DriverVerdict::Valid;
    }
    let mut final_reads = history.attempts.iter().filter(|attempt| attempt.op.0.value == FINAL);
    let missing =
        final_reads.find_map(|read| unanswered(read, "the healed nodes must answer every final read"));
    missing.map_or(DriverVerdict::Valid, DriverVerdict::Invalid)
}

fn unanswered(attempt: &PlainAttempt, rule: &str) -> Option<crate::driver::Finding> {
    let (Outcome::Fail(why) | Outcome::Info(why)) = &attempt.outcome else { return None };
    Some(typed::finding(
        "unanswered",
        format!("{rule}, but {} ended with: {why}", typed::named(attempt)),
        &[attempt],
    ))
}

/// Drops all counter reads except the final reads, because Maelstrom checks only those.
fn without_early_reads(attempt: &PlainAttempt) -> Option<Cow<'_, PlainAttempt>> {
    (attempt.op.0.f != "read" || attempt.op.0.value == FINAL).then_some(Cow::Borrowed(attempt))
}

/// Drops reads that returned null, because Maelstrom's checker accepts them for any register value.
fn without_empty_reads(attempt: &PlainAttempt) -> Option<Cow<'_, PlainAttempt>> {
    attempt.ret().is_none_or(|answered| !answered.value.is_null()).then_some(Cow::Borrowed(attempt))
}

/// Treats errors 20 (key absent) and 22 (value differs) as results, because they reveal the register's state.
fn with_errors_as_results<'a>(attempt: &'a PlainAttempt, error_codes: &ErrorCodes) -> Cow<'a, PlainAttempt> {
    let code = error_codes.get(&attempt.invoked.index).copied();
    let answered = match (attempt.op.0.f.as_str(), code) {
        ("read", Some(20)) => Completion { value: Value::Null, result: None },
        ("cas", Some(20 | 22)) => {
            Completion { value: attempt.op.0.value.clone(), result: Some(false.into()) }
        }
        _ => return Cow::Borrowed(attempt),
    };
    Cow::Owned(PlainAttempt { outcome: Outcome::Ok(answered), ..attempt.clone() })
}

fn transactions(settings: &DriverSettings, job: Job<'_>, results: &mut Results) -> DriverVerdict {
    let mut strict = DriverVerdict::Valid;
    for level in &settings.levels {
        let check = Check::new(*level);
        let whole = job.by_checker(&check);
        // For registers, check again without the reads that Maelstrom's checker ignores. That can only remove
        // anomalies, so skip it for a valid history.
        let of_level = if settings.workload == Workload::TxnRwRegister
            && whole.verdict != DriverVerdict::Valid
        {
            let registers = Registers::new(job.history, *level);
            let lenient = Job { view: &|attempt| Some(registers.view(attempt)), ..job }.by_checker(&check);
            conclude(lenient, Some(whole), results)
        } else {
            conclude(whole, None, results)
        };
        strict = strict.and(of_level);
    }
    strict
}

/// Determines which register reads are used by Elle, Maelstrom's checker.
struct Registers {
    /// Every key and value that some transaction writes.
    written: BTreeSet<(Option<u64>, Option<u64>)>,
    /// Whether a transaction must see its own writes. Elle asks for that only above read committed.
    sees_own_writes: bool,
}

impl Registers {
    fn new(history: &PlainHistory, level: Level) -> Registers {
        let steps = history.attempts.iter().filter_map(|attempt| attempt.op.0.value.as_array()).flatten();
        let written =
            steps.filter(|step| step[0] == "w").map(|step| (step[1].as_u64(), step[2].as_u64())).collect();
        Registers { written, sees_own_writes: !matches!(level.name(), "read-uncommitted" | "read-committed") }
    }

    /// A transaction without the reads that Elle ignores.
    fn view<'h>(&self, attempt: &'h PlainAttempt) -> Cow<'h, PlainAttempt> {
        let answered = attempt.ret().and_then(|answered| answered.value.as_array());
        let asked = attempt.op.0.value.as_array();
        let Some((asked, answered)) =
            asked.zip(answered).filter(|(asked, answered)| asked.len() == answered.len())
        else {
            return Cow::Borrowed(attempt);
        };

        let is_kept = |position: &usize| {
            let key = &asked[*position][1];
            let value = &answered[*position][2];
            let is_invented = !value.is_null() && !self.written.contains(&(key.as_u64(), value.as_u64()));
            let follows_own_write = asked[..*position].iter().any(|step| step[0] == "w" && step[1] == *key);
            let is_ignored = if follows_own_write { !self.sees_own_writes } else { is_invented };
            asked[*position][0] == "w" || !is_ignored
        };
        let kept = |steps: &[Value]| {
            (0..steps.len()).filter(is_kept).map(|position| steps[position].clone()).collect()
        };
        let mut weaker = attempt.clone();
        weaker.op.0.value = kept(asked);
        weaker.outcome = Outcome::Ok(Completion { value: kept(answered), result: None });
        Cow::Owned(weaker)
    }
}
