//! Other programs read our JSON, so a key must not disappear by accident.
//!
//! Each constant lists keys, separated by spaces. A nested key is written as `parent.child`. Keys may be
//! added to the output and to the lists. A key that the manual shows must stay.

use std::process::Command;

use report::recheck::SavedFinding;
use report::{Coverage, Example, RunRecord, Totals};
use runner::Observed;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::GOOD;

const RUN: &str = "verdict reason checks.name checks.verdict violations seed folder failings.ended failings.stuck \
    failings.disagreement faults.fault faults.began faults.heal_requested faults.heal_effective faults.ops \
    faults.bite.bit faults.bite.because faults.took_effect faults.because skipped untested notes figures.ops.ok figures.ops.fail figures.ops.info \
    figures.by_f.read.ok figures.ok_under_fault figures.leader_changes figures.seconds figures.p50_ms figures.p99_ms \
    figures.check_seconds";

const CHECK: &str = "verdict error files.file files.format files.model files.semantics files.checked_by.engine \
    files.checked_by.reason files.checked_by.keys files.ops files.lines files.torn files.notes files.seconds files.verdict";

const SIM: &str = "verdict system workload nemesis schedule nodes concurrency rate time_limit bugs seeds ops.ok \
    fewest_ops events virtual_seconds seconds threads times_real_time_per_core micros_per_event faults.kind \
    faults.injected no_effect never_met unknown unknowns doubts stopped digest";

#[cfg(feature = "bugs")]
const MODEL: &str = "system bounds bugs threads states repeat verdict profiles.name profiles.verdict \
    profiles.states profiles.generated profiles.depth profiles.seconds profiles.states_per_second profiles.bytes \
    profiles.description profiles.stale_messages_removed counterexample.profile \
    counterexample.property counterexample.message counterexample.initial_nodes counterexample.steps.command \
    counterexample.steps.effects counterexample.script";

// More keys that must stay, because they were in a release as of commit 80b3236.

const FAILED_RUN: &str = "program.system program.version program.path leaders data commands.check commands.same_faults \
    commands.repeat leader.source roles invariants left leadership faults.nodes faults.text figures.reasons \
    writes.acknowledged writes.lost writes.lost_is_exact writes.longest_outage_s coverage.faults.kill \
    coverage.facts.op_during_fault coverage.facts.overlap coverage.facts.write_after_faults logs.findings logs.notes \
    logs.unsearched_bytes checker_gave_up outage nodes_without_service harness_failure virtual_time.checksum \
    virtual_time.repeated virtual_time.difference virtual_time.replay virtual_time.is_recorded_run";

const DIAGNOSIS: &str = "anomaly node leader deposed from_s to_s faults.fault faults.from_s faults.to_s";

const WITNESS: &str = "sentence key by.engine by.since prefix_ends shortest minimal others states ops.process ops.node ops.f \
    ops.value ops.invoked ops.completed ops.standing ops.needed ops.named";

const RUNS: &str = "verdict runs error coverage.faults coverage.facts series";

const SERIES: &str = "runs conclusive ops checksum faults.kill.runs faults.kill.times situations coverage.faults \
    coverage.facts failures unknown version parts doubts page verdict search.command search.files search.seeds.start \
    search.seeds.end search.enough_runs search.faults_are_optional search.requires_every_run search.min_valid_runs";

const GROUP: &str = "seeds smallest.seed smallest.kind smallest.sentence smallest.ops smallest.faults smallest.minimized \
    smallest.evidence smallest.repeat smallest.folder";

const SEARCH: &str = "verdict error coverage.faults coverage.facts series.search.budget_millis findings.name findings.kind \
    findings.sentence findings.evidence findings.runs findings.seed findings.repeat findings.folder";

const REDUCE: &str = "verdict finding.name finding.kind finding.sentence finding.evidence";

const REDUCTION: &str =
    "before.faults before.seconds after.faults after.seconds after.ops runs failed_runs report repeat";

const SIM_SERIES: &str = "runs ops.fail ops.info faults.runs faults.effective situations.situation situations.runs \
    situations.times bad reason repeat coverage.faults coverage.facts.op coverage.facts.overlap coverage.situations";

// The keys that were added after commit 80b3236.

const RUN_FINDINGS: &str = "coverage_notes startup_s recovery_s doubts diagnosis.anomalies findings.name \
    findings.kind findings.sentence findings.at_s findings.nodes findings.ops findings.faults \
    findings.synopsis.headline findings.synopsis.sentences";

const SEARCH_DETAILS: &str = "known calibration findings.real_time.runs findings.real_time.reproduced";

const REDUCTION_DETAILS: &str = "before.nodes before.clients after.nodes after.clients steps run_report \
    ran_out_of_time";

