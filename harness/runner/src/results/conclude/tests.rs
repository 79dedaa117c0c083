//! Tests how the verdict and the findings follow from a run's observations. These tests start no nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use checker::{Why, Witness};
use faulty_disk::model::NameModel;
use nemesis::{Effect, Fault, Kind, NodeId, Time};
use report::{Finding, InjectedFault};
use serde_json::json;
use system_file::{Files, OutputPatterns, ParseContext};
use workload::application::{self, Ruling};

use super::*;
use crate::capture::Transcript;
use crate::cluster::disks::{PowerLoss, Repair};
use crate::cluster::failures::NodeFailure;
use crate::execution::doubt::Reason;
use crate::execution::invariants::{FinalState, QueryRecord};
use crate::execution::recorder::{Counts, Recorder, Tally};
use crate::execution::required_faults::Injection;
use crate::results::judgment::never_acknowledged;
use crate::testing::{injected, raft_plan};

/// The settings and observations from which `conclude` decides a verdict.
struct Scenario {
    plan: Plan,
    record: RealRun,
    state: RunState,
    checked: Checked,
    /// The stdout of n1. `patterns` is the `output` setting of its system file, as TOML.
    printed: &'static str,
    patterns: Option<&'static str>,
    can_check_durability: bool,
}

/// A run in which a kill took effect, and nothing went wrong.
fn good_run() -> Scenario {
    let mut state = RunState::default();
    state.played.faults.push(injected(Fault::Kill { nodes: nemesis::cluster(1) }, true, "n1 ended"));
    let valid = Verdict::Valid { linearization: None };
    let checked = Checked {
        checks: vec![Check { name: "register".to_owned(), verdict: valid, remarks: Vec::new() }],
        is_exempt: false,
        took: Duration::ZERO,
        found_online: None,
        unproven: None,
        caveat: None,
        invariants: Vec::new(),
        redeliveries: None,
        history: Box::new(history::Pairing::<history::Plain, _>::default().finish()),
        totals: None,
        fates: None,
        violated: Vec::new(),
    };
    let plan = Plan { faults: vec![Kind::Kill].into(), ..raft_plan() };
    let record = Observed::default().into_record(&plan.layout, plan.seed, report::RunVerdict::Unknown);
    Scenario { plan, record, state, checked, printed: "", patterns: None, can_check_durability: true }
}

/// Applies `change` to the scenario from `good_run`, and returns the results.
fn results_after(change: impl FnOnce(&mut Scenario)) -> RealRun {
    let mut scenario = good_run();
    change(&mut scenario);
    let Scenario { mut plan, record, state, checked, printed, patterns, can_check_durability } = scenario;

    let out = tempfile::tempdir().unwrap();
    let directory = RealRunDirectory::named(out.path(), "group", "run").unwrap();
    let stdout = Arc::new(Transcript::new(&directory.node(NodeId(1)).unwrap().join("stdout")));
    stdout.append(Instant::now(), printed.as_bytes());
    let output = [Growth::new(NodeId(1), stdout)];
    let recorder = Arc::new(Recorder::new(directory.create_file("history.jsonl").unwrap()));
    plan.layout.can_check_durability = can_check_durability;
    plan.layout.output_patterns.extend(patterns.map(|patterns| (NodeId(1), parse_patterns(patterns))));
    let outcome = ExecutionOutcome { recorder, record, state, checked };
    let record = conclude(outcome, &output, &plan, &directory, None, Commands::default()).unwrap();

    // In every scenario, the record on disk must agree with the returned record.
    assert_eq!(json!(Observed::read(directory.path()).unwrap()), json!(record));
    record
}

fn parse_patterns(key: &str) -> OutputPatterns {
    let text = format!("protocol = 'command'\nstart = ['db']\nclient = ['client']\n{key}");
    let context = ParseContext::new(Vec::new(), Vec::new(), Default::default);
    system_file::parse(&text, &Files::Directory("db".into()), &context).unwrap().roles[0].output.clone()
}

