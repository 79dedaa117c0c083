//! Tests that the model checker visits all states, finds a shortest path and is deterministic, and that its
//! state-space reductions hide no violations.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use model::{
    Bounds, Budget, CI, DEEP, Limit, Limits, Milestone, Profile, RaftModel, SearchOutcome, SearchVerdict,
    Unknown, check, search,
};
use raft::Bugs;
use stateright::{Checker as _, Model};

fn profile(name: &str) -> Profile {
    *CI.iter().chain(DEEP).find(|profile| profile.name == name).unwrap()
}

/// Returns the named profile with a smaller budget, so that searching it is fast.
fn small(name: &str) -> Profile {
    let profile = profile(name);
    let budget = profile.budget;
    let budget = Budget {
        elections: budget.elections.min(1),
        writes: budget.writes.min(1 - budget.crashes),
        reads: budget.reads.min(1),
        heartbeats: 0,
        duplicates: 0,
        changes: budget.changes.min(1),
        snapshots: budget.snapshots.min(1),
        ..budget
    };
    Profile { budget, must_reach: &[], ..profile }
}

fn states(profile: Profile, bugs: Bugs, threads: usize) -> (SearchVerdict, u64, u64) {
    let report = check(profile, bugs, Limits { threads, ..Limits::default() }, &|_| {});
    (report.verdict, report.figures.unique, report.figures.generated)
}

/// A counter that grows by one or two, and must not reach `end`.
struct Counter {
    end: u32,
}

impl Model for Counter {
    type State = u32;
    type Action = u32;

    fn init_states(&self) -> Vec<u32> {
        vec![0]
    }

    fn actions(&self, state: &u32, actions: &mut Vec<u32>) {
        actions.extend([1, 2].into_iter().filter(|step| state + step <= 101));
    }

    fn next_state(&self, state: &u32, step: u32) -> Option<u32> {
        Some(state + step)
    }

    fn properties(&self) -> Vec<stateright::Property<Counter>> {
        vec![stateright::Property::always("below the end", |model: &Counter, state| *state != model.end)]
    }
}

#[test]
fn search_visits_every_state_and_finds_a_shortest_path() {
    let (outcome, figures) = search(&Counter { end: 200 }, Limits::default(), &|_| {});
    assert_eq!(outcome, SearchOutcome::Exhausted);
    assert_eq!((figures.unique, figures.depth), (102, 51));
    let (outcome, _) = search(&Counter { end: 101 }, Limits::default(), &|_| {});
    let SearchOutcome::Broken(path) = outcome else { panic!("{outcome:?}") };
    assert_eq!(path.len(), 51);
    assert_eq!(path.iter().sum::<u32>(), 101);
}

#[test]
fn violation_in_the_initial_state_has_an_empty_path() {
    let (outcome, _) = search(&Counter { end: 0 }, Limits::default(), &|_| {});
    assert_eq!(outcome, SearchOutcome::Broken(Vec::new()));
}

#[test]
fn stopped_search_says_why() {
    let asked = AtomicBool::new(true);
    for (limits, why) in [
        (Limits { states: Some(10), ..Limits::default() }, Limit::States),
        (Limits { time: Some(Duration::ZERO), ..Limits::default() }, Limit::Time),
        (Limits { stop: &asked, ..Limits::default() }, Limit::Interrupted),
    ] {
        let report = check(profile("elections"), Bugs::none(), limits, &|_| {});
        assert_eq!(report.verdict, SearchVerdict::Unknown(Unknown::Stopped(why)));
    }
}

/// Our search and `stateright`'s search must count the same states and transitions. CI compares the first two
/// profiles in the list, and nightly CI compares all of them.
#[test]
fn stateright_visits_the_same_states() {
    let names = [
        "elections",
        "crashing-elections",
        "crashing-writes",
        "register",
        "sent-on",
        "one-voter",
        "joint",
        "compaction",
        "crashing-install",
        "transfer",
        "leases",
    ];
    let count = if std::env::var_os("HARNESS_NIGHT").is_some() { names.len() } else { 2 };
    for name in names.into_iter().take(count) {
        let theirs = RaftModel::new(small(name), Bugs::none()).checker().spawn_bfs().join();
        assert!(theirs.is_done() && theirs.discoveries().is_empty(), "{name}");
        // Call `search` directly, because `check` may search twice.
        let (outcome, ours) = search(&RaftModel::new(small(name), Bugs::none()), Limits::default(), &|_| {});
        assert_eq!(outcome, SearchOutcome::Exhausted, "{name}");
        assert_eq!(ours.unique, theirs.unique_state_count() as u64, "{name}");
        // `stateright` counts the initial state as a step.
        assert_eq!(ours.generated + 1, theirs.state_count() as u64, "{name}");
    }
}

#[test]
fn result_does_not_depend_on_threads() {
    let one = states(small("crashing-writes"), Bugs::none(), 1);
    assert_eq!(one, states(small("crashing-writes"), Bugs::none(), 4));
    assert_eq!(one.0, SearchVerdict::Valid);
}

