//! Tests verdicts, `recheck` and `search --known` on a real application: the example of
//! `harness init orders`.
//!
//! Each test edits its own copy of the project, as a team would. The tests need the packages in the example's
//! `requirements.txt`, which `.ci/nightly orders` installs.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::Run;
use super::machine::PYTHON_PATH;
use super::outcome::BAD_LUCK;

const CHARGED_TWICE: &str = "no order is charged twice";
pub(super) const UNPAID: &str = "each order is paid";

/// The arguments for a run that lasts long enough to partition and to kill each of the five roles.
const RUN_WITH_ALL_FAULTS: &str =
    "run --system system.toml --nemesis partition:all-roles,kill:all-roles --interval 2,2 --time-limit 50";

#[derive(Clone, Copy)]
pub(super) struct Mistake {
    /// The name of the constant in `mistakes.py` that enables this mistake.
    switch: &'static str,
    schedule: &'static str,
    invariant: &'static str,
}

const NO_IDEMPOTENCY_KEY: Mistake = Mistake {
    switch: "NO_IDEMPOTENCY_KEY",
    schedule: "schedules/no-idempotency-key.toml",
    invariant: CHARGED_TWICE,
};
pub(super) const NO_OUTBOX: Mistake =
    Mistake { switch: "NO_OUTBOX", schedule: "schedules/no-outbox.toml", invariant: UNPAID };
const DONE_BEFORE_WORK: Mistake =
    Mistake { switch: "DONE_BEFORE_WORK", schedule: "schedules/done-before-work.toml", invariant: UNPAID };

pub(super) struct Project(TempDir);

impl Project {
    pub(super) fn correct() -> Project {
        let project = Project(tempfile::tempdir().unwrap());
        let init = Run::from_command(&mut project.command("init orders ."));
        assert_eq!(init.code, Some(0), "{init}");
        project.fix(NO_IDEMPOTENCY_KEY);
        project
    }

    /// Returns a project with this mistake, whose latest run has failed because of it.
    fn with_failed_run(mistake: Mistake) -> Project {
        let project = Project::correct();
        project.introduce(mistake);
        let run = project.harness(&format!("run {}", schedule_flags(mistake.schedule)));
        run.assert_invalid_with_luck();
        assert_only_violates(&run, mistake.invariant);
        project
    }

    /// Returns a project with this mistake, and with its bug report in `known/`.
    fn with_bug_report(mistake: Mistake) -> Project {
        // The schedule is already minimal, so the reducer only confirms it and measures its failure rate.
        Project::with_reduced_run(mistake, "1ms")
    }

