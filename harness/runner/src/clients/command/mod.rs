//! Runs user-supplied client programs, written in any language. See `docs/testing/client-programs.md` for the
//! protocol.
//!
//! Each client is a separate process. It reads ops from stdin and writes outcomes to stdout, as JSON lines
//! with the same fields as a history. If it exits or times out, the op is recorded as `info` and the next op
//! starts a new process.
//!
//! The first op's timeout starts when the program reads it, so startup time does not count. Some programs
//! connect only after reading that op, so it also gets extra time based on the fastest first response so far.
//! Always granting the full start timeout would let one hung op block a client for an entire fault.
//!
//! Outcomes are recorded in the history and checked as usual. Malformed output is a bug in the program, not
//! in the database, so it aborts the run with an error. So does an exit before any process has responded.
//!
//! [`ops`] runs commands that don't speak this protocol, such as test suites.

pub(crate) mod ops;
mod output;

use std::os::fd::OwnedFd;
use std::process::{ChildStdin, ChildStdout};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::{Completion, Invocation, Key};
use nemesis::NodeId;
use nemesis_net::process::describe;
use nemesis_net::{Launch, Process};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};
use workload::application::Ruling;
use workload::registry::{Entry, Via};
use workload::store::InvalidResponse;
use workload::{OP_TIMEOUT, application};

use crate::capture::Transcript;
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::probe::Listening;
use crate::cluster::programs::Programs;
use crate::logs::quotes::LastWords;
use crate::settings::layout::Ports;
use crate::settings::options::Reads;
use crate::settings::secrets::Secrets;

const PORTS: Ports = Ports::starting_at(7000);
/// The size in bytes above which the log of clients or of failed commands is truncated.
const MAX_STDERR_BYTES: u64 = 64 << 20;
/// The maximum response size in bytes.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;
/// The polling interval while waiting for a new program to read its first op.
const START_POLL: Duration = Duration::from_millis(10);

/// Builds the launch command of the client program for a node.
pub(crate) type LaunchClient = Box<dyn Fn(NodeId, &Endpoints) -> Launch + Send + Sync>;

/// A [`Protocol`] that executes ops by sending them to a user-supplied client program.
pub(crate) struct Command {
    launch: LaunchClient,
    program: Arc<Program>,
    primary: NodeId,
    /// True if the system file defines custom ops. The program then supports only those ops.
    has_custom_ops: bool,
}

/// The settings and state that all processes of one client program share.
struct Program {
    programs: Programs,
    /// The secrets to redact when an error message quotes the program's input or output.
    secrets: Arc<Secrets>,
    /// How long a program may take to start and to connect.
    start_timeout: Duration,
    /// The shortest time that any process took to respond after reading its first op. While this is `None`,
    /// an exit of the program is treated as a bug in the program and aborts the run.
    fastest_first_response: Mutex<Option<Duration>>,
}

impl Program {
    fn fastest_first_response(&self) -> Option<Duration> {
        *self.fastest_first_response.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_first_response(&self, took: Duration) {
        let mut fastest = self.fastest_first_response.lock().unwrap_or_else(PoisonError::into_inner);
        *fastest = Some(fastest.map_or(took, |fastest| fastest.min(took)));
    }

    /// Returns the extra time that a new process gets for its first op, in which it may still be connecting.
    /// This is twice the fastest first response so far, capped at `start_timeout`.
    fn time_to_connect(&self) -> Duration {
        self.fastest_first_response()
            .map_or(self.start_timeout, |fastest| self.start_timeout.min(2 * fastest))
    }
}

impl Command {
    /// Creates the protocol for a client program. `primary` is the node that is assumed to be the leader.
    pub(crate) fn new(
        launch: LaunchClient,
        programs: Programs,
        secrets: Arc<Secrets>,
        primary: NodeId,
        start_timeout: Duration,
        has_custom_ops: bool,
    ) -> Command {
        let program = Program { programs, secrets, start_timeout, fastest_first_response: Mutex::default() };
        Command { launch, program: Arc::new(program), primary, has_custom_ops }
    }
}

impl Protocol for Command {
    fn spec(&self) -> ProtocolSpec {
        let can_execute: fn(&Entry) -> bool = if self.has_custom_ops {
            |workload| workload.name() == application::NAME
        } else {
            |workload| workload.offers(Via::Program)
        };
        ProtocolSpec { reads_locally: false, starts_programs: true, ..ProtocolSpec::new(PORTS, can_execute) }
    }

