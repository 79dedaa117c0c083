//! `harness suite bugs-raft --method model-checker`.
//!
//! Searches for each bug of the Raft core in the `ci` profiles. The control test checks the same profiles
//! without a bug.

use std::time::Instant;

use model::{CI, Found, Limit, Limits, RaftViolation, SearchVerdict, Unknown};
use raft::{Bug, Bugs};
use report::exit::CliError;
use report::signals::{is_interrupted, stop_on_signal};
use report::words::program;
use report::{Board, threads};

use super::SuiteArgs;
use super::results::{Detection, Results, Row, Search, Undetectable};

/// Searches for these bugs, and then runs the control test.
pub(super) fn run(bugs: &[Bug], args: &SuiteArgs) -> Result<Results, CliError> {
    if let Some(bug) = bugs.iter().find(|bug| !model::shows(**bug)) {
        return Err(CliError::usage(format_args!(
            "--only {bug}: this bug is in the crate {}; the model checker runs only the Raft core and cannot find it",
            bug.crate_name()
        )));
    }
    let mut results = Results::default();
    for bug in Bug::ALL.into_iter().filter(|bug| !model::shows(*bug)) {
        let why = format!("it is in the crate {}, which the model checker does not run", bug.crate_name());
        results.undetectable.push(Undetectable::new(bug.known(), why));
    }

    let board = Board::new();
    let limits = Limits { threads: threads::count(), stop: stop_on_signal(), ..Limits::default() };
    for (position, bug) in (1..).zip(bugs) {
        board.state(|| format!("{bug}: {position} of {}", bugs.len()));
        let model::Row { found, states, took, .. } = model::detect(*bug, CI, limits);
        let stopped = found.is_none() && is_interrupted();
        let search = Search {
            found: found.as_ref().map(detection),
            states: Some(states),
            stopped,
            ..Search::lasting(took)
        };
        results.bugs.push(Row::new(bug.known(), search));
    }
    if args.control != Some(0) {
        results.control = control(limits, &board);
    }
    board.end();
    if is_interrupted() {
        results.doubts.push("stopped early".to_owned());
    }
    Ok(results)
}

/// Checks each profile with no bug enabled.
fn control(limits: Limits<'_>, board: &Board) -> Search {
    let started = Instant::now();
    let mut passed = 0;
    let mut failed = Vec::new();
    for profile in CI {
        board.state(|| format!("control: {}", profile.name));
        match model::check(*profile, Bugs::none(), limits, &|_| {}).verdict {
            SearchVerdict::Valid => passed += 1,
            // An interrupted profile has neither passed nor failed.
            SearchVerdict::Unknown(Unknown::Stopped(Limit::Interrupted)) => break,
            SearchVerdict::Invalid { .. } | SearchVerdict::Unknown(_) => failed.push(profile.name),
        }
    }
    let found = failed.first().map(|first| Detection {
        kind: "profile".to_owned(),
        sentence: format!("failed profiles: {}", failed.join(", ")),
        repeat: Some(format!("{} model --profile {first}", program())),
        ..Detection::default()
    });
    Search { found, profiles: Some(passed), ..Search::lasting(started.elapsed()) }
}

fn detection(found: &Found) -> Detection {
    let kind = match found.end {
        RaftViolation::Broken(_) => "invariant",
        RaftViolation::Halted(..) => "fenced",
        RaftViolation::Asserted(..) => "assertion",
        RaftViolation::NotLinearizable(_) => "history",
        RaftViolation::Stuck(_) => "stuck",
    };
    Detection {
        kind: kind.to_owned(),
        sentence: found.end.to_string(),
        profile: Some(found.profile.to_owned()),
        steps: Some(found.steps),
        ..Detection::default()
    }
}