const CASE: &str = "format chosen generated flags checksum environment.variables environment.other_variables \
    environment.programs";

// The keys that were added after commit 69ed550.

const RECORD: &str = "format engine case.chosen nodes.name nodes.role nodes.index faults.effective \
    faults.targets.nodes faults.targets.links findings.fault_ids calls";

const ANOMALY: &str = "synopsis.headline synopsis.sentences ops omitted_ops";

/// Returns those of the space-separated `keys` that `object` lacks. In an array, only the first element is
/// searched.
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

/// Asserts that the object has all of these keys, which are separated by spaces.
#[track_caller]
pub(crate) fn assert_keys(object: &Value, keys: &str) {
    assert_eq!(missing(object, keys), [""; 0], "{object:#}");
}

/// Checks the output of `run --seeds`, `search` and `reduce` for a system that loses data when it is killed
/// in virtual time.
pub(crate) fn assert_keys_of_a_finding(runs: &Value, search: &Value, reduce: &Value) {
    assert_keys(runs, RUNS);
    assert_keys(&runs["runs"][0], FAILED_RUN);
    assert_keys(&runs["runs"][0], RUN_FINDINGS);
    assert_keys(&runs["runs"][0], RECORD);
    assert_keys(&runs["runs"][0]["diagnosis"], DIAGNOSIS);
    assert_keys(&runs["runs"][0]["checks"][0]["witness"], WITNESS);
    for series in [&runs["series"], &search["series"]] {
        assert_keys(series, SERIES);
        assert_keys(series["failures"].as_object().unwrap().values().next().unwrap(), GROUP);
    }
    assert_keys(search, SEARCH);
    assert_keys(search, SEARCH_DETAILS);
    assert_keys(search, "request_totals");
    assert_keys(reduce, REDUCE);
    for reduction in [&search["findings"][0]["reduction"], &reduce["reduction"]] {
        assert_keys(reduction, REDUCTION);
        assert_keys(reduction, REDUCTION_DETAILS);
    }
}

/// Checks the `case.json` of a run in virtual time.
pub(crate) fn assert_keys_of_a_case(case: &Value) {
    assert_keys(case, CASE);
}

/// Asserts that the JSON of a register run with faults has all listed keys. It is called from another test
/// that already executes such a run, to avoid starting a second cluster.
pub(crate) fn assert_keys_of_a_run(report: &Value) {
    assert_keys(report, RUN);
}

fn printed(arguments: &str) -> Value {
    let out = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.args(arguments.split(' ')).arg("--json");
    if arguments.starts_with("sim") {
        command.arg("--out").arg(out.path());
    }
    serde_json::from_slice(&command.output().unwrap().stdout).unwrap()
}

#[test]
fn json_keys_of_releases_stay() {
    assert_keys(&printed(&format!("check {GOOD}")), CHECK);
    let stale = printed(concat!(
        "check ",
        env!("CARGO_MANIFEST_DIR"),
        "/../../histories/corpus/bad/stale-read.jsonl"
    ));
    assert_keys(&stale["files"][0]["diagnosis"], DIAGNOSIS);
    assert_keys(&stale["files"][0]["witness"], WITNESS);
    assert_keys(&stale["files"][0], "diagnosis.anomalies synopsis.headline synopsis.sentences");
    assert_keys(&stale["files"][0]["findings"], DIAGNOSIS);
    assert_keys(&stale["files"][0]["findings"], ANOMALY);

    let sim = printed("sim --nemesis kill --seeds 0..3 --time-limit 5");
    assert_keys(&sim, SIM);
    assert_keys(&sim, SIM_SERIES);
    assert_keys(&sim["series"], SERIES);
    assert_eq!(missing(&sim, "digest gone"), ["gone"], "a key that is missing is noticed");
}

#[cfg(feature = "bugs")]
#[test]
fn json_keys_of_the_model_checker_stay() {
    let model = printed("model --profile figure-8 --bug commit-old-term");
    assert_keys(&model, MODEL);
}

/// Asserts that each key of `stored` keeps its value when the object is parsed as a `T` and written again.
#[track_caller]
fn assert_round_trip<T: Serialize + DeserializeOwned>(stored: &Value) {
    let written = json!(serde_json::from_value::<T>(stored.clone()).unwrap());
    for (key, value) in stored.as_object().unwrap() {
        assert_eq!(&written[key], value, "{key}");
    }
}

