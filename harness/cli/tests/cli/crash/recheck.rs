//! `harness recheck` on the findings of `harness crash`.

use std::fs;

use serde_json::{Value, json};

use super::{FILE_SURVIVES, WRITE, Workspace, assert_contains, harness_command, has_fuse};

/// Rechecks the latest run, and returns the result for its finding.
fn recheck(workspace: &Workspace, arguments: &[&str]) -> Value {
    let mut harness = harness_command();
    harness.args(["recheck", "--json", "runs/latest"]).args(arguments).current_dir(workspace.path(""));
    let report: Value = serde_json::from_slice(&harness.output().unwrap().stdout).unwrap();
    report.pointer("/findings/0").unwrap_or(&report).clone()
}

fn edit(workspace: &Workspace, file: &str, change: impl FnOnce(&mut Value)) {
    let path = workspace.path("runs/latest").join(file);
    let mut object = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    change(&mut object);
    fs::write(path, object.to_string()).unwrap();
}

#[test]
fn saved_command_is_used_only_if_the_run_has_no_case() {
    if !has_fuse() {
        return;
    }
    let workspace = Workspace::new();
    workspace.report("invalid", &["--no-shrink", "--sector", "512"], FILE_SURVIVES, WRITE);
    let flags = ["harness", "crash", "--max-states=9", "--junit", "missing/a.xml", "--threads", "1"];
    let words = [&flags[..], &["--check", FILE_SURVIVES, "--", "sh", "-c", WRITE]].concat();
    edit(&workspace, "finding.json", |finding| finding["command"]["words"] = json!(words));

    let from_case = recheck(&workspace, &["--bin", "bash"]);
    assert_eq!(from_case["status"], "still-fails", "{from_case}");
    assert_contains(&from_case["repeat"], "--sector 512");
    assert_contains(&from_case["repeat"], "-- bash -c");

    edit(&workspace, "results.json", |results| results["case"]["program"] = json!([]));
    assert_contains(&recheck(&workspace, &[]), "`program` is empty");

    // Imitate a run of release 0.1.5, which wrote neither of these keys. `recheck` must then use the saved
    // command.
    for key in ["case", "format"] {
        edit(&workspace, "results.json", |results| drop(results.as_object_mut().unwrap().remove(key)));
    }
    let from_command = recheck(&workspace, &[]);
    assert_eq!(from_command["status"], "still-fails", "{from_command}");
    assert_contains(&from_command["repeat"], "--max-states 9");
}

/// A `--check` command that passes if the files `db` and `db.v` are each either missing or complete.
const IS_INTACT: &str = "for f in {data}/db {data}/db.v; do ! test -e $f || grep -q end $f || exit 1; done";
const COMMIT: &str = "sync new; mv new db; sync .";

/// Runs `harness crash` on a script that fails `check`, and returns the working directory with the saved
/// finding. The script runs in `{data}`.
fn with_finding(check: &str, script: &str) -> Workspace {
    let workspace = Workspace::new();
    workspace.report("invalid", &["--no-shrink"], check, &format!("cd {{data}}; {script}"));
    // Pretend that every run failed, so that `recheck` needs only two passing runs to confirm a fix.
    edit(&workspace, "finding.json", |finding| finding["rate"] = json!({ "failed": 100, "runs": 100 }));
    workspace
}

#[track_caller]
fn assert_status(workspace: &Workspace, script: &str, status: &str, reason: &str) {
    let result = recheck(workspace, &["--", "sh", "-c", &format!("cd {{data}}; {script}")]);
    assert_eq!(result["status"], status, "{script}: {result}");
    assert_contains(&result["reason"], reason);
}

#[test]
fn fix_must_still_write_its_data_to_the_faulty_disk() {
    if !has_fuse() {
        return;
    }
    let workspace = with_finding(IS_INTACT, "for i in $(seq 20); do echo $i; done > db; echo end >> db");
    let batch = "echo $(seq 20) end";
    assert_status(&workspace, &format!("{batch} > new; {COMMIT}"), "fixed", "");
    assert_status(&workspace, &format!("{batch} > new; sync new; mv new db.v"), "fixed", "");

    let outside = format!("{batch} > $OLDPWD/db");
    assert_status(&workspace, &outside, "unknown", "changed nothing");
    assert_status(&workspace, &format!("{outside}; {batch} > log"), "unknown", "no longer writes");
    assert_status(&workspace, &format!("{outside}; ln -s $OLDPWD/db db"), "unknown", "no longer writes");
    let far_less = format!("echo end > new; {COMMIT}");
    assert_status(&workspace, &far_less, "unknown", "wrote far less");

    // Release 0.1.5 didn't record how much the failed run wrote, so its findings accept a program that writes
    // far less.
    edit(&workspace, "finding.json", |finding| finding["setup"] = json!({ "seed": 1 }));
    assert_status(&workspace, &far_less, "fixed", "");
}

#[test]
fn fix_must_acknowledge_as_much_as_the_failed_run() {
    if !has_fuse() {
        return;
    }
    let check = format!("{IS_INTACT}; ! test -s {{output}} || test -e {{data}}/db");
    let save = format!("echo end > new; {COMMIT}");
    let workspace = with_finding(&check, "echo end > db; seq 10");
    assert_status(&workspace, &format!("{save}; seq 10"), "fixed", "");
    assert_status(&workspace, &format!("{save}; seq 1"), "unknown", "acknowledged far less");

    let always_silent = with_finding(&check, "echo end > db");
    assert_status(&always_silent, &save, "fixed", "");
}
