//! Starts servers for tests with third-party clients: our own servers, and etcd for comparison.
//!
//! Each cluster has one or more nodes, a temporary directory and free loopback ports. It stops when it is
//! dropped or the test process exits.
//!
//! If a tool is missing, a test prints the reason and passes. `.ci/nightly interop` counts that as a failure.

mod partition;

use std::env;
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nemesis_net::{Launch, Port, Process, Supervisor};
use tempfile::TempDir;

pub use partition::Divisible;

/// How long a server may take to accept connections.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster with the API of etcd, Redis Cluster or KurrentDB.
pub struct Cluster {
    nodes: Vec<Node>,
    _directory: TempDir,
}

struct Node {
    _process: Process,
    client: Port,
    _peer: Port,
}

impl Cluster {
    /// A cluster of `raft-node`.
    ///
    /// # Panics
    /// If it is not built, or does not accept connections.
    #[must_use]
    pub fn raft_node(size: usize) -> Cluster {
        Cluster::start(&ours("RAFT_NODE", "raft-node"), size, etcd_flags)
    }

    /// A cluster of `cache-server`.
    ///
    /// # Panics
    /// If it is not built, or does not accept connections.
    #[must_use]
    pub fn cache_server(size: usize) -> Cluster {
        Cluster::start(&ours("CACHE_SERVER", "cache-server"), size, port_flag)
    }

    /// A cluster of `event-store`.
    ///
    /// # Panics
    /// If it is not built, or does not accept connections.
    #[must_use]
    pub fn event_store(size: usize) -> Cluster {
        Cluster::start(&ours("EVENT_STORE", "event-store"), size, port_flag)
    }

    /// A cluster of etcd.
    ///
    /// # Panics
    /// If it is not installed, or does not accept connections.
    #[must_use]
    pub fn etcd(size: usize) -> Cluster {
        let etcd = find("etcd").expect("callers check that etcd is installed");
        Cluster::start(&etcd, size, etcd_flags)
    }

    /// One server with the API of Toxiproxy.
    ///
    /// # Panics
    /// If `harness` is not built, or does not accept connections.
    #[must_use]
    pub fn toxiproxy() -> Cluster {
        Cluster::alone(&ours("HARNESS", "harness"), &["toxiproxy"])
    }

    /// Starts a standalone `cache-server`. Unlike a cluster node, it supports several databases.
    ///
    /// # Panics
    /// If it is not built, or does not accept connections.
    #[must_use]
    pub fn single_cache_server() -> Cluster {
        Cluster::alone(&ours("CACHE_SERVER", "cache-server"), &[])
    }

    fn alone(program: &Path, arguments: &[&str]) -> Cluster {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let supervisor = Supervisor::start().expect("a thread can be started");
        let [client, peer] = [(); 2].map(|()| Port::reserve().expect("the machine has a free port"));
        let mut arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
        arguments.extend(["--port".into(), client.address().port().to_string().into()]);
        let process = launch(&supervisor, program, arguments, directory.path(), "n1");
        let nodes = vec![Node { _process: process, client, _peer: peer }];
        let cluster = Cluster { nodes, _directory: directory };
        cluster.await_open();
        cluster
    }

