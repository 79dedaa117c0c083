//! Tests which findings count as known, with scripted results for the repeated runs.

use report::{Coverage, Rule};

use super::*;
use crate::case;
use crate::conditions::requests::tests::run_with;

fn coverage(faults: &[&str]) -> Coverage {
    let mut coverage = Coverage::default();
    for kind in faults {
        coverage.add_faults(kind, 1);
    }
    coverage
}

/// Returns the new findings of a run, and the search's verdict. Three findings are known: a stale read, a
/// crash, and a lost write that needs a partition.
fn new_findings(faults: &[&str], findings: &[(Kind, &str)]) -> (Vec<String>, RunVerdict) {
    let known =
        [("stale read", &[][..]), ("crash", &[]), ("lost write", &["partition"])].map(|(name, faults)| {
            KnownFinding {
                path: name.into(),
                identity: Identity::from_case(&Case::default()),
                saved: SavedFinding::new(SavedEngine::Run, name, &coverage(faults)),
            }
        });
    let mut outcome = RunOutcome { coverage: coverage(faults), ..RunOutcome::default() };
    outcome.set_findings(findings.iter().map(|(kind, name)| Finding::new(*kind, *name, "")));
    KnownFindings(known.into()).separate(1, &mut Case::default(), &mut outcome, &|_| unreachable!()).unwrap();

    let rule = Rule { min_valid_runs: 5, ..Rule::default() };
    let totals = rule.count(outcome);
    assert_eq!(totals.valid_runs(), 0, "a run with a known finding is not valid");
    (totals.failures.keys().cloned().collect(), Rule::verdict(&totals, &rule.doubts(&totals, true)))
}

#[test]
fn known_finding_hides_neither_another_name_nor_another_fault() {
    let [stale, lost] = ["stale read", "lost write"].map(|name| (Kind::History, name));
    let new_loss = (vec!["lost write".to_owned()], RunVerdict::Invalid);
    assert_eq!(new_findings(&["kill"], &[stale, lost]), new_loss);
    assert_eq!(new_findings(&["kill"], &[lost]), new_loss);
    assert_eq!(new_findings(&["kill", "partition"], &[stale, lost]), (Vec::new(), RunVerdict::Valid));
}

#[test]
fn finding_is_known_only_if_the_further_faults_pass_alone() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = RunDirectory::open(temporary.path()).unwrap();
    let record = conditions::tests::run(&["node"; 3], &[("kill", 1), ("pause", 2)]);
    record.save(&directory).unwrap();
    let steps = "step = [{ at = '1s', until = '2s', fault = 'kill', nodes = ['n1'] },
                         { at = '3s', until = '4s', fault = 'pause', nodes = ['n2'] }]";
    directory.write("schedule.toml", steps).unwrap();
    let known = KnownFindings(vec![KnownFinding {
        path: "known".to_owned(),
        saved: SavedFinding::new(SavedEngine::Run, "lost write", &coverage(&["kill"])),
        identity: Identity::from_case(&Case::default()),
    }]);

    // `without_kill` is the result of the rerun without the kill. Returns whether the finding is known,
    // and whether the case to reduce still contains the kill.
    let separate = |without_kill: Option<Kind>| {
        let mut case = Case { schedule: Some(steps.to_owned()), ..Case::default() };
        let mut outcome = RunOutcome {
            coverage: record.coverage.clone(),
            directory: Some(temporary.path().to_owned()),
            ..RunOutcome::default()
        };
        outcome.set_findings([Finding::new(Kind::History, "lost write", "")]);
        let repeat = |_: &Case| {
            let mut outcome = RunOutcome::default();
            outcome.set_findings(without_kill.map(|kind| Finding::new(kind, "lost write", "")));
            Ok(Ended::Outcome(Box::new(outcome)))
        };
        known.separate(1, &mut case, &mut outcome, &repeat).unwrap();
        assert_eq!(outcome.coverage.effective("kill"), 1);
        (outcome.has_only_known_findings(), case.schedule.unwrap().contains("kill"))
    };
    assert_eq!(separate(None), (true, true));
    assert_eq!(separate(Some(Kind::History)), (false, false));
    assert_eq!(separate(Some(Kind::Undecided)), (false, true));
    assert_eq!(separate(Some(Kind::Inconclusive)), (false, true));

    // A finding that follows disk damage is known only if it also recurs without that damage.
    for recurs in [true, false] {
        let mut damaged = Finding::new(Kind::History, "lost write (after damage)", "");
        damaged.precondition = Some("after damage".to_owned());
        let mut outcome = RunOutcome {
            coverage: record.coverage.clone(),
            directory: Some(temporary.path().to_owned()),
            ..RunOutcome::default()
        };
        outcome.set_findings([damaged]);
        let repeat = |case: &Case| {
            let mut rerun = RunOutcome::default();
            if recurs && case.schedule.as_ref().unwrap().contains("kill") {
                rerun.coverage = coverage(&["kill"]);
                rerun.set_findings([Finding::new(Kind::History, "lost write", "")]);
            }
            Ok(Ended::Outcome(Box::new(rerun)))
        };
        let mut case = Case { schedule: Some(steps.to_owned()), ..Case::default() };
        known.separate(1, &mut case, &mut outcome, &repeat).unwrap();
        assert_eq!(outcome.has_only_known_findings(), recurs);
    }
}

