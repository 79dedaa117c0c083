//! `harness run --seeds`: executes a series of real runs, one per seed.

use std::collections::BTreeSet;
use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::Path;

use itertools::Itertools as _;
use report::exit::{CliError, Exit};
use report::render::{self, Lines};
use report::series::{Definition, Engine, Inputs, Part, Series};
use report::words::quote;
use report::{Output, Rule, RunOutcome, RunVerdict, Totals};
use runner::{Plan, RealRun};
use serde_json::json;

use super::{Executor, Finished, describe, test_case_of_error};
use crate::args::RunFlags;

struct Processes<'a> {
    executor: &'a Executor,
}

/// Makes one run for each seed. `plan` shows what the runs have in common. An error ends the series, since
/// it would most likely repeat.
pub(super) fn run(
    executor: &Executor,
    plan: &Plan,
    seeds: Range<u64>,
    part: Option<Part>,
    output: &Output,
) -> Result<Exit, CliError> {
    let cancel = &executor.cancel;
    let definition = definition(executor, plan, seeds.clone());
    let mut series = Series::open(&plan.output.directory, definition, part, &|| inputs(plan))?;
    series.set_command(command(executor, &seeds));
    output.print(&(describe::announce_many(plan, &seeds) + &series.announcement()))?;

    let mut finished = Vec::new();
    let ended = series.run(&Processes { executor }, &mut |_, run| {
        output.print(&line(&run.outcome))?;
        let left = run.check_cleanup();
        if part.is_none() {
            finished.push(run);
        }
        left.map(|()| if cancel.is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    });
    if series.is_part() {
        return series.conclude_part(ended, output);
    }

    // Even after an error, report the runs that finished before it.
    let error = ended.err();
    let summary = series.saved_summary();
    let mut cases: Vec<_> = finished.iter().map(Finished::test_case).collect();
    if let Some(error) = &error {
        // Attribute the error to the last run if its cleanup failed, and otherwise to the first unfinished
        // seed.
        let has_left = finished.last().filter(|run| run.check_cleanup().is_err());
        let seed = has_left.map_or(series.unfinished().start, |run| run.outcome.seed);
        cases.push(test_case_of_error(seed, error));
    } else if !summary.doubts().is_empty() {
        cases.push(summary.case_of_series());
    }
    if output.json {
        render::json(&json!({
            "verdict": summary.verdict(),
            "runs": finished.iter().map(|run| &run.record).collect::<Vec<_>>(),
            "error": error.as_ref().map(CliError::why),
            "coverage": summary.totals().coverage,
            "series": summary.object(),
        }))?;
    } else {
        output.print_summary(&summary.details(), &summary.terminal())?;
    }
    let exit = output.report(&describe::title(plan), cases, Ok(summary.verdict().into()))?;
    Ok(error.map_or(exit, |error| super::exit_after_error(exit, error, &plan.output.directory)))
}

/// Returns the line to print after each run of a series, such as `seed 2: invalid: stale read of k0`.
fn line(outcome: &RunOutcome) -> String {
    let result = match &outcome.finding {
        None => RunVerdict::Valid.to_string(),
        Some(finding) => format!("{}: {}", finding.verdict(), finding.synopsis().headline),
    };
    // Only a run in virtual time has a checksum.
    let checksum =
        if outcome.checksum == 0 { String::new() } else { format!("; checksum {:08x}", outcome.checksum) };
    let mut out = Lines::default();
    out.add(format_args!("seed {}: {result}{checksum}", outcome.seed));
    out.to_string()
}

/// Returns the command that makes the same runs again, from any working directory.
fn command(executor: &Executor, seeds: &Range<u64>) -> String {
    let mut case = executor.job.case.with_absolute_paths();
    case.chosen.seed = None;
    case.generated.seed = None;
    format!("{} --seeds {seeds:?}", case.run_command(&case.words()))
}

impl Engine for Processes<'_> {
    type Run = Finished;

    const IS_PARALLEL: bool = false;

    fn run(&self, seed: u64, out: &Path) -> Result<Finished, CliError> {
        self.executor.execute_with_progress(&self.executor.job.plan_for(seed, out)?)
    }

    fn outcome(&self, _: u64, finished: &Finished) -> Option<RunOutcome> {
        // Leave an interrupted run out of the series' totals, unless it is invalid.
        let counts = !self.executor.cancel.is_cancelled() || finished.verdict() == RunVerdict::Invalid;
        counts.then(|| finished.outcome.clone())
    }
}

