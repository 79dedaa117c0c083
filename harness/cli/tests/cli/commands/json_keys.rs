//! Programs read our JSON, so a key that a release has written stays.
//!
//! Each list holds the keys of a release, nested ones after a dot. Keys may be added to the output and to the
//! lists, and none may be removed.

use std::process::Command;

use serde_json::Value;

use super::GOOD;

const RUN: &str = "verdict reason checks.name checks.verdict violations seed folder failings.ended failings.stuck \
    failings.disagreement faults.fault faults.began faults.heal_requested faults.heal_effective faults.ops \
    faults.bite.bit faults.bite.because faults.took_effect faults.because skipped untested notes figures.ops.ok figures.ops.fail figures.ops.info \
    figures.by_f.read.ok figures.ok_under_fault figures.leader_changes figures.seconds figures.p50_ms figures.p99_ms \
    figures.check_seconds";

const CHECK: &str = "verdict error files.file files.format files.reading files.model files.judged_by.engine files.judged_by.since \
    files.judged_by.keys files.semantics files.checked_by.engine files.checked_by.reason files.ops files.lines files.torn files.notes files.seconds files.verdict";

const SIM: &str = "verdict system workload nemesis schedule nodes concurrency rate time_limit bugs seeds lives ops.ok \
    fewest_ops events virtual_seconds seconds threads times_real_time_per_core micros_per_event faults.kind \
    faults.lives faults.injected faults.bit marks.mark marks.lives marks.times no_effect never_met unknown unknowns \
    doubts stopped digest";

#[cfg(feature = "bugs")]
const MODEL: &str = "system bounds bugs threads states bad.profile bad.against bad.sentence bad.beginning \
    bad.steps.command bad.steps.what bad.script repeat verdict profiles.name profiles.story profiles.verdict \
    profiles.states profiles.generated profiles.depth profiles.seconds profiles.states_per_second profiles.bytes \
    profiles.dead_messages_buried profiles.description profiles.stale_messages_removed counterexample.profile \
    counterexample.property counterexample.message counterexample.initial_nodes counterexample.steps.command \
    counterexample.steps.effects counterexample.script";

/// The keys that are missing. Of a list, the first element is searched.
fn missing<'a>(object: &Value, keys: &'a str) -> Vec<&'a str> {
    let has = |path: &&str| {
        let mut at = object;
        path.split('.').all(|key| {
            at = at.get(0).unwrap_or(at);
            at.get(key).map(|next| at = next).is_some()
        })
    };
    keys.split(' ').filter(|path| !has(path)).collect()
}

/// Checks the report of a run of registers with faults. Real runs are few, so another test makes it.
pub(crate) fn assert_keys_of_a_run(report: &Value) {
    assert_eq!(missing(report, RUN), [""; 0], "{report:#}");
}

fn printed(arguments: &str) -> Value {
    let out = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.args(arguments.split(' ')).arg("--json");
    if !arguments.starts_with("check") && !arguments.starts_with("model") {
        command.arg("--out").arg(out.path());
    }
    serde_json::from_slice(&command.output().unwrap().stdout).unwrap()
}

#[test]
fn json_keys_of_releases_stay() {
    let none: [&str; 0] = [];
    let check = printed(&format!("check {GOOD}"));
    assert_eq!(missing(&check, CHECK), none, "{check:#}");
    let sim = printed("sim --nemesis kill --seeds 0..3 --time-limit 5");
    assert_eq!(missing(&sim, SIM), none, "{sim:#}");
    assert_eq!(missing(&sim, "digest gone"), ["gone"], "a key that is missing is noticed");
}

#[cfg(feature = "bugs")]
#[test]
fn json_keys_of_the_model_checker_stay() {
    let model = printed("model --profile figure-8 --bug commit-old-term");
    assert_eq!(missing(&model, MODEL), [""; 0], "{model:#}");
}
