//! The conclusion of a run: its verdict, and the files that explain it.

use std::collections::BTreeMap;

use checker::draw::html::{self, RunSummary};
use checker::{Assessment, Diagnosis, Fates, IsolationAnomaly, Leadership, Verdict, Writes};
use engine::Verdict::{Invalid, Unknown};
use history::{History, Operation};
use nemesis::{NodeId, Time};
use system_file::OutputPatterns;

use crate::error::Error;
use crate::execution::findings::Check;
use crate::execution::outcome::{Ending, Outcome};
use crate::execution::play::{Played, untested, without_effect};
use crate::execution::recorder::Tally;
use crate::folder::{Folder, KeptData};
use crate::logs::{Growth, LogReport};
use crate::report::again::Commands;
use crate::report::details::{page_details, write_logs};
use crate::report::verdict::combined_verdict;
use crate::report::{Figures, Report, Results, note_on_service};
use crate::settings::Settings;
use crate::settings::layout::{Layout, LeaderSource};

/// Makes the report, writes the results, and deletes data that is not needed. `commands` repeat the run.
pub(crate) fn conclude(
    outcome: Outcome,
    output: &[Growth],
    settings: &Settings,
    folder: &Folder,
    commands: Commands,
) -> Result<Results, Error> {
    let Outcome { recorder, ending, checked } = outcome;
    let Settings { plan, layout, .. } = settings;
    let Ending { played, finding, own_failure, mut doubts, mut explanations, .. } = ending;
    let mut report = Report {
        program: ending.program,
        sent: ending.sent,
        seed: plan.seed,
        folder: folder.path().to_owned(),
        failings: ending.failings,
        notes: ending.notes,
        leaders: ending.leaders,
        commands,
        ..Report::default()
    };

    let (history, fates) = (checked.history.untyped(), checked.fates.as_ref());
    let logs = write_logs(folder, output, recorder.instant(Time::default()), &history, &played, layout)?;

    // Collect the reasons why a history without a contradiction would prove nothing.
    let tally = recorder.tally();
    doubts.extend(report.failings.ended.iter().chain(&report.failings.stuck).cloned());
    // If the run ended early, faults may be missing or not over.
    if checked.found_online.is_none() && !ending.interrupted {
        if settings.has_faults() {
            doubts.extend(without_effect(&played));
        }
        let (built_in, own) = settings.faults();
        report.untested = [played.own.untested(&own), untested(built_in.as_slice(), &played)].concat();
        doubts.extend(played.failovers.missing.iter().cloned());
    }
    let mut coverage_notes = ending.coverage_notes;
    coverage_notes.extend(note_on_leader(&report, layout, &played));
    doubts.extend(never_acknowledged(&tally));
    doubts.extend(unsearched_for_findings(&logs, layout));
    if plan.strict {
        doubts.extend(report.untested.iter().map(|fault| format!("requested but not tested: {fault}")));
    }
    report.violations = recorder.violations();
    if !checked.checks.iter().any(|check| matches!(check.verdict, Verdict::Invalid { .. })) {
        // Then one of the two checks is wrong, or ran out of time or memory.
        let found = checked.found_online;
        doubts.extend(found.map(|sentence| format!("the check during the run found: {sentence}")));
        // A violation that was found needs no proof that one could be found.
        doubts.extend(checked.unproven.filter(|_| report.violations.is_empty()));
    }

    // Decide the verdict. An excuse, or a failure of our own disk or tracer, takes a finding back.
    let of_nodes = finding.as_deref().or(report.failings.disagreement.as_deref());
    let (mut verdict, mut reason) = combined_verdict(&checked.checks, &report.violations, of_nodes, &doubts);
    explanations.extend(finding.filter(|finding| reason.as_ref() != Some(finding)));
    let is_excused = checked.is_excused && verdict == Invalid && report.violations.is_empty();
    if let Some((excuse, _)) = played.excuse.as_ref().filter(|_| is_excused) {
        verdict = Unknown;
        reason = Some(format!("{excuse}; otherwise invalid: {}", reason.unwrap_or_default()));
    }
    // No excuse for lost data covers what a node has logged.
    if let Some(logged) = logs.findings().first().filter(|_| verdict != Invalid) {
        (verdict, reason) = (Invalid, Some(logged.to_string()));
    }
    let has_other_cause = !doubts.is_empty() || is_excused || own_failure.is_some();
    let checker_gave_up = verdict == Unknown && !has_other_cause && is_undecided(&checked.checks);
    if let Some(why) = own_failure {
        (verdict, reason) = (Unknown, Some(why));
    }
    report.verdict = verdict.word();
    report.reason = reason;

    // Explain a run that is not valid.
    if report.is_valid() {
        explanations.clear();
    }
    explanations.extend(ending.upgrades);
    report.notes.extend(explanations.iter().cloned());
    if verdict == Invalid {
        report.notes.append(&mut doubts); // they did not decide, but may help to explain
    }

    // Add the figures and the faults.
    report.data = keep_data(folder, plan.keep.keeps(report.is_valid()))?;
    report.figures = Figures::new(tally, report.leaders.len() as u64, ending.lasted);
    report.figures.check_seconds = checked.took.as_secs_f64();
    report.skipped = played.skipped_lines();
    report.skipped.extend(played.missed_moments);
    report.faults = played.faults;

    // Write the page and the results.
    let writes = Writes::with_fates(&history, verdict == Invalid, fates);
    let mut results = Results {
        own_faults: played.own.reports,
        left: ending.left,
        coverage: ending.coverage,
        leadership: observed(&ending.leadership, layout),
        logs,
        checker_gave_up,
        outage: ending.outage,
        nodes_without_service: ending.nodes_without_service,
        harness_failure: ending.harness_failure,
        ..Results::new(report, layout, writes, checked.invariants)
    };
    results.report.checks = checked.checks;
    let note = note_on_service(&results.nodes_without_service);
    coverage_notes.extend(note.clone());
    results.report.notes.extend(coverage_notes.iter().cloned());
    results.coverage_notes = coverage_notes;
    explanations.extend(note);
    explain(&mut results, &history, fates, checked.isolation_anomaly, explanations, settings, folder)?;
    keep_certificates(folder, &mut results.report.checks)?;
    folder.write_json("results.json", &results)?;
    Ok(results)
}