/// Returns a run's outcome, with the additional counters and notes that the summary of a series shows.
pub(super) fn outcome(plan: &Plan, record: &RealRun) -> RunOutcome {
    let observed = &record.details;
    let mut outcome = runner::results::outcome(record);
    outcome.requested_faults = requested_faults(plan);
    outcome.situations.insert("leader change".to_owned(), observed.figures.leader_changes);
    if observed.has_hit_leader && plan.layout.can_show_failover() {
        outcome.situations.insert(Totals::LEADER_FAULT.to_owned(), 1);
    }
    if has_takeover(record) {
        outcome.situations.insert(Totals::TAKEOVER.to_owned(), 1);
    }
    let note = runner::results::note_on_service(&observed.nodes_without_service);
    outcome.notes.extend(note.map(|note| (note.clone(), note)));
    // Key each error by the name of its maintenance command, so that errors from different runs are merged.
    // The message can't be the key, because it may contain a port that differs in each run.
    for (name, note) in &observed.maintenance_errors {
        outcome.notes.insert(format!("maintenance:{name}"), note.clone());
    }
    outcome
}

/// True if the leader changed during a fault. A requested transfer doesn't count, and neither does an
/// election after the nodes were restarted, because neither shows that the system replaces a leader that is
/// unreachable.
fn has_takeover(record: &RealRun) -> bool {
    let requested = [nemesis::Kind::Transfer.name(), nemesis::Kind::Membership.name()];
    let mut faults = record.faults.iter().filter(|fault| !requested.contains(&fault.name()));
    faults.any(|fault| {
        record.details.leaders.iter().any(|change| (fault.began..=fault.heal_requested).contains(&change.at))
    })
}

/// The kinds of fault that a run asks for, built in or the user's own.
pub(crate) fn requested_faults(plan: &Plan) -> BTreeSet<String> {
    plan.faults.names().into_iter().map(str::to_owned).collect()
}

/// Returns the definition of a series: its command, files and seeds. These must match across all `--part`
/// processes.
fn definition(executor: &Executor, plan: &Plan, seeds: Range<u64>) -> Definition {
    let command = portable_command("run", plan, executor.job.case.flags());
    let files = checksum_of_files(plan);

    // Make the series unknown if any run is inconclusive. A series of real runs is short, and each run is
    // reported separately.
    let rule = Rule { requires_every_run: true, ..Rule::default() };
    Definition::new(command, files, seeds, rule)
}

/// Returns a command line that identifies a series on any machine. It omits the seed and local paths. Files
/// are compared by their [checksum](checksum_of_files) instead.
pub(crate) fn portable_command(command: &str, plan: &Plan, mut flags: RunFlags) -> String {
    flags.common.system = Some(plan.system.spec().name.clone());
    flags.bin.clear();
    flags.toxiproxy = None;
    flags.seed = None;
    let schedule = flags.common.schedule.take().map_or("", |_| " --schedule …");
    let upgrade = flags.upgrade_to.take().map_or("", |_| " --upgrade-to …");
    format!("{command} {}{schedule}{upgrade}", flags.words().iter().map(|word| quote(word)).join(" "))
}

/// A checksum of the system file, the programs and the schedule.
pub(crate) fn checksum_of_files(plan: &Plan) -> u32 {
    let system_file = runner::systems::is_file(plan.source()).then_some(Path::new(plan.source()));
    let contents = system_file
        .into_iter()
        .chain(plan.chosen_programs())
        .map(|path| fs::read(path).unwrap_or_else(|_| path.as_os_str().as_encoded_bytes().into()));
    let contents = contents.chain([plan.faults.fingerprint().into_bytes()]);
    contents.fold(0, |sum, content| crc32c::crc32c_append(sum, &content))
}

/// Returns the files, programs and container images that the system consists of.
pub(crate) fn inputs(plan: &Plan) -> Result<Inputs, CliError> {
    let Plan { system, layout, .. } = plan;
    let mut inputs = Inputs::default();
    if layout.has_running_nodes() {
        inputs.add_external_system();
    }
    if runner::systems::is_file(plan.source()) {
        inputs.add_system_file(Path::new(plan.source()));
    }
    for program in plan.chosen_programs() {
        inputs.add_program(program);
    }
    for file in plan.nodes.settings.values().map(Path::new).filter(|path| path.is_file()) {
        inputs.add_file(file);
    }
    for (path, is_private) in layout.compose_paths() {
        // A private directory holds data, which runs may change.
        if path.is_file() || !is_private {
            inputs.add_tree(&path);
        }
    }

    if layout.has_containers() {
        plan.prepare_images()
            .map_err(CliError::internal)?
            .into_values()
            .for_each(|image| inputs.add_id(image));
    } else {
        system
            .programs(plan)
            .map_err(CliError::usage)?
            .iter()
            .for_each(|program| inputs.add_installed(program));
    }
    Ok(inputs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrade_is_identified_by_its_contents() {
        let directory = tempfile::tempdir().unwrap();
        let identify = |name: &str, contents: &str| {
            let program = directory.path().join(name);
            fs::write(&program, contents).unwrap();
            let mut plan = crate::plan::resolve(&crate::case::Case::default()).unwrap();
            plan.nodes.upgrade_to = Some(program.clone());
            let flags = RunFlags { upgrade_to: Some(program), ..RunFlags::default() };
            (portable_command("run", &plan, flags), checksum_of_files(&plan))
        };
        assert_eq!(identify("here", "v2"), identify("there", "v2"));
        assert_ne!(identify("here", "v2"), identify("here", "v3"));
    }
}
