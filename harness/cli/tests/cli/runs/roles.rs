//! Tests of faults in an application with several roles (kinds of node): an API, a store and a worker.

use tempfile::TempDir;

use super::{check_again, decided, has_namespaces, run, survives, test_dir};

/// The API forwards each request to the store, and the worker polls the store.
const APP: &str = r#"
import http.client, http.server, os, socketserver, sys, time

def call_store() -> int:
    try:
        store = http.client.HTTPConnection(os.environ["STORE"], timeout=1)
        store.request("POST", "/")
        return store.getresponse().status
    except OSError:
        return 504

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(call_store() if sys.argv[1] == "api" else 204)
        self.send_header("Content-Length", "0")
        self.end_headers()

while sys.argv[1] == "worker":
    call_store()
    time.sleep(0.1)
socketserver.TCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
"#;

const SYSTEM: &str = r#"
protocol = "http"
connect-to = "api"
defaults = { rate = 20, concurrency = 2 }
timeouts.op = "2s"
environment.STORE = "{store.address}"
role.worker = { nodes = 1, port = false, start = ["python3", "app.py", "worker"] }
role.store = { nodes = 1, start = ["python3", "app.py", "store", "{host}", "{port}"] }
role.api = { nodes = 1, start = ["python3", "app.py", "api", "{host}", "{port}"] }
role.idle = { nodes = 1, port = false, start = ["sleep", "1000"] }
invariant = [{ name = "holds", command = ["echo", '{"verdict":"valid"}'] }]
op.add.request = "POST /"
"#;

fn application(more: &str) -> Option<TempDir> {
    has_namespaces().then(|| test_dir(&[("app.py", APP), ("system.toml", &format!("{SYSTEM}{more}"))]))
}

#[test]
fn pause_of_a_worker_counts_although_no_client_notices() {
    let Some(dir) = application("") else { return };
    let flags = "--system system.toml --nemesis pause:worker --interval 1,1 --time-limit 4";
    let run = survives(&dir, flags, &["pause"]);

    let pauses = &run.report["coverage"]["faults_by_role"]["pause"];
    assert!(pauses["worker"].as_u64() > Some(0) && pauses["store"] == 0, "{run}");
}

#[test]
fn service_may_stop_while_it_is_cut_off_from_its_store() {
    let Some(dir) = application("") else { return };
    let step = "[[step]]\nat = '1.5s'\nuntil = '4s'\nfault = 'partition'\nlinks = ['api->store']";
    std::fs::write(dir.path().join("cut.toml"), step).unwrap();
    let run = decided(&dir, "--system system.toml --schedule cut.toml --time-limit 5");

    run.assert_verdict("valid");
    assert_eq!(run.report["coverage"]["faults_by_role"]["partition"]["worker"], 0, "{run}");
    check_again(&dir, 0);
}

#[test]
#[ignore = "night: real run"]
fn faults_on_a_bystander_have_no_effect() {
    let Some(dir) = application("") else { return };
    let faults = "--nemesis pause:idle,partition:idle --interval 1,1";
    let run = run(&dir, &format!("--system system.toml {faults} --time-limit 9"));
    assert!(run.reason().contains("none had an effect"), "{run}");
}

#[test]
#[ignore = "night: real run"]
fn trial_fails_if_an_op_can_never_run() {
    let op = r#"op.show = { request = "GET /{id}", arguments.id.earlier = "add.id" }"#;
    let Some(dir) = application(op) else { return };
    let mut harness = std::process::Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(["run", "--system", "system.toml", "--check"]).current_dir(dir.path());
    let output = harness.output().unwrap();

    assert_eq!(output.status.code(), Some(254), "{output:?}");
    let expected = "the op `show` was never invoked; it needs a result of `add` with `id`";
    assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
}

/// Returns a system whose API runs `check` before it starts, and a schedule that restarts the API while the
/// store is down.
fn restart_without_store(check: &str) -> Option<TempDir> {
    let start = format!("['sh', '-c', '{check} && exec python3 app.py api {{host}} {{port}}']");
    let system = SYSTEM.replace(r#"["python3", "app.py", "api", "{host}", "{port}"]"#, &start);
    let schedule = "step = [
        { at = '1s', lasting = '100ms', fault = 'kill', nodes = 'api' },
        { at = '1s', lasting = '2s', fault = 'kill', nodes = 'store' },
    ]";
    let files = [("app.py", APP), ("system.toml", &system), ("schedule.toml", schedule)];
    has_namespaces().then(|| test_dir(&files))
}

#[test]
#[ignore = "night: real run"]
fn restart_fails_only_if_the_earlier_roles_are_up() {
    let flags = "--system system.toml --schedule schedule.toml --time-limit 6 --fail-on-crash";
    for (check, verdict) in [("curl -s $STORE", "valid"), ("mkdir {data}/lock", "invalid")] {
        let Some(dir) = restart_without_store(check) else { return };
        decided(&dir, flags).assert_verdict(verdict);
    }
}
