//! Injects link faults into real clusters, using a private network, the built-in proxies, or a Toxiproxy
//! server.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use nemesis_net::Port;
use serde_json::Value;

use super::{Run, command, has_namespaces, is_installed, run, survives, test_dir};
use crate::commands::json_keys::assert_keys_of_a_run;
use crate::http_client::get;

/// A schedule that injects each kind of link fault on the leader's links.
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

const PLAN: &str = "--schedule schedule.toml --time-limit 15 --rate 60";

/// A Toxiproxy server, and its URL.
pub(super) struct Toxiproxy {
    process: Child,
    pub(super) url: String,
}

impl Toxiproxy {
    pub(super) fn start() -> Toxiproxy {
        let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
        command.args(["toxiproxy", "--port", "0"]).stdin(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut first = String::new();
        BufReader::new(process.stderr.as_mut().unwrap()).read_line(&mut first).unwrap();
        let url = first.split(' ').find(|word| word.starts_with("http://")).unwrap().to_owned();
        Toxiproxy { process, url }
    }

    fn kill(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Drop for Toxiproxy {
    fn drop(&mut self) {
        self.kill();
    }
}

fn survives_bad_links(flags: &str) -> Run {
    let steps = ["packets", "partition", "partition", "packets", "packets"];
    survives(&test_dir(&[("schedule.toml", SCHEDULE)]), &format!("{PLAN} {flags}"), &steps)
}

#[test]
fn raft_node_survives_bad_links() {
    let run = survives_bad_links("--network proxy");
    assert_keys_of_a_run(&run.report);
}

#[test]
#[ignore = "night: real run"]
fn private_network_plays_the_same_schedule() {
    if has_namespaces() {
        survives_bad_links("--network private");
    }
}

#[test]
#[ignore = "night: real run"]
fn toxiproxy_server_injects_link_faults() {
    let server = Toxiproxy::start();
    survives_bad_links(&format!("--toxiproxy {}", server.url));
}

#[test]
#[ignore = "night: real run"]
fn toxiproxy_server_works_for_etcd() {
    if !is_installed("etcd") {
        return;
    }
    let server = Toxiproxy::start();
    survives_bad_links(&format!("--toxiproxy {} --system etcd", server.url));
}

#[test]
#[ignore = "night: real run"]
fn run_is_unknown_if_its_toxiproxy_server_ends() {
    let step = "[[step]]\nat = '1s'\nlasting = '10s'\nfault = 'partition'\nblocks = [['n1'], ['n2', 'n3']]";
    let dir = test_dir(&[("schedule.toml", step)]);
    let mut server = Toxiproxy::start();
    let flags = format!("--schedule schedule.toml --time-limit 12 --rate 50 --toxiproxy {}", server.url);
    let mut harness = command(dir.path(), &flags);
    let mut running = harness.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(running.stderr.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.contains(" partition n")).unwrap();
    server.kill();
    let said: Vec<String> = lines.collect();
    let output = running.wait_with_output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((output.status.code(), &report["verdict"]), (Some(2), &"unknown".into()), "{said:#?}");
    let reason = report["reason"].as_str().unwrap();
    assert!(reason.contains(&format!("no Toxiproxy server responds at {}", server.url)), "{reason}");
    assert!(!reason.contains("did not resume serving"), "the nodes reach each other again: {reason}");
    let partition = report["faults"][0]["text"].as_str().unwrap();
    assert!(partition.contains("no effect: its effect is unknown"), "{partition}");
}

#[test]
fn failed_run_leaves_no_proxies() {
    let server = Toxiproxy::start();
    let flags = format!("--toxiproxy {} --set election-timeout=wrong --time-limit 1", server.url);
    let run = run(&test_dir(&[]), &flags);
    assert!(run.report["error"].to_string().contains("exited during startup"), "{run}");
    let proxies = get(&server.url, "/proxies");
    assert_eq!((proxies.status, proxies.body()), (200, "{}"));
}

#[test]
fn missing_toxiproxy_server_is_wrong_input() {
    // Nothing listens on a reserved port, and no other test can take it.
    let closed = Port::reserve().unwrap();
    let url = format!("http://{}", closed.address());
    let run = run(&test_dir(&[]), &format!("--toxiproxy {url}"));
    assert_eq!(run.code, Some(254), "{run}");
    let expected = format!("--toxiproxy: no Toxiproxy server responds at {url}");
    assert!(run.report["error"].to_string().contains(&expected), "{run}");
}
