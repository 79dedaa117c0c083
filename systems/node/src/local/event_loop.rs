//! The main loop of the `cluster` command: polls the nodes, executes one action at a time, and updates the
//! view.

use std::future::pending;
use std::io;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::MissedTickBehavior;

use super::action::{Action, ActionError};
use super::error::ClusterError;
use super::input::Input;
use super::screen;
use super::supervisor::{Changed, PendingChange, Supervisor};
use super::view::View;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long startup and the `wait` action wait for the cluster to be ready. This must exceed the 30 s that
/// `cache-server` can wait before a forced shard failover.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// The signals that stop the cluster. SIGHUP arrives when the terminal is closed.
pub(super) struct Signals([Signal; 4]);

impl Signals {
    pub(super) fn install() -> io::Result<Signals> {
        Ok(Signals([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
            signal(SignalKind::quit())?,
        ]))
    }

    async fn next(&mut self) {
        futures_util::future::select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

/// The work that must finish before the next action starts.
enum Task {
    None,
    Wait(Instant),
    Change(PendingChange),
}

impl Task {
    async fn changed(&mut self) -> Result<Changed, ActionError> {
        match self {
            Task::Change(change) => change.await,
            Task::None | Task::Wait(_) => pending().await,
        }
    }
}

struct Session<'a> {
    cluster: Supervisor<'a>,
    view: View,
    input: Input,
    task: Task,
    has_failed: bool,
    should_quit: bool,
}

/// Runs until the user quits or a signal arrives, and then stops the nodes.
pub(super) async fn run(cluster: Supervisor<'_>, signals: Signals) -> Result<(), ClusterError> {
    let view = View::open()?;
    let input = if screen::is_background_job() { Input::empty() } else { Input::from_stdin()? };
    // Start by waiting for the cluster to be ready, so that a script's first `kill` finds a leader.
    let task = Task::Wait(Instant::now() + WAIT_TIMEOUT);
    let mut session = Session { cluster, view, input, task, has_failed: false, should_quit: false };
    let result = session.run(signals).await;

    let Session { cluster, view, has_failed, .. } = session;
    let is_script = !view.is_interactive();
    drop(view);
    cluster.stop().await;
    match result {
        // The reader of stdout, such as `head`, has closed the pipe. That is not an error.
        Err(ClusterError::System(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Ok(()) if has_failed && is_script => Err(ClusterError::ActionFailed),
        result => result,
    }
}

impl Session<'_> {
    async fn run(&mut self, mut signals: Signals) -> Result<(), ClusterError> {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut polls = FuturesUnordered::new();
        self.view.introduce(&self.cluster)?;

        while !self.should_quit {
            tokio::select! {
                () = signals.next() => return Ok(()),
                () = self.input.read() => {}
                Some(poll) = polls.next() => self.cluster.record(poll),
                result = self.task.changed() => {
                    self.task = Task::None;
                    let result = result.and_then(|change| self.cluster.finish(change));
                    // In a terminal, wait for the cluster to be ready again, so that the user sees when the
                    // change is complete. Scripts use an explicit `wait`.
                    if result.is_ok() && self.view.is_interactive() {
                        self.task = Task::Wait(Instant::now() + WAIT_TIMEOUT);
                    }
                    self.report(result)?;
                }
                _ = ticks.tick() => {
                    self.cluster.reap()?;
                    polls.extend(self.cluster.poll());
                }
            }
            self.finish_waiting()?;
            self.execute_queued()?;
            self.log_events()?;
            self.view.draw(&self.cluster, &self.input.typed())?;
        }
        Ok(())
    }

    fn finish_waiting(&mut self) -> io::Result<()> {
        match self.task {
            Task::Wait(_) if self.cluster.is_ready() => {
                self.task = Task::None;
                self.cluster.announce_ready();
            }
            Task::Wait(deadline) if Instant::now() >= deadline => {
                self.task = Task::None;
                self.report(Err(ActionError::NotReady(WAIT_TIMEOUT.as_secs())))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn execute_queued(&mut self) -> io::Result<()> {
        while self.accepts_actions()
            && let Some(line) = self.input.next_line()
        {
            let result =
                Action::parse(&line).and_then(|action| action.map_or(Ok(()), |action| self.execute(action)));
            self.report(result)?;
        }
        Ok(())
    }

    fn accepts_actions(&self) -> bool {
        match self.task {
            _ if self.should_quit => false,
            Task::None => true,
            // In a terminal, accept actions during a wait: the cluster may never become ready unless the user
            // restarts a node.
            Task::Wait(_) => self.view.is_interactive(),
            Task::Change(_) => false,
        }
    }

    fn execute(&mut self, action: Action) -> Result<(), ActionError> {
        match action {
            Action::Kill(target) => self.cluster.kill(target)?,
            Action::Restart(target) => self.cluster.restart(target)?,
            Action::Pause(target) => self.cluster.pause(target)?,
            Action::Resume(target) => self.cluster.resume(target)?,
            Action::Add => self.task = Task::Change(self.cluster.add()?),
            Action::Remove(target) => self.task = Task::Change(self.cluster.remove(target)?),
            Action::Wait => self.task = Task::Wait(Instant::now() + WAIT_TIMEOUT),
            Action::Quit => self.should_quit = true,
        }
        Ok(())
    }

    /// Logs the cluster's pending status messages, and then the action's error if it failed.
    fn report(&mut self, result: Result<(), ActionError>) -> io::Result<()> {
        self.log_events()?;
        let Err(error) = result else { return Ok(()) };
        self.has_failed = true;
        self.view.log(&format!("error: {error}"))
    }

    fn log_events(&mut self) -> io::Result<()> {
        self.cluster.take_events().iter().try_for_each(|event| self.view.log(event))
    }
}