/// Separates a run that had the fault `kind` at each of the requests `hit`, given a known finding with that
/// fault at `SET a`. `fails` decides from a rerun's schedule whether the rerun has the finding too.
///
/// Returns `None` if the finding is known, and otherwise the requests of the case to reduce.
fn new_requests(kind: &str, hit: &[&str], fails: &dyn Fn(&str) -> bool) -> Option<Vec<&'static str>> {
    let temporary = tempfile::tempdir().unwrap();
    let system = temporary.path().join("system.toml");
    let text = "protocol = 'http'\nconnect-to = 'api'\nop.pay.request = 'POST /'
        invariant = [{ name = 'holds', command = ['true'] }]
        role.api = { nodes = 1, start = ['true', '{host}', '{port}'] }
        role.db = { nodes = 1, start = ['true', '{host}', '{port}'] }";
    std::fs::write(&system, text).unwrap();

    let named_in = |schedule: &str| {
        ["SET a", "SET b", "SET c"].into_iter().filter(|name| schedule.contains(name)).collect_vec()
    };
    let execute = |schedule: &str, has_failed: bool| {
        let directory = RunDirectory::create(temporary.path(), "run").unwrap();
        let record = run_with(kind, &named_in(schedule).into_iter().map(|name| (name, 1)).collect_vec());
        record.save(&directory).unwrap();
        directory.write("schedule.toml", schedule).unwrap();
        let directory = Some(directory.path().to_owned());
        let mut outcome = RunOutcome { coverage: coverage(&[kind]), directory, ..RunOutcome::default() };
        outcome.set_findings(has_failed.then(|| Finding::new(Kind::Invariant, "lost job", "")));
        outcome
    };

    let step = |name| {
        let on = format!("{{ response = '{name}', peer = 'db' }}");
        format!("[[step]]\nat = '1s'\nlasting = '1s'\nfault = '{kind}'\nnodes = 'api'\non = {on}\n")
    };
    let schedule: String = hit.iter().map(step).collect();
    let mut outcome = execute(&schedule, true);
    let mut case = Case { schedule: Some(schedule), ..Case::default() };
    case.chosen.common.system = Some(system.to_str().unwrap().to_owned());
    let known = KnownFindings(vec![KnownFinding {
        path: "known".to_owned(),
        saved: conditions::finding_of("lost job", &run_with(kind, &[("SET a", 1)])),
        identity: Identity::from_case(&case),
    }]);
    let rerun = |case: &Case| {
        let schedule = case.schedule.as_deref().unwrap();
        Ok(Ended::Outcome(Box::new(execute(schedule, fails(schedule)))))
    };
    known.separate(1, &mut case, &mut outcome, &rerun).unwrap();
    (!outcome.has_only_known_findings()).then(|| named_in(&case.schedule.unwrap()))
}

#[test]
fn known_request_does_not_hide_the_same_violation_at_another_request() {
    let one_bug = |schedule: &str| schedule.contains("SET a");
    let two_bugs = |schedule: &str| schedule.contains("SET a") || schedule.contains("SET c");
    for kind in ["lose-response", "kill"] {
        assert_eq!(new_requests(kind, &["SET a"], &|_| unreachable!()), None);
        assert_eq!(new_requests(kind, &["SET a", "SET b", "SET c"], &one_bug), None);
        assert_eq!(new_requests(kind, &["SET c"], &two_bugs), Some(vec!["SET c"]));
        assert_eq!(new_requests(kind, &["SET a", "SET c"], &two_bugs), Some(vec!["SET c"]));
    }
    assert_eq!(new_requests("kill", &["SET a", "SET b", "SET c"], &two_bugs), Some(vec!["SET c"]));
}

#[test]
fn kill_at_another_request_may_trigger_the_known_bug_by_chance() {
    // Of the reruns, the group fails, and so does the first attempt at `SET b` alone.
    let reruns = std::cell::Cell::new(0);
    let by_chance = |_: &str| reruns.replace(reruns.get() + 1) < 2;
    assert_eq!(new_requests("kill", &["SET b", "SET c"], &by_chance), None);

    // Any other fault only affects its own connection, so one failure is enough.
    reruns.set(1);
    assert_eq!(new_requests("lose-response", &["SET a", "SET b"], &by_chance), Some(vec!["SET b"]));
}

