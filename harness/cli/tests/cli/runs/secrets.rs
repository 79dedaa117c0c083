//! Tests that the harness redacts passwords. The test programs print passwords that start with `hush`, and
//! the tests search the harness's output and files for that word.
//!
//! The secrets that a system file declares are tested in `applications`.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use nemesis_net::{Launch, Port, Process, Supervisor};
use tempfile::TempDir;

use super::containers::TestImage;
use super::machine::PYTHON_PATH;
use super::processes::becomes_true;
use super::{Run, test_dir};

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
templates = ["server.conf", "more users.conf"]
start = ["python3", "-S", "node.py", "--admin-password", "hush-flag", "{api-token}"]
prepare = ["sh", "prepare.sh"]
setup = ["cat", "{config}/server.conf", "{config}/more users.conf"]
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

/// A client whose reads return an element that nobody added, so the history is always invalid. All writes
/// fail, so that the finding's name doesn't depend on whether a write preceded the first read.
const CLIENT: &str = r#"
import json, sys
print(sys.argv[1], file=sys.stderr, flush=True)
for line in sys.stdin:
    if json.loads(line)["f"] == "read":
        outcome = {"type": "ok", "value": [999999]}
    else:
        outcome = {"type": "fail", "error": sys.argv[1]}
    print(json.dumps(outcome), flush=True)
"#;

/// A fake Redis server whose reads return an element that nobody added. A client's first operation fails with
/// an error that quotes the password.
const REDIS: &str = r#"
import socketserver, sys
replies = {
    b"INFO": b"$11\r\nrole:master",
    b"SADD": b"-OOM no room",
    b"EXEC": b"*2\r\n*1\r\n$6\r\nmaster\r\n*1\r\n$6\r\n999999",  # A read is ROLE and SMEMBERS.
    b"SCAN": b"*2\r\n$1\r\n0\r\n*0",
}
class Connection(socketserver.StreamRequestHandler):
    def handle(self):
        password = None
        errors = [b"-OOM no room for hush/login"]
        for count in self.rfile:
            words = [self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2] for _ in range(int(count[1:]))]
            if words[0] == b"AUTH":
                password = words[-1]
            fails = errors and words[0] in [b"SADD", b"EXEC"]
            reply = errors.pop() if fails else replies.get(words[0], b"+OK")
            self.wfile.write((reply if password == b"hush/login" else b"-NOAUTH") + b"\r\n")
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Connection).serve_forever()
"#;

const COMPOSE_SYSTEM: &str = r#"
compose = "compose.yaml"
protocol = "command"
client = ["python3", "-S", "client.py", "no-password"]
defaults = { workload = "set", concurrency = 1, rate = 20 }
timeouts = { start = "300s", op = "120s" }
role.db.port = 2379
"#;

const COMPOSE: &str = "
services:
  db:
    image: IMAGE
    init: true
    command: [sh, /start.sh, --admin-password, hush-flag]
    environment: { MYSQL_PWD: hush-literal, FROM_DOTENV: '${DB_PASS}', FROM_SHELL: '${INHERITED_TOKEN}' }
    env_file: production
    secrets: [license]
    volumes: ['./start.sh:/start.sh:ro', './server.conf:/server.conf:ro']
secrets:
  license: { file: ./license }
";

/// A startup script that prints its secrets, and fails if any of them arrives redacted. It runs etcd only to
/// provide an open port.
const START_SERVICE: &str = r#"
read -r license </run/secrets/license
read -r directive mounted </server.conf
for value in "$2" "$MYSQL_PWD" "$FROM_DOTENV" "$FROM_SHELL" "$SESSION_SECRET" "$license" "$mounted"; do
    case $value in h?sh-*) echo "the service got $value";; *) exit 3;; esac
done
exec etcd --data-dir /data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://db:2379 \
    --listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 \
    --initial-cluster default=http://127.0.0.1:2380
"#;

const SYSTEM_FILE: &str = "--system system.toml";
const SETTINGS: &str = "--set api-token=hush-option --set db-password=hush-setting";
const FLAGS: &str = "--nemesis none --time-limit 1 --out out";
const VARIABLES: [(&str, &str); 2] =
    [("SECRET_API_TOKEN", "hush-option"), ("SECRET_DB_PASSWORD", "hush-setting")];

fn project() -> TempDir {
    test_dir(&[
        ("system.toml", SYSTEM),
        ("node.py", NODE),
        ("client.py", CLIENT),
        ("server.conf", "requirepass hush-template\n"),
        ("more users.conf", "masterauth hush-spaces\n"),
        ("prepare.sh", ". ./.env\nPGPASSWORD=hush-script\necho $PGPASSWORD $SESSION_SECRET\n"),
        (".env", "SESSION_SECRET=hush-env-file\n"),
    ])
}

/// Starts the fake server [`REDIS`]. Returns its process, and the harness flags for testing it.
fn start_redis(project: &TempDir, port: &Port) -> (Process, String) {
    let launch = Launch {
        program: "python3".into(),
        arguments: ["-S", "-c", REDIS, &port.address().port().to_string()].map(Into::into).into(),
        stdout: project.path().join("redis.log"),
        stderr: project.path().join("redis.log"),
        ..Launch::default()
    };
    let process = Supervisor::start().unwrap().spawn(launch).unwrap();
    assert!(becomes_true(|| TcpStream::connect(port.address()).is_ok()));
    let url = format!("redis://ann:hush%2Flogin@{}", port.address());
    (process, format!("--system {url} --workload set --concurrency 1 --rate 20 --op-timeout 120"))
}