#[track_caller]
fn assert_verdict(verdict: &str, words: &str, change: impl FnOnce(&mut Scenario)) {
    let report = results_after(change);
    let reason = report.reason.unwrap_or_default();
    assert!(
        report.verdict.word() == verdict && reason.contains(words),
        "{}: {reason}",
        report.verdict.word()
    );
}

fn contradict(scenario: &mut Scenario) {
    let by = checker::By { engine: "zones".into(), since: "every value is written once".into() };
    let witness = Witness::of_rule::<history::Plain>(by, "a read was stale".to_owned(), &[]);
    scenario.checked.checks[0].verdict = Verdict::Invalid { witness: Box::new(witness) };
}

fn node_failure(kind: report::Kind, signature: &str) -> NodeFailure {
    NodeFailure {
        finding: Finding::new(kind, signature, "the failure"),
        state: "had failed".to_owned(),
        cause: None,
        started: Instant::now(),
        noticed: Instant::now(),
        was_exit_allowed: false,
    }
}

fn crash(scenario: &mut Scenario) {
    scenario.state.node_failures.push(node_failure(report::Kind::Crash, "crash: SIGSEGV in apply"));
    scenario.record.details.failings.ended.push("the failure".to_owned());
}

fn no_effect() -> Effect {
    Effect::NotObserved("nobody noticed".to_owned())
}

fn signatures(findings: &[Finding]) -> Vec<&str> {
    findings.iter().map(|finding| finding.signature.as_str()).collect()
}

#[test]
fn run_is_unknown_if_one_of_its_request_steps_never_fired() {
    let fire = |run: &mut Scenario| {
        run.state.played.requests.has_injected = true;
    };
    assert_verdict("valid", "", fire);
    assert_verdict("unknown", "step 2", |run| {
        fire(run);
        run.state.played.requests.missed_steps.push("step 2".to_owned());
    });
}

#[test]
fn finding_after_a_flipped_bit_has_its_own_name() {
    let finding = |began, took_effect: bool| {
        let mut results = results_after(|run| {
            let flip = &mut run.state.played.faults[0];
            flip.fault = Fault::BitFlip { nodes: nemesis::cluster(1) };
            flip.began = Time::seconds(began);
            if !took_effect {
                flip.effect = Some(no_effect());
            }
            run.record.details.failings.disagreement = Some("n1 has other data".to_owned());
        });
        results.findings.remove(0)
    };
    let flipped = finding(0, true);
    assert_eq!(flipped.signature, "nodes differ (after a flipped bit)");
    assert_eq!(flipped.synopsis().headline, "after a flipped bit: nodes differ");
    assert_eq!(flipped.former_signatures, ["nodes differ"]);
    assert!(!finding(0, false).matches(&flipped.signature), "the bit was never read");
    assert!(!finding(3600, true).matches(&flipped.signature), "the bit was flipped later");
}

#[test]
fn restored_bit_still_explains_the_failed_restart_of_its_node() {
    let results = results_after(|run| {
        let flip = &mut run.state.played.faults[0];
        flip.fault = Fault::BitFlip { nodes: nemesis::cluster(1) };
        flip.began = Time::default();
        let repair = Repair { at: Instant::now(), node: NodeId(1), exit: Some("exit 2".to_owned()) };
        run.state.played.repairs.push(repair);
        let mut failure = node_failure(report::Kind::Restart, "failed restart");
        failure.finding.nodes.push("n1".to_owned());
        run.state.failed_recovery = Some(failure);
    });
    assert_eq!(results.findings[0].signature, "failed restart (after a flipped bit)");
}

#[test]
fn failed_restart_names_the_posix_model_only_if_its_node_lost_a_directory_change() {
    let name = |model, node, has_lost_directory_change| {
        let mut results = results_after(|run| {
            run.plan.disks.faulty.rules.names = model;
            let loss = PowerLoss {
                at: Instant::now(),
                node: NodeId(node),
                number: 1,
                lost: String::new(),
                has_lost_directory_change,
            };
            run.state.played.power_losses.push(loss);
            let mut failure = node_failure(report::Kind::Restart, "failed restart");
            failure.finding.nodes.push("n1".to_owned());
            run.state.failed_recovery = Some(failure);
        });
        let finding = results.findings.remove(0);
        let has_hint = finding.synopsis().hint.is_some_and(|hint| hint.contains("--crash-model journal"));
        assert_eq!(has_hint, finding.precondition.is_some());
        finding.signature
    };
    assert_eq!(name(NameModel::Posix, 1, true), "failed restart (in the posix crash model)");
    assert_eq!(name(NameModel::Posix, 1, false), "failed restart");
    assert_eq!(name(NameModel::Posix, 2, true), "failed restart");
    assert_eq!(name(NameModel::Journal, 1, true), "failed restart");
}

