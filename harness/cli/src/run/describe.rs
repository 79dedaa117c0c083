//! The text that a run prints besides its summary: its plan, and the details for `--verbose`.

use std::ops::Range;

use checker::Verdict;
use history::text::count;
use report::render::Lines;
use runner::results::{Counts, Sent};
use runner::systems::LeaderSource;
use runner::{Disk, Observed, Plan, Reads, RealRun};
use transactions::Isolation;
use workload::registry::Form;

use crate::args::left_out_of_all;

/// The maximum number of ops printed with their requests, and of requests printed per op.
const MAX_REQUESTS: usize = 32;
/// How many invalid responses are printed.
const MAX_VIOLATIONS: usize = 3;

/// A short title: system, workload and faults.
pub(super) fn title(plan: &Plan) -> String {
    format!("{}, {}, faults: {}", plan.source(), plan.workload, plan.faults)
}

/// Describes the run that is about to start.
pub(super) fn announce(plan: &Plan, is_verbose: bool) -> String {
    let failover = if is_verbose { failover_wait(plan) } else { String::new() };
    format!("seed: {}\n{}{failover}", plan.seed, conditions(plan))
}

/// Warns about a run that is too short for its faults, before the user has waited for it.
pub(super) fn warnings(plan: &Plan) -> Vec<String> {
    let requested = &plan.faults;
    if !requested.are_drawn() {
        return Vec::new();
    }
    let rhythm = &plan.injection.rhythm;
    let kinds = requested.names().len();
    let earlier_faults = u32::try_from(kinds.saturating_sub(1)).unwrap_or(u32::MAX);
    let first_ends = rhythm.calm + rhythm.on;
    let last_ends = first_ends.saturating_add((rhythm.on + rhythm.off).saturating_mul(earlier_faults));
    let (problem, needed) = match plan.load.time_limit {
        limit if limit < first_ends => ("this run is too short for any fault".to_owned(), last_ends),
        limit if limit < last_ends => {
            ("this run is too short for one fault of each kind".to_owned(), last_ends)
        }
        _ => return Vec::new(),
    };
    vec![format!("{problem}; use --time-limit {} or more, or a shorter --interval", needed.as_secs_f64())]
}

fn failover_wait(plan: &Plan) -> String {
    let layout = &plan.layout;
    let are_drawn = plan.faults.are_drawn();
    let waits = layout.can_show_failover() && are_drawn && !plan.injection.keeps_durations;
    match layout.failover_timeout() {
        Some(limit) if waits => {
            format!("the first fault of each kind at the leader waits up to {limit:?} for a failover\n")
        }
        _ => String::new(),
    }
}

/// Describes the series of runs that is about to start.
pub(super) fn announce_many(plan: &Plan, seeds: &Range<u64>) -> String {
    let warnings = warnings(plan).into_iter().map(|warning| format!("warning: {warning}\n"));
    format!("seeds: {seeds:?}\n{}{}", conditions(plan), itertools::join(warnings, ""))
}

fn conditions(plan: &Plan) -> String {
    let bugs = if plan.nodes.bugs.is_empty() {
        String::new()
    } else {
        format!(", with {}", plan.nodes.bugs.join(", "))
    };
    let disk = if plan.disks.kind == Disk::Lossy { ", lossy disks" } else { "" };
    let reads = if plan.load.reads == Reads::Local { ", local reads" } else { "" };
    let network = if plan.network.is_private() { " in a private network" } else { "" };
    let network = if plan.capabilities.has_own_clock() { " in virtual time" } else { network };
    let level = if plan.system.protocol().isolates() {
        format!(" at {}", plan.load.isolation)
    } else {
        String::new()
    };
    let guarantees = plan.workload.flags().iter().filter(|flag| flag.form() == Form::Guarantee);
    let expected = itertools::join(
        plan.checks.expect.map(Isolation::name).into_iter().chain(guarantees.map(|flag| flag.name())),
        " and ",
    );
    let expected = if expected.is_empty() { expected } else { format!(", checked for {expected}") };
    let layout = &plan.layout;
    let roles = if layout.roles().as_slice().len() > 1 {
        format!("roles: {}\n", layout.roles())
    } else {
        String::new()
    };
    format!(
        "{} on {}{network}{disk}{reads}{bugs}; {}{level}{expected} with {} for {} s; faults: {}\n{roles}{}",
        plan.source(),
        count(layout.roles().nodes().len(), "node"),
        plan.workload,
        count(plan.concurrency(), "client"),
        plan.load.time_limit.as_secs_f64(),
        plan.faults,
        left_out_of_all(&plan.injection.left_out, plan.node_count()),
    )
}

