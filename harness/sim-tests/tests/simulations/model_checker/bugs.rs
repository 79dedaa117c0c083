//! The model checker detects every bug in the Raft core, and finds no violation without a bug.
//!
//! `raft_bugs.txt` holds the steps that show each bug. `harness suite bugs-raft` searches for all of them
//! without hints, which takes minutes; `docs/learning/bugs-raft.md` has the results.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::{env, fs};

use model::{CI, Explorer, Limits, Move, Profile, RaftModel, RaftViolation, SearchVerdict, check, within};
use raft::{Bug, Bugs};
use stateright::Model as _;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/raft_bugs.txt");
const SEARCH: &str =
    "UPDATE_GOLDENFILES=1 cargo test --release -p sim-tests model_checker::bugs::search -- --ignored";

/// A recorded counterexample: a bug, the first profile that reveals it, and the steps that trigger it.
struct Case {
    bug: Bug,
    profile: Profile,
    steps: Vec<String>,
}

/// Parses `raft_bugs.txt` into its header comment and its cases.
fn recorded() -> (String, Vec<Case>) {
    let text = fs::read_to_string(FILE).unwrap();
    let mut paragraphs = text.trim_end().split("\n\n");
    let comment = paragraphs.next().unwrap().to_owned();
    let case = |paragraph: &str| {
        let mut lines = paragraph.lines();
        let (bug, profile) = lines.next().unwrap().split_once(" in ").unwrap();
        let profile = *CI.iter().find(|known| known.name == profile).unwrap();
        Case { bug: bug.parse().unwrap(), profile, steps: lines.map(|line| line.trim().to_owned()).collect() }
    };
    (comment, paragraphs.map(case).collect())
}

/// Formats a step as a single line.
fn describe(explorer: &Explorer, step: Move) -> String {
    explorer.format_action(&step).replace('\n', "; ")
}

/// Replays a case until a step isn't enabled. Returns the model, the steps taken, and any failure in the
/// final state.
fn replay(case: &Case, bugs: Bugs) -> (RaftModel, Vec<Move>, Option<Arc<RaftViolation>>) {
    let explorer = Explorer(RaftModel::new(case.profile, bugs));
    let mut state = explorer.0.init_states().remove(0);
    let mut path = Vec::new();
    for text in &case.steps {
        let mut possible = Vec::new();
        explorer.0.actions(&state, &mut possible);
        let Some(step) = possible.into_iter().find(|step| describe(&explorer, *step) == *text) else { break };
        let Some(next) = explorer.0.next_state(&state, step) else { break };
        state = next;
        path.push(step);
    }
    let failure = explorer.0.failure(&state);
    (explorer.0, path, failure)
}

#[test]
fn recorded_steps_show_each_bug() {
    for case in recorded().1 {
        let bug = case.bug;
        let Some(failure) = replay(&case, Bugs::of([bug])).2 else {
            panic!(
                "the steps no longer show {bug}. Unless a check has been weakened, this finds new ones:\n{SEARCH}"
            );
        };
        let is_assertion = matches!(*failure, RaftViolation::Asserted(..));
        assert!(!is_assertion, "{bug} only fails an assertion, which clients can't observe: {failure}");
        assert_eq!(replay(&case, Bugs::none()).2, None, "the steps of {bug} fail without the bug");
    }
}

#[test]
#[ignore = "night: takes long"]
fn search_finds_each_bug_in_its_profile() {
    let (comment, cases) = recorded();
    let mut paragraphs = vec![comment];
    for Case { bug, profile, .. } in cases {
        let report = check(profile, Bugs::of([bug]), Limits { threads: 2, ..Limits::default() }, &|_| {});
        let SearchVerdict::Invalid { path, .. } = report.verdict else {
            panic!("{bug}: {:?}", report.verdict)
        };
        let explorer = Explorer(report.model);
        let mut lines = vec![format!("{bug} in {}", profile.name)];
        lines.extend(path.into_iter().map(|step| describe(&explorer, step)));
        paragraphs.push(lines.join("\n  "));
    }
    if env::var_os("UPDATE_GOLDENFILES").is_some() {
        fs::write(FILE, paragraphs.join("\n\n") + "\n").unwrap();
    }
}

#[test]
fn bug_list_is_complete() {
    let found: BTreeSet<Bug> = recorded().1.iter().map(|case| case.bug).collect();
    assert_eq!(
        found,
        BTreeSet::from_iter(within()),
        "add a line `BUG in PROFILE` to the file, and run:\n{SEARCH}"
    );
}

/// Exports counterexamples as scripts, and checks that `raft::script`, which is independent of the model
/// checker, also finds a violation.
#[test]
fn counterexample_as_script_shows_the_violation() {
    // Scripts can express every step of these bugs' counterexamples.
    let bugs = [
        Bug::VoteTwice,
        Bug::ForgetVote,
        Bug::AckBeforeSync,
        Bug::TrustLeaderCommit,
        Bug::ReuseReadRound,
        Bug::SkipTermCheck,
        Bug::CommitOldTerm,
        Bug::ChangeBeforeOwnCommit,
        Bug::CountNewOnly,
        Bug::CountLearners,
        Bug::InstallOverNewer,
        Bug::WrongSnapshotTerm,
        Bug::TrustClocks,
        Bug::LeaseFromAnswer,
    ];
    for case in recorded().1.iter().filter(|case| bugs.contains(&case.bug)) {
        let (model, path, _) = replay(case, Bugs::of([case.bug]));
        assert_eq!(model.steps(&path).len(), case.steps.len());
        let played = raft::script::play(&model.script(&path)).unwrap();
        assert!(played.violation.is_some(), "{} shows no violation in\n{}", case.bug, played.text);
    }
}

#[test]
fn profiles_without_bugs_have_no_violation() {
    let limits =
        Limits { threads: 2, states: Some(crate::model_checker::states(100_000)), ..Limits::default() };
    for profile in CI {
        let report = check(*profile, Bugs::none(), limits, &|_| {});
        assert!(
            !matches!(report.verdict, SearchVerdict::Invalid { .. }),
            "{}: {:?}",
            profile.name,
            report.verdict
        );
    }
}