#[test]
fn run_with_an_effective_fault_is_valid() {
    assert_verdict("valid", "", |_| {});
}

#[test]
fn run_that_stopped_for_lack_of_memory_keeps_its_verdict_and_says_so() {
    let stopped_with = |missing_failovers: usize| {
        results_after(|run| {
            run.state.shortage = Some("stopped early".to_owned());
            run.state.played.failovers.missing = vec!["no failover".to_owned(); missing_failovers];
            run.state.played.failovers.was_cut_short = true;
        })
    };
    let report = stopped_with(1);
    assert_eq!(
        (report.verdict.word(), &report.details.notes[..]),
        ("valid", &["stopped early".to_owned()][..])
    );
    assert_eq!(stopped_with(2).verdict.word(), "unknown");
}

#[test]
fn each_doubt_makes_a_run_unknown_and_says_whether_it_is_suspicious() {
    use report::Kind::{Inconclusive, Undecided};
    let kind_of = |change: &dyn Fn(&mut Scenario)| {
        let results = results_after(change);
        assert_eq!(results.verdict.word(), "unknown");
        let [doubt] = &results.doubts[..] else { panic!("{:?}", results.doubts) };
        assert_eq!(results.reason.as_ref(), Some(&doubt.sentence));
        doubt.kind
    };
    let doubt = || "the doubt".to_owned();
    assert_eq!(kind_of(&|run| run.checked.unproven = Some(doubt())), Inconclusive);
    assert_eq!(kind_of(&|run| run.state.played.elections.cut_short = Some(doubt())), Undecided);
    assert_eq!(kind_of(&|run| run.state.played.faults[0].effect = Some(no_effect())), Inconclusive);
    assert_eq!(kind_of(&|run| run.state.doubts.push(Reason::NoAgreement.because(doubt()))), Undecided);
    assert_eq!(kind_of(&|run| run.state.played.failovers.missing.push(doubt())), Undecided);
    assert_eq!(kind_of(&|run| run.checked.caveat = Some(doubt())), Undecided);
    assert_eq!(kind_of(&|run| run.checked.found_online = Some(doubt())), Undecided);
    assert_eq!(
        kind_of(&|run| run.checked.checks[0].verdict = Verdict::Unknown { why: Why::OutOfTime }),
        Undecided
    );
}

#[test]
fn crash_is_a_finding_but_fails_the_run_only_on_request() {
    for (fails_on_crash, verdict) in [(false, "unknown"), (true, "invalid")] {
        let results = results_after(|run| {
            crash(run);
            run.record.details.outage = Some("n1 did not resume".to_owned());
            run.plan.checks.fails_on_crash = fails_on_crash;
        });
        assert_eq!(results.verdict.word(), verdict);
        assert_eq!(
            signatures(&results.findings),
            ["crash: SIGSEGV in apply"],
            "the crash explains the outage"
        );
    }
}

#[test]
fn stalled_election_is_a_finding_but_fails_the_run_only_on_request() {
    for (fails_on_crash, verdict) in [(false, "unknown"), (true, "invalid")] {
        let results = results_after(|run| {
            run.state.played.elections.stalled = Some((Time::seconds(2), "no node replaced n1".to_owned()));
            run.plan.checks.fails_on_crash = fails_on_crash;
        });
        assert_eq!(results.verdict.word(), verdict);
        assert_eq!(signatures(&results.findings), ["no leader was elected"]);
    }
}

