//! Matches findings to old runs, whose results have no findings.

use report::{Finding, Kind, RunVerdict};

/// True if `finding` could be the reason for `verdict` in a run of an earlier release, which recorded only
/// its verdict.
pub(super) fn explains_verdict(finding: &Finding, verdict: RunVerdict) -> bool {
    let is_violation = matches!(finding.kind, Kind::History | Kind::Invariant);
    let fits = is_violation == (verdict == RunVerdict::Invalid) || finding.kind == Kind::Restart;
    fits && finding.verdict() == RunVerdict::Invalid
}
