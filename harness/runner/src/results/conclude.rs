//! Finishes a run: decides its verdict, and writes `results.json`, `nodes.log` and the HTML report.

use std::collections::BTreeMap;
use std::fs;

use checker::{Assessment, Verdict, Writes};
use history::{History, Untyped};
use nemesis::{Fault, Time};
use report::Commands;
use report::RunVerdict::{Invalid, Valid};
use serde_json::json;

use crate::cluster::leaders::LeaderChange;
use crate::cluster::plan::Plan;
use crate::directory::{KeptData, RealRunDirectory};
use crate::error::Error;
use crate::execution::final_check::Checked;
use crate::execution::findings::Check;
use crate::execution::outcome::{ExecutionOutcome, RunState};
use crate::execution::play::Played;
use crate::logs::{self, Growth};
use crate::results::details::write_logs;
use crate::results::judgment::Facts;
use crate::results::{Figures, Observed, RealRun, html, note_on_service, suspects};
use crate::settings::layout::{Layout, LeaderSource};

const CERTIFICATES: &str = "certificate.json";

/// Decides the verdict, writes the run's record and HTML report, and deletes node data that is not needed.
/// The record stores `case_file`, and the shell `commands` that check and repeat the run.
pub(crate) fn conclude(
    outcome: ExecutionOutcome,
    output: &[Growth],
    plan: &Plan,
    directory: &RealRunDirectory,
    case_file: Option<&str>,
    commands: Commands,
) -> Result<RealRun, Error> {
    let ExecutionOutcome { recorder, mut record, mut state, checked } = outcome;
    let layout = &plan.layout;
    let mut history = checked.history.untyped();
    redact_errors(&mut history, layout);
    let zero = recorder.instant(Time::default());
    record.details.logs = write_logs(directory, output, zero, &history, &state.played, layout);
    let tally = recorder.tally();

    // Decide the verdict.
    let facts = Facts {
        plan,
        observed: &record.details,
        state: &state,
        checked: &checked,
        recorder: &recorder,
        tally: &tally,
        output,
    };
    let judgment = facts.judge(&history);
    record.verdict = judgment.verdict;
    record.reason = judgment.reason;
    record.findings = judgment.findings;
    record.doubts = judgment.doubts;
    record.details.untested = judgment.untested;
    record.details.checker_gave_up = Some(judgment.checker_gave_up);
    record.details.diagnosis = json!(judgment.diagnosis);
    record.details.full_diagnosis = judgment.diagnosis;

    // The findings decide which faults count as tested, and which notes matter.
    suspects::count_as_tried(&mut record, &layout.roles, &mut state.played);
    add_notes(&mut record, &state, judgment.unused_doubts, layout);
    add_faults(&mut record, state.played);

    // Add the results of the checks, and the statistics.
    let mut shown = shown_assessment(&checked);
    shown.names = plan.names();
    let observed = &mut record.details;
    observed.writes = count_writes(&checked, &history, record.verdict == Invalid);
    observed.checks = checked.checks;
    observed.invariants = checked.invariants;
    observed.violations = recorder.violations();
    observed.figures = Figures::new(tally, observed.leaders.len() as u64, state.lasted);
    observed.figures.check_seconds = checked.took.as_secs_f64();

    // Say what the run leaves behind, and how to repeat it.
    let keeps_data = plan.output.keep.keeps(record.verdict == Valid);
    observed.data = keep_data(directory, keeps_data, !record.findings.is_empty())?;
    record.directory = Some(directory.path().to_owned());
    // Store null if the caller passed no case file, or a case file that isn't JSON.
    record.case = case_file.unwrap_or_default().parse().unwrap_or_default();
    record.commands = commands;

    // Save the record last, because its presence marks the run as finished.
    let certificates = take_certificates(&mut record.details.checks, checked.totals.is_none());
    html::write(&record, &history, &shown, checked.totals.as_ref(), plan, directory);
    if let Some(certificates) = certificates {
        directory.write_optional(CERTIFICATES, &certificates);
    }
    save_record(&mut record, directory)?;
    Ok(record)
}

/// Completes the notes and the coverage notes of a run whose verdict is known.
fn add_notes(record: &mut RealRun, state: &RunState, unused_doubts: Vec<String>, layout: &Layout) {
    let Observed { notes, coverage_notes, leaders, nodes_without_service, .. } = &mut record.details;
    coverage_notes.extend(notes_on_leaders(leaders, layout, &state.played, !record.findings.is_empty()));
    coverage_notes.extend(state.shortage.clone());
    coverage_notes.extend(note_on_service(nodes_without_service));
    coverage_notes.extend(note_on_durability(layout, &state.played));

    if record.verdict != Valid {
        notes.extend_from_slice(&state.explanations);
        notes.extend(layout.containers.iter().flat_map(|stack| stack.project.unclassified_mounts()));
    }
    notes.extend_from_slice(&state.upgrades);
    notes.extend(unused_doubts);
    notes.extend_from_slice(coverage_notes);
}

/// Records the faults that the player injected or skipped.
fn add_faults(record: &mut RealRun, played: Played) {
    let observed = &mut record.details;
    observed.skipped = played.skipped_lines();
    observed.skipped.extend(played.missed_moments);
    observed.maintenance_errors = played.maintenance.errors();
    observed.requests = played.requests.table;
    observed.damaged_nodes = played.power_losses.iter().map(|loss| loss.node).collect();
    observed.has_hit_leader = played.failovers.first_hit.is_some();
    record.faults = played.faults;
}