#[test]
fn crash_explains_only_the_doubts_that_follow_from_it() {
    let results = results_after(|run| {
        crash(run);
        run.state.doubts =
            vec![Reason::FinalReadsMissing.because("n1 is down"), Reason::ClientCheckFailed.because("-1")];
    });
    assert_eq!(signatures(&results.doubts), ["a check in the client failed"]);
}

#[test]
fn run_with_a_kill_says_if_nothing_checks_durability() {
    let has_note = |can_check, fault| {
        let results = results_after(|run| {
            run.can_check_durability = can_check;
            run.state.played.faults[0].fault = fault;
        });
        results
            .details
            .coverage_notes
            .iter()
            .any(|note| note.starts_with("not tested: whether acknowledged writes"))
    };
    let nodes = || nemesis::cluster(1);
    assert!(
        has_note(false, Fault::Kill { nodes: nodes() }) && has_note(false, Fault::Power { nodes: nodes() })
    );
    assert!(
        !has_note(true, Fault::Kill { nodes: nodes() }) && !has_note(false, Fault::Pause { nodes: nodes() })
    );
}

#[test]
fn run_reports_all_findings_and_each_invariant_separately() {
    let names = ["plain", "a, b: \"c\"\nd"];
    let results = results_after(|run| {
        contradict(run);
        run.checked
            .checks
            .push(Check { name: application::NAME.to_owned(), ..run.checked.checks[0].clone() });
        let result = |name, ruling| application::Finding::new(name, ruling, "why".to_owned());
        run.checked.invariants = vec![
            result(names[0], Ruling::Invalid),
            result("holds", Ruling::Valid),
            result(names[1], Ruling::Invalid),
        ];
        run.printed = "page 7 is torn\n";
        run.patterns = Some("output.findings = ['torn']");
        crash(run);
        crash(run);
    });
    let [first, second] = names.map(|name| format!("invariant: {name}"));
    assert_eq!(
        signatures(&results.findings),
        ["history: register", &first, &second, "log: torn", "crash: SIGSEGV in apply"]
    );
    assert!(results.findings[2].matches("history: application"), "the name of earlier releases");
}

#[test]
fn run_without_an_effective_fault_is_unknown() {
    assert_verdict("unknown", "none had an effect", |run| {
        run.state.played.faults[0].effect = Some(no_effect());
    });
    assert_verdict("unknown", "too short", |run| run.state.played.faults.clear());
}

#[test]
fn each_named_kind_of_fault_must_take_effect() {
    let both = || vec![Kind::Kill, Kind::Pause];
    assert_verdict("unknown", "the fault `pause` was never injected", |run| run.plan.faults = both().into());
    assert_verdict("unknown", "the fault `pause` had no effect (nobody noticed)", |run| {
        run.plan.faults = both().into();
        let mut pause = run.state.played.faults[0].clone();
        pause.fault = Fault::Pause { nodes: nemesis::cluster(1) };
        pause.effect = Some(no_effect());
        run.state.played.faults.push(pause);
    });
}

#[test]
fn each_named_target_must_be_hit() {
    let cut = |run: &mut Scenario, list: &str| {
        run.plan.faults = vec![Kind::Partition].into();
        run.plan.injection.entries = list.parse::<nemesis::FaultList>().unwrap().entries;
        let grudge = nemesis::Grudge::Links(["n1->n2".parse().unwrap()].into());
        run.state.played.faults[0].fault = Fault::Partition { grudge, sever: nemesis::Sever::Hold };
    };
    assert_verdict("valid", "", |run| cut(run, "partition:n1->n2,partition:node"));
    assert_verdict("unknown", "`partition:n1->n3` was never injected", |run| {
        cut(run, "partition:n1->n2,partition:n1->n3");
    });
}

