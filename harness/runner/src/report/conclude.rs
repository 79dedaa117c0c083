//! The conclusion of a run: its verdict, and the files that explain it.

use std::collections::BTreeMap;

use checker::Verdict;
use checker::draw::html::RunSummary;
use engine::Verdict::{Invalid, Unknown};

use crate::error::Error;
use crate::execution::findings::Check;
use crate::execution::outcome::{Ending, Outcome};
use crate::execution::play::{Played, untested, without_effect};
use crate::execution::recorder::Tally;
use crate::folder::Folder;
use crate::report::again::Commands;
use crate::report::verdict::combined_verdict;
use crate::report::{Figures, Report, Results};
use crate::settings::Settings;
use crate::settings::layout::{Layout, LeaderSource};

/// Makes the report, writes the results, and deletes data that is not needed. `commands` repeat the run.
pub(crate) fn conclude(
    outcome: Outcome,
    settings: &Settings,
    folder: &Folder,
    commands: Commands,
) -> Result<Results, Error> {
    let Outcome { recorder, ending, checked } = outcome;
    let Settings { plan, workload, layout, .. } = settings;
    let Ending {
        program,
        failings,
        leaders,
        notes,
        sent,
        played,
        coverage,
        mut doubts,
        finding,
        mut explanations,
        upgrades,
        left,
        disk_failure,
        interrupted,
        lasted,
        ..
    } = ending;
    let mut report = Report {
        program,
        sent,
        seed: plan.seed,
        folder: folder.path().to_owned(),
        failings,
        notes,
        leaders,
        commands,
        ..Report::default()
    };

    // Collect the reasons why a history without a contradiction would prove nothing.
    let tally = recorder.tally();
    doubts.extend(report.failings.ended.iter().chain(&report.failings.stuck).cloned());
    // If the run ended early, faults may be missing or not over.
    if checked.found_online.is_none() && !interrupted {
        if settings.has_faults() {
            doubts.extend(without_effect(&played));
        }
        let (built_in, own) = settings.faults();
        report.untested = [played.own.untested(&own), untested(built_in.as_slice(), &played)].concat();
        doubts.extend(played.failovers.missing.iter().cloned());
    }
    report.notes.extend(note_on_leader(&report, layout, &played));
    doubts.extend(never_acknowledged(&tally));
    if plan.strict {
        doubts.extend(report.untested.iter().map(|fault| format!("requested but not tested: {fault}")));
    }
    report.violations = recorder.violations();
    let wrong = checked.checks.iter().find(|check| matches!(check.verdict, Verdict::Invalid { .. }));
    if wrong.is_none() {
        // Then one of the two checks is wrong, or ran out of time or memory.
        let found = checked.found_online;
        doubts.extend(found.map(|sentence| format!("the check during the run found: {sentence}")));
        // A violation that was found needs no proof that one could be found.
        doubts.extend(checked.unproven.filter(|_| report.violations.is_empty()));
    }

    // Decide the verdict. An excuse, or a failure of our own disk, takes a finding back.
    let of_nodes = finding.as_deref().or(report.failings.disagreement.as_deref());
    let (mut verdict, mut reason) = combined_verdict(&checked.checks, &report.violations, of_nodes, &doubts);
    explanations.extend(finding.filter(|finding| reason.as_ref() != Some(finding)));
    let is_excused = checked.is_excused && verdict == Invalid && report.violations.is_empty();
    if let Some((excuse, _)) = played.excuse.as_ref().filter(|_| is_excused) {
        verdict = Unknown;
        reason = Some(format!("{excuse}; otherwise invalid: {}", reason.unwrap_or_default()));
    }
    if let Some(why) = disk_failure {
        verdict = Unknown;
        reason = Some(why);
    }
    report.verdict = verdict.word();
    report.reason = reason;

    // Explain a run that is not valid.
    if report.is_valid() {
        explanations.clear();
    }
    explanations.extend(upgrades);
    report.notes.extend(explanations.iter().cloned());
    if verdict == Invalid {
        report.notes.append(&mut doubts); // they did not decide, but may help to explain
    }

    // Add the figures and the faults.
    if !plan.keep.keeps(report.is_valid()) {
        folder.drop_data()?;
    }
    report.data = folder.data();
    report.figures = Figures::new(tally, report.leaders.len() as u64, lasted);
    report.figures.check_seconds = checked.took.as_secs_f64();
    report.skipped = played.skipped_lines();
    report.skipped.extend(played.missed_moments);
    report.faults = played.faults;

    // Write the page and the results.
    let writes = (checked.writes)(verdict == Invalid);
    let results = Results::new(report, layout, writes, checked.invariants);
    let mut results = Results { own_faults: played.own.reports, left, coverage, ..results };
    let title =
        format!("{}, {workload}, faults: {}, seed {}", plan.system, settings.fault_names(), plan.seed);
    let unchecked = Verdict::Valid { linearization: None };
    let shown = wrong.or(checked.checks.first()).map_or(&unchecked, |check| &check.verdict);
    let remarks =
        checked.checks.iter().flat_map(|check| check.remarks.iter().cloned()).chain(explanations).collect();
    let summary = RunSummary { remarks, ..results.report.summary(results.fault_lines()) };
    folder.write("report.html", (checked.page)(&title, shown, &summary))?;
    results.report.checks = checked.checks;
    keep_certificates(folder, &mut results.report.checks)?;
    folder.write_json("results.json", &results)?;
    Ok(results)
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