/// Diagnoses the first contradiction, if there is one, and writes the page.
fn explain<O: Operation>(
    results: &mut Results,
    history: &History<O, O::Ret>,
    fates: Option<&Fates>,
    isolation_anomaly: Option<IsolationAnomaly>,
    explanations: Vec<String>,
    settings: &Settings,
    folder: &Folder,
) -> Result<(), Error> {
    let checks = &results.report.checks;
    let wrong = checks.iter().find(|check| matches!(check.verdict, Verdict::Invalid { .. }));
    let unchecked = Verdict::Valid { linearization: None };
    let shown = wrong.or(checks.first()).map_or(&unchecked, |check| &check.verdict);
    let mut assessment = Assessment::new(shown.clone(), Vec::new());
    assessment.fates = fates.cloned();
    assessment.isolation_anomaly = isolation_anomaly;
    results.diagnosis = Diagnosis::from_assessment(history, &assessment, Some(&results.leadership));

    let Settings { plan, workload, .. } = settings;
    let title =
        format!("{}, {workload}, faults: {}, seed {}", plan.system, settings.fault_names(), plan.seed);
    let remarks = checks.iter().flat_map(|check| check.remarks.iter().cloned()).chain(explanations).collect();
    let summary = RunSummary { remarks, ..results.report.summary(results.fault_lines()) };
    let Results { coverage, leadership, logs, diagnosis, .. } = &*results;
    let details = page_details(folder.path(), coverage, leadership, logs, diagnosis.as_ref());
    let page = html::report(&title, history, &assessment, &summary, Some(&details));
    folder.write("report.html", page)
}

/// The leaders, if the run has observed them. A single node says nothing by leading.
fn observed(leadership: &[(Time, Option<NodeId>)], layout: &Layout) -> Leadership {
    if layout.leader != LeaderSource::Observed || layout.roles.default_role().nodes().len() == 1 {
        return Leadership::default();
    }
    let convert = |(time, leader): &(Time, Option<NodeId>)| {
        (time.since(Time::default()), leader.map(|node| history::NodeId(node.0)))
    };
    leadership.iter().map(convert).collect()
}

/// A doubt for each node that may have printed a finding in output that was too long to be searched.
fn unsearched_for_findings(logs: &LogReport, layout: &Layout) -> Vec<String> {
    let has_findings = |node| layout.output_patterns.get(&node).is_some_and(OutputPatterns::has_findings);
    logs.unsearched().filter(|(node, _)| has_findings(*node)).map(|(_, doubt)| doubt).collect()
}

fn is_undecided(checks: &[Check]) -> bool {
    checks.iter().any(|check| matches!(check.verdict, Verdict::Unknown { .. }))
}

/// Deletes the data of the nodes unless it is to be kept, and returns what is left.
fn keep_data(folder: &Folder, is_kept: bool) -> Result<Option<KeptData>, Error> {
    if is_kept {
        folder.fetch_data()?;
    } else {
        folder.drop_data()?;
    }
    Ok(folder.data())
}

/// Says so if faults at the leader have not tested a failover.
fn note_on_leader(report: &Report, layout: &Layout, played: &Played) -> Option<String> {
    let fault = played.failovers.first_hit.as_ref()?;
    if layout.roles.default_role().nodes().len() == 1 {
        return None;
    }
    if let LeaderSource::Assumed(node) = layout.leader {
        return Some(format!(
            "the leader is not known, so faults at the leader hit {node}, which is assumed to lead; the key `leader` \
             says how to find it"
        ));
    }
    let is_untested = report.leaders.is_empty() && played.failovers.missing.is_empty();
    is_untested.then(|| {
        format!(
            "not tested: a failover, since no other node took over during `{fault}`; --failover-timeout waits for one"
        )
    })
}

/// Names a kind of op that clients invoked often and that never succeeded.
fn never_acknowledged(tally: &Tally) -> Option<String> {
    const OFTEN: u64 = 10;
    let never = tally.by_f.iter().find(|(_, counts)| counts.ok == 0 && counts.fail + counts.info >= OFTEN);
    never.map(|(f, counts)| format!("of {} ops `{f}`, none was acknowledged", counts.fail + counts.info))
}

/// Moves certificates into a file of their own: they are as long as the history.
fn keep_certificates(folder: &Folder, checks: &mut [Check]) -> Result<(), Error> {
    let mut certificates = BTreeMap::new();
    for check in checks {
        if let Verdict::Valid { linearization } = &mut check.verdict
            && let Some(certificate) = linearization.take()
        {
            certificates.insert(check.name, certificate);
        }
    }
    if certificates.is_empty() {
        return Ok(());
    }
    let json = serde_json::to_vec(&certificates).expect("names and numbers are JSON");
    folder.write("certificate.json", json)
}

#[cfg(test)]
mod tests;