    fn client(&self, node: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        let launch = (self.launch)(node, endpoints);
        let stderr = endpoints.directory.join("clients");
        Box::new(Client {
            program: Arc::clone(&self.program),
            launch: Launch { stderr, ..launch },
            running: None,
        })
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(Listening::new(node, Some(self.primary), endpoints.client))
    }
}

struct Client {
    program: Arc<Program>,
    launch: Launch,
    running: Option<Running>,
}

/// A running client process and the pipes to its stdin and stdout.
struct Running {
    process: Option<Process>,
    input: Sender,
    output: BufReader<Receiver>,
    answered: bool,
    /// True if the process is paused with SIGSTOP.
    is_stopped: bool,
}

/// A response line from the program, using the field names of a history.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    #[serde(rename = "type")]
    kind: Kind,
    #[serde(default, deserialize_with = "present")]
    value: Option<Value>,
    #[serde(default, deserialize_with = "present")]
    result: Option<Value>,
    error: Option<Value>,
    /// True if the system rejected the op because of its stored data, rather than failing because of a fault.
    #[serde(rename = "refused", default)]
    rejected: bool,
    /// The program's own verdict on whether the result is correct, if it checked the result.
    verdict: Option<Ruling>,
    /// `offset`, `redelivered` and `confirmed` are optional fields that are merged into the result. See
    /// `history::DETAILS`.
    offset: Option<Value>,
    redelivered: Option<Value>,
    confirmed: Option<Value>,
    /// `f` and `key` are accepted but ignored, because some programs echo them from the request.
    #[serde(rename = "f")]
    _f: Option<IgnoredAny>,
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
}

/// Deserializes `null` as `Some(Value::Null)`, to distinguish it from a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Ok,
    Fail,
    Info,
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.execute(pending).boxed()
    }

    /// Simulates a stalled client by pausing its process, so that it can't renew a lease in the background.
    fn stand_still(&mut self) {
        if let Some(Running { process: Some(process), is_stopped, .. }) = &mut self.running {
            // Pausing fails if the process has exited, which the next op will detect.
            *is_stopped = process.pause().is_ok();
        }
    }
}

impl Client {
    async fn execute(&mut self, pending: &mut PendingOp) -> Result<(), ClientError> {
        let secrets = &self.program.secrets;
        let (key, invocation) = pending.invocation();
        let sent = line(key, &invocation);
        let stderr = self.program.programs.output.transcript(&self.launch.stderr);
        if stderr.end() > MAX_STDERR_BYTES {
            stderr.clear();
        }
        let mut running = match self.running.take() {
            Some(running) => running,
            None => self.start().await?,
        };
        if std::mem::take(&mut running.is_stopped)
            && let Some(process) = &mut running.process
        {
            // Ignore the error. Resuming fails if the process has exited, which sending the op will detect.
            drop(block_in_place(|| process.resume()));
        }
        if let Some(line) = running.unsolicited_output() {
            return Err(ClientError::Program(format!(
                "it printed `{:.200}` without being sent an op; it must print one line for each op{}",
                secrets.concealed_body(&line),
                run_hint(&line)
            )));
        }

        // Send the op and wait for the response.
        let mut limit = pending.timeout;
        let exchanged = if running.answered {
            timeout(limit, running.exchange(&sent)).await.ok()
        } else {
            limit += self.program.time_to_connect();
            running.first_exchange(&sent, limit, &self.program).await
        };
        let why = match exchanged {
            Some(Ok(response)) if response.ends_with(b"\n") => {
                running.answered = true;
                self.running = Some(running);
                let response = String::from_utf8_lossy(&response);
                return record_outcome(pending, &sent, &response, invocation.value.is_null(), secrets);
            }
            Some(Ok(response)) if response.len() as u64 == MAX_RESPONSE_BYTES => {
                return Err(ClientError::Program(format!(
                    "it responded to {} with a line of more than {} MiB",
                    secrets.concealed_body(&sent),
                    MAX_RESPONSE_BYTES >> 20
                )));
            }
            Some(_) => running.describe_exit(stderr, Arc::clone(secrets)).await,
            // Record a timeout as an unknown outcome. Don't abort the run even if the program has never
            // responded, because the machine may just be busy.
            None => {
                let hint = match self.program.fastest_first_response() {
                    Some(_) => "",
                    None => ", and it did not respond to any earlier op either",
                };
                pending.unknown(format!("client program: no response within {:?}{hint}", pending.timeout));
                return Ok(());
            }
        };
        if self.program.fastest_first_response().is_none() {
            return Err(ClientError::Program(format!("no op got a response: {why}")));
        }
        pending.unknown(format!("client program: {why}"));
        Ok(())
    }

