//! `--part`: runs the seeds of one part, and then minimizes the smallest failure of each rule.

use std::fs;
use std::ops::ControlFlow;

use parts::{ENOUGH_RUNS, Part, Progress, Search};
use terminal::build_server::BuildServer;
use terminal::exit::{Exit, Refusal};

use super::save::{self, Saved};
use super::trials::{Trials, is_interrupted};
use super::{print, without_flags};

pub(super) fn run(trials: &Trials<'_>, part: Part) -> Result<Exit, Refusal> {
    let test = trials.test;
    let mut progress = Progress::open(&test.out, search(trials), part)?;
    print(test, &progress.announce())?;
    trials.run(progress.unfinished(), |trial| {
        progress.update(|results| results.add(trial.results(test)))?;
        Ok(ControlFlow::Continue(()))
    })?;
    minimize(trials, &mut progress)?;
    progress.conclude(test.json, &BuildServer { junit: None, summary: None })
}

fn search(Trials { test, seeds, .. }: &Trials<'_>) -> Search {
    let (flags, rest) = without_flags(&test.argv, &["--out"]);
    let words: Vec<String> = flags.into_iter().skip(1).filter(|word| word != "--json").chain(rest).collect();
    // A program need not be readable.
    let files = fs::read(&test.program.path).map_or(0, |program| crc32c::crc32c(&program));
    Search { command: words.join(" "), files, seeds: seeds.range.clone(), enough_runs: ENOUGH_RUNS }
}

/// What is interrupted is not saved, so the next start of the part does it again.
fn minimize(trials: &Trials<'_>, progress: &mut Progress) -> Result<(), Refusal> {
    for (rule, mut finding) in progress.results().failures.clone() {
        let smallest = &mut finding.smallest;
        if smallest.folder.is_some() {
            continue;
        }
        let trial = trials.trial(smallest.seed)?;
        let Some(trial) = trial.filter(|trial| trial.run.finding().is_some()) else { continue };
        let Saved { folder, minimized, .. } = save::save(trials, progress.folder(), trial)?;
        smallest.folder = Some(progress.relative(&folder));
        if let Some((case, sentence)) = minimized {
            smallest.ops = case.ops().len() as u64;
            smallest.faults = case.script.faults.len() as u64;
            smallest.evidence = save::timeline(&case).join("\n");
            smallest.sentence = sentence;
            smallest.minimized = true;
        }
        if is_interrupted() {
            break;
        }
        progress.update(|results| drop(results.failures.insert(rule, finding)))?;
    }
    Ok(())
}
