//! Tests the `cluster` and `status` subcommands. The cache and the event store share these subcommands, and
//! test only their own differences.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::io::Write as _;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;
use wire::etcdserverpb as pb;
use wire::etcdserverpb::kv_client::KvClient;

use crate::cluster::program;
use crate::fixtures::wait::eventually;
use crate::lifecycle::{put, usage_error};

/// A running `raft-node cluster` process, whose output goes to the file `log`.
struct Local {
    child: Child,
    log: PathBuf,
    /// The number of times that the cluster was reported as ready.
    ready: usize,
}

fn cluster_command(scratch: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.args(["cluster", "--port", "0"]).args(flags).current_dir(scratch).env("TMPDIR", scratch);
    // The nodes would exit if they inherited this variable.
    command.env("ETCD_NAME", "other");
    command
}

impl Local {
    async fn start(scratch: &Path, flags: &[&str]) -> Local {
        let log = scratch.join("output");
        let mut command = cluster_command(scratch, flags);
        // Raise the election timeout, so that a busy machine doesn't cause elections.
        command.args(["--", "--election-timeout", "1500"]);
        let child =
            command.stdin(Stdio::piped()).stdout(std::fs::File::create(&log).unwrap()).spawn().unwrap();
        let mut local = Local { child, log, ready: 0 };
        local.until_ready().await;
        local
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    async fn until_ready(&mut self) {
        self.ready += 1;
        let is_ready = || async {
            let output = self.output();
            assert!(!output.contains("error"), "{output}");
            (output.matches("the cluster is ready").count() == self.ready).then_some(())
        };
        eventually("the cluster is ready", is_ready).await;
    }

    /// Sends an interactive command such as `kill` or `add` to the process's stdin, and waits until the
    /// cluster is ready again.
    async fn act(&mut self, action: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{action}\nwait").unwrap();
        self.until_ready().await;
    }

    /// Extracts the client addresses from the example `etcdctl` command in the output.
    fn endpoints(&self) -> String {
        let output = self.output();
        let (_, rest) = output.split_once("etcdctl --endpoints ").unwrap();
        rest.split(' ').next().unwrap().to_owned()
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id().cast_signed()), signal).unwrap();
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn status(endpoints: &str, flags: &[&str]) -> Output {
    Command::new(program()).args(["status", "--endpoints", endpoints]).args(flags).output().unwrap()
}

/// Returns the status once the cluster is available, and the leader's URL.
async fn available(endpoints: &str) -> (Value, String) {
    let query = || async {
        let output = Some(status(endpoints, &["--json"])).filter(|output| output.status.success())?;
        let status: Value = serde_json::from_slice(&output.stdout).unwrap();
        // Retry if the leader's name or URL is missing. Both are replicated through the log, and a node that
        // has just started may not have applied them yet.
        let members = status["members"].as_array().unwrap();
        let leader = members.iter().find(|member| member["name"] == status["leader"])?;
        let url = leader["client_urls"][0].as_str()?.to_owned();
        // Check the JSON keys that users' scripts depend on.
        assert!(status["available"].is_boolean(), "{status}");
        for key in "id role voter term commit_index applied_index revision bytes problems".split(' ') {
            assert!(leader.get(key).is_some(), "`{key}` is missing from {status}");
        }
        Some((status, url))
    };
    eventually("the cluster is available", query).await
}

async fn write_greeting(endpoints: &str) {
    let write = || async {
        let mut client = KvClient::connect(available(endpoints).await.1).await.ok()?;
        client.put(put("greeting", "hello")).await.ok()
    };
    eventually("the write succeeds", write).await;
}

async fn read_greeting(endpoints: &str) -> Vec<u8> {
    let read = || async {
        let mut client = KvClient::connect(available(endpoints).await.1).await.ok()?;
        client.range(pb::RangeRequest { key: "greeting".into(), ..Default::default() }).await.ok()
    };
    eventually("the read succeeds", read).await.into_inner().kvs[0].value.to_vec()
}

fn listens(endpoints: &str) -> bool {
    endpoints.split(',').any(|address| TcpStream::connect(address).is_ok())
}

#[tokio::test]
async fn value_survives_a_failover_new_members_and_a_restart() {
    let scratch = TempDir::new().unwrap();
    let mut local = Local::start(scratch.path(), &["--data-dir", "my data"]).await;
    let endpoints = local.endpoints();
    write_greeting(&endpoints).await;

    local.act("kill").await;
    let output = local.output();
    let killed = output.lines().find_map(|line| line.strip_suffix(" was killed")).unwrap();
    let killed = killed.rsplit(' ').next().unwrap();
    assert!(output.contains(&format!("{killed} is the leader")), "{output}");
    assert_ne!(available(&endpoints).await.0["leader"], killed);
    assert_eq!(read_greeting(&endpoints).await, b"hello");
    let table = String::from_utf8(status(&endpoints, &[]).stdout).unwrap();
    assert!(table.starts_with("NAME") && table.contains("unreachable"), "{table}");
    assert!(table.ends_with("Responding voters: 2 of 3.\n"), "{table}");

    for action in ["restart", "pause n2", "resume", "add", "remove n1"] {
        local.act(action).await;
    }
    assert!(local.output().contains("n1 exited with code 0"), "{}", local.output());
    assert!(
        usage_error(&cluster_command(scratch.path(), &["--data-dir", "my data"]).output().unwrap())
            .contains("in use")
    );
    local.signal(Signal::SIGINT);
    assert!(local.child.wait().unwrap().success());
    assert!(!listens(&endpoints));

    let local = Local::start(scratch.path(), &["--data-dir", "my data"]).await;
    let (status, _) = available(&local.endpoints()).await;
    let names: Vec<&Value> =
        status["members"].as_array().unwrap().iter().map(|member| &member["name"]).collect();
    assert_eq!(names, ["n2", "n3", "n4"]);
    assert_eq!(read_greeting(&local.endpoints()).await, b"hello");
}

#[tokio::test]
async fn nodes_do_not_outlive_sigkill_of_the_command() {
    let scratch = TempDir::new().unwrap();
    let local = Local::start(scratch.path(), &["--nodes", "1"]).await;
    let endpoints = local.endpoints();
    assert!(listens(&endpoints));
    local.signal(Signal::SIGKILL);
    eventually("the node is gone", || async { (!listens(&endpoints)).then_some(()) }).await;

    let output = status(&endpoints, &[]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--endpoints"));
}

#[test]
fn script_with_a_failed_action_exits_with_1_and_cleans_up() {
    let scratch = TempDir::new().unwrap();
    let mut command = cluster_command(scratch.path(), &["--nodes", "1"]);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let script = "kill n7\r\nfly \x1b[2J\r\nresume n1\r\nremove n1\r\n# comment\r\nquit";
    child.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();

    let text = String::from_utf8(output.stdout).unwrap();
    let errors: Vec<&str> = text.lines().filter_map(|line| Some(line.split_once("error: ")?.1)).collect();
    let expected = [
        "there is no node n7",
        "`fly \\u001b[2j` is not valid; the actions are kill [NODE], restart [NODE], pause [NODE], resume [NODE], \
         add, remove NODE, wait, quit",
        "n1 is running",
        "no other node responds, so the members can't be changed",
    ];
    assert_eq!(errors, expected);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn bad_arguments_are_rejected() {
    let scratch = TempDir::new().unwrap();
    std::fs::create_dir_all(scratch.path().join("home/photos")).unwrap();
    for (flags, expected) in [
        (&["--nodes", "10"][..], "1..=9"),
        (&["--data-dir", "home"], "home is not empty"),
        (&["--", "--listen-client-urls=http://0.0.0.0:1"], "--listen-client-urls is not supported"),
        (&["--", "--initial-cluster-state", "new"], "--initial-cluster-state is not supported"),
        (&["--", "--frobnicate"], "unexpected argument '--frobnicate'"),
    ] {
        let error = usage_error(&cluster_command(scratch.path(), flags).output().unwrap());
        assert!(error.contains(expected), "{flags:?}: {error}");
    }
}