    async fn start(&self) -> Result<Running, ClientError> {
        let (programs, launch) = (self.program.programs.clone(), self.launch.clone());
        let start = move || programs.converse(launch);
        let started = tokio::task::spawn_blocking(start).await.expect("starting a program does not panic");
        let (process, input, output) = started.map_err(|error| ClientError::Program(error.to_string()))?;
        let (input, output) =
            pipes(input, output).map_err(|error| ClientError::Program(error.to_string()))?;
        Ok(Running {
            process: Some(process),
            input,
            output: BufReader::new(output),
            answered: false,
            is_stopped: false,
        })
    }
}

fn pipes(input: ChildStdin, output: ChildStdout) -> std::io::Result<(Sender, Receiver)> {
    Ok((Sender::from_owned_fd(OwnedFd::from(input))?, Receiver::from_owned_fd(OwnedFd::from(output))?))
}

/// Encodes an op as a JSON request for the program.
fn line(key: Option<&Key>, Invocation { f, value }: &Invocation) -> String {
    match key {
        Some(key) => json!({ "f": f, "key": key, "value": value }).to_string(),
        None => json!({ "f": f, "value": value }).to_string(),
    }
}

/// Records the outcome that the program printed.
fn record_outcome(
    pending: &mut PendingOp,
    sent: &str,
    response: &str,
    value_is_asked_for: bool,
    secrets: &Secrets,
) -> Result<(), ClientError> {
    let malformed = |why: &dyn std::fmt::Display| {
        let sent = secrets.concealed_body(sent);
        let response = secrets.concealed_body(response.trim_end());
        ClientError::Program(format!("it responded to {sent} with `{response:.200}`: {why}"))
    };
    let line: Line = serde_json::from_str(response).map_err(|error| {
        malformed(&format!(
            "expected a JSON line such as {{\"type\":\"ok\"}} ({error}){}",
            run_hint(response)
        ))
    })?;
    let error = || match &line.error {
        Some(Value::String(text)) => secrets.concealed(text),
        Some(other) => secrets.concealed(&other.to_string()),
        None => "the client program gave no reason".to_owned(),
    };
    match line.verdict {
        Some(Ruling::Invalid) => {
            return Err(
                InvalidResponse(format!("a result that the client rejects: {:.1000}", error())).into()
            );
        }
        Some(Ruling::Unknown) => {
            pending.doubted(format!("{:.1000}", error()));
            return Ok(());
        }
        _ => {}
    }
    match line.kind {
        Kind::Ok if line.value.is_none() && value_is_asked_for => {
            return Err(malformed(&"the `value` is missing; it must be null if there is none"));
        }
        Kind::Ok => {
            let details =
                [("offset", line.offset), ("redelivered", line.redelivered), ("confirmed", line.confirmed)];
            let details = details.into_iter().filter_map(|(name, value)| Some((name, value?)));
            let result = history::with_details(line.result, details).map_err(|why| malformed(&why))?;
            let completion = Completion { value: line.value.unwrap_or_default(), result };
            return pending.record_completion(&completion).map_err(|error| match error {
                ClientError::Program(why) => malformed(&why),
                of_the_system @ ClientError::InvalidResponse(_) => of_the_system,
            });
        }
        Kind::Fail if line.rejected => pending.rejected(error()),
        Kind::Fail => pending.failed(error()),
        Kind::Info => pending.unknown(error()),
    }
    Ok(())
}