#[test]
fn optional_json_keys_of_coverage_stay() {
    let requests = json!([{
        "from": "a", "to": "b", "name": "GET /", "seen": 2, "faults": { "kill": 1 }, "access": "read",
        "background": false, "occasions": { "request": 2, "response": 1, "empty_response": 1, "error": 1 },
        "faults_at_empty": { "kill": 1 }, "faults_at_error": { "kill": 0 },
    }]);
    let coverage = json!({
        "faults_by_role": { "kill": { "a": 1 } }, "workloads": { "set": 1 }, "maintenance": { "vacuum": 1 },
        "link_cuts": { "partition:a->b": 1 }, "requests": requests,
    });
    assert_round_trip::<Coverage>(&coverage);
    let coverage: Coverage = serde_json::from_value(coverage).unwrap();
    assert_keys(&json!(coverage.requests().totals()), "tested_faults possible_faults distinct_requests");

    assert_round_trip::<Observed>(&json!({ "requests": requests, "maintenance_errors": { "vacuum": "no" } }));
    assert_round_trip::<SavedFinding>(&json!({
        "format": 1, "engine": "run", "name": "lost", "naming": "0.1.6", "faults": ["kill"], "threads": 1,
        "targets": { "kill": ["a"] }, "requests": requests, "retried_ops": ["pay"], "needs_failover": true,
    }));

    let mut totals = json!(Totals::default());
    totals["fault_free_runs"] = 1.into();
    assert_round_trip::<Totals>(&totals);
}

#[test]
fn optional_json_keys_of_findings_stay() {
    let story = json!({
        "name": "order_id", "value": "7", "id_count": 1, "fault_ids": [0], "notes": [],
        "events": [{ "at_ms": 5, "source": "fault", "text": "kill n1", "op": 3, "fault_id": 0 }],
    });
    let finding = json!({
        "name": "crash", "kind": "crash", "sentence": "", "at_s": null, "nodes": [], "ops": [], "faults": [],
        "fault_ids": [0], "story": story, "evidence": "a trace", "former_names": ["exit"],
        "is_timeout": true, "precondition": "a flipped bit",
        "synopsis": { "headline": "crash", "sentences": ["n1 crashed."] },
    });
    assert_round_trip::<RunRecord>(&json!({
        "verdict": "invalid", "findings": [finding], "doubts": [], "format": 1, "seed": 1, "case": null,
        "nodes": [{ "name": "n1", "role": "node", "index": 1, "label": "a" }], "faults": [],
        "coverage": Coverage::default(), "commands": { "same_faults": null, "repeat": "harness run" },
    }));
    assert_round_trip::<Example>(&json!({
        "seed": 1, "precondition": "a flipped bit", "sentence": "", "ops": 1, "faults": 1, "minimized": false,
        "evidence": "", "repeat": "",
    }));
}

#[test]
fn json_keys_of_listings_stay() {
    let list = printed("list");
    for kind in "examples faults models networks options protocols suites systems workloads".split(' ') {
        assert_keys(&list[kind][0], "name description");
    }
    if cfg!(feature = "bugs") {
        assert_keys(&list, "bugs.name bugs.description");
    }
    assert_keys(&list, "systems.installed systems.missing");
    assert_keys(&printed("challenge"), "challenges.name challenges.runs challenges.title");
    assert_keys(&printed("course"), "steps.flags steps.name steps.seeds steps.title");
}

#[test]
fn json_keys_of_the_checker_benchmark_stay() {
    let keys = "against missing quick runs threads rows.by.engine rows.by.since rows.figures.name rows.figures.unit \
        rows.figures.value rows.histories rows.name rows.notes rows.ops rows.description rows.verdicts.valid rows.wrong";
    assert_keys(&printed("bench checker --quick --only register-1m"), keys);
}

#[test]
#[ignore = "night: real run"]
fn json_keys_of_server_benchmarks_stay() {
    let cache = printed("bench cache --turn 0.5 --rounds 1 --pipeline 1 --keys 100");
    assert_keys(
        &cache,
        "clients keys nodes rounds turn_seconds rows.command rows.pipeline rows.ratio rows.systems.system",
    );
    let system = &cache["rows"][0]["systems"][0];
    for figures in [&system["medians"], &system["turns"][0]] {
        assert_keys(
            figures,
            "client_cpu_per_command_us commands_per_second cpu_per_command_us p50_us p99_us",
        );
    }

    let raft = printed("bench raft --turn 0.5 --rounds 1 --clients 1 --nodes 1");
    let keys = "rounds turn_seconds rows.clients rows.kind rows.ratio rows.spoilt rows.turns systems.bin systems.system \
        systems.settings.election-timeout systems.settings.heartbeat-interval rows.medians.cpu_per_op_us \
        rows.medians.memory_bytes rows.medians.ops_per_second rows.medians.p50_us rows.medians.p99_us";
    assert_keys(&raft, keys);

    let event_store = printed("bench event-store --turn 0.5 --rounds 1");
    assert_keys(&event_store, "nodes rows.event_store rows.load rows.ratio rows.redis");
}