#[test]
fn unreached_milestone_is_not_valid() {
    let wide = Profile { must_reach: &[Milestone::Leader, Milestone::TwoLeaders], ..small("elections") };
    let (verdict, ..) = states(wide, Bugs::none(), 1);
    assert_eq!(
        verdict,
        SearchVerdict::Unknown(Unknown::Unreached(vec![Milestone::TwoLeaders])),
        "with one election"
    );
}

#[test]
fn profiles_have_unique_names_and_possible_steps() {
    let all: Vec<&Profile> = Bounds::ALL.iter().flat_map(|bounds| bounds.profiles).collect();
    for (place, profile) in all.iter().enumerate() {
        assert!(all[..place].iter().all(|other| other.name != profile.name), "{} twice", profile.name);
        assert!(!profile.must_reach.is_empty(), "{} has no milestones", profile.name);
        let model = RaftModel::new(**profile, Bugs::none());
        let first = model.init_states().remove(0);
        assert_eq!(model.failure(&first), None, "{} begins with a failure", profile.name);
        let mut moves = Vec::new();
        model.actions(&first, &mut moves);
        assert!(!moves.is_empty(), "{} has no steps", profile.name);
    }
}

mod with_bugs {
    use super::*;
    use raft::Bug;

    /// Removing stale messages changes neither whether a violation is found nor the length of the shortest
    /// path.
    #[test]
    #[ignore = "night: takes long"]
    fn removing_stale_messages_hides_no_violation() {
        let mut hidden = 0;
        for name in ["elections", "takeover"] {
            let profile = Profile {
                budget: Budget { heartbeats: 0, ..profile(name).budget },
                must_reach: &[],
                ..profile(name)
            };
            for bug in [Bug::VoteTwice, Bug::VoteForAnyLog, Bug::KeepConflict, Bug::TrustLeaderCommit] {
                let limits = Limits { threads: 2, states: Some(300_000), ..Limits::default() };
                let with = search(&RaftModel::new(profile, Bugs::of([bug])), limits, &|_| {});
                let without = search(
                    &RaftModel::new(profile, Bugs::of([bug])).keeping_stale_messages(),
                    limits,
                    &|_| {},
                );
                let steps = |outcome: &SearchOutcome<_>| match outcome {
                    SearchOutcome::Broken(path) => Some(path.len()),
                    SearchOutcome::Exhausted | SearchOutcome::Stopped(_) => None,
                };
                let (with_steps, without_steps) = (steps(&with.0), steps(&without.0));
                let ran_out = |outcome: &SearchOutcome<_>| matches!(outcome, SearchOutcome::Stopped(_));
                if ran_out(&with.0) || ran_out(&without.0) {
                    continue;
                }
                assert_eq!(with_steps, without_steps, "{bug} in {name}");
                hidden += usize::from(with.1.unique < without.1.unique);
            }
        }
        assert!(hidden > 0, "some messages were removed");
    }

    /// With `Bug::CountOldAnswers`, a node reacts to replies from older terms, which the search drops as
    /// stale. `stale_removal_is_sound` must detect this.
    #[test]
    #[ignore = "night: takes long"]
    fn unsound_removal_of_messages_is_detected() {
        let profile = Profile { observe_messages: false, ..profile("elections") };
        let limits = Limits { threads: 2, ..Limits::default() };
        let sound = RaftModel::new(profile, Bugs::none());
        assert_eq!(search(&sound, limits, &|_| {}).0, SearchOutcome::Exhausted);
        assert!(sound.removes_stale_messages() && sound.stale_removal_is_sound());
        let model = RaftModel::new(profile, Bugs::of([Bug::CountOldAnswers]));
        assert_eq!(
            search(&model, limits, &|_| {}).0,
            SearchOutcome::Exhausted,
            "the message that shows the bug was removed"
        );
        assert!(!model.stale_removal_is_sound());
        let report = check(profile, Bugs::of([Bug::CountOldAnswers]), limits, &|_| {});
        assert!(!report.stale_removed, "the search was repeated with all messages");
    }

    /// Symmetry reduction, which makes nodes take their first step in name order, must not hide any
    /// violation.
    #[test]
    fn start_order_of_nodes_hides_no_violation() {
        // Any setup disables symmetry reduction, so use a setup that does nothing.
        let after_setup = |profile: Profile| Profile { setup: "drop 1", ..profile };
        for bugs in [
            vec![],
            vec![Bug::VoteTwice],
            vec![Bug::VoteForAnyLog],
            vec![Bug::KeepConflict],
            vec![Bug::CountHalf],
        ] {
            let bugs = Bugs::of(bugs);
            let profile = Profile { in_order: true, ..profile("elections") };
            let (renamed, fewer, _) = states(profile, bugs, 2);
            let (any, more, _) = states(after_setup(profile), bugs, 2);
            let steps = |verdict: &SearchVerdict| match verdict {
                SearchVerdict::Invalid { path, .. } => Some(path.len()),
                SearchVerdict::Valid | SearchVerdict::Unknown(_) => None,
            };
            assert_eq!(steps(&renamed), steps(&any));
            assert!(fewer < more, "{fewer} and {more}");
        }
    }
}
