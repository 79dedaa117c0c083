//! Finishes a run: decides its verdict, and writes `results.json`, `nodes.log` and the HTML report.

use std::collections::BTreeMap;
use std::fs;

use checker::draw::html::Commands;
use checker::{Assessment, Leadership, Verdict, Writes};
use history::{History, Operation};
use nemesis::{Fault, NodeId, Time};
use report::Verdict::{Invalid, Valid};
use serde_json::json;

use crate::cluster::leaders::LeaderChange;
use crate::cluster::plan::Plan;
use crate::error::Error;
use crate::execution::final_check::Checked;
use crate::execution::findings::Check;
use crate::execution::outcome::Outcome;
use crate::execution::play::Played;
use crate::folder::{Folder, KeptData};
use crate::logs::{self, Growth};
use crate::results::details::write_logs;
use crate::results::judgment::{Facts, Judgment};
use crate::results::{Figures, Observed, RealRun, html, note_on_service, suspects};
use crate::settings::layout::{Layout, LeaderSource};

const CERTIFICATES: &str = "certificate.json";

/// Decides the verdict, writes the run's record and HTML report, and deletes node data that is not needed.
/// The record stores `case_file`, and the shell `commands` that check and repeat the run.
pub(crate) fn conclude(
    outcome: Outcome,
    output: &[Growth],
    plan: &Plan,
    folder: &Folder,
    case_file: Option<&str>,
    commands: Commands,
) -> Result<RealRun, Error> {
    let Outcome { recorder, mut ending, checked } = outcome;
    let layout = &plan.layout;
    let mut history = checked.history.untyped();
    redact_errors(&mut history, layout);
    let logs =
        write_logs(folder, output, recorder.instant(Time::default()), &history, &ending.played, layout);
    let leadership = observed(&ending.leadership, layout);
    let tally = recorder.tally();

    let facts = Facts {
        plan,
        ending: &ending,
        checked: &checked,
        recorder: &recorder,
        tally: &tally,
        logs: &logs,
        output,
        leadership: &leadership,
    };
    let Judgment {
        verdict,
        reason,
        findings,
        doubts,
        mut untested,
        unused_doubts,
        checker_gave_up,
        diagnosis,
    } = facts.judge(&history);
    let roles = &layout.roles;
    suspects::count_as_tried(&findings, roles, &mut ending.played, &mut ending.coverage, &mut untested);
    let mut shown = shown_assessment(&checked);
    shown.names = plan.names();

    let played = ending.played;
    let mut coverage_notes = ending.coverage_notes;
    coverage_notes.extend(notes_on_leaders(&ending.leaders, layout, &played, !findings.is_empty()));
    coverage_notes.extend(ending.shortage);
    coverage_notes.extend(note_on_service(&ending.nodes_without_service));
    coverage_notes.extend(note_on_durability(layout, &played));

    let mut notes = ending.notes;
    if verdict != Valid {
        notes.extend(ending.explanations);
        notes.extend(layout.containers.iter().flat_map(|stack| stack.project.unclassified_mounts()));
    }
    notes.extend([ending.upgrades, unused_doubts, coverage_notes.clone()].concat());

    let figures = Figures::new(tally, ending.leaders.len() as u64, ending.lasted);
    let observed = Observed {
        writes: count_writes(&checked, &history, verdict == Invalid),
        checks: checked.checks,
        violations: recorder.violations(),
        invariants: checked.invariants,
        sent: ending.sent,
        failings: ending.failings,
        logs,
        checker_gave_up: Some(checker_gave_up),
        outage: ending.outage,
        harness_failure: ending.harness_failure,
        diagnosis: json!(diagnosis),
        skipped: [played.skipped_lines(), played.missed_moments.clone()].concat(),
        untested,
        maintenance_errors: played.maintenance.errors(),
        requests: played.requests.table.clone(),
        notes,
        coverage_notes,
        nodes_without_service: ending.nodes_without_service,
        synced_nodes: ending.synced_nodes,
        nodes_without_data: ending.nodes_without_data,
        damaged_nodes: played.power_losses.iter().map(|loss| loss.node).collect(),
        figures: Figures { check_seconds: checked.took.as_secs_f64(), ..figures },
        startup_s: ending.startup.as_secs_f64(),
        recovery_s: ending.recovery.map(|time| time.as_secs_f64()),
        leadership,
        leaders: ending.leaders,
        program: ending.program,
        calls: ending.calls,
        data: keep_data(folder, plan.output.keep.keeps(verdict == Valid), !findings.is_empty())?,
        left: ending.left,
        has_hit_leader: played.failovers.first_hit.is_some(),
        full_diagnosis: diagnosis,
        ..Observed::default()
    };
    let mut record = observed.into_record(layout, plan.seed, verdict);
    record.reason = reason;
    record.findings = findings;
    record.doubts = doubts;
    // Store null if the caller passed no case file, or a case file that isn't JSON.
    record.case = case_file.unwrap_or_default().parse().unwrap_or_default();
    record.faults = played.faults;
    record.coverage = ending.coverage;
    record.folder = Some(folder.path().to_owned());
    record.commands = commands;

    // Save the record last, because its presence marks the run as finished.
    let certificates = take_certificates(&mut record.details.checks, checked.totals.is_none());
    html::write(&record, &history, &shown, plan, folder);
    if let Some(certificates) = certificates {
        folder.write_optional(CERTIFICATES, &certificates);
    }
    save_record(&mut record, folder)?;
    Ok(record)
}

