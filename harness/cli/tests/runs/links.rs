//! Real nodes with bad links, in a private network, by the harness's own proxies, and by a Toxiproxy server.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use super::{has_namespaces, is_installed, run_in};

/// Everything that can happen to the links of the leader.
const SCHEDULE: &str = r#"
[[step]]
at = "1s"
until = "3s"
fault = "packets"
links = "leader"
conditions = { delay = "20ms", jitter = "10ms", loss = 5, slice = 50 }

[[step]]
at = "4s"
until = "6s"
fault = "partition"
shape = "isolate-leader"

[[step]]
at = "7s"
until = "9s"
fault = "partition"
shape = "isolate-leader"
sever = "cut"

[[step]]
at = "10s"
until = "12s"
fault = "packets"
links = "leader"
conditions = { reset = "100ms" }

[[step]]
at = "13s"
until = "14s"
fault = "packets"
links = "leader"
conditions = { delay = "5ms", rate = 0 }
"#;

fn run(out: &Path, more: &[&str]) -> Command {
    let schedule = out.join("schedule.toml");
    fs::write(&schedule, SCHEDULE).unwrap();
    let mut harness = run_in(out, &["--strict", "--time-limit", "15", "--rate", "200"]);
    harness.args(more).arg("--schedule").arg(&schedule);
    harness.stdout(Stdio::piped()).stderr(Stdio::piped());
    harness
}

/// A Toxiproxy server, and its URL.
struct Server {
    process: Child,
    url: String,
}

impl Server {
    fn start() -> Server {
        let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
        command.args(["toxiproxy", "--port", "0"]).stdin(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut first = String::new();
        BufReader::new(process.stderr.as_mut().unwrap()).read_line(&mut first).unwrap();
        let url = first.split(' ').find(|word| word.starts_with("http://")).unwrap().to_owned();
        Server { process, url }
    }

    fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Each fault must have its effect, and the system must keep its guarantees.
fn survives(more: &[&str]) {
    let out = tempfile::tempdir().unwrap();
    let output = run(out.path(), more).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    assert_eq!(report["verdict"], "valid", "{report:#} {}", String::from_utf8_lossy(&output.stderr));
    let faults = report["faults"].as_array().unwrap();
    assert_eq!(faults.len(), 5, "{report:#}");
    assert!(faults.iter().all(|fault| fault["bite"]["bit"] == true), "{report:#}");
}

#[test]
fn raft_node_survives_bad_links() {
    survives(&["--network", "proxy"]);
}

#[test]
fn private_network_plays_the_same_schedule() {
    if has_namespaces() {
        survives(&["--network", "private"]);
    }
}

#[test]
fn toxiproxy_server_carries_out_the_faults_of_links() {
    let server = Server::start();
    survives(&["--toxiproxy", &server.url]);
}

/// etcd's members know each other by one address, so that the harness has to tell their connections apart.
#[test]
fn toxiproxy_server_works_for_etcd() {
    if !is_installed("etcd") {
        return;
    }
    let server = Server::start();
    survives(&["--toxiproxy", &server.url, "--system", "etcd"]);
}

#[test]
fn run_is_unknown_if_its_toxiproxy_server_ends() {
    let out = tempfile::tempdir().unwrap();
    let mut server = Server::start();
    let mut running = run(out.path(), &["--toxiproxy", &server.url]).spawn().unwrap();
    let mut lines = BufReader::new(running.stderr.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.contains(" partition n")).unwrap();
    server.kill();
    let said: Vec<String> = lines.collect();
    let output = running.wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &report["verdict"]), (Some(2), &"unknown".into()), "{said:#?}");
    let reason = report["reason"].as_str().unwrap();
    assert!(reason.contains(&format!("no Toxiproxy server answers at {}", server.url)), "{reason}");
    assert!(!reason.contains("did not serve"), "the nodes reach each other again: {reason}");
    let partition = report["faults"][1]["text"].as_str().unwrap();
    assert!(partition.contains("no effect: nothing is known of it"), "{partition}");
}

#[test]
fn failed_run_leaves_no_proxies() {
    let out = tempfile::tempdir().unwrap();
    let server = Server::start();
    let wrong = ["--toxiproxy", &server.url, "--set", "election-timeout=wrong"];
    let output = run(out.path(), &wrong).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ended while it started"), "{said}");
    let mut api = TcpStream::connect(server.url.trim_start_matches("http://")).unwrap();
    api.write_all(b"GET /proxies HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    api.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("\r\n\r\n{}"), "{answer}");
}

#[test]
fn missing_toxiproxy_server_is_wrong_input() {
    let out = tempfile::tempdir().unwrap();
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let url = format!("http://{closed}");
    let output = run(out.path(), &["--toxiproxy", &url]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(254), "{said}");
    assert!(said.contains(&format!("--toxiproxy: no Toxiproxy server answers at {url}")), "{said}");
}
