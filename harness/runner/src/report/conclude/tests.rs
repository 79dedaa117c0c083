//! The rules by which a history without a contradiction is still not valid. No node runs here.

use std::sync::Arc;
use std::time::Duration;

use nemesis::{Fault, Kind, Kinds, Time};
use system_file::{Files, ParseContext};

use super::*;
use crate::execution::findings::{FaultReport, Standing};
use crate::execution::ops::Checked;
use crate::execution::recorder::{Counts, Recorder};
use crate::logs::Follower;
use crate::report::verdict::tests::invalid;
use crate::settings::overrides::Overrides;
use crate::settings::plan::Plan;

/// All that is known at the end of a run.
struct Facts {
    plan: Plan,
    ending: Ending,
    checked: Checked,
    /// What n1 has printed, and the key `output` of its system file.
    printed: &'static str,
    patterns: Option<&'static str>,
}

/// A run in which a kill took effect, and nothing went wrong.
fn good_run() -> Facts {
    let mut ending = Ending::default();
    ending.played.faults.push(FaultReport {
        fault: Fault::Kill { nodes: nemesis::cluster(1) },
        began: Time::seconds(1),
        heal_requested: Time::seconds(2),
        heal_effective: Time::seconds(2),
        ops: 1,
        took_effect: true,
        because: "n1 ended".to_owned(),
        bite: Standing { bit: true, because: "n1 ended".to_owned() },
    });
    let valid = Verdict::Valid { linearization: None };
    let checked = Checked {
        checks: vec![Check { name: "register", verdict: valid, remarks: Vec::new() }],
        is_excused: false,
        took: Duration::ZERO,
        found_online: None,
        unproven: None,
        invariants: Vec::new(),
        redeliveries: None,
        history: Box::new(history::Pairing::<history::Plain, _>::default().finish()),
        fates: None,
        isolation_anomaly: None,
    };
    let plan = Plan { nemesis: Kinds::of([Kind::Kill]), ..Plan::default() };
    Facts { plan, ending, checked, printed: "", patterns: None }
}

/// The report of a good run after this change.
fn report_after(change: impl FnOnce(&mut Facts)) -> Report {
    let mut facts = good_run();
    change(&mut facts);
    let Facts { plan, ending, checked, printed, patterns } = facts;

    let out = tempfile::tempdir().unwrap();
    let folder = Folder::named(out.path(), "group", "run").unwrap();
    let stdout = folder.node(NodeId(1)).unwrap().join("stdout");
    let follower = Follower::start(vec![Growth::new(NodeId(1), stdout.clone())]).unwrap();
    std::fs::write(stdout, printed).unwrap();
    let output = follower.finish();
    let recorder = Arc::new(Recorder::new(folder.create_file("history.jsonl").unwrap()));
    let mut layout = plan.layout(&*plan.check().unwrap()).unwrap();
    layout.output_patterns.extend(patterns.map(|patterns| (NodeId(1), parse_patterns(patterns))));
    let settings = Settings::new(plan, Overrides::default(), layout);
    conclude(Outcome { recorder, ending, checked }, &output, &settings, &folder, Commands::default())
        .unwrap()
        .report
}

fn parse_patterns(key: &str) -> OutputPatterns {
    let text = format!("protocol = 'command'\nstart = ['db']\nclient = ['client']\n{key}");
    let context = ParseContext::new(Vec::new(), Vec::new(), Default::default);
    system_file::parse(&text, &Files::Folder("db".into()), &context).unwrap().roles[0].output.clone()
}

#[track_caller]
fn assert_verdict(verdict: &str, words: &str, change: impl FnOnce(&mut Facts)) {
    let report = report_after(change);
    let reason = report.reason.unwrap_or_default();
    assert!(report.verdict == verdict && reason.contains(words), "{}: {reason}", report.verdict);
}

fn contradict(facts: &mut Facts) {
    facts.checked.checks[0].verdict = invalid("a read was stale");
}