/// Saves a run's record. If the disk is full, deletes optional files until the record fits. If it never does,
/// only warns, because the caller can still print the verdict.
fn save_record(record: &mut RealRun, directory: &RealRunDirectory) -> Result<(), Error> {
    let output = report::RunDirectory::open(directory.path())?;
    for optional in [CERTIFICATES, logs::FILE, report::RunDirectory::PAGE] {
        if record.save(&output).is_ok() {
            return Ok(());
        }
        if fs::remove_file(directory.file(optional)).is_ok() {
            record.details.notes.push(format!("{optional} was deleted, because the disk is full"));
        }
    }
    if record.save(&output).is_ok() {
        return Ok(());
    }
    if record.details.data.is_some() && directory.drop_data().is_ok() {
        record.details.data = None;
        record.details.notes.push("the data of the nodes was deleted, because the disk is full".to_owned());
    }
    if let Err(error) = record.save(&output) {
        tracing::warn!("the results were not saved: {error}");
    }
    Ok(())
}

/// Redacts secrets in the error messages of operations, so that they don't appear in the report.
fn redact_errors<Op, Ret>(history: &mut History<Op, Ret>, layout: &Layout) {
    for attempt in &mut history.attempts {
        if let history::Outcome::Fail(why) | history::Outcome::Info(why) = &mut attempt.outcome {
            *why = layout.secrets.concealed_log(why);
        }
    }
}

/// Returns the check result to draw in the HTML report: the first result with a violation, or else the first
/// result.
fn shown_assessment(checked: &Checked) -> Assessment {
    if checked.checks.is_empty() {
        return Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
    }
    let wrong = checked.checks.iter().position(|check| matches!(check.verdict, Verdict::Invalid { .. }));
    checked.assessment(wrong.unwrap_or_default())
}

fn count_writes(checked: &Checked, history: &History<Untyped<'_>, ()>, is_invalid: bool) -> Writes {
    match &checked.totals {
        Some(totals) => Writes::with_totals(history, is_invalid, totals),
        None => Writes::with_fates(history, is_invalid, checked.fates.as_ref()),
    }
}

/// Deletes the nodes' data unless `is_kept` is set, and returns what remains. If there are findings, the
/// files from power failures are kept as evidence.
fn keep_data(
    directory: &RealRunDirectory,
    is_kept: bool,
    has_findings: bool,
) -> Result<Option<KeptData>, Error> {
    if is_kept {
        if let Err(error) = directory.fetch_data() {
            tracing::warn!("the data of the nodes was not kept: {error}");
            directory.drop_data()?;
        }
    } else if has_findings {
        directory.drop_data_except_power_failures()?;
    } else {
        directory.drop_data()?;
    }
    Ok(directory.data())
}

fn notes_on_leaders(
    leaders: &[LeaderChange],
    layout: &Layout,
    played: &Played,
    has_findings: bool,
) -> Vec<String> {
    let mut notes = Vec::from_iter(note_on_leader(leaders, layout, played));
    // Mention an unfinished election only if there are no findings, because a finding such as a crash is more
    // informative.
    if !has_findings {
        notes.extend(played.elections.unfinished.clone());
    }
    notes
}

/// Returns a note if faults targeted the leader of a multi-node cluster, but the leader was only assumed or
/// no failover was tested.
fn note_on_leader(leaders: &[LeaderChange], layout: &Layout, played: &Played) -> Option<String> {
    let fault = played.failovers.first_hit.as_ref()?;
    if layout.roles.default_role().nodes().len() == 1 {
        return None;
    }
    if let LeaderSource::Assumed(node) = layout.leader {
        // Omit the note for an application (a system file that defines its own ops). Its nodes are usually
        // identical and have no leader.
        if !layout.ops.is_empty() {
            return None;
        }
        return Some(format!(
            "the leader is not known, so faults at the leader hit {node}, which is assumed to lead; the key `leader` \
             says how to find it"
        ));
    }
    let is_untested = leaders.is_empty() && played.failovers.missing.is_empty();
    is_untested.then(|| {
        format!(
            "not tested: a failover, since no other node took over during `{fault}`; --failover-timeout waits for one"
        )
    })
}

/// Returns a note if a fault could have lost writes without any invariant of the system file detecting it.
fn note_on_durability(layout: &Layout, played: &Played) -> Option<String> {
    const NOTE: &str = "not tested: whether acknowledged writes survive; add an [[invariant]] with \
                        `acknowledged = \"OP.ARGUMENT\"` and `appears-in.sql = \"SELECT …\"` or `appears-in.op = \"FINAL-OP\"`";
    // Find out whether any fault could have lost data. Custom faults count too, because they may kill nodes,
    // especially on an external cluster.
    let can_lose_data = |fault: &Fault| {
        fault.restarts_nodes() || matches!(fault, Fault::FailedSync { .. } | Fault::Custom { .. })
    };
    let could_lose_data = played.faults.iter().any(|injected| can_lose_data(&injected.fault));
    (could_lose_data && !layout.can_check_durability).then(|| NOTE.to_owned())
}

/// Removes the certificates (the linearizations of valid checks) from `checks`, because they are as long as
/// the history, and returns them as JSON. Discards them if they cover only some of the keys.
fn take_certificates(checks: &mut [Check], are_complete: bool) -> Option<Vec<u8>> {
    let mut certificates = BTreeMap::new();
    for check in checks {
        if let Verdict::Valid { linearization } = &mut check.verdict
            && let Some(certificate) = linearization.take()
        {
            certificates.insert(check.name.clone(), certificate);
        }
    }
    if certificates.is_empty() || !are_complete {
        return None;
    }
    Some(serde_json::to_vec(&certificates).expect("names and numbers are JSON"))
}

#[cfg(test)]
mod tests;
