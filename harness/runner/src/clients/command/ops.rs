//! Executes the ops that run a command, such as a test suite. See `docs/testing/commands.md`.
//!
//! Unlike a client program, a command knows nothing about the harness, and is started for each op. Exit code
//! 0 is `ok`. Anything else is `info`, because a test may have changed data before it failed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::{Completion, Invocation};
use itertools::Itertools as _;
use nemesis::NodeId;
use nemesis_net::Launch;
use nemesis_net::process::describe;
use serde_json::Value;
use workload::application;

use super::output::{self, Output};
use super::{MAX_STDERR_BYTES, PORTS};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{Client, ClientError, Probe, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::probe::Listening;
use crate::cluster::programs::Programs;
use crate::logs::quotes::last_lines;
use crate::settings::options::Reads;
use crate::settings::secrets::Secrets;

/// The number of lines that an op's error quotes from each stream. Test runners often end with a count, and
/// name the failed test in the line before.
const QUOTED_LINES: usize = 2;

/// Builds the command for an invocation at a node. Its `stderr` is the log for the output of failed commands.
pub(crate) type LaunchOp = Arc<dyn Fn(NodeId, &Endpoints, &Invocation) -> Launch + Send + Sync>;

/// The ops that run a command. If a system has no other ops, this is also its [`Protocol`].
#[derive(Clone)]
pub(crate) struct CommandOps {
    pub(crate) names: BTreeSet<String>,
    pub(crate) launch: LaunchOp,
    pub(crate) programs: Programs,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) timeout: Duration,
    /// The node that is assumed to be the leader.
    pub(crate) primary: NodeId,
}

impl CommandOps {
    /// Creates a client that runs the commands, and passes all other ops to `others`.
    pub(crate) fn into_client(
        self,
        node: NodeId,
        endpoints: &Endpoints,
        others: Option<Box<dyn Client>>,
    ) -> Box<dyn Client> {
        Box::new(CommandClient { ops: self, node, endpoints: endpoints.clone(), others })
    }

    /// Runs a command, and returns its result, or the reason why it failed.
    async fn run(&self, name: &str, launch: Launch) -> Result<Result<Value, String>, ClientError> {
        let log = launch.stderr.clone();
        let output = output::run(&self.programs, launch, self.timeout).await;
        let output = output.map_err(|error| ClientError::Program(format!("the op `{name}`: {error}")))?;
        let how = match output.status {
            Some(status) if status.success() => return Ok(Ok(result_of(&output))),
            Some(status) => describe(status),
            None => format!("killed after {:?} (see `timeouts.command`)", self.timeout),
        };

        // Even a failed command may print a result with one of the file's `secrets`, so learn those first.
        self.secrets.concealed_body(&result_of(&output).to_string());
        let streams =
            [&output.stdout, &output.stderr].map(|bytes| self.secrets.concealed_output(&output::tail(bytes)));

        // Ignore errors, because the log is only for people.
        if let Ok(log) = self.programs.output.open(&log) {
            if log.end() > MAX_STDERR_BYTES {
                log.clear();
            }
            let text = streams.iter().flat_map(|stream| stream.lines()).join("\n");
            log.append(Instant::now(), format!("--- {name}: {how}\n{text}\n").as_bytes());
        }
        let quote = streams.iter().flat_map(|stream| last_lines(stream, QUOTED_LINES)).join(" | ");
        Ok(Err(if quote.is_empty() { how } else { format!("{how}: {quote}") }))
    }
}

/// Returns the JSON value that makes up the standard output or its last line, or else null.
fn result_of(output: &Output) -> Value {
    let whole = output.stdout.trim_ascii_end();
    let last_line = whole.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice(whole).or_else(|_| serde_json::from_slice(last_line)).unwrap_or_default()
}

impl Protocol for CommandOps {
    fn spec(&self) -> ProtocolSpec {
        let spec = ProtocolSpec::new(PORTS, |workload| workload.name() == application::NAME);
        ProtocolSpec { reads_locally: false, starts_programs: true, ..spec }
    }

