//! Computes the verdict of a Maelstrom run, under Maelstrom's own rules and under our stricter rules.
//!
//! Under Maelstrom's rules, the workload's checker must pass, each kind of op must succeed at least once, and
//! the requested availability must be met. Some programs that return wrong results pass these rules, so we
//! also apply the harness's own checkers, unless [`DriverSettings::needs_safety`] is off.
//!
//! Mistakes that aren't wrong results, such as a malformed reply, are reported separately, and only affect
//! the verdict with [`DriverSettings::strict`]. With [`DriverSettings::needs_progress`], a cluster that stops
//! serving also fails.
//!
//! Under all rules, a run that could not have revealed a violation is *unknown*, never *valid*.

mod conflicts;
pub(crate) mod hints;
pub(crate) mod progress;
mod rules;
mod set_rule;
pub(crate) mod stack_traces;
mod typed;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use checker::{Budget, Fates, IsolationAnomaly, Witness};
use history::Outcome;
use serde::Serialize;

pub(crate) use self::progress::{Stall, is_write};
pub(crate) use self::set_rule::SetFigures;
use self::typed::PlainAttempt;
use crate::driver::random::real;
use crate::driver::record::{Ending, ErrorCodes, Finding, PlainHistory, ProtocolError, Record};
use crate::driver::settings::DriverSettings;

/// The step budget for checking a history while the run is still in progress.
const INTERIM_STEPS: u64 = 200_000;

/// The result of checking a run.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum DriverVerdict {
    /// No rule was violated.
    Valid,
    /// The run is inconclusive for the given reason.
    Unknown(String),
    /// A rule was violated.
    Invalid(Finding),
}

impl DriverVerdict {
    /// `valid`, `unknown` or `invalid`.
    #[cfg(test)]
    pub(crate) fn word(&self) -> &'static str {
        match self {
            DriverVerdict::Valid => "valid",
            DriverVerdict::Unknown(_) => "unknown",
            DriverVerdict::Invalid(_) => "invalid",
        }
    }

    /// Returns the reason for an unknown or invalid verdict.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            DriverVerdict::Valid => None,
            DriverVerdict::Unknown(why) => Some(why),
            DriverVerdict::Invalid(finding) => Some(&finding.sentence),
        }
    }

    /// Returns the worse of two verdicts, or `self` on a tie.
    #[must_use]
    pub(crate) fn and(self, other: DriverVerdict) -> DriverVerdict {
        match (&self, &other) {
            (DriverVerdict::Valid, _) | (DriverVerdict::Unknown(_), DriverVerdict::Invalid(_)) => other,
            _ => self,
        }
    }
}

/// The verdict and statistics of a run.
#[derive(Clone, Debug)]
pub(crate) struct Results {
    /// The verdict on the run.
    pub(crate) verdict: DriverVerdict,
    /// The verdict of the workload's checker alone, under Maelstrom's rules.
    pub(crate) workload: DriverVerdict,
    /// The violations that make the run invalid only with [`DriverSettings::strict`].
    pub(crate) stricter: Vec<Finding>,
    /// Notes and hints from the checkers.
    pub(crate) remarks: Vec<String>,
    /// The first of the `stack_traces`.
    pub(crate) stack_trace: Option<String>,
    /// A note for each distinct stack trace in the nodes' logs, keyed by the trace's signature.
    pub(crate) stack_traces: BTreeMap<String, String>,
    /// True if an *unknown* verdict may hide a bug, for example because a checker gave up or had to ignore a
    /// response.
    pub(crate) is_suspicious: bool,
    /// The violations besides the one in the verdict.
    other_findings: Vec<Finding>,
    /// Set if some kind of op was no longer being served at the end of the run.
    pub(crate) stall: Option<Stall>,
    /// The outcome counts for all ops.
    pub(crate) ops: Counts,
    /// The outcome counts for each kind of op.
    pub(crate) by_f: BTreeMap<String, Counts>,
    /// Statistics for the `broadcast` and `g-set` workloads.
    pub(crate) set: Option<SetFigures>,
    /// What became of the acknowledged writes, such as how many were lost, if the checker tracks that.
    pub(crate) fates: Option<Fates>,
    /// The anomalies of transactions that the checks have found, each with its witness.
    pub(crate) isolation_anomalies: Vec<(Witness, IsolationAnomaly)>,
    /// The history as the stricter rules interpret it. Only set if they apply, for workloads whose ops they
    /// reinterpret.
    pub(crate) strict_history: Option<PlainHistory>,
}

