//! Tests of the cases that a search generates. No node runs here.

use std::sync::LazyLock;

use nemesis::{Link, NodeId};

use super::*;
use crate::search::overtime::ExtraRun;

/// The first cases of a search without flags. Tests share them, because they are slow to generate.
static DEFAULT_CASES: LazyLock<Vec<Case>> = LazyLock::new(|| cases(""));

fn mix(flags: &str) -> Mix {
    let words = flags.split_whitespace().map(str::to_owned).collect_vec();
    Mix::new(Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap()).unwrap()
}

fn first_cases(mix: &Mix, count: u64) -> Vec<Case> {
    (0..count).map(|seed| mix.case(seed).unwrap()).collect()
}

/// Returns some cases of a search with these flags.
fn cases(flags: &str) -> Vec<Case> {
    first_cases(&mix(flags), 40)
}

/// Writes a temporary system file with these TOML keys. Returns the `Mix` for it, and the file, which the
/// caller must keep alive.
fn described(keys: &str) -> (Mix, tempfile::NamedTempFile) {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(file.path(), format!("protocol = 'command'\nclient = ['sh']\n{keys}")).unwrap();
    (mix(&format!("--system {}", file.path().display())), file)
}

fn faults(cases: &[Case]) -> BTreeSet<String> {
    let entries = cases.iter().flat_map(|case| case.flags().common.nemesis().entries);
    entries.map(|entry| entry.to_string()).collect()
}

/// Returns the values that a flag has in these cases.
fn values(cases: &[Case], flag: &str) -> Vec<String> {
    let uses = cases.iter().flat_map(|case| case.words().into_iter().tuple_windows());
    uses.filter(|(name, _)| name == flag).map(|(_, value)| value).sorted().dedup().collect()
}

#[test]
fn cases_vary_all_unset_flags() {
    let cases = cases("--chain 3");
    assert_eq!(values(&cases, "--chain"), ["3"]);
    assert_eq!(values(&cases, "--nodes"), ["1", "5"]);
    for flag in ["--workload", "--nemesis", "--rate", "--link-delay", "--set"] {
        assert!(values(&cases, flag).len() > 1, "{flag}");
    }
}

#[test]
fn case_does_not_depend_on_which_seeds_ran_before() {
    let part = mix("");
    let late = part.case(65).unwrap();
    assert_eq!(part.case(7).unwrap(), DEFAULT_CASES[7]);
    assert_eq!(part.case(65).unwrap(), late);
}

#[test]
fn opening_tries_every_cheap_choice() {
    let mix = mix("");
    let cases = first_cases(&mix, mix.opening().concat().len() as u64);
    assert_eq!(faults(&cases), mix.faults.iter().map(ToString::to_string).collect());
    assert!(faults(&cases[..1]).is_superset(&["kill".to_owned(), "partition".to_owned()].into()));
    assert!(values(&cases[..5], "--nodes").contains(&"1".to_owned()));
    assert_eq!(values(&cases, "--crash-model") == ["posix"], mix.has_fault(Kind::Power));

    assert_eq!(mix.lengthened(&cases[0]), None);
    let fault_free = cases.into_iter().filter(|case| !case.generated.has("nemesis")).collect_vec();
    assert_eq!(fault_free.iter().map(|case| mix.workload_of(case)).collect_vec(), mix.all_workloads());
    assert_eq!(values(&fault_free, "--time-limit"), ["4"]);
    assert_eq!(values(&[mix.lengthened(&fault_free[0]).unwrap()], "--time-limit"), ["20"]);
}

#[test]
fn opening_hits_every_role_and_cuts_every_link() {
    let role = |name| format!("[role.{name}]\nnodes = 1\nstart = ['sh']\nfaults = ['kill', 'partition']\n");
    let (mut mix, _file) = described(&format!("connect-to = 'a'\n{}", ["a", "b", "c"].map(role).concat()));
    mix.calls = vec![Link::new(NodeId(3), NodeId(2))];
    let goals = mix.opening().concat().len() as u64;
    let cases = first_cases(&mix, goals + mix.sweeps_among(goals));
    let tried = faults(&cases);
    for fault in ["kill", "kill:b", "kill:c", "partition:c", "partition:a->b", "partition:c->a"] {
        assert!(tried.contains(fault), "{fault} is not in {tried:?}");
    }
    assert_eq!(values(&cases[1..2], "--nemesis"), ["partition:b->c"], "responses come first");
}