    fn client(&self, node: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn Client> {
        self.clone().into_client(node, endpoints, None)
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        Arc::new(Listening::new(node, Some(self.primary), endpoints.client))
    }
}

struct CommandClient {
    ops: CommandOps,
    node: NodeId,
    endpoints: Endpoints,
    /// The client for the ops that don't run a command.
    others: Option<Box<dyn Client>>,
}

impl Client for CommandClient {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        let (_, invocation) = pending.invocation();
        if !self.ops.names.contains(&invocation.f) {
            let Some(others) = &mut self.others else {
                let why = format!("the system file has no op `{}`", invocation.f);
                return std::future::ready(Err(ClientError::Program(why))).boxed();
            };
            return others.perform(pending);
        }
        let launch = (self.ops.launch)(self.node, &self.endpoints, &invocation);
        let ops = &self.ops;
        async move {
            match ops.run(&invocation.f, launch).await? {
                Ok(result) => {
                    pending.record_completion(&Completion { value: invocation.value, result: Some(result) })
                }
                Err(why) => {
                    pending.unknown(why);
                    Ok(())
                }
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::testing::{DEADLINE, stop_clock};

    struct Fixture {
        ops: CommandOps,
        directory: tempfile::TempDir,
    }

    impl Fixture {
        fn new() -> Fixture {
            let ops = CommandOps {
                names: BTreeSet::new(),
                launch: Arc::new(|_, _, _| Launch::default()),
                programs: Programs::default(),
                secrets: Arc::new(Secrets::new(["token".to_owned()].into())),
                timeout: DEADLINE,
                primary: NodeId(1),
            };
            Fixture { ops, directory: tempfile::tempdir().unwrap() }
        }

        async fn run(&self, script: &str) -> Result<Value, String> {
            let launch = Launch {
                program: "sh".into(),
                arguments: vec!["-c".into(), script.into()],
                directory: Some(self.directory.path().to_owned()),
                stderr: self.directory.path().join("log"),
                ..Launch::default()
            };
            self.ops.run("suite", launch).await.unwrap()
        }

        fn read(&self, name: &str) -> String {
            self.ops.programs.output.finish();
            fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
        }

        /// True if the process whose ID is in the file `pid` is still running.
        fn has_survivor(&self) -> bool {
            let stat = fs::read_to_string(Path::new("/proc").join(self.read("pid").trim()).join("stat"));
            stat.is_ok_and(|stat| !stat.contains(") Z "))
        }
    }

    #[tokio::test]
    async fn result_is_the_whole_output_or_its_last_line() {
        let fixture = Fixture::new();
        for (script, result) in [
            ("echo '3 passed'", Value::Null),
            (r#"echo creating; echo '{"id": 7}'; echo; echo done >&2"#, json!({ "id": 7 })),
            (r"printf '[\n1,\n2\n]'", json!([1, 2])),
            ("printf '['; seq -s, 50000; echo ']'", (1..=50_000).collect()),
        ] {
            assert_eq!(fixture.run(script).await, Ok(result), "{script}");
        }
        assert_eq!(fixture.read("log"), "");
    }

    #[tokio::test]
    async fn failure_is_quoted_and_logged() {
        let fixture = Fixture::new();
        let error = fixture.run("echo first; echo FAILED test_a; echo 1 failed; echo oops >&2; exit 3").await;
        assert_eq!(error.unwrap_err(), "exit 3: FAILED test_a | 1 failed | oops");
        assert_eq!(fixture.read("log"), "--- suite: exit 3\nfirst\nFAILED test_a\n1 failed\noops\n");
    }

    #[tokio::test]
    async fn only_whole_lines_at_the_end_of_long_output_are_logged() {
        let fixture = Fixture::new();
        fixture.run("seq 1000001 1100000 >&2; echo x >&2; exit 1").await.unwrap_err();
        let log = fixture.read("log");
        assert!(
            log.starts_with("--- suite: exit 1\n1091810\n") && log.ends_with("1100000\nx\n"),
            "{log:.50}"
        );
    }

    #[tokio::test]
    async fn secrets_in_the_output_of_a_failure_are_concealed() {
        let fixture = Fixture::new();
        let error =
            fixture.run(r#"echo 'got hush1' >&2; echo '{"token": "hush1"}'; exit 1"#).await.unwrap_err();
        for text in [error, fixture.read("log")] {
            assert!(text.contains("got secret-") && !text.contains("hush"), "{text}");
        }
    }

    #[tokio::test]
    async fn exit_kills_the_process_group() {
        let fixture = Fixture::new();
        assert_eq!(fixture.run("sleep 600 & echo $! > pid").await, Ok(Value::Null));
        assert!(!fixture.has_survivor());
    }

    #[tokio::test]
    async fn timeout_kills_the_process_group() {
        let _clock = stop_clock();
        let fixture = Fixture::new();
        let pass_time = async {
            loop {
                let has_started = fixture.read("pid").ends_with('\n');
                tokio::time::advance(if has_started { DEADLINE } else { Duration::ZERO }).await;
            }
        };
        let error = tokio::select! {
            result = fixture.run("echo waiting; sleep 600 & echo $! > pid; wait") => result.unwrap_err(),
            never = pass_time => never,
        };
        assert_eq!(error, "killed after 120s (see `timeouts.command`): waiting");
        assert!(!fixture.has_survivor());
    }
}
