//! Programs of the user beside the nodes: clients, and commands that ask about the cluster.

use std::io;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nemesis_net::process::LaunchError;
use nemesis_net::{Launch, Process, Supervisor};

/// The interval of checks whether a program has ended.
const POLL: Duration = Duration::from_millis(5);

/// Starts such programs. They end with the harness, as nodes do. Clones share one thread.
#[derive(Clone, Default)]
pub(crate) struct Programs(Arc<Mutex<Option<Supervisor>>>);

impl Programs {
    /// The supervisor of all of them. It starts with the first program.
    pub(crate) fn supervisor(&self) -> Result<Supervisor, LaunchError> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*known {
            Some(supervisor) => Ok(supervisor.clone()),
            None => Ok(known.insert(Supervisor::start()?).clone()),
        }
    }

    /// Runs a program to its end. It is killed if the future is dropped.
    pub(crate) async fn run(&self, launch: &Launch) -> io::Result<ExitStatus> {
        let process = self.supervisor().and_then(|supervisor| supervisor.spawn(launch.clone()));
        exit_status(process.map_err(io::Error::other)?).await
    }
}

/// Waits for the end of a process. It is killed if the future is dropped.
pub(crate) async fn exit_status(mut process: Process) -> io::Result<ExitStatus> {
    loop {
        if let Some(status) = process.ended()? {
            return Ok(status);
        }
        tokio::time::sleep(POLL).await;
    }
}