/// Op counts by outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub(crate) struct Counts {
    /// The number of ops invoked.
    pub(crate) count: u64,
    /// The number of ops that succeeded.
    pub(crate) ok: u64,
    /// The number of ops that definitely failed.
    pub(crate) fail: u64,
    /// The number of ops with an unknown outcome.
    pub(crate) info: u64,
}

impl Counts {
    fn add<R>(&mut self, outcome: &Outcome<R>) {
        self.count += 1;
        match outcome {
            Outcome::Ok(_) => self.ok += 1,
            Outcome::Fail(_) => self.fail += 1,
            Outcome::Info(_) => self.info += 1,
        }
    }

    /// The share of ops that succeeded; 1 if there are none.
    pub(crate) fn ok_fraction(&self) -> f64 {
        if self.count == 0 { 1.0 } else { real(self.ok) / real(self.count) }
    }

    /// Returns the average number of messages per op, or `None` if there are no ops.
    pub(crate) fn per_op(&self, messages: u64) -> Option<f64> {
        (self.count > 0).then(|| real(messages) / real(self.count))
    }
}

impl Results {
    /// Returns one finding for each rule that makes the run invalid. The first is the one in the verdict.
    pub(crate) fn findings(&self) -> impl Iterator<Item = &Finding> {
        let first = if let DriverVerdict::Invalid(finding) = &self.verdict { Some(finding) } else { None };
        first.into_iter().chain(&self.other_findings)
    }

    /// Sets the verdict to invalid with `finding` as its reason. Earlier findings for other rules become
    /// additional findings.
    pub(crate) fn put_first(&mut self, finding: Finding) {
        let earlier: Vec<Finding> = self.findings().cloned().collect();
        self.verdict = DriverVerdict::Invalid(finding);
        self.other_findings.clear();
        for finding in earlier {
            self.add(DriverVerdict::Invalid(finding));
        }
    }

    /// Adds the verdict of one more rule.
    fn add(&mut self, verdict: DriverVerdict) {
        match (&self.verdict, verdict) {
            (DriverVerdict::Invalid(_), DriverVerdict::Invalid(finding)) => {
                // Don't add a `no-success` finding (some kind of op never succeeded) to a run that is already
                // invalid. Heavy faults can cause it in a correct program, and a search only tests for that
                // if it is the run's first finding.
                let is_confirmed = finding.rule != "no-success";
                if is_confirmed && self.findings().all(|known| known.rule != finding.rule) {
                    self.other_findings.push(finding);
                }
            }
            (current, verdict) => self.verdict = current.clone().and(verdict),
        }
    }

    fn empty() -> Results {
        Results {
            verdict: DriverVerdict::Valid,
            workload: DriverVerdict::Valid,
            stricter: Vec::new(),
            remarks: Vec::new(),
            stack_trace: None,
            stack_traces: BTreeMap::new(),
            is_suspicious: false,
            other_findings: Vec::new(),
            stall: None,
            ops: Counts::default(),
            by_f: BTreeMap::new(),
            set: None,
            fates: None,
            isolation_anomalies: Vec::new(),
            strict_history: None,
        }
    }
}

/// True if a partial history is invalid no matter how it continues. Pending ops have an unknown outcome.
pub(crate) fn is_already_invalid(
    settings: &DriverSettings,
    history: &PlainHistory,
    error_codes: &ErrorCodes,
) -> bool {
    // Limit steps rather than time, so that a seed's run stops at the same point on every machine.
    let budget = Budget { steps: INTERIM_STEPS, ..Budget::default() };
    let mut results = Results::empty();
    let safety = rules::apply(settings, history, error_codes, &budget, &mut results);
    let verdict = if settings.needs_safety { results.workload.and(safety) } else { results.workload };
    matches!(verdict, DriverVerdict::Invalid(_))
}

