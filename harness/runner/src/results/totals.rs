//! Derives a run's contribution to the totals of a series or a search from its record.

use report::{Finding, RunOutcome, RunVerdict, Severity, render};

use super::RealRun;

/// Returns the outcome of a run: its findings, its doubts and its counts.
pub fn outcome(record: &RealRun) -> RunOutcome {
    let ops = record.details.figures.ops;
    let mut outcome = RunOutcome {
        seed: record.seed,
        ops: ops.ok + ops.fail + ops.info,
        faults: record.faults.len() as u64,
        coverage: record.coverage.clone(),
        repeat: record.commands.repeat.clone(),
        directory: record.directory.clone(),
        ..RunOutcome::default()
    };

    // Downgrade findings that didn't make the run invalid, such as a crash without `--fail-on-crash`.
    let downgraded_to = (record.verdict != RunVerdict::Invalid).then_some(Severity::Undecided);
    let findings = record.findings.iter().map(|finding| Finding {
        evidence: evidence(finding, record),
        downgraded_to,
        ..finding.clone()
    });
    outcome.set_findings(findings.chain(record.doubts.iter().cloned()));
    // A series derives its verdict from the findings, so only a valid run may have none.
    assert_eq!(outcome.finding.is_none(), record.verdict == RunVerdict::Valid, "{:?}", record.reason);
    outcome
}

/// Renders a finding's evidence as text, because an outcome has no checks that the finding could refer to.
fn evidence(finding: &Finding, record: &RealRun) -> String {
    let Some(check) = record.details.check_of(finding) else { return finding.evidence.clone() };
    // A witness shows only one anomaly. If the check has several findings, use each finding's own figure.
    let of_same_check = record.findings.iter().filter(|other| other.check == finding.check);
    if of_same_check.count() == 1 {
        render::evidence(&check.verdict)
    } else {
        format!("{}\n\n{}", finding.sentence, finding.synopsis().figure)
    }
}