/// Suggests an op with `run` if a program's output doesn't look like an attempt to speak the protocol.
fn run_hint(output: &str) -> &'static str {
    if output.trim_start().starts_with('{') {
        return "";
    }
    "\n  hint: if the program is a test suite or a script, replace `client` with `run` in an [op.NAME] table"
}

impl Running {
    /// Sends an op and reads the response line. The line is incomplete if the program exits or exceeds the
    /// size limit.
    async fn exchange(&mut self, line: &str) -> std::io::Result<Vec<u8>> {
        self.send(line).await?;
        self.receive().await
    }

    /// Like `exchange`, but `limit` starts only once the program has read the op. Returns `None` on timeout.
    async fn first_exchange(
        &mut self,
        line: &str,
        limit: Duration,
        program: &Program,
    ) -> Option<std::io::Result<Vec<u8>>> {
        // Send the op, and poll until the stdin pipe is empty, which shows that the program has read it.
        let start = async {
            self.send(line).await?;
            while rustix::io::ioctl_fionread(&self.input)? > 0 {
                tokio::select! {
                    // Stop waiting early if the program responds or exits.
                    output = self.output.fill_buf() => return output.map(drop),
                    () = sleep(START_POLL) => {}
                }
            }
            Ok(())
        };
        if let Err(error) = timeout(program.start_timeout, start).await.ok()? {
            return Some(Err(error));
        }

        let began = Instant::now();
        let response = timeout(limit, self.receive()).await.ok()?;
        if response.as_ref().is_ok_and(|response| response.ends_with(b"\n")) {
            program.note_first_response(began.elapsed());
        }
        Some(response)
    }

    async fn send(&mut self, line: &str) -> std::io::Result<()> {
        self.input.write_all(format!("{line}\n").as_bytes()).await
    }

    async fn receive(&mut self) -> std::io::Result<Vec<u8>> {
        let mut response = Vec::new();
        (&mut self.output).take(MAX_RESPONSE_BYTES).read_until(b'\n', &mut response).await?;
        Ok(response)
    }

    /// Returns any unsolicited output, which would otherwise be mistaken for the next op's response.
    fn unsolicited_output(&mut self) -> Option<String> {
        let mut said = self.output.buffer().to_vec();
        if said.is_empty() {
            let mut bytes = [0; 4096];
            let length = self.output.get_ref().try_read(&mut bytes).unwrap_or(0); // Usually `WouldBlock`.
            said = bytes[..length].to_vec();
        }
        let text = String::from_utf8_lossy(&said);
        text.lines().next().map(str::to_owned)
    }

    /// Describes the exit of a program that closed its stdout. Quotes a fatal error from its stderr, or else
    /// the last line.
    async fn describe_exit(mut self, stderr: Arc<Transcript>, secrets: Arc<Secrets>) -> String {
        let mut process = self.process.take().expect("it is taken at the end");
        // Stop the process to get its exit status. It closed its stdout, so it has probably exited already.
        let stop = move || process.stop(OP_TIMEOUT);
        let ending = tokio::task::spawn_blocking(stop).await.expect("stopping a program does not panic");
        let how = ending.map_or_else(|error| error.to_string(), |ending| describe(ending.status));
        let read = move || LastWords::read(&[&stderr], |text| secrets.concealed_log(text));
        let said = tokio::task::spawn_blocking(read).await;
        match said.expect("reading a file does not panic") {
            Some(words) => format!("it exited ({how}); {words}"),
            None => format!("it exited ({how})"),
        }
    }
}

impl Drop for Running {
    /// Kills the process on the blocking pool, because waiting for its exit would stall an async worker.
    fn drop(&mut self) {
        let process = self.process.take();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(process));
        }
    }
}

#[cfg(test)]
mod tests;