#[test]
fn on_step_must_take_effect_even_if_a_timed_step_of_its_kind_did() {
    let with_step = |run: &mut Scenario, on: &str| {
        let kill = "[[step]]\nlasting = '1s'\nfault = 'kill'\nnodes = 'all'\n";
        let text = format!("{kill}at = '1s'\n{kill}at = '5s'\n{on}");
        let roles = nemesis::Roles::single(nemesis::cluster(3));
        run.plan.faults = nemesis::Schedule::parse(&text, &roles).unwrap().into();
    };
    let fire = |run: &mut Scenario, took_effect| {
        with_step(run, "on = { output = 'snapshot' }");
        let played = &mut run.state.played;
        let kill = injected(played.faults[0].fault.clone(), took_effect, "n1 ended");
        played.faults.push(InjectedFault { began: Time::seconds(6), ..kill });
        played.injections.push(Injection { step: 1, period: Time::seconds(6)..=Time::seconds(7) });
    };
    assert_verdict("valid", "", |run| with_step(run, ""));
    assert_verdict("unknown", "step 2 (on line 1 with `snapshot`) was never injected", |run| {
        with_step(run, "on = { output = 'snapshot' }");
    });
    assert_verdict("unknown", "had no effect", |run| fire(run, false));
    assert_verdict("valid", "", |run| fire(run, true));
}

#[test]
fn optional_kind_of_fault_decides_only_if_strict() {
    let optional = |run: &mut Scenario| {
        run.plan.faults = vec![Kind::Kill, Kind::Pause].into();
        run.plan.injection.has_optional_kinds = true;
    };
    let report = results_after(optional);
    assert_eq!((report.verdict.word(), report.details.untested[0].fault.as_str()), ("valid", "pause"));
    assert_verdict("unknown", "requested but not tested: pause", |run| {
        optional(run);
        run.plan.checks.strict = true;
    });
}

#[test]
fn findings_about_nodes_make_a_run_invalid() {
    let failure = node_failure(report::Kind::Restart, "failed restart");
    assert_verdict("invalid", "the failure", |run| run.state.failed_recovery = Some(failure));
    assert_verdict("invalid", "they differ", |run| {
        run.record.details.failings.disagreement = Some("they differ".to_owned());
    });
}

#[test]
fn crash_and_failed_restart_with_the_same_error_are_one_finding() {
    let results = results_after(|run| {
        run.state.node_failures = vec![
            node_failure(report::Kind::Crash, "crash: exit 1: bad log"),
            node_failure(report::Kind::Crash, "crash: exit 1: no memory"),
            node_failure(report::Kind::Restart, "failed restart: exit 1: bad log"),
        ];
    });
    let names: Vec<_> = results.findings.iter().map(|finding| &finding.signature).collect();
    assert_eq!(names, ["failed restart: exit 1: bad log", "crash: exit 1: no memory"]);
    assert!(results.findings[0].has_name("crash: exit 1: bad log", report::Naming::Current));
}

#[test]
fn exits_of_different_nodes_are_merged_only_if_they_have_a_message() {
    for (cause, node, expected) in [("exit 1", "n1", 1), ("exit 1", "n2", 2), ("exit 1: bad log", "n2", 1)] {
        let results = results_after(|run| {
            let mut crash = node_failure(report::Kind::Crash, &format!("crash: {cause}"));
            crash.finding.nodes.push("n1".to_owned());
            let mut restart = node_failure(report::Kind::Restart, &format!("failed restart: {cause}"));
            restart.finding.nodes.push(node.to_owned());
            run.state.node_failures = vec![crash, restart];
        });
        assert_eq!(results.findings.len(), expected, "{cause} on {node}");
    }
}

#[test]
fn node_that_stays_down_after_a_disk_fault_hides_no_stalled_election() {
    let results = results_after(|run| {
        run.state.played.elections.stalled = Some((Time::seconds(2), "no node replaced n1".to_owned()));
        let failure = node_failure(report::Kind::Restart, "failed restart: exit 1");
        run.state.node_failures.push(NodeFailure { was_exit_allowed: true, ..failure });
    });
    assert_eq!(signatures(&results.findings), ["failed restart: exit 1", "no leader was elected"]);
}

