//! Tests faults that are triggered by a request from one role to another, such as losing its response.

use std::fs;

use tempfile::TempDir;

use super::{Run, decided, has_namespaces, run, test_dir};
use crate::commands::json_keys::assert_keys;

/// A program that acts as either the API or the store. The API sends the store one request at a time, and
/// both log each request's progress to the file `$EVENTS`.
const APP: &str = r#"
import http.client, http.server, os, socketserver, sys

def note(event: str) -> None:
    with open(os.environ["EVENTS"], "a") as events:
        events.write(event + " ")

def charge() -> int:
    try:
        store = http.client.HTTPConnection(os.environ["STORE"])
        store.request("POST", "/charges/17")
        store.getresponse().read()
        note("confirmed")
        return 200
    except OSError:
        note("failed")
        return 504

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if sys.argv[1] == "store":
            note("charged")
        status = charge() if sys.argv[1] == "api" else 200
        self.wfile.write(b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: 4\r\n\r\ntrue" % status)

note("started")
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
"#;

const SYSTEM: &str = r#"
protocol = "http"
connect-to = "api"
defaults = { rate = 20, concurrency = 1 }
timeouts.op = "2s"
environment = { STORE = "{store.address}", EVENTS = "DIRECTORY/events" }
role.store = { nodes = 1, start = ["python3", "app.py", "store", "{host}", "{port}"] }
role.api = { nodes = 1, start = ["python3", "app.py", "api", "{host}", "{port}"] }
invariant = [{ name = "holds", command = ["echo", '{"verdict":"valid"}'] }]
op.pay.request = "POST /"
"#;

const FLAGS: &str = "--system system.toml --schedule step.toml --time-limit 3";

fn application(fault: &str, pattern: &str) -> TempDir {
    let on = format!("on = {{ response = '{pattern}', peer = 'store', nth = 3 }}");
    let step = format!("[[step]]\nfault = '{fault}'\nnodes = 'api'\nlasting = '300ms'\n{on}");
    let dir = test_dir(&[("app.py", APP), ("step.toml", &step)]);
    let system = SYSTEM.replace("DIRECTORY", dir.path().to_str().unwrap());
    fs::write(dir.path().join("system.toml"), system).unwrap();
    dir
}

/// Injects `fault` at the store's third response. Returns the run, and the event log that the API and the
/// store wrote.
fn inject(fault: &str) -> (Run, String) {
    let dir = application(fault, "POST /charges/?");
    let run = decided(&dir, FLAGS);
    run.assert_verdict("valid");
    assert_eq!(run.report["requests"][0]["faults"][fault], 1, "{run}");
    (run, fs::read_to_string(dir.path().join("events")).unwrap())
}

#[test]
fn response_is_lost_after_its_request_was_executed() {
    if !has_namespaces() {
        return;
    }
    let (run, events) = inject("lose-response");
    assert!(events.contains("confirmed charged failed charged confirmed"), "{events}");
    assert_keys(&run.faults()[0]["request"], "id from to name sever sentence");
    let sentence = run.faults()[0]["request"]["sentence"].as_str().unwrap();
    assert!(sentence.starts_with("store responded to `POST /charges/?`, but api (n"), "{run}");
}

#[test]
fn sender_is_killed_before_it_reads_the_response() {
    if !has_namespaces() {
        return;
    }
    let (_, events) = inject("kill");
    assert!(events.contains("confirmed charged started charged confirmed"), "{events}");
}

#[test]
fn run_is_unknown_if_its_request_never_comes() {
    if !has_namespaces() {
        return;
    }
    let run = run(&application("kill", "POST /refunds/?"), FLAGS);
    run.assert_verdict("unknown");
    assert!(run.faults().is_empty(), "{run}");
    assert!(run.report["doubts"].to_string().contains("no fault was injected at a request"), "{run}");
}