    /// Like `with_bug_report`, but gives the reducer this much time.
    fn with_reduced_run(mistake: Mistake, time: &str) -> Project {
        let project = Project::with_failed_run(mistake);
        project.harness(&format!("reduce latest --for {time}")).assert_verdict("invalid");
        project.move_to_known("histories/runs/latest/reduced");
        project
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    #[track_caller]
    pub(super) fn edit(&self, file: &str, old: &str, new: &str) {
        let text = self.read(file);
        assert_eq!(text.matches(old).count(), 1, "{file} must contain `{old}` exactly once");
        fs::write(self.path(file), text.replace(old, new)).unwrap();
    }

    pub(super) fn introduce(&self, Mistake { switch, .. }: Mistake) {
        self.edit("mistakes.py", &format!("{switch} = False"), &format!("{switch} = True"));
    }

    pub(super) fn fix(&self, Mistake { switch, .. }: Mistake) {
        self.edit("mistakes.py", &format!("{switch} = True"), &format!("{switch} = False"));
    }

    pub(super) fn move_to_known(&self, directory: &str) {
        fs::create_dir(self.path("known")).unwrap();
        fs::rename(self.path(directory).canonicalize().unwrap(), self.path("known/bug")).unwrap();
    }

    fn command(&self, words: &str) -> Command {
        let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
        harness.args(words.split_whitespace());
        harness.current_dir(&self.0).env("PATH", &*PYTHON_PATH).stdin(Stdio::null());
        harness
    }

    pub(super) fn harness(&self, words: &str) -> Run {
        Run::from_command(self.command(words).arg("--json"))
    }

    /// Runs `harness search` for one seed with this schedule, and with the known findings in `known/`.
    /// Asserts that the run showed a bug, whether known or new.
    #[track_caller]
    fn search(&self, schedule: &str) -> Run {
        let flags = schedule_flags(schedule);
        let search = self.harness(&format!(
            "search {flags} --seeds 0..1 --rate 5 --link-delay 0 --no-shrink --known known"
        ));

        // A timed fault can miss its bug. For example, if the link is cut after the provider has received a
        // charge, then the worker dies while it retries an order that is already paid.
        let is_conclusive = search.report["series"]["conclusive"] == 1;
        let has_no_bug = search.report["findings"] == json!([]) && search.report["known"][0]["runs"] == 0;
        assert!(!(is_conclusive && has_no_bug), "{BAD_LUCK}the bug did not appear: {search}");
        search
    }

    #[track_caller]
    pub(super) fn assert_recheck(&self, code: i32, status: &str) {
        let recheck = self.harness("recheck known");
        assert_eq!(recheck.report["findings"][0]["status"], status, "{recheck}");
        assert_eq!(recheck.code, Some(code), "{recheck}");
    }

    #[track_caller]
    fn assert_known(&self, mistake: Mistake) {
        let search = self.search(mistake.schedule);
        assert_eq!(search.report["known"][0]["runs"], 1, "{search}");
        search.assert_verdict("valid");
    }
}

fn schedule_flags(schedule: &str) -> String {
    format!("--system system.toml --schedule {schedule} --time-limit 5")
}

#[track_caller]
pub(super) fn assert_only_violates(run: &Run, invariant: &str) {
    run.assert_verdict("invalid");
    let findings = run.report["findings"].as_array().unwrap();
    let is_expected = |finding: &Value| finding["name"].as_str().unwrap().contains(invariant);
    assert!(!findings.is_empty() && findings.iter().all(is_expected), "expected `{invariant}`: {run}");
}

#[track_caller]
fn assert_partitioned_and_killed(run: &Run, roles: &[&str]) {
    for fault in ["partition", "kill"] {
        for role in roles {
            let count = run.report["coverage"]["faults_by_role"][fault][role].as_u64().unwrap();
            assert!(count > 0, "no {fault} hit {role}: {run}");
        }
    }
}

#[track_caller]
fn assert_fix_is_confirmed(mistake: Mistake) {
    let project = Project::with_bug_report(mistake);
    project.fix(mistake);
    project.assert_recheck(0, "fixed");
}

#[test]
#[ignore = "night: a recheck makes many real runs"]
fn idempotency_key_is_a_fix() {
    assert_fix_is_confirmed(NO_IDEMPOTENCY_KEY);
}

#[test]
#[ignore = "night: a recheck makes many real runs"]
fn outbox_is_a_fix() {
    assert_fix_is_confirmed(NO_OUTBOX);
}

#[test]
#[ignore = "night: a recheck makes many real runs"]
fn done_after_work_is_a_fix() {
    assert_fix_is_confirmed(DONE_BEFORE_WORK);
}

#[test]
#[ignore = "night: a bug report takes many real runs"]
fn added_replica_still_fails() {
    let project = Project::with_bug_report(NO_IDEMPOTENCY_KEY);
    project.edit("system.toml", "[role.api]\nnodes = 1", "[role.api]\nnodes = 2");
    project.assert_recheck(1, "still-fails");
}

#[test]
#[ignore = "night: a bug report takes many real runs"]
fn reordered_roles_still_fail() {
    let project = Project::with_bug_report(NO_IDEMPOTENCY_KEY);
    let system = project.read("system.toml");
    let table = |header: &str| system.split_inclusive("\n\n").find(|text| text.starts_with(header)).unwrap();
    let worker = table("[role.worker]");
    let provider = table("[role.provider]");
    // Swap the two roles, so that the node number of the paused provider now refers to a different role.
    project.edit("system.toml", &format!("{worker}{provider}"), &format!("{provider}{worker}"));
    project.assert_recheck(1, "still-fails");
}

#[test]
#[ignore = "night: a recheck makes many real runs"]
fn tenfold_timeout_still_fails() {
    let project = Project::with_bug_report(NO_IDEMPOTENCY_KEY);
    project.edit("worker.py", "PROVIDER_TIMEOUT_SECONDS = 1\n", "PROVIDER_TIMEOUT_SECONDS = 10\n");
    project.assert_recheck(1, "still-fails");
}

#[test]
#[ignore = "night: a bug report takes many real runs"]
fn known_outbox_bug_does_not_hide_the_worker_bug() {
    let project = Project::with_reduced_run(NO_OUTBOX, "3m");
    // First check that `--known` recognizes the outbox bug. Otherwise, a bug report that matches nothing
    // would pass this test.
    project.assert_known(NO_OUTBOX);

    project.fix(NO_OUTBOX);
    project.introduce(DONE_BEFORE_WORK);
    // Include all faults of the known outbox bug, so that the faults alone can't distinguish the bugs. Delay
    // them, so that the worker still gets a job to lose.
    project.edit(NO_OUTBOX.schedule, "at = \"1s\"", "at = \"2.6s\"");
    project.edit(NO_OUTBOX.schedule, "at = \"2.5s\"", "at = \"4.1s\"");
    let both = project.read(DONE_BEFORE_WORK.schedule) + &project.read(NO_OUTBOX.schedule);
    fs::write(project.path("both.toml"), both).unwrap();

    let search = project.search("both.toml");
    assert_only_violates(&search, UNPAID);
    assert_partitioned_and_killed(&search, &["api", "worker"]);
}

#[test]
#[ignore = "night: needs packages from PyPI"]
fn failed_run_makes_its_own_bug_known() {
    let project = Project::with_failed_run(NO_IDEMPOTENCY_KEY);
    project.move_to_known("histories/runs/latest");
    project.assert_known(NO_IDEMPOTENCY_KEY);
}

#[test]
#[ignore = "night: five long runs"]
fn correct_service_is_valid_in_five_runs() {
    let project = Project::correct();
    for seed in 0..5 {
        let run = project.harness(&format!("{RUN_WITH_ALL_FAULTS} --strict --seed {seed}"));
        // Avoid `assert_verdict`, which lets nightly CI retry an inconclusive run. For a user, an
        // inconclusive run would block a correct change.
        assert_eq!(run.report["verdict"], "valid", "{run}");
        assert_partitioned_and_killed(&run, &["api", "worker", "provider", "db", "broker"]);
    }
}

#[test]
#[ignore = "night: a long run"]
fn idle_worker_is_invalid() {
    let project = Project::correct();
    // The worker starts and reports that it is ready, but it listens to the wrong queue.
    project.edit("worker.py", "celery.Worker(", "celery.Worker(queues=[\"unused\"], ");
    assert_only_violates(&project.harness(RUN_WITH_ALL_FAULTS), UNPAID);
}

#[test]
#[ignore = "night: needs packages from PyPI"]
fn ignored_client_key_is_caught_without_faults() {
    let project = Project::correct();
    let run = "run --system system.toml --rate 10 --time-limit 10";
    project.harness(run).assert_verdict("valid");

    project.edit("mistakes.py", "IGNORES_CLIENT_KEY = False", "IGNORES_CLIENT_KEY = True");
    assert_only_violates(&project.harness(run), "each accepted order exists once");
}

/// Returns a project with this mistake, and with its bug report in `known/`. Asserts that the
/// request-triggered faults in `nemesis` find the mistake, and reduce to one fault that always reproduces it.
#[track_caller]
fn project_with_named_step(mistake: Mistake, nemesis: &str) -> Project {
    let project = Project::correct();
    project.introduce(mistake);
    let run = project.harness(&format!("run --system system.toml --nemesis {nemesis}"));
    assert_only_violates(&run, mistake.invariant);

    let reduce = project.harness("reduce latest");
    let reduction = &reduce.report["reduction"];
    assert_eq!(reduction["after"]["faults"], 1, "{reduce}");
    assert!(reduction["steps"][0].as_str().unwrap().contains(" sends `"), "{reduce}");
    assert_eq!(reduction["failed_runs"], reduction["runs"], "{reduce}");
    project.move_to_known("histories/runs/latest/reduced");
    project
}

#[test]
#[ignore = "night: reducing and rechecking make many real runs"]
fn double_charge_reduces_to_one_request_and_is_known() {
    let project = project_with_named_step(NO_IDEMPOTENCY_KEY, "requests:worker");
    let flags = "--schedule known/bug/schedule.toml --seeds 0..1 --rate 5 --link-delay 0 --no-shrink";
    let search = project.harness(&format!("search --system system.toml {flags} --known known"));
    assert_eq!(search.report["known"][0]["runs"], 1, "{search}");

    project.fix(NO_IDEMPOTENCY_KEY);
    project.assert_recheck(0, "fixed");
}

#[test]
#[ignore = "night: reducing and rechecking make many real runs"]
fn outbox_fixes_a_kill_at_a_request() {
    let project = project_with_named_step(NO_OUTBOX, "kill-at-response:api");
    project.fix(NO_OUTBOX);
    project.harness("recheck known").assert_verdict("valid");
}

#[test]
#[ignore = "night: reducing and rechecking make many real runs"]
fn renamed_table_is_not_a_fix() {
    let project = project_with_named_step(DONE_BEFORE_WORK, "kill-at-response:worker");
    for file in ["api.py", "worker.py", "outbox.py", "schema.sql"] {
        let mut text = project.read(file);
        for keyword in ["TABLE", "INTO", "FROM", "UPDATE"] {
            text = text.replace(&format!("{keyword} outbox"), &format!("{keyword} pending"));
        }
        fs::write(project.path(file), text).unwrap();
    }
    project.assert_recheck(1, "still-fails");

    project.fix(DONE_BEFORE_WORK);
    let recheck = project.harness("recheck known");
    recheck.assert_verdict("valid");
    assert!(
        recheck.report["findings"][0]["reason"].as_str().unwrap().contains("no longer occurs"),
        "{recheck}"
    );
}

#[test]
#[ignore = "night: a recheck makes many real runs"]
fn disabling_client_retries_is_not_a_fix() {
    let project = Project::correct();
    project.edit("mistakes.py", "IGNORES_CLIENT_KEY = False", "IGNORES_CLIENT_KEY = True");
    project.harness("run --system system.toml --rate 10 --time-limit 10").assert_verdict("invalid");
    project.edit("system.toml", "idempotent = true", "");
    let recheck = project.harness("recheck histories/runs/latest");
    assert_eq!(recheck.report["findings"][0]["status"], "unknown", "{recheck}");
    assert!(recheck.report["findings"][0]["reason"].as_str().unwrap().contains("`idempotent`"), "{recheck}");
}

/// Runs a mistake's schedule among seven unrelated faults. Asserts that the HTML report names the fault
/// `responsible` as the likeliest cause.
#[track_caller]
fn assert_story_names(mistake: Mistake, responsible: &str) {
    let project = Project::correct();
    project.introduce(mistake);
    let own = project
        .read(mistake.schedule)
        .replace("at = \"1s", "at = \"13s")
        .replace("at = \"2.5s", "at = \"14.5s");
    fs::write(project.path("noisy.toml"), own + include_str!("unrelated_faults.toml")).unwrap();

    let run = project.harness("run --system system.toml --schedule noisy.toml --time-limit 28");
    run.assert_invalid_with_luck();
    assert_only_violates(&run, mistake.invariant);
    let faults = run.report["faults"].as_array().unwrap().len();
    assert!(faults > 7, "{run}");
    assert_eq!(
        run.report["findings"][0]["fault_ids"].as_array().unwrap().len(),
        faults,
        "a story rules out no fault"
    );
    let html = project.read("histories/runs/latest/report.html");
    assert!(html.contains(&format!("the best match by timing: {responsible}")), "{run}");
    assert!(html.contains("What happened to order_id"), "{run}");
}

#[test]
#[ignore = "night: a long run"]
fn story_of_a_double_charge_names_the_paused_provider() {
    assert_story_names(NO_IDEMPOTENCY_KEY, "provider (n5) was paused");
}

#[test]
#[ignore = "night: a long run"]
fn story_of_an_unpublished_job_names_the_killed_api() {
    assert_story_names(NO_OUTBOX, "api (n1) was killed");
}

#[test]
#[ignore = "night: a long run"]
fn story_of_an_unfinished_job_names_the_killed_worker() {
    assert_story_names(DONE_BEFORE_WORK, "worker (n4) was killed");
}