#[test]
fn each_rule_of_a_watch_is_a_finding_that_keeps_the_former_name() {
    use checker::Checker as _;

    let text = r#"{"process":0,"type":"invoke","f":"watch","value":4}
{"process":0,"type":"ok","f":"watch","value":4,"result":{"compacted":3}}
{"process":0,"type":"invoke","f":"watch","value":4}
{"process":0,"type":"ok","f":"watch","value":4,"result":{"from":4,"events":[[4,"a",1]]}}
"#;
    let history = history::Reader::<_, checker::watch::Op>::new(text.as_bytes()).read_all().unwrap();
    let assessment = checker::watch::Watch.assess(&history, &checker::Budget::default());
    let results = results_after(|run| {
        run.checked.checks[0] =
            Check { name: "watch".to_owned(), verdict: assessment.verdict.clone(), remarks: Vec::new() };
        run.checked.violated = vec![Some(assessment)];
        run.checked.history = Box::new(history);
    });
    let found: Vec<_> =
        results.findings.iter().map(|finding| (&*finding.signature, finding.ops.clone())).collect();
    assert_eq!(found, [("history: phantom event", vec![2]), ("history: false compaction", vec![0])]);
    assert!(
        results.findings.iter().all(|finding| finding.has_name("history: watch", report::Naming::Former))
    );
}

#[test]
fn logged_line_decides_only_if_it_is_a_finding() {
    let log = |run: &mut Scenario, patterns| {
        run.printed = "ready\nFATAL: page 7 is torn\n";
        run.patterns = patterns;
    };
    let finding = Some("output.findings = ['torn']");
    assert_verdict("valid", "", |run| log(run, None));
    assert_verdict("valid", "", |run| log(run, Some("output.notes = ['torn']")));
    assert_verdict("invalid", "page 7 is torn (it matches `torn`)", |run| log(run, finding));
    assert_verdict("invalid", "page 7 is torn", |run| {
        log(run, finding);
        contradict(run);
        run.state.played.exemption = Some(("all copies were killed".to_owned(), 5));
        run.checked.is_exempt = true;
    });
}

#[test]
fn loss_is_allowed_only_after_all_copies_were_killed() {
    let with_exemption = |run: &mut Scenario, is_exempt| {
        contradict(run);
        run.state.played.exemption = Some(("all copies were killed".to_owned(), 5));
        run.checked.is_exempt = is_exempt;
    };
    assert_verdict("unknown", "all copies were killed; otherwise invalid", |run| with_exemption(run, true));
    assert_verdict("invalid", "a read was stale", |run| with_exemption(run, false));
}

#[test]
fn nothing_is_a_finding_after_our_disk_has_failed() {
    assert_verdict("unknown", "the mount is gone", |run| {
        contradict(run);
        run.state.own_failure = Some("the mount is gone".to_owned());
    });
}

#[test]
fn suspected_hang_hides_only_what_it_may_explain() {
    let hang = |run: &mut Scenario| {
        run.state.suspected_hang = Some("n2 stopped responding".to_owned());
        run.record.details.failings.disagreement = Some("they differ".to_owned());
    };
    assert_verdict("unknown", "n2 stopped responding", hang);
    assert_verdict("invalid", "a read was stale", |run| {
        hang(run);
        contradict(run);
    });
    for name in ["eventual-set", "queue", "lease", "cached-reads"] {
        assert_verdict("unknown", "n2 stopped responding", |run| {
            hang(run);
            contradict(run);
            run.checked.checks[0].name = String::from(name);
        });
    }
}

#[test]
fn frequent_op_must_succeed_once() {
    let doubt = |ok, fail, info| {
        let by_f = [("write".to_owned(), Counts { ok, fail, info })].into();
        never_acknowledged(&Tally { by_f, ..Tally::default() })
    };
    assert_eq!(doubt(0, 6, 4).unwrap(), "none of 10 `write` operations was acknowledged");
    assert_eq!((doubt(0, 5, 4), doubt(1, 60, 40)), (None, None));
}

