//! End-to-end tests of system files that define their own operations and invariants.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::machine::PYTHON_PATH;
use super::{
    EXAMPLES, Run, check_again, command, decided, detects, has_fuse, has_namespaces, has_postgres, run,
    test_dir,
};

/// A counter over HTTP. With the argument `on`, it forgets every fifth addition.
const SERVER: &str = r#"
import json, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
total = added = 0
class Handler(BaseHTTPRequestHandler):
    def respond(self, status):
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps({"total": total}).encode())
    def do_GET(self):
        self.respond(200)
    def do_POST(self):
        global total, added
        n = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["n"]
        added += n < 3
        if n < 3 and not (sys.argv[3] == "on" and added % 5 == 0):
            total += n
        self.respond(200 if n < 3 else 409)
HTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
"#;

const SYSTEM: &str = r#"
protocol = "http"
nodes = 1
start = ["python3", "server.py", "{host}", "{port}", "{forgets}"]
timeouts = { op = "60s" }
defaults = { rate = 100 }
options.forgets.default = "off"
op.add = { request = "POST /total", arguments.n = { min = 1, max = 3 }, fail = [409] }
op.total = { request = "GET /total", final = true }
[[invariant]]
name = "it adds up"
"#;

const MODEL: &str = r#"
import json, sys
print('{"state": 0}', flush=True)
for step in map(json.loads, sys.stdin):
    state = step["state"] + step["value"].get("n", 0)
    is_possible = step.get("result", {"total": state}) == {"total": state}
    print(json.dumps({"state": state} if is_possible else {"impossible": True}), flush=True)
"#;

/// Creates a directory with the counter system, using this rule as its invariant.
fn counter(rule: &str) -> TempDir {
    test_dir(&[("server.py", SERVER), ("model.py", MODEL), ("system.toml", &format!("{SYSTEM}{rule}"))])
}

fn briefly(dir: &TempDir) -> Run {
    run(dir, "--system system.toml --time-limit 2")
}

fn shown_ops(run: &Run) -> &[serde_json::Value] {
    run.report["checks"][0]["witness"]["ops"].as_array().unwrap()
}

const WITH_MODEL: &str = r#"model = ["python3", "model.py"]"#;

#[test]
#[ignore = "night: real run"]
fn model_accepts_a_correct_service() {
    let dir = counter(WITH_MODEL);
    let run = decided(&dir, "--system system.toml --time-limit 2");
    run.assert_verdict("valid");
    assert!(run.report["figures"]["by_f"]["add"]["fail"].as_u64() > Some(0), "{run}");
    assert!(check_again(&dir, 0).contains("\"it adds up\" holds"));
}

#[test]
fn model_finds_the_lost_addition_of_a_service() {
    let dir = counter(WITH_MODEL);
    let run = detects(&dir, "--system system.toml --time-limit 2 --set forgets=on");
    assert!(run.reason().starts_with("\"it adds up\": ") && !shown_ops(&run).is_empty(), "{run}");
    let adds = &run.report["figures"]["by_f"]["add"];
    assert!(adds["ok"].as_u64() >= Some(5) && adds["fail"].as_u64() > Some(0), "{run}");
    check_again(&dir, 1);
}

#[test]
#[ignore = "night: real run"]
fn program_gets_the_history() {
    let script = r#"test -s "$HARNESS_HISTORY" && echo '{"verdict":"valid"}'"#;
    briefly(&counter(&format!("command = ['sh', '-c', {script:?}]"))).assert_verdict("valid");
}

#[test]
#[ignore = "night: real run"]
fn application_without_invariants_is_unknown() {
    let system = SYSTEM.split("[[invariant]]").next().unwrap();
    let run = briefly(&test_dir(&[("server.py", SERVER), ("system.toml", system)]));
    run.assert_verdict("unknown");
    assert_eq!(run.reason(), "no invariant was evaluated");
}

/// A counter with idempotency keys. With the argument `off`, it ignores them.
const SERVER_WITH_KEYS: &str = r#"
import json, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
keys: list[str] = []
class Handler(BaseHTTPRequestHandler):
    def respond(self, body: object) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())
    def do_GET(self) -> None:
        self.respond({"keys": keys})
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        key = self.headers["Idempotency-Key"]
        if sys.argv[3] == "off" or key not in keys:
            keys.append(key)
        self.respond({"total": keys.index(key) + 1})
HTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
"#;

