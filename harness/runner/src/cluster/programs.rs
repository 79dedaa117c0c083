//! Runs the user's programs other than nodes, such as clients and commands that query the cluster.

use std::io;
use std::process::{ChildStdin, ChildStdout, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nemesis_net::process::{LaunchError, describe};
use nemesis_net::{Launch, Process, Supervisor};
use report::words::quote;

use crate::capture::Capture;
use crate::logs::quotes::last_line;
use crate::settings::secrets::Secrets;

/// The polling interval while waiting for a program to exit.
const POLL: Duration = Duration::from_millis(5);

/// Starts the user's programs. Like nodes, they are killed when the harness exits. Clones share one
/// supervisor thread.
#[derive(Clone, Default)]
pub(crate) struct Programs {
    supervisor: Arc<Mutex<Option<Supervisor>>>,
    pub(crate) output: Capture,
}

impl Programs {
    pub(crate) fn new(output: Capture) -> Programs {
        Programs { supervisor: Arc::default(), output }
    }

    /// Starts a program, and returns pipes to its standard input and output. Its standard error is captured.
    pub(crate) fn converse(&self, launch: Launch) -> Result<(Process, ChildStdin, ChildStdout), LaunchError> {
        let launch = Launch { stdout: launch.stderr.clone(), ..launch };
        self.output.start(launch, |launch| self.supervisor()?.converse(launch))
    }

    fn spawn(&self, launch: &Launch) -> Result<Process, LaunchError> {
        self.output.start(launch.clone(), |launch| self.supervisor()?.spawn(launch))
    }

    /// Starts a program that writes directly to the files of `launch`. The caller must redact that output.
    pub(crate) fn spawn_uncaptured(&self, launch: Launch) -> Result<Process, LaunchError> {
        self.supervisor()?.spawn(launch)
    }

    /// Returns the shared supervisor, starting it on first use.
    fn supervisor(&self) -> Result<Supervisor, LaunchError> {
        let mut known = self.supervisor.lock().unwrap_or_else(PoisonError::into_inner);
        match &*known {
            Some(supervisor) => Ok(supervisor.clone()),
            None => Ok(known.insert(Supervisor::start()?).clone()),
        }
    }

    /// Runs a program to completion. Dropping the future kills it.
    pub(crate) async fn run(&self, launch: &Launch) -> io::Result<ExitStatus> {
        exit_status(self.spawn(launch).map_err(io::Error::other)?).await
    }

    /// Runs a custom fault or maintenance command, and returns the last line of its output.
    ///
    /// Background processes that the command starts keep running, because a heal may restart a server that
    /// the fault stopped.
    pub(crate) async fn run_for_user(
        &self,
        launch: &Launch,
        limit: Duration,
        secrets: &Secrets,
    ) -> Result<Option<String>, String> {
        // Clear the previous attempt's output.
        let transcript = self.output.transcript(&launch.stdout);
        transcript.clear();
        let ended = async {
            let mut process = self.spawn(launch)?;
            loop {
                if let Some(status) = process.ended_alone()? {
                    return Ok::<_, Box<dyn std::error::Error + Send + Sync>>(status);
                }
                tokio::time::sleep(POLL).await;
            }
        };
        let ended = tokio::time::timeout(limit, ended).await;
        if let Err(error) = transcript.outlive_harness() {
            tracing::warn!("a background process may be killed if it prints after the run: {error}");
        }
        let output = || last_line(&transcript).map(|line| secrets.concealed_output(&line));
        let how = match ended {
            Ok(Ok(status)) if status.success() => return Ok(output()),
            Ok(Ok(status)) => format!("ended with {}", describe(status)),
            Ok(Err(error)) => format!("did not run: {error}"),
            Err(_elapsed) => format!("did not finish within {limit:?}"),
        };
        let words =
            [launch.program.as_os_str()].into_iter().chain(launch.arguments.iter().map(AsRef::as_ref));
        // Redact first, because quoting can change how a secret is spelled.
        let words = words.map(|word| secrets.concealed_output(&word.to_string_lossy()));
        let command = itertools::join(words.map(|word| quote(&word)), " ");
        let said = output().map_or_else(String::new, |line| format!(": {line:.300}"));
        Err(format!("`{command}` {how}{said}"))
    }
}

/// Waits for a process to exit. Dropping the future kills it.
pub(crate) async fn exit_status(mut process: Process) -> io::Result<ExitStatus> {
    wait_for_exit(&mut process).await
}

/// Waits for a process to exit, and kills the rest of its process group.
pub(crate) async fn wait_for_exit(process: &mut Process) -> io::Result<ExitStatus> {
    loop {
        if let Some(status) = process.ended()? {
            return Ok(status);
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn command_and_output_of_a_fault_are_redacted() {
        for (password, exit_code) in [("hush's-password", 0), ("hush's-password", 1), ("hush1", 1)] {
            let secrets = Secrets::default();
            secrets.register_value(&password.into());
            let output = tempfile::NamedTempFile::new().unwrap();
            let launch = Launch {
                program: "sh".into(),
                arguments: vec![
                    "-c".into(),
                    format!("echo got $0; exit {exit_code}").into(),
                    password.into(),
                ],
                stdout: output.path().to_owned(),
                stderr: output.path().to_owned(),
                ..Launch::default()
            };

            let result = Programs::default().run_for_user(&launch, Duration::from_mins(1), &secrets).await;

            let text = format!("{result:?}");
            assert!(text.contains("got secret-") && !text.contains("hush"), "{text}");
        }
    }
}