#[test]
fn fault_that_a_finding_names_counts_as_tried() {
    let forced_restart = |scenario: &mut Scenario| {
        scenario.plan.faults = vec![Kind::Restart].into();
        scenario.record.coverage.add_faults("restart", 0);
        let restart = &mut scenario.state.played.faults[0];
        restart.fault = Fault::Restart { nodes: nemesis::cluster(1) };
        restart.began = Time::default();
        restart.effect = Some(Effect::NotObserved("it had to be killed".to_owned()));
    };
    let quiet = results_after(forced_restart);
    assert_eq!((quiet.coverage.effective("restart"), quiet.details.untested.len()), (0, 1));

    let crashed = results_after(|scenario| {
        forced_restart(scenario);
        crash(scenario);
    });
    assert_eq!((crashed.coverage.effective("restart"), crashed.details.untested.len()), (1, 0));
    assert_eq!(crashed.faults[0].reason(), "a finding followed the restart, although it had to be killed");
}

/// Gives the run a history with three sales (one fails), an invariant violation at 2.5 s, and one more sale.
fn violate_invariant(run: &mut Scenario, query: QueryRecord) {
    let violation = application::Finding::new("in stock", Ruling::Invalid, "its query found (-1)".to_owned());
    let sale = |millis: u64, outcome: &str| {
        let line = |kind| json!({ "time": millis * 1_000_000, "process": 0, "node": "n1", "type": kind, "f": "sell", "value": millis });
        vec![line("invoke"), line(outcome)]
    };
    let recorded = json!({ "time": 2_500_000_000_u64, "process": "nemesis", "type": "info", "f": "invariants", "value": [violation] });
    let lines = [sale(2100, "ok"), sale(2200, "fail"), sale(2400, "ok"), vec![recorded], sale(2600, "ok")];
    let text = lines.concat().iter().map(|line| line.to_string() + "\n").collect::<Vec<_>>().concat();

    contradict(run);
    run.checked.checks[0].name = String::from(application::NAME);
    run.checked.history =
        Box::new(history::Reader::<_, application::Call>::new(text.as_bytes()).read_all().unwrap());
    run.checked.invariants = vec![violation];
    run.state.queries.insert("in stock".to_owned(), query);
}

#[test]
fn violated_invariant_says_when_it_failed_and_whether_it_lasted() {
    let synopsis = |query| results_after(|run| violate_invariant(run, query)).findings[0].synopsis();
    let watched = |state| QueryRecord {
        last_held: Some(Time::seconds(2)),
        final_state: Some(state),
        ..QueryRecord::default()
    };

    let lasting = synopsis(watched(FinalState::Violated));
    assert_eq!(lasting.headline, r#"invariant violated: "in stock""#);
    assert_eq!(
        lasting.sentences[..2],
        [
            "It held at 2.00 s, and first failed at 2.50 s: its query found (-1).",
            "It was still violated at the end of the run."
        ]
    );
    assert_eq!(
        lasting.figure,
        "The last writes before the violation:\n2.10 s  client 0 at n1  sell 2100 → ok\n2.40 s  client 0 at n1  sell 2400 → ok"
    );
    assert!(synopsis(watched(FinalState::Holds)).sentences[1].contains("held again"));

    // If the invariant is only checked at the end, the violation may have begun at any time. The synopsis
    // then omits the last writes.
    let unwatched = synopsis(QueryRecord { could_be_watched: true, ..QueryRecord::default() });
    assert_eq!(unwatched.sentences[0], "It failed at the end of the run (2.50 s): its query found (-1).");
    assert!(unwatched.figure.is_empty() && unwatched.hint.unwrap().contains("every"));
}

#[test]
fn failed_restart_names_the_data_that_its_node_has_lost() {
    let results = results_after(|run| {
        let loss = |node, lost: &str| PowerLoss {
            at: Instant::now(),
            node: NodeId(node),
            number: 1,
            lost: lost.to_owned(),
            has_lost_directory_change: false,
        };
        run.state.played.power_losses =
            vec![loss(1, "bytes 0 to 9 of nodes.conf"), loss(2, "bytes 0 to 5 of log")];
        let mut failure = node_failure(report::Kind::Restart, "failed restart: no ID");
        failure.finding.nodes.push("n1".to_owned());
        run.state.failed_recovery = Some(failure);
    });
    assert_eq!(
        results.findings[0].synopsis().sentences.last().unwrap(),
        "In power failure 1, n1 lost bytes 0 to 9 of nodes.conf (see nodes/n1/after-power/1.txt)."
    );
}
