//! The model checker detects each cache bug that it models, and finds no violation without a bug.
//!
//! `cache_bugs.txt` holds the steps that trigger each bug. They are stored because finding them with
//! `harness model --system cache --bug NAME` takes minutes.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;

use cache::Bug;
use model::cache_model::{CI, CacheModel, Profile, Step, replay, walk};
use model::{Limits, SearchVerdict, check_model};
use raft::Bugs;

fn recorded() -> Vec<(Bug, Profile, Vec<Step>)> {
    let text = include_str!("../../cache_bugs.txt");
    text.trim_end()
        .split("\n\n")
        .skip(1)
        .map(|paragraph| {
            // A case has no steps if the profile's setup already triggers the bug.
            let (title, steps) = paragraph.split_once('\n').unwrap_or((paragraph, ""));
            let (bug, profile) = title.split_once(" in ").unwrap();
            let profile = CI.iter().find(|known| known.name == profile).unwrap();
            (bug.parse().unwrap(), *profile, steps.lines().map(|line| line.trim().parse().unwrap()).collect())
        })
        .collect()
}

#[test]
fn recorded_steps_show_each_bug() {
    for (bug, profile, steps) in recorded() {
        let (taken, failure) = replay(profile, Bugs::of([bug]), &steps);
        assert!(
            failure.is_some() && taken == steps,
            "the steps no longer show {bug}. Unless a check has been weakened, this finds new ones:\n\
             cargo harness model --system cache --profile {} --bug {bug}",
            profile.name
        );
        let (_, failure) = replay(profile, Bugs::none(), &steps);
        assert_eq!(failure, None, "the steps of {bug} fail without the bug");
    }
}

#[test]
fn bug_list_is_complete() {
    let found: BTreeSet<Bug> = recorded().into_iter().map(|(bug, ..)| bug).collect();
    // Exclude the bugs in features that the model lacks: async replication (which needs time), client-side
    // caching, transactions, scripts, lists, sets, and copying a shard with several keys.
    let others = [
        Bug::IgnoreWindow,
        Bug::ReportAgain,
        Bug::KeepExpired,
        Bug::IgnoreDoubt,
        Bug::ApplyDuringCopy,
        Bug::SplitTransaction,
        Bug::RepeatScript,
        Bug::RepeatSpop,
        Bug::UnblockEarly,
    ];
    let detectable = Bug::ALL.into_iter().filter(|bug| !others.contains(bug));
    assert_eq!(found, detectable.collect());
}

#[test]
fn profiles_without_bugs_have_no_violation() {
    for profile in CI {
        let model = CacheModel::new(*profile, Bugs::none());
        let limits =
            Limits { threads: 2, states: Some(crate::model_checker::states(20_000)), ..Limits::default() };
        let (verdict, ..) = check_model(&model, limits, &|_| {});
        assert!(!matches!(verdict, SearchVerdict::Invalid { .. }), "{}: {verdict:?}", profile.name);
    }
    let walks = walk(
        Bugs::none(),
        5,
        Limits { threads: 2, states: Some(crate::model_checker::states(80_000)), ..Limits::default() },
    );
    assert_eq!(walks.found, None);
    assert!(walks.paths > crate::model_checker::states(100), "{walks:?}");
}