    fn start(program: &Path, size: usize, flags: fn(&Port, &Port) -> Vec<(&'static str, String)>) -> Cluster {
        Cluster::start_on(program, reserve(size), |_, client, peer| flags(client, peer))
    }

    /// Starts one node for each pair of client and peer ports. `flags` receives the node's number, starting
    /// at 1.
    fn start_on(
        program: &Path,
        ports: Vec<(Port, Port)>,
        flags: impl Fn(usize, &Port, &Port) -> Vec<(&'static str, String)>,
    ) -> Cluster {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let supervisor = Supervisor::start().expect("a thread can be started");
        let members: Vec<String> =
            (1..).zip(&ports).map(|(number, (_, peer))| format!("n{number}={}", url(peer))).collect();
        let start = |(number, (client, peer)): (usize, (Port, Port))| {
            let name = format!("n{number}");
            let common = [
                ("data-dir", directory.path().join(&name).display().to_string()),
                ("initial-cluster", members.join(",")),
                ("name", name),
            ];
            let flags = common.into_iter().chain(flags(number, &client, &peer));
            let arguments = flags.flat_map(|(flag, value)| [format!("--{flag}").into(), value.into()]);
            let name = format!("n{number}");
            let process = launch(&supervisor, program, arguments.collect(), directory.path(), &name);
            Node { _process: process, client, _peer: peer }
        };
        let nodes = (1..).zip(ports).map(start).collect();
        let cluster = Cluster { nodes, _directory: directory };
        cluster.await_open();
        cluster
    }

    /// The client addresses of all nodes, as `127.0.0.1:2379`, separated by commas.
    #[must_use]
    pub fn endpoints(&self) -> String {
        let all: Vec<String> = self.nodes.iter().map(|node| node.client.address().to_string()).collect();
        all.join(",")
    }

    /// The client URLs of all nodes, such as `http://127.0.0.1:2379`, separated by commas.
    #[must_use]
    pub fn urls(&self) -> String {
        let all: Vec<String> = self.nodes.iter().map(|node| url(&node.client)).collect();
        all.join(",")
    }

    /// The number of nodes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    fn await_open(&self) {
        let deadline = Instant::now() + START_TIMEOUT;
        for node in &self.nodes {
            while TcpStream::connect(node.client.address()).is_err() {
                assert!(Instant::now() < deadline, "no connection to {}", node.client.address());
                thread::sleep(Duration::from_millis(20));
            }
        }
    }
}

/// Reserves a client port and a peer port for each node.
fn reserve(size: usize) -> Vec<(Port, Port)> {
    let port = || Port::reserve().expect("the machine has a free port");
    (0..size).map(|_| (port(), port())).collect()
}

/// Starts a server, and redirects its output to files in this directory.
fn launch(
    supervisor: &Supervisor,
    program: &Path,
    arguments: Vec<OsString>,
    directory: &Path,
    name: &str,
) -> Process {
    let launch = Launch {
        program: program.to_owned(),
        arguments,
        environment: removed(),
        stdout: directory.join(format!("{name}.out")),
        stderr: directory.join(format!("{name}.err")),
        ..Launch::default()
    };
    supervisor.spawn(launch).expect("the program can be started")
}

fn url(port: &Port) -> String {
    format!("http://{}", port.address())
}

/// The flags of etcd and `raft-node` for their addresses.
fn etcd_flags(client: &Port, peer: &Port) -> Vec<(&'static str, String)> {
    vec![
        ("initial-advertise-peer-urls", url(peer)),
        ("listen-peer-urls", url(peer)),
        ("listen-client-urls", url(client)),
        ("advertise-client-urls", url(client)),
    ]
}

fn port_flag(client: &Port, _: &Port) -> Vec<(&'static str, String)> {
    vec![("port", client.address().port().to_string())]
}

/// Returns the path of one of our servers. The environment variable overrides the default, which is the
/// output of `cargo build --package`.
///
/// # Panics
/// If it is not built.
#[must_use]
pub fn ours(variable: &str, package: &str) -> PathBuf {
    let built = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/debug").join(package);
    let program = env::var_os(variable).map_or_else(built, PathBuf::from);
    assert!(program.exists(), "{} is missing: cargo build --package {package}", program.display());
    program
}

/// The environment variables to unset, because etcd would read flags from them.
fn removed() -> Vec<(OsString, Option<OsString>)> {
    let names = env::vars_os().map(|(name, _)| name);
    let etcds = names.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_"));
    etcds.filter(|name| name != "ETCD_UNSUPPORTED_ARCH").map(|name| (name, None)).collect()
}

/// Names the programs that are not installed, if any.
fn missing(programs: &[&str]) -> Option<String> {
    let missing: Vec<&str> = programs.iter().copied().filter(|program| find(program).is_none()).collect();
    (!missing.is_empty()).then(|| format!("not installed: {}", missing.join(", ")))
}

/// Whether these programs are installed. If not, prints that the test is skipped.
#[must_use]
pub fn are_there(programs: &[&str]) -> bool {
    let missing = missing(programs);
    if let Some(why) = &missing {
        println!("skipped: {why}");
    }
    missing.is_none()
}

/// A test script, with an interpreter and a temporary installation of the client packages that it needs.
pub struct Script {
    interpreter: PathBuf,
    environment: Option<(&'static str, PathBuf)>,
    path: String,
    _directory: TempDir,
}

impl Script {
    /// Installs the pip packages for a Python script in `tests/`. Separate multiple packages with spaces.
    ///
    /// # Panics
    /// If the packages can't be installed.
    #[must_use]
    pub fn python(package: &str, script: &str) -> Option<Script> {
        if !are_there(&["python3"]) {
            return None;
        }
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let environment = directory.path().join("venv");
        let made = succeeds(Command::new("python3").args(["-m", "venv"]).arg(&environment))
            && succeeds(
                Command::new(environment.join("bin/pip")).args(["install", "-q"]).args(package.split(' ')),
            );
        assert!(made, "pip can't install {package}");
        Some(Script::installed(script, environment.join("bin/python"), None, directory))
    }

