//! Builds the `RunRecord` of a failed simulation. Passing seeds get no record, and only contribute to the
//! totals.

use nemesis::{AppliedFault, Kind, Time};
use report::{InjectedFault, RunRecord, RunVerdict, SavedEngine};
use serde_json::{Value, json};
use sim::{FailedCheck, RunResult};

use super::arguments::Arguments;
use super::{findings, series};
use crate::sim::sentences::only;

/// Returns the record of a failed run, with `failure` as its only finding.
pub(super) fn of_failure(
    arguments: &Arguments,
    seed: u64,
    result: &RunResult,
    failure: &FailedCheck,
) -> RunRecord {
    let plan = &arguments.plan;
    let mut record = RunRecord::new(SavedEngine::Sim, seed, RunVerdict::Invalid);
    record.case = case(arguments);
    record.add_role(RunRecord::DEFAULT_ROLE, nemesis::cluster(plan.nodes));
    for AppliedFault { at, until, fault } in &result.faults {
        // Clamp the fault's end to the end of the run, which may have failed while the fault was active.
        let until = Time(result.lasted.saturating_sub(result.began)).min(*until).max(*at);
        let description = Some(format!("{at} to {until}: {fault}"));
        record.faults.push(InjectedFault { description, ..InjectedFault::new(fault.clone(), *at, until) });
    }
    record.add_finding(findings::convert(failure, result));
    record.coverage = series::coverage(plan.system, plan.nodes, result);
    record.commands.repeat = arguments.command_for(only(seed));
    record
}

/// Returns the settings that all runs of a sweep share.
pub(super) fn case(arguments: &Arguments) -> Value {
    let plan = &arguments.plan;
    json!({
        "system": plan.system.name(),
        "workload": plan.workload.name(),
        "nemesis": Kind::join(&arguments.kinds),
        "schedule": arguments.schedule,
        "nodes": plan.nodes,
        "concurrency": plan.concurrency,
        "rate": plan.rate,
        "time_limit": plan.time_limit.as_secs_f64(),
        "bugs": plan.bug_names(),
    })
}