#[test]
fn background_work_with_a_deadline_gets_no_extra_load() {
    let system =
        "start = ['sh']\ndefaults.rate = 5\n[op.pay]\n[[invariant]]\nname = 'paid'\ncommand = ['true']\n";
    let (mix, _file) = described(system);
    let cases = first_cases(&mix, 20);
    assert_eq!(values(&cases, "--rate"), ["15", "5"]);
    assert!(values(&cases, "--link-delay").len() > 1);

    let (mix, _file) = described(&format!("{system}eventually = '5s'"));
    let cases = first_cases(&mix, 20);
    assert_eq!(values(&cases, "--rate"), ["5"]);
    assert!(values(&cases, "--link-delay").is_empty());
}

#[test]
fn vary_decides_the_nodes_and_keeps_its_groups_together() {
    let vary = "vary = [{ nodes = [3, 4] }, { workload = 'set', mode = 'b' }]";
    let (mix, _file) =
        described(&format!("start = ['sh']\noptions.mode = {{ default = 'a', about = '' }}\n{vary}"));
    let cases = first_cases(&mix, 40);
    assert_eq!(values(&cases, "--nodes"), ["3", "4"]);
    assert_eq!(values(&cases[..6], "--workload"), ["set"]);
    assert!(cases.iter().all(|case| case.generated.has("workload") == case.generated.has("set")));
}

#[test]
fn single_node_gets_no_fault_that_needs_a_replica() {
    for flags in ["--system cache", "--nemesis kill:node.minority"] {
        assert_eq!(mix(flags).single_node_faults, [], "{flags}");
    }
    let mut cases = DEFAULT_CASES.clone();
    cases.retain(|case| case.flags().common.chosen_nodes() == Some(1));
    let tried = faults(&cases);
    assert!(tried.contains("kill"));
    assert!(["bit-flip", "failed-sync", "full-disk"].iter().all(|kind| !tried.contains(*kind)), "{tried:?}");
}

#[test]
fn requested_faults_and_crash_model_apply_to_every_run() {
    for flags in ["--nemesis all", "--chain 2", "--interval 1,1", "--steer-elections"] {
        let cases = first_cases(&mix(&format!("{flags} --crash-model journal")), 4);
        assert!(cases.iter().all(|case| case.generated.has("nemesis")), "{flags}");
        assert_eq!(values(&cases, "--crash-model"), ["journal"]);
    }
}

#[test]
fn run_with_slow_recoveries_fits_into_a_fifth_of_the_search() {
    let mut mix = mix("");
    let recovery = Duration::from_secs(10);
    let calibration = Calibration { recovery: Some(recovery), ..Calibration::default() };
    mix.pace = Some(Pace { calibration, budget: Duration::from_mins(4) });
    for case in first_cases(&mix, 10).iter().filter(|case| !case.generated.has("long-fault")) {
        let limit = resolve(case).unwrap().load.time_limit;
        assert!(limit + recovery <= Duration::from_secs(48), "{:?}", case.words());
        assert!(case.generated.chain <= Some(3), "{:?}", case.words());
    }
}

#[test]
fn elections_are_steered_only_with_partitions() {
    let steered =
        |flags| cases(flags).into_iter().filter(|case| case.generated.steer_elections).collect_vec();
    let with_partitions = steered("--nemesis partition");
    assert!(with_partitions.len() > 10);
    let sizes: BTreeSet<_> = with_partitions.iter().map(|case| resolve(case).unwrap().node_count()).collect();
    assert_eq!(sizes, [3, 5].into());
    assert!(first_cases(&mix("--nemesis kill,pause"), 8).iter().all(|case| !case.generated.steer_elections));
}