    /// Installs the npm packages for a JavaScript file in `tests/`.
    ///
    /// # Panics
    /// If the registry is reachable, but the packages can't be installed.
    #[must_use]
    pub fn node(package: &str, script: &str) -> Option<Script> {
        if !are_there(&["node", "npm"]) {
            return None;
        }
        // Ask first, because `npm install` retries an unreachable registry for over a minute per package.
        if !succeeds(Command::new("npm").args(["ping", "--fetch-retries=0"])) {
            println!("skipped: {package} can't be installed, because its registry is unreachable");
            return None;
        }
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let install = ["install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"];
        let made = succeeds(Command::new("npm").args(install).arg(directory.path()).args(package.split(' ')));
        assert!(made, "npm can't install {package}");
        let modules = ("NODE_PATH", directory.path().join("node_modules"));
        Some(Script::installed(script, "node".into(), Some(modules), directory))
    }

    fn installed(
        script: &str,
        interpreter: PathBuf,
        environment: Option<(&'static str, PathBuf)>,
        directory: TempDir,
    ) -> Script {
        let path = format!("{}/tests/{script}", env!("CARGO_MANIFEST_DIR"));
        Script { interpreter, environment, path, _directory: directory }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.interpreter);
        command.arg(&self.path).args(arguments).envs(self.environment.clone());
        command
    }

    /// Runs the script.
    ///
    /// # Panics
    /// If it fails.
    pub fn run(&self, argument: &str) {
        self.run_with_arguments(&[argument]);
    }

    /// Runs the script with several arguments, and prints its output.
    ///
    /// # Panics
    /// If it fails.
    pub fn run_with_arguments(&self, arguments: &[&str]) {
        let output = self.command(arguments).output().expect("it was just installed");
        print!("{}", String::from_utf8_lossy(&output.stdout));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {stderr}");
    }

    /// Runs the script, and calls `then` after its first line of output. Then sends it a newline so that it
    /// continues.
    ///
    /// # Panics
    /// If it fails.
    pub fn run_with(&self, argument: &str, then: impl FnOnce()) {
        let mut command = self.command(&[argument]);
        let mut running =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it was installed");
        let mut printed = BufReader::new(running.stdout.take().expect("it is piped"));
        let mut line = String::new();
        printed.read_line(&mut line).expect("it prints text");
        if !line.is_empty() {
            then();
            running.stdin.take().expect("it is piped").write_all(b"\n").expect("the script waits for it");
        }
        let status = running.wait().expect("it was started here");
        assert!(status.success() && !line.is_empty(), "{}: {status}", self.path);
    }
}

/// Installs a client with pip, and runs a Python script once for each argument. Reports the test as skipped
/// if Python is missing.
///
/// # Panics
/// If the script fails.
pub fn run_python(package: &str, script: &str, arguments: &[String]) {
    let script = Script::python(package, script);
    if let Some(script) = script {
        arguments.iter().for_each(|argument| script.run(argument));
    }
}

/// Installs a client with npm, and runs a JavaScript file once for each argument.
///
/// # Panics
/// If the script fails.
pub fn run_node(package: &str, script: &str, arguments: &[String]) {
    let script = Script::node(package, script);
    if let Some(script) = script {
        arguments.iter().for_each(|argument| script.run(argument));
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.status().is_ok_and(|status| status.success())
}

/// The path of a program in `PATH` that can be started.
fn find(program: &str) -> Option<PathBuf> {
    let directories = env::var_os("PATH")?;
    let mut files = env::split_paths(&directories).map(|directory| directory.join(program));
    files.find(|file| {
        let starts = Command::new(file).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        starts.is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_programs_are_named() {
        assert_eq!(missing(&["sh", "no-such-program"]), Some("not installed: no-such-program".to_owned()));
        assert_eq!(missing(&["sh"]), None);
    }
}
