//! Tests that the search finds planted bugs, and that control runs without a bug raise no false alarm.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use raft::{Bug, Bugs};
use sim::OutcomeKind;
use sim::bug_search::{Found, Visibility, control, false_alarm, plans, search};

fn find(bug: Bug, visibility: Visibility) -> Option<Found> {
    let (bugs, budget) = (Bugs::of([bug]), Duration::from_mins(5));
    search(bugs, &plans(visibility), visibility, budget, &mut |_| {}, &AtomicBool::new(false)).found
}

#[test]
fn seed_of_a_search_repeats_its_failure() {
    let found = find(Bug::AckBeforeQuorum, Visibility::WhiteBox).expect("the first election shows it");
    assert_eq!(found.plan.run(found.seed).outcome.to_string(), found.sentence);
}

#[test]
fn control_has_no_false_alarm() {
    let budget = Duration::from_mins(if crate::simulator::is_nightly() { 12 } else { 3 });
    let plans = plans(Visibility::WhiteBox);
    let control = control(&plans, 0, budget, &mut |_| {}, &AtomicBool::new(false));
    let alarm = false_alarm(&control, &plans);
    assert!(alarm.is_none(), "{alarm:?}");
    assert!(control.lasted >= budget.as_nanos() && !control.stopped);
}

#[test]
fn black_box_search_finds_fewer_bugs_but_some() {
    assert!(find(Bug::ForgetVote, Visibility::WhiteBox).is_some());
    assert!(
        find(Bug::ForgetVote, Visibility::BlackBox).is_none(),
        "clients do not see two votes in one term"
    );
    let lost = find(Bug::CountHalf, Visibility::BlackBox).expect("two halves of the cluster can both decide");
    let has_halted = lost.kind == OutcomeKind::Broken && lost.sentence.contains(" halted: ");
    assert!(
        has_halted || matches!(lost.kind, OutcomeKind::Invalid | OutcomeKind::Stuck),
        "no client sees: {}",
        lost.sentence
    );
}