#[test]
fn targeted_fault_counts_if_it_can_hit_the_default_role() {
    let has_partitions = |faults: &str| {
        let mut case = Case::default();
        case.chosen.common.nemesis = faults.parse().ok();
        Mix::new(case).unwrap().has_fault(Kind::Partition)
    };
    for faults in ["partition", "kill, partition:node", "partition:node.leader"] {
        assert!(has_partitions(faults), "{faults}");
    }
    for faults in ["kill", "partition:n1->n2"] {
        assert!(!has_partitions(faults), "{faults}");
    }
}

#[test]
fn generated_locks_are_fenced() {
    let words = DEFAULT_CASES.iter().map(|case| case.words().join(" ")).collect_vec();
    let locks = words.iter().filter(|words| words.contains("--workload lock")).collect_vec();
    assert!(!locks.is_empty() && locks.iter().all(|words| words.contains("--fencing")));
}

#[test]
fn flags_of_the_user_stay_apart_from_the_generated_ones() {
    let cases = cases("-w set --clients 7 --nodes 3 --nemesis kill,pause --set n1:snapshot-count=9 --strict");
    for case in &cases {
        let chosen = "--workload set --nodes 3 --concurrency 7 --strict --set n1:snapshot-count=9";
        assert_eq!(case.chosen.words().join(" "), chosen);
        assert!(["workload", "nodes", "concurrency"].iter().all(|flag| !case.generated.has(flag)));
        assert!(case.generated.settings.iter().all(|setting| !setting.name.starts_with("snapshot-")));
    }
    let lists = values(&cases, "--nemesis");
    let kinds: BTreeSet<&str> = lists.iter().flat_map(|list| list.split(',')).collect();
    assert_eq!(kinds, ["kill", "pause"].into());
    assert!(lists.contains(&"kill".to_owned()), "a case takes only some of the named faults");
}

#[test]
fn requested_long_fault_applies_to_every_run() {
    for case in first_cases(&mix("-w set --nemesis restart,pause --long-fault 30 --chain 1"), 6) {
        assert!(case.generated.common.nemesis().contains("pause"), "{:?}", case.words());
    }
}

#[test]
fn lengthened_run_fits_into_a_search_without_calibration() {
    let mut mix = mix("-w set --nemesis none");
    mix.set_pace(None, Duration::from_secs(50));
    let longer = mix.lengthened(&mix.case(0).unwrap()).unwrap();
    assert_eq!(values(&[longer], "--time-limit"), ["10"]);
}

const APPLICATION: &str =
    "protocol = 'http'\nop.add.request = 'POST /add'\ninvariant = [{ name = 'holds', command = ['sh'] }]";
const DATABASE: &str = "protocol = 'command'\nclient = ['sh']";

/// Returns the mix for a system in which one role calls another, and its system file.
fn with_calls(keys: &str, flags: &str) -> (Mix, tempfile::NamedTempFile) {
    let role = |name| format!("[role.{name}]\nnodes = 1\nstart = ['sh']\nfaults = ['kill']\n");
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(file.path(), format!("connect-to = 'a'\n{keys}\n{}", ["a", "b"].map(role).concat()))
        .unwrap();
    let mut mix = mix(&format!("--system {} {flags}", file.path().display()));
    mix.calls = vec![Link::new(NodeId(1), NodeId(2))];
    (mix, file)
}

fn sweep_seeds(mix: &Mix) -> Vec<usize> {
    first_cases(mix, 10).iter().positions(|case| mix.is_sweep(case)).collect()
}

#[test]
fn share_of_sweeps_depends_on_the_system_and_the_flags() {
    let seeds = |keys, flags| sweep_seeds(&with_calls(keys, flags).0);
    assert_eq!(seeds(APPLICATION, ""), [0, 4, 8]);
    assert_eq!(seeds(DATABASE, ""), [8]);
    assert_eq!(seeds(DATABASE, "--nemesis kill,lose-response:a --long-fault 5"), [0, 4, 8]);
    assert_eq!(seeds(APPLICATION, "--nemesis requests").len(), 10);
    for flags in ["--nemesis kill", "--nemesis all", "--chain 2"] {
        assert!(seeds(APPLICATION, flags).is_empty(), "{flags}");
    }
    let (mut silent, _file) = with_calls(DATABASE, "");
    silent.calls.clear();
    assert!(sweep_seeds(&silent).is_empty());
}