#[test]
fn suspicion_counts_unless_a_known_outage_explains_it() {
    let doubt = (Kind::Undecided, "no agreement");
    assert_eq!(new_findings(&[], &[doubt]).1, RunVerdict::Unknown);
    assert_eq!(new_findings(&[], &[(Kind::History, "stale read"), doubt]).1, RunVerdict::Unknown);
    assert_eq!(new_findings(&[], &[(Kind::Crash, "crash"), doubt]).1, RunVerdict::Valid);
}

#[test]
fn finding_with_another_sampled_value_is_known_only_if_it_recurs_with_the_saved_value() {
    let sampled = |setting: &str| {
        let mut case = Case::default();
        case.generated.settings.push(setting.parse().unwrap());
        case
    };
    let known = KnownFindings(vec![KnownFinding {
        path: "known".to_owned(),
        saved: SavedFinding::new(SavedEngine::Run, "lost write", &coverage(&[])),
        identity: Identity::from_case(&sampled("snapshot-count=50")),
    }]);

    // Returns whether the finding is known. `recurs` is true if a run with the saved value has it too.
    let is_known = |name: &str, mut case: Case, recurs: bool| {
        let mut outcome = RunOutcome::default();
        outcome.set_findings([Finding::new(Kind::History, name, "")]);
        let failed = outcome.clone();
        let repeat = |case: &Case| {
            assert_eq!(case.flags().settings, sampled("snapshot-count=50").flags().settings);
            Ok(Ended::Outcome(Box::new(if recurs { failed.clone() } else { RunOutcome::default() })))
        };
        known.separate(1, &mut case, &mut outcome, &repeat).unwrap();
        outcome.has_only_known_findings()
    };
    assert!(is_known("lost write", sampled("snapshot-count=50"), false));
    assert!(is_known("lost write", sampled("snapshot-count=500"), true));
    assert!(is_known("lost write", sampled("fsync=off"), true), "only the saved setting is repeated");
    assert!(!is_known("lost write", sampled("snapshot-count=500"), false));
    assert!(!is_known("stale read", sampled("snapshot-count=500"), true));

    let mut chosen = Case::default();
    chosen.chosen.settings.push("snapshot-count=500".parse().unwrap());
    assert!(!is_known("lost write", chosen, true));
}

#[test]
fn finding_with_several_kinds_of_fault_must_be_reduced() {
    let read = |keys: &str| {
        let report = tempfile::tempdir().unwrap();
        let saved = format!(r#"{{"format": 1, "engine": "run", "name": "lost", "threads": 1, {keys}}}"#);
        std::fs::write(report.path().join(SavedFinding::FILE), saved).unwrap();
        std::fs::write(report.path().join(case::FILE), r#"{"format": 2}"#).unwrap();
        KnownFindings::read(&[report.path().to_owned()]).map(drop).map_err(|error| error.why().to_owned())
    };
    let measured = r#""faults": ["kill", "pause"], "rate": {"failed": 5, "runs": 5}"#;
    assert_eq!(read(r#""faults": ["kill"]"#), Ok(()));
    assert_eq!(read(measured), Ok(()));
    assert!(read(r#""faults": ["kill", "pause"]"#).unwrap_err().contains("is not reduced"));
    assert!(read(&format!(r#"{measured}, "reduced": false"#)).is_err());
}

#[test]
fn report_of_release_0_1_5_matches_the_renamed_finding() {
    let report = tempfile::tempdir().unwrap();
    let saved = r#"{"format": 1, "engine": "run", "name": "history: watch", "faults": [],
        "rate": {"failed": 5, "runs": 5}, "threads": 1}"#;
    let case = r#"{"format": 2, "chosen": {"system": "etcd", "workload": "watch"},
        "generated": {"set": ["snapshot-count=500"]},
        "flags": ["--set=snapshot-count=500", "--system=etcd", "--workload=watch"]}"#;
    std::fs::write(report.path().join(SavedFinding::FILE), saved).unwrap();
    std::fs::write(report.path().join(case::FILE), case).unwrap();

    let mut renamed = Finding::new(Kind::History, "history: missed event", "");
    renamed.former_signatures.push("history: watch".to_owned());
    let mut outcome = RunOutcome::default();
    outcome.set_findings([renamed]);
    let known = KnownFindings::read(&[report.path().to_owned()]).unwrap();
    let mut case = Case::read(report.path()).unwrap();
    case.generated.settings.clear();
    known.separate(1, &mut case, &mut outcome, &|_| unreachable!()).unwrap();
    assert!(outcome.has_only_known_findings());
}