const SYSTEM_WITH_KEYS: &str = r#"
protocol = "http"
nodes = 1
start = ["python3", "server.py", "{host}", "{port}", "{deduplicates}"]
timeouts = { op = "60s" }
defaults = { rate = 100, concurrency = 3 }
options.deduplicates.default = "on"
[op.add]
request = "POST /"
headers.Idempotency-Key = "{id}"
arguments = { id = "uuid", n = { min = 1, max = 1 } }
idempotent = true
[op.list]
request = "GET /"
final = true
[[invariant]]
name = "stored once"
acknowledged = "add.id"
appears-in.op = "list.keys"
exactly-once = true
[[invariant]]
name = "it adds up"
model = ["python3", "model.py"]
ops = ["add"]
[[invariant]]
name = "totals differ"
command = ["python3", "once.py", "add", "total"]
"#;

fn counter_with_keys() -> TempDir {
    let once = fs::read_to_string(Path::new(EXAMPLES).join("services/once.py")).unwrap();
    test_dir(&[
        ("server.py", SERVER_WITH_KEYS),
        ("model.py", MODEL),
        ("once.py", &once),
        ("system.toml", SYSTEM_WITH_KEYS),
    ])
}

#[test]
fn ignored_idempotency_key_is_caught_without_faults() {
    let run = detects(&counter_with_keys(), "--system system.toml --time-limit 2 --set deduplicates=off");
    assert!(run.reason().starts_with("\"stored once\": duplicate"), "{run}");
}

#[test]
fn honored_idempotency_key_satisfies_a_rule_a_model_and_a_program() {
    let dir = counter_with_keys();
    let run = decided(&dir, "--system system.toml --time-limit 2");
    run.assert_verdict("valid");
    let writes = run.report["invariants"][0]["writes"]["acknowledged"].as_u64().unwrap();
    let attempts = run.report["figures"]["by_f"]["add"]["ok"].as_u64().unwrap();
    assert!(attempts > writes, "no op was repeated: {run}");
}

/// A server whose logins expire after four requests. All secrets start with `hush`, and it leaks them in
/// every rejection and log line.
const SERVER_WITH_LOGIN: &str = r#"
import json, sys, uuid
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs
uses = {}
class Handler(BaseHTTPRequestHandler):
    def respond(self, status, body, *headers):
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())
    def is_known(self):
        token, cookie = self.headers["Authorization"].split()[1], self.headers["Cookie"]
        print(token, cookie, flush=True)
        uses[token, cookie] += 1
        if uses[token, cookie] > 4:
            self.respond(401, [token, cookie])
        return uses[token, cookie] <= 4
    def do_GET(self):
        if self.is_known():
            self.respond(200, {"note": {"key": f"hush-{uuid.uuid4()}"}}, ("ETag", "7"))
    def do_POST(self):
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        if self.path == "/login":
            assert form == {"password": ["hush &password"], "tenant": ["hush-tenant"]}
            token, cookie = f"hush-{uuid.uuid4()}", f"id=hush-{uuid.uuid4()}"
            uses[token, cookie] = 0
            self.respond(200, {"jwt": token, "form": form}, ("Set-Cookie", cookie + "; Secure; Path=/"))
        elif self.is_known():
            assert form["key"][0].startswith("hush") and self.headers["If-Match"] == "7"
            self.respond(200, form)
HTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
"#;

const SYSTEM_WITH_LOGIN: &str = r#"
protocol = "http"
nodes = 1
start = ["python3", "server.py", "{host}", "{port}", "{password}"]
timeouts = { op = "60s" }
defaults = { rate = 100, concurrency = 1 }
options.password.default = ""
secrets = ["password", "key"]
headers.Authorization = "Bearer {login.jwt}"
login = { request = "POST /login", form = { password = "{password}", tenant = "{env.TENANT}" } }
invariant = [{ name = "sees", command = ["sh", "-c", 'grep "h[u]sh" "$1" && echo "$0"', '{"verdict":"valid"}', "{history}"] }]
op.read = { request = "GET /", final = true, weight = 1 }
[op.write]
arguments.key.last = "read.note.key"
steps = [
    { request = "GET /", take.version.header = "ETag" },
    { request = "POST /", headers.If-Match = "{version}", form.key = "{key}", take.echo = "key.0" },
]
"#;