#[test]
fn sweeps_differ_and_continue_after_a_violation() {
    let (mut mix, _file) = with_calls(APPLICATION, "--nemesis requests");
    mix.set_pace(None, Duration::from_secs(200));
    let cases = first_cases(&mix, 3);
    let lists = ["kill-at-response,lose-response", "lose-response,lose-request,delay-request", "requests"];
    assert_eq!(values(&cases, "--nemesis"), lists);
    assert_eq!(values(&cases, "--time-limit"), ["40"]);
    assert!(cases.iter().all(|case| !case.flags().fail_fast));
    assert_eq!(mix.listed_faults(), ["lose-request".to_owned()].into());
}

#[test]
fn first_runs_and_extra_runs_kill_each_role() {
    let (mix, _file) = with_calls(APPLICATION, "");
    assert!(values(&first_cases(&mix, 4), "--nemesis").iter().any(|list| list.matches("kill").count() == 2));
    for role in ["a", "b"] {
        let case = mix.extra_case(7, &ExtraRun::Kills(vec![role.to_owned()])).unwrap();
        let is_default = mix.plan.layout.roles().default_role().name() == role;
        let expected = if is_default { "kill".to_owned() } else { format!("kill:{role}") };
        assert_eq!(case.flags().common.nemesis().to_string(), expected);
    }
    assert!(with_calls(APPLICATION, "--nemesis kill").0.required_kills().is_empty());
}

#[test]
fn total_includes_the_faults_that_a_sweep_left_out() {
    let total = |flags| {
        let row = serde_json::json!([{
            "from": "a", "to": "b", "name": "POST /", "seen": 9, "faults": { "lose-response": 1 },
            "occasions": { "request": 9, "response": 9, "empty_response": 0 },
        }]);
        let mut table: report::RequestTable = serde_json::from_value(row).unwrap();
        with_calls(APPLICATION, flags).0.request_all_faults(&mut table);
        table.tested().unwrap().1
    };
    assert_eq!(total(""), "of 4 faults at 1 distinct request");
    assert_eq!(total("--nemesis lose-response,requests:b"), "of 1 fault at 1 distinct request");
}

#[test]
fn sweeps_give_way_when_they_stop_making_progress() {
    let (mix, _file) = with_calls(APPLICATION, "");
    let skipped = |kills_per_sweep: &[u64]| {
        let mut progress = SweepProgress::default();
        for kills in kills_per_sweep {
            let faults = serde_json::json!({ "kill": kills, "lose-request": 0 });
            let rows =
                serde_json::json!([{ "from": "a", "to": "b", "name": "GET /", "seen": 9, "faults": faults }]);
            progress.add(&serde_json::from_value(rows).unwrap());
        }
        (0..16).filter(|seed| mix.skips_sweep(*seed, &progress)).collect_vec()
    };
    assert!(skipped(&[]).is_empty() && skipped(&[1, 1, 1, 1]).is_empty());
    assert_eq!(skipped(&[3, 1, 1]), [0, 4, 12]);
    assert_eq!(skipped(&[0]), [0, 4, 8, 12]);
    assert!(!mix.is_sweep(&mix.case_without_sweep(4).unwrap()));
}

#[test]
fn posix_model_is_untested_until_a_power_failure_uses_it() {
    let mut mix = mix("-w set --nemesis kill");
    mix.aimed_faults.push(FaultEntry::new("power", None));
    let mut outcome = RunOutcome::default();
    outcome.coverage.add_faults("power", 1);
    let mut case = Case::default();
    mix.add_coverage(&case, &mut outcome);
    assert_eq!(outcome.coverage.not_tried().unwrap(), "runs with --crash-model posix");

    case.generated.crash_model = case.generated.crash_model.with_posix(true);
    mix.add_coverage(&case, &mut outcome);
    assert_eq!(outcome.coverage.not_tried(), None);
}