/// Checks a run.
pub(crate) fn check(settings: &DriverSettings, record: &Record, budget: &Budget) -> Results {
    let mut results = Results::empty();
    results.stack_traces = stack_traces::remarks(record);
    results.stack_trace = results.stack_traces.values().next().cloned();
    results.stall = progress::stall(settings, record);
    for attempt in &record.history.attempts {
        results.ops.add(&attempt.outcome);
        results.by_f.entry(attempt.op.0.f.clone()).or_default().add(&attempt.outcome);
    }

    // Don't check a run that ended early. The rules assume that the final reads ran and that ops had time to
    // complete.
    let early = match &record.ending {
        Ending::Complete => None,
        Ending::Broken(finding) => Some(DriverVerdict::Invalid(finding.clone())),
        Ending::Stopped(why) => Some(DriverVerdict::Unknown(why.clone())),
    };
    if let Some(verdict) = early {
        results.workload = DriverVerdict::Unknown("the run ended early".to_owned());
        results.remarks.extend(results.stack_traces.values().cloned());
        results.verdict = verdict;
        return results;
    }

    let safety = rules::apply(settings, &record.history, &record.error_codes, budget, &mut results);
    let verdicts = [
        results.workload.clone(),
        successes(settings, record, &results),
        availability(settings, record, &results),
    ];

    // If a protocol error, such as a missing `in_reply_to`, explains most of a finding's failed ops, report
    // that error instead. It is the root cause.
    let mut protocol_errors: Vec<&ProtocolError> = record.protocol_errors.iter().collect();
    for mut verdict in verdicts {
        if let DriverVerdict::Invalid(finding) = &mut verdict {
            let failed = failed_ops(finding, record, &results);
            let explains_most = |protocol_error: &&ProtocolError| {
                2 * failed.iter().filter(|op| protocol_error.ops.contains(&op.invoked.index)).count()
                    > failed.len()
            };
            if let Some(cause) = record.protocol_errors.iter().find(explains_most) {
                *finding = finding_of(cause);
                protocol_errors.retain(|protocol_error| protocol_error.rule != cause.rule);
            } else if let Some(op) = failed.first()
                && results.findings().next().is_none()
            {
                let hint =
                    hints::misaddressed_reply(&record.journal, |sent| sent.op == Some(op.invoked.index));
                results.remarks.extend(hint);
            }
        }
        results.add(verdict);
    }

    // If Maelstrom's rule already found a violation, the stricter rule would only find it again.
    let passes_workload = !matches!(results.workload, DriverVerdict::Invalid(_));
    let mut strict = rules::final_reads_answered(settings.workload, &record.history);
    if settings.strict || !settings.needs_safety {
        strict = safety.and(strict);
    } else if passes_workload {
        results.add(safety);
    }
    match &strict {
        DriverVerdict::Invalid(finding) if passes_workload => {
            results.stricter.push(finding.clone());
        }
        DriverVerdict::Unknown(why) if results.verdict == DriverVerdict::Valid && !settings.strict => {
            results.remarks.push(format!("the stricter rules cannot tell: {why}"));
        }
        _ => {}
    }

    // Order the remaining findings: wrong results first, and then by the number of ops that each affected.
    let mut symptoms: Vec<(usize, Finding)> = Vec::new();
    if settings.strict {
        symptoms.extend(results.stricter.iter().map(|finding| (usize::MAX, finding.clone())));
        symptoms.extend(
            protocol_errors
                .iter()
                .map(|protocol_error| (protocol_error.ops.len(), finding_of(protocol_error))),
        );
        symptoms.extend(stack_traces::dead_thread(record).map(|finding| (0, finding)));
    }
    if let Some(stall) = results.stall.as_ref().filter(|stall| settings.needs_progress && stall.is_stuck) {
        symptoms.push((stall.ops, Finding::new("no-progress", stall.sentence.clone())));
    }
    symptoms.sort_by_key(|(ops, _)| Reverse(*ops));
    for (_, finding) in symptoms {
        results.add(DriverVerdict::Invalid(finding));
    }
    if settings.strict {
        results.add(strict);
    }
    results.stricter.extend(protocol_errors.into_iter().map(finding_of));
    if let Some(outage) = &record.outage {
        let seconds = progress::RECOVERY_TIME / crate::driver::SECOND;
        results.is_suspicious = true;
        results.add(DriverVerdict::Unknown(format!("{outage}, although clients continued for {seconds} s")));
    }
    if let Some(why) = conflicts::doubt(record) {
        results.is_suspicious = true;
        results.add(DriverVerdict::Unknown(why));
    }
    results.remarks.extend(hints::closed_client(&record.journal));
    results.remarks.extend(hints::endless_messages(settings, &record.journal));
    results.remarks.extend(results.stack_traces.values().cloned());
    results
}