#[test]
fn clients_log_in_again_and_no_secret_is_recorded() {
    let dir = test_dir(&[("server.py", SERVER_WITH_LOGIN), ("system.toml", SYSTEM_WITH_LOGIN)]);
    let mut harness = command(dir.path(), "--system system.toml --time-limit 3 --seed 1");
    harness.args(["--set", "password=hush &password"]);
    assert!(Run::from_command(harness.env_remove("TENANT")).stderr.contains("variable TENANT is not set"));

    let run = Run::from_command(harness.env("TENANT", "hush-tenant"));
    let counts = &run.report["figures"]["by_f"];
    assert!(counts["login"]["ok"].as_u64() > Some(1) && counts["write"]["ok"].as_u64() > Some(0), "{run}");
    assert_eq!(run.report["figures"]["ops"]["info"], 0, "{run}");
    assert_eq!(run.report["invariants"][0]["verdict"], "valid", "it must see the real values: {run}");

    assert!(!run.to_string().contains("hush"), "{run}");
    for file in fs::read_dir(dir.path().join("latest")).unwrap().map(|entry| entry.unwrap().path()) {
        assert!(!fs::read_to_string(&file).unwrap_or_default().contains("hush"), "{}", file.display());
    }
    assert!(fs::read_to_string(dir.path().join("latest/nodes.log")).unwrap().contains("id=secret-"));
    assert_eq!(super::record(&dir, "case.json")["chosen"]["set"][0], "password=env:SECRET_PASSWORD");
}