/// Saves a run's record. If the disk is full, deletes optional files until the record fits. If it never does,
/// only warns, because the caller can still print the verdict.
fn save_record(record: &mut RealRun, folder: &Folder) -> Result<(), Error> {
    let directory = report::Folder::open(folder.path())?;
    for optional in [CERTIFICATES, logs::FILE, report::Folder::PAGE] {
        if record.save(&directory).is_ok() {
            return Ok(());
        }
        if fs::remove_file(folder.file(optional)).is_ok() {
            record.details.notes.push(format!("{optional} was deleted, because the disk is full"));
        }
    }
    if record.save(&directory).is_ok() {
        return Ok(());
    }
    if record.details.data.is_some() && folder.drop_data().is_ok() {
        record.details.data = None;
        record.details.notes.push("the data of the nodes was deleted, because the disk is full".to_owned());
    }
    if let Err(error) = record.save(&directory) {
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

fn count_writes<O: Operation>(checked: &Checked, history: &History<O, O::Ret>, is_invalid: bool) -> Writes {
    match &checked.totals {
        Some(totals) => Writes::with_totals(history, is_invalid, totals),
        None => Writes::with_fates(history, is_invalid, checked.fates.as_ref()),
    }
}

/// Returns the observed leaders over time. The result is empty if the default role has only one node, or if
/// the run doesn't observe the leader.
fn observed(leadership: &[(Time, Option<NodeId>)], layout: &Layout) -> Leadership {
    if layout.leader != LeaderSource::Observed || layout.roles.default_role().nodes().len() == 1 {
        return Leadership::default();
    }
    let convert = |(time, leader): &(Time, Option<NodeId>)| {
        (time.since(Time::default()), leader.map(|node| history::NodeId(node.0)))
    };
    leadership.iter().map(convert).collect()
}

/// Deletes the nodes' data unless `is_kept` is set, and returns what remains. If there are findings, the
/// files from power failures are kept as evidence.
fn keep_data(folder: &Folder, is_kept: bool, has_findings: bool) -> Result<Option<KeptData>, Error> {
    if is_kept {
        if let Err(error) = folder.fetch_data() {
            tracing::warn!("the data of the nodes was not kept: {error}");
            folder.drop_data()?;
        }
    } else if has_findings {
        folder.drop_data_except_power_failures()?;
    } else {
        folder.drop_data()?;
    }
    Ok(folder.data())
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
    let could_lose_data = played.faults.iter().any(|report| can_lose_data(&report.fault));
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
            certificates.insert(check.name, certificate);
        }
    }
    if certificates.is_empty() || !are_complete {
        return None;
    }
    Some(serde_json::to_vec(&certificates).expect("names and numbers are JSON"))
}

#[cfg(test)]
mod tests;
