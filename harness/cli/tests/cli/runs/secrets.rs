//! Supplies passwords that start with `hush`, has every program print them, and looks for them in all output.
//!
//! The passwords of a Compose project are tested in `containers`, and declared secrets in `applications`.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::{Run, folder};

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
templates = ["server.conf"]
start = ["python3", "-S", "node.py", "--admin-password", "hush-flag", "{api-token}"]
prepare = ["sh", "prepare.sh"]
setup = ["cat", "{config}/server.conf"]
client = ["python3", "-S", "client.py", "amqp://ann:hush%2Furl@mq"]
options.api-token.default = ""
# This matches only if the node gets the real values, and the pattern sees them.
output.findings = ['h.sh-option.*h.sh-setting']
defaults = { workload = "set", concurrency = 1, rate = 20 }
timeouts = { start = "120s", op = "120s" }

[environment]
MYSQL_PWD = "hush \"it's\" <&>"
RABBITMQ_DEFAULT_PASS = "hush1"
DSN = "ann:hush-in-dsn@tcp(db)/shop"
POSTGRES_PASSWORD = "postgres"
OTHER_PASSWORD = "1"
"#;

const NODE: &str = r#"
import html, json, os, shlex, socket, sys, urllib.parse
env = os.environ
print(*sys.argv, open(env["HARNESS_CONFIG"] + "/server.conf").read(), "postgres 1", flush=True)
for name in ["MYSQL_PWD", "RABBITMQ_DEFAULT_PASS", "DSN", "INHERITED_TOKEN"]:
    for encode in [str, repr, json.dumps, html.escape, shlex.quote, urllib.parse.quote_plus]:
        print(encode(env[name]), file=sys.stderr, flush=True)
server = socket.create_server((env["HARNESS_HOST"], int(env["HARNESS_PORT"])))
while True:
    server.accept()
"#;

/// Every read returns an element that nobody added, so the final read makes the history invalid at any speed.
const CLIENT: &str = r#"
import json, sys
print(sys.argv[1], file=sys.stderr, flush=True)
for number, line in enumerate(sys.stdin):
    if json.loads(line)["f"] == "read":
        outcome = {"type": "ok", "value": [999999]}
    else:
        outcome = {"type": "ok"} if number % 2 else {"type": "fail", "error": sys.argv[1]}
    print(json.dumps(outcome), flush=True)
"#;

const SETTINGS: &str = "--set api-token=hush-option --set db-password=hush-setting";
const FLAGS: &str = "--system system.toml --nemesis none --time-limit 1 --out out";
const VARIABLES: [(&str, &str); 2] =
    [("SECRET_API_TOKEN", "hush-option"), ("SECRET_DB_PASSWORD", "hush-setting")];

fn project() -> TempDir {
    folder(&[
        ("system.toml", SYSTEM),
        ("node.py", NODE),
        ("client.py", CLIENT),
        ("server.conf", "requirepass hush-template\n"),
        ("prepare.sh", ". ./.env\nPGPASSWORD=hush-script\necho $PGPASSWORD $SESSION_SECRET\n"),
        (".env", "SESSION_SECRET=hush-env-file\n"),
    ])
}

/// Runs a command, and asserts that it leaks no password.
fn harness(project: &TempDir, words: &str, variables: &[(&str, &str)]) -> Run {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(words.split_whitespace()).current_dir(project).stdin(Stdio::null());
    harness
        .env("PATH", &*PYTHON_PATH)
        .env("INHERITED_TOKEN", "hush-inherited")
        .envs(variables.iter().copied());
    let run = Run::of(&mut harness);
    let name = project.path().file_name().unwrap().to_str().unwrap();
    assert_no_password(&format!("{}{}", run.stdout, run.stderr), name, words);
    assert_safe_to_upload(&project.path().join("out"), name);
    run
}

fn assert_no_password(text: &str, project_name: &str, source: &str) {
    // The project's random name could contain the mark.
    let leak = text.lines().find(|line| line.replace(project_name, "").contains("hush"));
    assert_eq!(leak, None, "{source}");
}

fn assert_safe_to_upload(path: &Path, project_name: &str) {
    let metadata = fs::symlink_metadata(path).unwrap();
    if path.ends_with("nodes/n1/config") || path.ends_with("nodes/n1/data") {
        assert_eq!(metadata.mode() & 0o777, 0o700, "{}", path.display());
    } else if metadata.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            assert_safe_to_upload(&entry.unwrap().path(), project_name);
        }
    } else if metadata.is_file() {
        assert_no_password(
            &String::from_utf8_lossy(&fs::read(path).unwrap()),
            project_name,
            &path.to_string_lossy(),
        );
    }
}

#[test]
fn run_leaks_no_password_and_can_be_checked_and_replayed() {
    let project = project();
    let run = harness(&project, &format!("run {FLAGS} {SETTINGS} --verbose"), &[]);
    assert_eq!(run.code, Some(1), "{run}");
    let read = |name| fs::read_to_string(project.path().join("out/latest").join(name)).unwrap();
    for name in ["nodes.log", "setup", "nodes/n1/stderr", "nodes/n1/prepare", "nodes/n1/clients"] {
        assert!(read(name).contains("[redacted]"), "{name}: {}", read(name));
    }
    assert!(read("nodes/n1/stdout").contains("postgres 1"), "trivial passwords must not damage a log");
    harness(&project, "check out/latest --json", &[]).assert_verdict("invalid");

    let words = "run --replay out/latest --out out --json";
    let incomplete = harness(&project, words, &VARIABLES[..1]);
    assert!(incomplete.stderr.contains("set the environment variable SECRET_DB_PASSWORD"), "{incomplete}");
    let replay = harness(&project, words, &VARIABLES);
    assert!(replay.report["findings"].to_string().contains("log: h.sh-option"), "{replay}");
}

#[test]
#[ignore = "night: real runs"]
fn search_reduce_and_recheck_leak_no_password() {
    let project = project();
    for (words, variables) in [
        (format!("run {FLAGS} {SETTINGS}"), &[][..]),
        ("reduce out/latest --for 1s".to_owned(), &VARIABLES),
        (format!("recheck out/latest/reduced --out out {SETTINGS}"), &[]),
        (format!("search {FLAGS} {SETTINGS} --seeds 0..1 --reduce-for 1s"), &[]),
    ] {
        let run = harness(&project, &words, variables);
        assert_eq!(run.code, Some(1), "{words}: {run}");
    }
    assert!(project.path().join("out/latest-search/finding-1-runs").is_dir());
}