/// The worker always exits immediately, so the harness must keep restarting it. It creates the file `done`
/// only after the `eventually` invariant was first evaluated, so that invariant must be retried.
#[test]
fn supervised_worker_without_a_port_finishes_in_time() {
    if !has_namespaces() {
        return;
    }
    let system = r#"
        protocol = "http"
        connect-to = "app"
        timeouts = { op = "60s" }
        defaults = { rate = 50 }
        role.app = { nodes = 1, start = ["python3", "server.py", "{host}", "{port}", "off"] }
        op.add = { request = "POST /total", arguments.n.one-of = [1] }
        invariant = [
            { name = "asked last", command = ["sh", "done.sh", "last"] },
            { name = "the work ends", command = ["sh", "done.sh", "asked"], eventually = "60s" },
        ]
        [role.worker]
        nodes = 1
        port = false
        supervised = true
        start = ["sh", "-c", "test -e asked && touch done; exit 0"]"#;
    let done = r#"test -e done && verdict=valid; touch "$1"; echo "{\"verdict\":\"${verdict:-invalid}\"}""#;
    let dir = test_dir(&[("server.py", SERVER), ("done.sh", done), ("system.toml", system)]);
    let run = run(&dir, "--system system.toml --time-limit 1");
    let verdicts = run.report["invariants"].as_array().unwrap().iter().map(|finding| &finding["verdict"]);
    assert_eq!(verdicts.collect::<Vec<_>>(), ["valid", "valid"], "{run}");
    assert!(run.report["notes"].to_string().contains("after it had ended, last with exit 0"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn worker_that_keeps_failing_is_not_valid() {
    if !has_namespaces() {
        return;
    }
    let system = r#"
        protocol = "http"
        connect-to = "app"
        role.app = { nodes = 1, start = ["python3", "server.py", "{host}", "{port}", "off"] }
        role.worker = { nodes = 1, port = false, supervised = true, start = ["false"] }
        op.add = { request = "POST /total", arguments.n.one-of = [1] }
        invariant = [{ name = "anything", command = ["echo", '{"verdict":"valid"}'] }]"#;
    let run = briefly(&test_dir(&[("server.py", SERVER), ("system.toml", system)]));
    run.assert_verdict("unknown");
    assert!(run.reason().contains("n2 keeps failing"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn work_that_never_ends_is_invalid() {
    let run = briefly(&counter(
        r#"command = ["echo", '{"verdict":"invalid"}']
        eventually = "1s""#,
    ));
    run.assert_verdict("invalid");
    assert!(run.reason().ends_with("s after the last op"), "{run}");
}

const DATABASE: &str = r#"
protocol = "postgres"
timeouts = { op = "60s" }
defaults = { rate = 100 }
[role.db]
system = "postgres"
setup = ["psql", "-h", "{host}", "-U", "postgres", "-c", "CREATE TABLE notes (id int, text text)"]
[op.note]
arguments = { id = "unique", text.one-of = ["it's \\ {id}'); --"] }
sql = "INSERT INTO notes VALUES ({id}, {text})"
[[invariant]]
name = "texts arrive"
sql = "SELECT * FROM notes WHERE text <> $$it's \\ {id}'); --$$;"
[[invariant]]
name = "the other"
every = "100ms"
"#;

#[test]
#[ignore = "night: real run"]
fn queries_name_their_ops() {
    if !has_namespaces() || !has_postgres() {
        return;
    }
    let with = |sql: &str, flags: &str| {
        let dir = test_dir(&[("system.toml", &format!("{DATABASE}sql = {sql:?}"))]);
        run(&dir, &format!("--system system.toml {flags}"))
    };
    with("SELECT id FROM notes WHERE id < 0 -- never", "--time-limit 3").assert_verdict("valid");

    let run = with("SELECT id FROM notes WHERE id = 3", "--time-limit 600 --fail-fast");
    run.assert_verdict("invalid");
    assert_eq!(run.reason(), "\"the other\": its query found (id = 3) on n1");
    assert!(matches!(shown_ops(&run), [op] if op["value"]["id"] == 3), "{run}");

    let run = with("SELECT FROM notes WHERE (SELECT id FROM notes) < 0", "--time-limit 3");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("more than one row"), "{run}");

    let run = with("SELECT 0 AS id", "--time-limit 3");
    run.assert_verdict("unknown");
    assert!(run.reason().contains("violated before the run began, by (id = 0)"), "{run}");
    let run = with("SELECT 0 AS id UNION SELECT id FROM notes WHERE id = 3", "--time-limit 3");
    assert!(run.reason().ends_with("found (id = 3) on n1, besides rows from before the run"), "{run}");
}

#[test]
fn query_of_an_invariant_cannot_write() {
    if !has_namespaces() || !has_postgres() {
        return;
    }
    let dir = test_dir(&[("system.toml", &format!("{DATABASE}sql = 'SELECT id FROM notes FOR UPDATE'"))]);
    let run = run(&dir, "--system system.toml --time-limit 1 --start-timeout 600");
    assert!(run.code == Some(254) && format!("{run}").contains("read-only transaction"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn query_finds_lost_and_duplicate_writes() {
    if !has_namespaces() || !has_postgres() {
        return;
    }
    let with = |sql: &str| {
        let rule = format!("acknowledged = 'note.id'\nexactly-once = true\nappears-in.sql = {sql:?}");
        let system = DATABASE.replace("every = \"100ms\"", &rule);
        run(&test_dir(&[("system.toml", &system)]), "--system system.toml --time-limit 3")
    };
    // Put 300 extra rows first, to show that `appears-in` isn't subject to the row limit of ordinary
    // invariant queries.
    with("SELECT -n AS id FROM generate_series(1, 300) AS n UNION ALL SELECT id FROM notes")
        .assert_verdict("valid");

    let run = with("SELECT CASE id WHEN 3 THEN 4 ELSE id END FROM notes");
    run.assert_verdict("invalid");
    let names = [0, 1].map(|index| &run.report["findings"][index]["name"]);
    assert_eq!(names, ["invariant: the other (lost write)", "invariant: the other (duplicate)"]);
    assert!(matches!(shown_ops(&run), [op] if op["value"]["id"] == 3), "{run}");
    assert_eq!(run.report["writes"]["lost"], 1);
}

#[test]
fn model_program_checks_a_recorded_history() {
    let dir = test_dir(&[]);
    let check = |read: &str, model: &str| {
        let line = |kind: &str, f: &str, value: &str| {
            format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value}}}\n")
        };
        let put = line("invoke", "put", "\"a\"") + &line("ok", "put", "\"a\"");
        fs::write(
            dir.path().join("h.jsonl"),
            put + &line("invoke", "get", "null") + &line("ok", "get", read),
        )
        .unwrap();
        let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
        harness
            .args(["check", "h.jsonl", "--model-program", model])
            .current_dir(&dir)
            .output()
            .unwrap()
            .status
            .code()
    };
    let map = format!("python3 '{EXAMPLES}/map-model.py'");
    assert_eq!([check("\"a\"", &map), check("\"b\"", &map)], [Some(0), Some(1)]);
    assert_eq!([check("\"b\"", r#"echo '{"state":0}'"#), check("\"b\"", "true")], [Some(2), Some(254)]);
}

#[test]
fn python_package_passes_its_tests() {
    assert_python_tests_pass("test_package.py");
}

#[test]
fn models_in_python_agree_with_a_brute_force() {
    assert_python_tests_pass("test_models.py");
}

fn assert_python_tests_pass(file: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../python");
    let programs = Path::new(env!("CARGO_BIN_EXE_harness")).parent().unwrap();
    let mut python = Command::new("python3");
    python.arg(package.join("tests").join(file));
    python.env("PYTHONPATH", &package).env("PYTHONDONTWRITEBYTECODE", "1");
    python.env("PATH", format!("{}:{}", programs.display(), *PYTHON_PATH));
    python.envs(has_fuse().then_some(("HAS_FUSE", "1")));
    let output = python.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