fn finding_of(ProtocolError { rule, sentence, count, .. }: &ProtocolError) -> Finding {
    let times = if *count > 1 { format!(" ({count} such messages)") } else { String::new() };
    Finding::new(rule, format!("{sentence}{times}"))
}

/// Returns the unsuccessful ops that a finding refers to.
fn failed_ops<'a>(finding: &Finding, record: &'a Record, results: &Results) -> Vec<&'a PlainAttempt> {
    let unsuccessful = kind_without_success(results).map(|(f, _)| f);
    let is_meant = |op: &&PlainAttempt| match finding.rule {
        "availability" => true,
        "no-success" => Some(&op.op.0.f) == unsuccessful,
        "unanswered" => finding
            .witness
            .iter()
            .flat_map(|witness| &witness.ops)
            .any(|shown| shown.invoked == op.invoked.index),
        _ => false,
    };
    record.history.attempts.iter().filter(|op| op.ret().is_none()).filter(is_meant).collect()
}

fn kind_without_success(results: &Results) -> Option<(&String, &Counts)> {
    results.by_f.iter().find(|(f, counts)| counts.ok == 0 && *f != "crash")
}

/// Checks that each kind of op except `crash` succeeded at least once, if the settings require that.
fn successes(settings: &DriverSettings, record: &Record, results: &Results) -> DriverVerdict {
    if !settings.needs_successes {
        return DriverVerdict::Valid;
    }
    let Some((f, counts)) = kind_without_success(results) else {
        return DriverVerdict::Valid;
    };
    let example = most_common_failure(record, record.history.attempts.iter().filter(|op| op.op.0.f == *f));
    DriverVerdict::Invalid(Finding::new(
        "no-success",
        format!("no `{f}` succeeded, of {} that were invoked; {example}", counts.count),
    ))
}

fn availability(settings: &DriverSettings, record: &Record, results: &Results) -> DriverVerdict {
    let Some(required) = settings.availability.filter(|required| results.ops.ok_fraction() < *required)
    else {
        return DriverVerdict::Valid;
    };
    let Counts { ok, count, .. } = results.ops;
    let example = most_common_failure(record, &record.history.attempts);
    let sentence = format!(
        "only {ok} of {count} ops succeeded, and --availability asks for {}%; {example}",
        required * 100.0
    );
    DriverVerdict::Invalid(Finding::new("availability", sentence))
}

/// Describes the most common failure among these ops. That is more representative than the first failure,
/// which may only mean that the nodes were still starting.
fn most_common_failure<'a>(record: &Record, ops: impl IntoIterator<Item = &'a PlainAttempt>) -> String {
    let mut by_reason: BTreeMap<_, Vec<&PlainAttempt>> = BTreeMap::new();
    for attempt in ops {
        if attempt.ret().is_none() {
            // Group by error code and protocol error, because error messages may differ in each reply. An op
            // with neither timed out.
            let index = attempt.invoked.index;
            let protocol_error =
                record.protocol_errors.iter().position(|protocol_error| protocol_error.ops.contains(&index));
            by_reason.entry((record.error_codes.get(&index), protocol_error)).or_default().push(attempt);
        }
    }
    let Some(ops) = by_reason.into_values().max_by_key(Vec::len) else { return String::new() };
    let why = if let Outcome::Fail(why) | Outcome::Info(why) = &ops[0].outcome { why.as_str() } else { "" };
    let others = if ops.len() > 1 { format!(" and {} more", ops.len() - 1) } else { String::new() };
    format!("{}{others} ended with: {why}", typed::named(ops[0]))
}
