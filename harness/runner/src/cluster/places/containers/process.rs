//! Kills, stops and pauses a container.

use std::io::{self, ErrorKind};
use std::process::ExitStatus;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nemesis::ProcessState;
use nemesis_net::process::Ending;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::container::{Container, Phase, State};
use crate::cluster::places::NodeProcess;
use crate::containers::Condition;

/// The `/proc` state letter to report for a running container.
const RUNNING: char = 'S';
/// How long a container may take to exit after the engine has confirmed the request.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A handle to a started container, until it is killed or stopped. Dropping the handle prevents further
/// restarts.
pub(super) struct ContainerProcess {
    container: Arc<Container>,
    /// The pending kill or stop request. It blocks until the container exits, so it runs on its own thread to
    /// let a fault kill several nodes together.
    request: Option<JoinHandle<io::Result<Value>>>,
}

impl ContainerProcess {
    /// Starts the container. The first start waits for `dependencies` in the background. A restart ignores
    /// them, and blocks until the container has started.
    pub(super) fn start(
        container: Arc<Container>,
        mut dependencies: Vec<(Arc<Container>, Condition)>,
    ) -> io::Result<ContainerProcess> {
        let mut state = container.state();
        let earlier_starts = state.starts;
        state.phase = Phase::Waiting;
        state.must_end = false;
        state.is_paused = false;
        if earlier_starts > 0 {
            dependencies.clear();
        }
        let supervised = Arc::clone(&container);
        thread::Builder::new()
            .name("container".to_owned())
            .spawn(move || supervised.supervise(&dependencies))?;

        let is_restarting = |state: &mut State| {
            earlier_starts > 0 && state.starts == earlier_starts && state.phase == Phase::Waiting
        };
        let state =
            container.changed.wait_while(state, is_restarting).unwrap_or_else(PoisonError::into_inner);
        let failure = state.failure.clone();
        drop(state);
        match failure {
            Some(failure) => Err(io::Error::other(failure)),
            None => Ok(ContainerProcess { container, request: None }),
        }
    }

    /// Prevents restarts, and asks the engine to end the container. Returns true if it had already exited.
    fn end(&mut self, action: &str) -> io::Result<bool> {
        self.container.has_had_fault.store(true, Ordering::Relaxed);
        let mut state = self.container.state();
        state.must_end = true;
        self.container.changed.notify_all();
        if state.phase == Phase::Running {
            let container = Arc::clone(&self.container);
            let path = container.path(action);
            let request = move || container.engine.post_and_wait(&path);
            self.request = Some(thread::Builder::new().spawn(request)?);
        }
        Ok(matches!(state.phase, Phase::Exited(_)))
    }

    fn set_paused(&self, is_paused: bool) -> io::Result<()> {
        self.container.has_had_fault.store(true, Ordering::Relaxed);
        let _no_exec = self.container.lock_exec();
        let mut state = self.container.state();
        let was_paused = std::mem::replace(&mut state.is_paused, is_paused);
        // Discard any health check in progress, because the pause freezes it too and may make it time out.
        if is_paused && let Some(health) = &mut state.health {
            health.cancel_check();
        }
        self.container.changed.notify_all();
        if state.phase != Phase::Running || was_paused == is_paused {
            return Ok(());
        }
        let path = self.container.path(if is_paused { "pause" } else { "unpause" });
        match self.container.engine.post(&path, &Value::Null) {
            // Ignore the error if the container has just exited. Check its state, because engines report this
            // case with different errors.
            Err(_) if self.inspect()?.is_none() => Ok(()),
            result => result.map(drop),
        }
    }

    /// Returns the container's state as a `/proc` state letter, or `None` if it isn't running.
    fn inspect(&self) -> io::Result<Option<char>> {
        let state = &self.container.engine.get(&self.container.path("json"))?["State"];
        let letter = if state["Paused"] == true { ProcessState::STOPPED } else { RUNNING };
        Ok((state["Running"] == true).then_some(letter))
    }
}

impl NodeProcess for ContainerProcess {
    fn pid(&self) -> u32 {
        self.container.state().pid
    }

    fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        Ok(if let Phase::Exited(status) = self.container.state().phase { Some(status) } else { None })
    }

    fn has_finished(&self) -> bool {
        self.container.has_finished()
    }

    fn strike(&mut self) -> io::Result<bool> {
        self.end("kill")
    }

    fn wait(&mut self, mut earlier: bool) -> io::Result<Ending> {
        match self.request.take().map(|request| request.join().expect("a request doesn't panic")) {
            // The engine rejected the request because the container had just exited. Record that it exited
            // before the fault.
            Some(Err(error)) if error.kind() == ErrorKind::ResourceBusy => earlier = true,
            Some(Err(error)) => return Err(error),
            Some(Ok(_)) | None => {}
        }
        let is_alive = |state: &mut State| matches!(state.phase, Phase::Waiting | Phase::Running);
        let waited =
            self.container.changed.wait_timeout_while(self.container.state(), EXIT_TIMEOUT, is_alive);
        match waited.unwrap_or_else(PoisonError::into_inner).0.phase {
            Phase::Exited(status) => Ok(Ending { status, earlier }),
            Phase::Finished => Ok(Ending { status: ExitStatus::default(), earlier: true }),
            Phase::Waiting | Phase::Running => Err(io::Error::new(
                ErrorKind::TimedOut,
                format!("the service {} did not exit", self.container.host.name),
            )),
        }
    }

    /// Stops the container. Ignores the arguments, because the engine uses the stop signal and grace period
    /// from the Compose file or the image.
    fn stop_with(&mut self, _: Signal, _: Duration) -> io::Result<Ending> {
        let earlier = self.end("stop")?;
        self.wait(earlier)
    }

    /// Kills the container instead of stopping it gracefully. Its data is about to be removed anyway, and
    /// many containers ignore their stop signal.
    fn shut_down(&mut self, _: Signal, _: Duration) -> io::Result<Ending> {
        self.kill()
    }

    fn pause(&mut self) -> io::Result<()> {
        self.set_paused(true)
    }

    fn await_standstill(&mut self) -> io::Result<Option<char>> {
        self.inspect()
    }

    fn state(&mut self) -> io::Result<Option<char>> {
        self.inspect()
    }

    fn resume(&mut self) -> io::Result<Option<char>> {
        self.set_paused(false)?;
        self.inspect()
    }
}

impl Drop for ContainerProcess {
    fn drop(&mut self) {
        self.container.state().must_end = true;
        self.container.changed.notify_all();
    }
}
