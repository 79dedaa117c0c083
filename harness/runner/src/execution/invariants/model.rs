//! Runs a user's program as the sequential model for a linearizability check, and exchanges lines with it
//! over pipes.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use nemesis_net::process::describe;
use nemesis_net::{Launch, Process};
use tokio_util::sync::CancellationToken;
use workload::application::{Steps, UserModel};

use crate::cluster::programs::Programs;
use crate::logs::quotes::last_line;

/// The timeout for the model program's startup, and for each of its responses.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which the model still accepts steps after the checker's time limit, so that the checker can
/// stop cleanly and keep its results.
const GRACE: Duration = Duration::from_secs(2);
/// The maximum length of a response line, in bytes.
const MAX_LINE: u64 = 16 << 20;

/// The error when a model's program doesn't report an initial state.
#[derive(Debug, thiserror::Error)]
#[error("the model did not start: {0}")]
pub struct ModelError(String);

/// Starts a model from a shell command. Its stderr goes to the file `errors`, and `limit` bounds the total
/// time for its steps.
pub fn model_of(command: &str, errors: &Path, limit: Duration) -> Result<UserModel, ModelError> {
    let arguments = vec!["-c".into(), command.into()];
    start(
        &Programs::default(),
        &Launch { program: "sh".into(), arguments, stderr: errors.to_owned(), ..Launch::default() },
        limit,
        CancellationToken::new(),
    )
}

/// Starts a model's program, which runs until the returned `UserModel` is dropped.
pub(super) fn start(
    programs: &Programs,
    launch: &Launch,
    limit: Duration,
    cancel: CancellationToken,
) -> Result<UserModel, ModelError> {
    let started = programs.converse(launch.clone());
    let (process, input, output) = started.map_err(|error| ModelError(error.to_string()))?;

    // Pipe I/O has no timeout, so do it on another thread and wait on a channel.
    let (requests, to_send) = sync_channel(1);
    let (received, answers) = sync_channel(1);
    std::thread::spawn(move || converse(input, output, &to_send, &received));
    UserModel::new(Box::new(Program {
        process,
        launch: launch.clone(),
        programs: programs.clone(),
        requests,
        answers,
        limit,
        first_step: None,
        cancel,
    }))
    .map_err(ModelError)
}

/// Alternates between reading a response and writing a request, until either side closes.
fn converse(
    mut input: ChildStdin,
    output: ChildStdout,
    to_send: &Receiver<String>,
    received: &SyncSender<String>,
) -> io::Result<()> {
    let mut output = BufReader::new(output);
    loop {
        let mut line = Vec::new();
        if (&mut output).take(MAX_LINE).read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        let is_wanted = received.send(String::from_utf8_lossy(&line).trim_end().to_owned()).is_ok();
        match is_wanted.then(|| to_send.recv()) {
            Some(Ok(request)) => input.write_all((request + "\n").as_bytes())?,
            _ => return Ok(()),
        }
    }
}

struct Program {
    process: Process,
    launch: Launch,
    programs: Programs,
    requests: SyncSender<String>,
    answers: Receiver<String>,
    /// The time limit for all steps together.
    limit: Duration,
    first_step: Option<Instant>,
    cancel: CancellationToken,
}

impl Program {
    fn how_it_ended(&mut self) -> String {
        let ending = self.process.stop(TIMEOUT);
        let how = ending.map_or_else(|error| error.to_string(), |ending| describe(ending.status));
        let stderr = self.programs.output.transcript(&self.launch.stderr);
        let last = last_line(&stderr).map_or_else(String::new, |line| format!(": {line}"));
        format!("it ended ({how}){last}")
    }
}

impl Steps for Program {
    fn receive(&mut self) -> Result<String, String> {
        self.answers.recv_timeout(TIMEOUT).map_err(|error| match error {
            RecvTimeoutError::Timeout => {
                format!("it printed nothing within {TIMEOUT:?}; it must flush each line")
            }
            RecvTimeoutError::Disconnected => self.how_it_ended(),
        })
    }

    fn send(&mut self, line: String) -> Result<(), String> {
        // Enforce the time limit on every step. The checker's own time checks are too infrequent if a step
        // takes seconds.
        if self.first_step.get_or_insert_with(Instant::now).elapsed() > self.limit + GRACE {
            return Err("it is too slow for the time limit".to_owned());
        }
        if self.cancel.is_cancelled() {
            return Err("the run was interrupted".to_owned());
        }
        self.requests.send(line).map_err(|_| self.how_it_ended())
    }
}
