//! Describes simulated runs: the command that repeats them, their seeds, and why some have no verdict.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;

use nemesis::Kind;
use report::words::{program, quote};
use sim::{NoVerdict, Plan, SweepResult};

use crate::args::DEFAULT_SYSTEM;

/// The maximum number of example seeds to list for each cause of an unknown verdict.
const SHOWN: usize = 3;

/// Returns the command that runs `plan` with these seeds. `schedule` is the fault schedule file, if any.
pub(crate) fn command(plan: &Plan, schedule: Option<&Path>, seeds: Range<u64>) -> String {
    format!("{} sim {} --seeds {seeds:?}", program(), flags(plan, schedule))
}

/// Returns the `sim` flags for a plan, without the seeds.
pub(crate) fn flags(plan: &Plan, schedule: Option<&Path>) -> String {
    let Plan { workload, nodes, concurrency, rate, time_limit, kinds, .. } = plan;
    let faults = match schedule {
        Some(path) => format!("--schedule {}", quote(&path.to_string_lossy())),
        None if kinds == plan.system.faults() => "--nemesis all".to_owned(),
        None => format!("--nemesis {}", faults_flag(kinds)),
    };
    let system = match plan.system.name() {
        DEFAULT_SYSTEM => String::new(),
        other => format!("--system {other} "),
    };
    let mut words = format!(
        "{system}--workload {workload} {faults} --nodes {nodes} --concurrency {concurrency} --rate {rate} --time-limit {}",
        time_limit.as_secs_f64()
    );
    for (name, value) in plan.options() {
        let _ = write!(words, " --set {name}={value}");
    }
    for bug in plan.bug_names() {
        let _ = write!(words, " --bug {bug}");
    }
    words
}

/// Formats a set of fault kinds as the value of `--nemesis`.
pub(crate) fn faults_flag(kinds: &[Kind]) -> String {
    if kinds == Kind::SIMULATED { "all".to_owned() } else { Kind::join(kinds) }
}

/// Returns the range that contains only `seed`.
pub(crate) fn only(seed: u64) -> Range<u64> {
    seed..seed.saturating_add(1)
}

/// Describes the `runs` consecutive seeds that begin at `start`.
pub(crate) fn seeds_run(start: u64, runs: u64) -> String {
    match runs {
        0 => "none".to_owned(),
        1 => format!("seed {start}"),
        _ => format!("seeds {start}..{}", start + runs),
    }
}

/// Explains why some runs have no verdict. Returns one line per reason, with the number of runs and the first
/// few seeds.
pub(crate) fn no_verdicts(swept: &SweepResult) -> Vec<String> {
    let line = |NoVerdict { why, runs, seeds }: &NoVerdict| {
        let first: Vec<String> = seeds.iter().take(SHOWN).map(u64::to_string).collect();
        let more = if *runs > first.len() as u64 { ", …" } else { "" };
        let seeds = first.join(", ");
        match runs {
            1 => format!("no verdict on seed {seeds}: {why}"),
            _ => format!("no verdict on {runs} runs (seeds {seeds}{more}): {why}"),
        }
    };
    let mut lines: Vec<String> = swept.no_verdicts.iter().map(line).collect();
    let others =
        swept.without_verdict - swept.no_verdicts.iter().map(|no_verdict| no_verdict.runs).sum::<u64>();
    if others > 0 {
        lines.push(format!("no verdict on {others} more, for other reasons"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_without_verdict_are_grouped_by_reason() {
        let no_verdict =
            |why: &str, runs, seeds: &[u64]| NoVerdict { why: why.to_owned(), runs, seeds: seeds.to_vec() };
        let lines_of = |reasons: &[NoVerdict], without_verdict| {
            no_verdicts(&SweepResult {
                no_verdicts: reasons.to_vec(),
                without_verdict,
                ..SweepResult::default()
            })
        };
        assert!(lines_of(&[], 0).is_empty());
        assert_eq!(lines_of(&[no_verdict("late", 1, &[7])], 1), ["no verdict on seed 7: late"]);
        let repeated = no_verdict("late", 40, &[0, 1, 2, 3]);
        assert_eq!(lines_of(&[repeated], 40), ["no verdict on 40 runs (seeds 0, 1, 2, …): late"]);
        assert_eq!(
            lines_of(&[no_verdict("late", 2, &[1, 3]), no_verdict("full", 1, &[2])], 5),
            [
                "no verdict on 2 runs (seeds 1, 3): late",
                "no verdict on seed 2: full",
                "no verdict on 2 more, for other reasons"
            ]
        );
    }

    #[test]
    fn seeds_are_named_as_on_command_line() {
        assert_eq!([seeds_run(3, 0), seeds_run(3, 1), seeds_run(3, 4)], ["none", "seed 3", "seeds 3..7"]);
    }
}