#[test]
fn run_with_an_effective_fault_is_valid() {
    assert_verdict("valid", "", |_| {});
}

#[test]
fn each_doubt_makes_a_run_unknown() {
    let doubt = || "the doubt".to_owned();
    assert_verdict("unknown", "the doubt", |run| run.ending.doubts.push(doubt()));
    assert_verdict("unknown", "the doubt", |run| run.ending.failings.ended.push(doubt()));
    assert_verdict("unknown", "the doubt", |run| run.ending.failings.stuck.push(doubt()));
    assert_verdict("unknown", "the doubt", |run| run.ending.played.failovers.missing.push(doubt()));
    assert_verdict("unknown", "the doubt", |run| run.checked.unproven = Some(doubt()));
    assert_verdict("unknown", "the doubt", |run| run.checked.found_online = Some(doubt()));
}

#[test]
fn run_without_an_effective_fault_is_unknown() {
    assert_verdict("unknown", "none had an effect", |run| run.ending.played.faults[0].took_effect = false);
    assert_verdict("unknown", "too short", |run| run.ending.played.faults.clear());
}

#[test]
fn untested_kind_of_fault_decides_only_if_strict() {
    let both = Kinds::of([Kind::Kill, Kind::Pause]);
    let report = report_after(|run| run.plan.nemesis = both.clone());
    assert_eq!((report.verdict, report.untested[0].fault), ("valid", "pause"));
    assert_verdict("unknown", "requested but not tested: pause", |run| {
        run.plan.nemesis = both;
        run.plan.strict = true;
    });
}

#[test]
fn findings_about_nodes_make_a_run_invalid() {
    let finding = || Some("the finding".to_owned());
    assert_verdict("invalid", "the finding", |run| run.ending.finding = finding());
    assert_verdict("invalid", "the finding", |run| run.ending.failings.disagreement = finding());
}

#[test]
fn logged_line_decides_only_if_it_is_a_finding() {
    let log = |run: &mut Facts, patterns| {
        (run.printed, run.patterns) = ("ready\nFATAL: page 7 is torn\n", patterns);
    };
    let finding = Some("output.findings = ['torn']");
    assert_verdict("valid", "", |run| log(run, None));
    assert_verdict("valid", "", |run| log(run, Some("output.notes = ['torn']")));
    assert_verdict("invalid", "page 7 is torn (it matches `torn`)", |run| log(run, finding));
    assert_verdict("invalid", "page 7 is torn", |run| {
        log(run, finding);
        contradict(run);
        run.ending.played.excuse = Some(("all copies were killed".to_owned(), 5));
        run.checked.is_excused = true;
    });
}

#[test]
fn loss_is_excused_only_after_the_excuse() {
    let with_excuse = |run: &mut Facts, is_excused| {
        contradict(run);
        run.ending.played.excuse = Some(("all copies were killed".to_owned(), 5));
        run.checked.is_excused = is_excused;
    };
    assert_verdict("unknown", "all copies were killed; otherwise invalid", |run| with_excuse(run, true));
    assert_verdict("invalid", "a read was stale", |run| with_excuse(run, false));
}

#[test]
fn nothing_is_a_finding_after_our_disk_has_failed() {
    assert_verdict("unknown", "the mount is gone", |run| {
        contradict(run);
        run.ending.own_failure = Some("the mount is gone".to_owned());
    });
}

#[test]
fn frequent_op_must_succeed_once() {
    let doubt = |ok, fail, info| {
        let by_f = [("write".to_owned(), Counts { ok, fail, info })].into();
        never_acknowledged(&Tally { by_f, ..Tally::default() })
    };
    assert_eq!(doubt(0, 6, 4).unwrap(), "of 10 ops `write`, none was acknowledged");
    assert_eq!((doubt(0, 5, 4), doubt(1, 60, 40)), (None, None));
}