/// Runs a command, and asserts that it leaks no password.
fn harness(project: &TempDir, words: &str, variables: &[(&str, &str)]) -> Run {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(words.split_whitespace()).current_dir(project).stdin(Stdio::null());
    harness
        .env("PATH", &*PYTHON_PATH)
        .env("INHERITED_TOKEN", "hush-inherited")
        .envs(variables.iter().copied());
    let run = Run::from_command(&mut harness);
    let name = project.path().file_name().unwrap().to_str().unwrap();
    assert_no_password(&format!("{}{}", run.stdout, run.stderr), name, words);
    assert_safe_to_upload(&project.path().join("out"), name);
    run
}

fn assert_no_password(text: &str, project_name: &str, source: &str) {
    // Ignore the temporary directory's random name, which could contain `hush`.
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

/// Runs `run`, `check`, `reduce`, `recheck` and `search` on a failing system, and asserts that none of them
/// leaks a password.
fn assert_no_command_leaks(project: &TempDir, system: &str, settings: &str, variables: &[(&str, &str)]) {
    // If `settings` passes the secrets with `--set`, `recheck` must work without the environment variables.
    let recheck_variables = if settings.is_empty() { variables } else { &[] };
    for (words, variables) in [
        (format!("run {system} {FLAGS} {settings}"), &[][..]),
        ("check out/latest".to_owned(), &[]),
        ("reduce out/latest --for 1s".to_owned(), variables),
        (format!("recheck out/latest/reduced --out out {settings}"), recheck_variables),
        (format!("search {system} {FLAGS} {settings} --seeds 0..1 --reduce-for 1s"), &[]),
    ] {
        let run = harness(project, &words, variables);
        assert_eq!(run.code, Some(1), "{words}: {run}");
    }
    assert!(project.path().join("out/latest-search/finding-1-runs").is_dir());
}

#[test]
fn run_leaks_no_password_and_can_be_checked_and_replayed() {
    let project = project();
    let run = harness(&project, &format!("run {SYSTEM_FILE} {FLAGS} {SETTINGS} --verbose"), &[]);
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
fn killed_run_leaks_no_password() {
    let system = "protocol = 'redis'\nnodes = 1\nstart = ['sh', 'node.sh']\ntimeouts.start = '600s'";
    let node = r#"printf 'with %.6s' "$INHERITED_TOKEN"; echo "${INHERITED_TOKEN#??????}"
        echo "$INHERITED_TOKEN" >"$HARNESS_DATA.log"
        echo one >/dev/stderr; echo two >/dev/stderr; exec sleep 600"#;
    let project = test_dir(&[("system.toml", system), ("node.sh", node)]);
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(format!("run {SYSTEM_FILE} {FLAGS}").split(' ')).current_dir(&project);
    harness.env("INHERITED_TOKEN", "hush-inherited").stdout(Stdio::null()).stderr(Stdio::null());
    let mut harness = harness.spawn().unwrap();
    let read =
        |name| fs::read_to_string(project.path().join("out/latest/nodes/n1").join(name)).unwrap_or_default();
    let has_printed = becomes_true(|| read("stderr").contains("two") && !read("stdout").is_empty());
    harness.kill().unwrap();
    harness.wait().unwrap();

    assert!(has_printed);
    assert_eq!(read("stdout"), "with [redacted]\n");
    assert_eq!(read("stderr"), "one\ntwo\n");
    let own_log = project.path().join("out/latest/nodes/n1/data.log");
    assert!(becomes_true(|| fs::metadata(&own_log).unwrap().mode() & 0o777 == 0o600));
}

#[test]
#[ignore = "night: real runs"]
fn search_reduce_and_recheck_leak_no_password() {
    assert_no_command_leaks(&project(), SYSTEM_FILE, SETTINGS, &VARIABLES);
}

#[test]
fn run_leaks_no_password_of_a_url() {
    let project = test_dir(&[]);
    let port = Port::reserve().unwrap();
    let (_server, system) = start_redis(&project, &port);

    harness(&project, &format!("run {system} {FLAGS} --verbose --json"), &[]).assert_verdict("invalid");
    let history = fs::read_to_string(project.path().join("out/latest/history.jsonl")).unwrap();
    assert!(history.contains("no room for [redacted]"), "{history}");
    harness(&project, "check out/latest --json", &[]).assert_verdict("invalid");
}

#[test]
#[ignore = "night: real runs"]
fn no_command_leaks_the_password_of_a_url() {
    let project = test_dir(&[]);
    let port = Port::reserve().unwrap();
    let (_server, system) = start_redis(&project, &port);
    assert_no_command_leaks(&project, &system, "", &[("SECRET_URL_PASSWORD", "hush/login")]);
}

#[test]
#[ignore = "night: real runs"]
fn no_command_leaks_a_password_of_a_compose_project() {
    let Some(image) = TestImage::import() else { return };
    let project = test_dir(&[
        ("system.toml", COMPOSE_SYSTEM),
        ("compose.yaml", &COMPOSE.replace("IMAGE", &image.0)),
        ("start.sh", START_SERVICE),
        ("client.py", CLIENT),
        ("server.conf", "requirepass hush-mounted\n"),
        ("license", "hush-license\n"),
        ("production", "SESSION_SECRET=hush-env-file\n"),
        (".env", "DB_PASS=hush-dotenv\n"),
    ]);
    assert_no_command_leaks(&project, SYSTEM_FILE, "", &[]);
    let log = fs::read_to_string(project.path().join("out/latest-search/finding-1/nodes.log")).unwrap();
    assert_eq!(log.matches("the service got ").count(), 7, "{log}");
}