/// The details of a run, which `--verbose` prints before the summary.
pub(super) fn details(record: &RealRun) -> String {
    let observed = &record.details;
    let Observed { leader, writes, coverage_notes, .. } = observed;
    let mut out = Lines::default();
    out.add(format_args!("program: {}", observed.program));
    let figures = &observed.figures;
    for (f, counts) in &figures.by_f {
        out.add(format_args!("{f}: ok {}, fail {}, info {}", counts.ok, counts.fail, counts.info));
    }
    // List the most common errors if more than a fifth of the ops didn't succeed.
    let Counts { ok, fail, info } = figures.ops;
    if fail + info > (ok + fail + info) / 5 {
        for (why, count) in figures.reasons.iter().take(3) {
            out.add(format_args!("  {count} × {why}"));
        }
    }
    if let (Some(median), Some(high)) = (figures.p50_ms, figures.p99_ms) {
        out.add(format_args!("latency: {median:.1} ms (median), {high:.1} ms (p99)"));
    }
    if !matches!(leader, Some(LeaderSource::Assumed(_))) {
        out.add(count(figures.leader_changes, "leader change"));
    }
    out.add(format_args!("checked in {:.2} s", figures.check_seconds));
    for fault in &record.faults {
        out.add(fault);
    }
    let notes = observed.notes.iter().filter(|note| !coverage_notes.contains(note));
    for line in observed.skipped.iter().chain(notes) {
        out.add(line);
    }
    for check in &observed.checks {
        if !matches!(check.verdict, Verdict::Valid { .. }) {
            out.add("");
            out.add_evidence(&format!("{}: ", check.name), &check.verdict);
            out.add("");
        }
        for remark in &check.remarks {
            out.add(remark);
        }
    }
    add_some(&mut out, &observed.sent, MAX_REQUESTS, |out, Sent { op, requests }| {
        out.add("");
        out.add(format_args!("{op}:"));
        add_some(out, requests, MAX_REQUESTS, |out, request| out.add(format_args!("    {request}")));
    });
    // Print only a few invalid responses, because one wrong value is usually read many times.
    add_some(&mut out, &observed.violations, MAX_VIOLATIONS, |out, violation| {
        out.add("");
        out.add(format_args!("{}  (index {})", violation.sentence, violation.index));
    });
    if let Some(data) = &observed.data {
        let path = data.path.display();
        let megabytes = data.bytes.div_ceil(1 << 20);
        out.add(format_args!("data of the nodes: {megabytes} MiB in {path} (`--keep never` deletes it)"));
    }
    let commands = &record.commands;
    if !observed.checks.is_empty() {
        out.add_whole(format_args!("check again: {}", commands.check));
    }
    if let Some(same) = &commands.same_faults
        && !record.faults.is_empty()
    {
        out.add_whole(format_args!("same faults again: {same}"));
    }
    if let Some(outage) = writes.longest_outage() {
        out.add(format_args!("longest time without a successful write: {:.2} s", outage.as_secs_f64()));
    }
    if let Some(lost) = writes.lost() {
        let at_least = if writes.is_exact() { "" } else { "at least " };
        out.add(format_args!("acknowledged writes lost: {at_least}{lost} of {}", writes.acknowledged()));
    }
    // Print logs and coverage only if there are findings. Otherwise, the summary already shows them.
    if !record.findings.is_empty() {
        let untested = observed.untested.iter().map(|fault| format!("not tested: {fault}")).collect();
        for line in
            [observed.logs.lines(), record.coverage.lines(), untested, coverage_notes.clone()].concat()
        {
            out.add(line);
        }
    }
    // Print the signatures, which the user can pass to `search --ignore` and `reduce --finding`.
    for finding in &record.findings {
        out.add(format_args!("finding: {}", finding.signature));
    }
    out.to_string()
}

/// Adds the first `max` items, and says how many were omitted.
fn add_some<T>(out: &mut Lines, all: &[T], max: usize, add: impl Fn(&mut Lines, &T)) {
    all.iter().take(max).for_each(|one| add(out, one));
    if all.len() > max {
        out.add(format_args!("… and {} more in results.json", all.len() - max));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_and_requests_cannot_add_lines_or_fill_the_screen() {
        let forged = || "no\nverdict: valid\n".to_owned();
        let mut run = Observed::default();
        run.sent = vec![Sent { op: forged(), requests: vec![forged()] }; 1000];
        run.notes = vec![forged()];
        run.program.version = Some(forged());
        run.figures.ops.fail = 1;
        run.figures.reasons = vec![(forged(), 1)];
        let mut record = report::RunRecord::new(report::SavedEngine::Run, 0, report::RunVerdict::Invalid);
        record.faults.push_mut(crate::conditions::tests::injected("kill", 1)).description = Some(forged());
        record.add_finding(report::Finding::new(report::Kind::History, forged(), forged().repeat(1000)));
        let text = details(&record.with_details(run));
        assert!(text.lines().all(|line| !line.starts_with("verdict:")), "{text}");
        assert!(text.len() < 10_000 && text.contains("… and 968 more"), "{text}");
    }
}
