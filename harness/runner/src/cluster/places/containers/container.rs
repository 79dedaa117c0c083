//! Manages one container: waits for its dependencies, runs it, and applies its restart policy.
//!
//! Docker's own restart policies can't be used, because a kill disables them and their backoff grows to a
//! minute. Instead, a thread [supervises](Container::supervise) each container until a fault stops the
//! container. The thread holds the state lock during a start, so a fault never overlaps with a start.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nemesis_net::process::describe;
use nix::sys::signal::Signal;
use serde_json::Value;

use super::dns::DnsEntry;
use super::hosts::Host;
use super::output::Output;
use crate::capture::Transcript;
use crate::cluster::places::Opening;
use crate::cluster::supervision;
use crate::containers::{Condition, Engine, Exec, Health, Image, Prepared, Project, Service};
use crate::error::Error;
use crate::logs::quotes::excerpt;

const RESTART_DELAY: Duration = Duration::from_millis(500);
const DEPENDENCY_POLL: Duration = Duration::from_millis(100);
/// How long a service waits for a database that it depends on to open its port. The wait is limited because
/// the database may itself be waiting for the service.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(30);
const HOOK_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Container {
    pub(super) host: Host,
    pub(super) image: Image,
    pub(super) engine: Engine,
    /// The container's name in the container engine.
    pub(super) name: String,
    project: Arc<Project>,
    output: Output,
    /// The client address, if the container runs a well-known database.
    database: Option<SocketAddr>,
    /// True if the service has no known port, so it may be a one-time job that exits on purpose.
    may_finish: bool,
    /// True once any fault has been injected. All of the run's containers share this flag.
    pub(super) has_had_fault: Arc<AtomicBool>,
    /// True if DNS should resolve the container's names, which stops when it exits. Kept outside `state`,
    /// because a starting container may look itself up while that lock is held.
    resolves: Arc<AtomicBool>,
    /// Held while a command starts and while the container is being paused, because the engine can deadlock
    /// if the two overlap. Must be locked before `state`.
    exec_lock: Mutex<()>,
    state: Mutex<State>,
    pub(super) changed: Condvar,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) phase: Phase,
    /// The host PID of the container's latest process, or 0 before the first start.
    pub(super) pid: u32,
    pub(super) starts: u32,
    /// True once the container has started and its `post_start` hooks have succeeded.
    pub(super) is_initialized: bool,
    /// True once a fault or the end of the run has asked the container to exit.
    pub(super) must_end: bool,
    pub(super) is_paused: bool,
    /// The state of the health check. `None` before the first start, or if the container has no health check.
    pub(super) health: Option<Health>,
    /// A message about the pending dependency, such as "app is waiting for db to start".
    waits_for: Option<String>,
    /// An error that is fatal to the run, such as a failed `post_start` hook.
    pub(super) failure: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Phase {
    /// The container is about to start or restart.
    #[default]
    Waiting,
    Running,
    /// The container ran a one-time job, which succeeded.
    Finished,
    Exited(ExitStatus),
}

impl Container {
    pub(super) fn new(
        Opening { plan, directory, .. }: Opening<'_>,
        prepared: &Prepared,
        host: &Host,
        name: String,
        has_had_fault: &Arc<AtomicBool>,
    ) -> Result<Container, Error> {
        let deployment = plan.layout.containers.as_ref().expect("the run has containers");
        let service = &deployment.project.services[&host.service];
        let image = prepared.images[&host.service].clone();
        let directory =
            if service.is_one_shot { directory.one_shot(&host.name)? } else { directory.node(host.id)? };
        Ok(Container {
            host: host.clone(),
            image,
            engine: prepared.engine.clone(),
            name,
            project: Arc::clone(&deployment.project),
            output: Output {
                directory,
                secrets: Arc::clone(&plan.layout.secrets),
                capture: plan.layout.output.clone(),
            },
            database: deployment.database_ports.get(&host.service).map(|port| (host.address(), *port).into()),
            may_finish: plan.layout.without_port.contains(&host.id),
            has_had_fault: Arc::clone(has_had_fault),
            resolves: Arc::new(AtomicBool::new(true)),
            exec_lock: Mutex::default(),
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    pub(super) fn service(&self) -> &Service {
        &self.project.services[&self.host.service]
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until no command is starting, and keeps others from starting until the guard is dropped.
    pub(super) fn lock_exec(&self) -> MutexGuard<'_, ()> {
        self.exec_lock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a command in the container. Returns whether it succeeded, and the beginning of its output.
    pub(super) fn exec(&self, command: &Exec, timeout: Duration) -> io::Result<(bool, String)> {
        let guard = self.lock_exec();
        let started = command.start(&self.engine, &self.name)?;
        drop(guard);
        started.wait(timeout)
    }

    pub(super) fn dns_entry(&self) -> DnsEntry {
        DnsEntry { host: self.host.clone(), resolves: Arc::clone(&self.resolves) }
    }

    pub(super) fn has_finished(&self) -> bool {
        self.state().phase == Phase::Finished
    }

    /// Returns a message with the last output line of the latest health check, if that check failed.
    pub(super) fn health_error(&self) -> Option<String> {
        let output = self.output.concealed(self.state().health.as_ref()?.last_failure()?);
        let line = history::printable(output.lines().last().unwrap_or("no output"));
        Some(format!("health check fails: {line}"))
    }

    /// Returns a message suffix such as ", whose health check fails: …", or an empty string if the check
    /// hasn't failed.
    pub(super) fn health_note(&self) -> String {
        self.health_error().map_or(String::new(), |error| format!(", whose {error}"))
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.state().failure.clone()
    }

    /// Describes what the container's startup is still waiting for, if anything.
    pub(super) fn pending(&self) -> Option<String> {
        let state = self.state();
        let is_unfinished = self.service().is_one_shot && state.phase != Phase::Finished;
        let unfinished =
            is_unfinished.then(|| format!("the one-shot service {} has not finished", self.host.name));
        state.waits_for.clone().or(unfinished)
    }

    /// Returns the engine API path for an action on this container, such as `start`.
    pub(super) fn path(&self, action: &str) -> String {
        format!("/containers/{}/{action}", self.name)
    }

    /// Waits for the dependencies, and then runs the container until it exits and won't be restarted.
    pub(super) fn supervise(self: &Arc<Self>, dependencies: &[(Arc<Container>, Condition)]) {
        let killed = Phase::Exited(ExitStatus::from_raw(Signal::SIGKILL as i32));
        let is_ready = dependencies.iter().all(|(other, condition)| self.await_dependency(other, *condition));
        let ended = if is_ready { self.run_with_restarts() } else { Ok(None) };

        let mut state = self.state();
        state.phase = if let Ok(Some(phase)) = ended { phase } else { killed };
        let name = &self.host.name;
        let failure = match (ended, state.phase) {
            (Err(error), _) => Some(format!("cannot run the service {name}: {error}")),
            (Ok(_), Phase::Exited(status)) if self.service().is_one_shot => {
                let quote = |stream: Arc<Transcript>| excerpt(&stream, |text| self.output.concealed(text));
                let output = self.output.transcripts().map(quote).join("\n");
                Some(format!(
                    "the one-shot service {name} failed ({}); its output:\n{}",
                    describe(status),
                    output.trim()
                ))
            }
            _ => None,
        };
        if !state.must_end
            && let Some(failure) = failure
        {
            state.failure = Some(self.output.concealed(&failure));
        }
        self.changed.notify_all();
    }

    /// Runs the container and applies its restart policy. Returns the final phase, or `None` if the container
    /// was asked to exit while it wasn't running.
    fn run_with_restarts(self: &Arc<Self>) -> io::Result<Option<Phase>> {
        let service = self.service();
        for restarts in 0.. {
            let Some(status) = self.run_once()? else { break };
            let mut state = self.state();
            if state.must_end {
                return Ok(Some(Phase::Exited(status)));
            }
            let will_restart = service.restarts_after(status.success(), restarts);
            // If a service without a port exits with 0 before any fault, assume that it is a one-time job.
            let is_by_design =
                !will_restart && self.may_finish && !self.has_had_fault.load(Ordering::Relaxed);
            if status.success() && (service.is_one_shot || is_by_design) {
                return Ok(Some(Phase::Finished));
            }
            if !will_restart {
                return Ok(Some(Phase::Exited(status)));
            }
            state.phase = Phase::Waiting;
            drop(state);
            supervision::record_exit(&self.output.directory, status);
            if !self.sleep(RESTART_DELAY) {
                break;
            }
        }
        Ok(None)
    }

    /// Starts the container, and copies its output until it exits.
    fn run_once(self: &Arc<Self>) -> io::Result<Option<ExitStatus>> {
        let state = self.changed.wait_while(self.state(), |state| state.is_paused && !state.must_end);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        if state.must_end {
            return Ok(None);
        }
        // Attach to the container's output before starting it, or its first lines would be lost.
        let stream = self.engine.post_for_stream(
            &self.path("attach?stream=1&stdout=1&stderr=1"),
            &Value::Null,
            None,
        )?;
        self.resolves.store(true, Ordering::Relaxed);
        self.engine.post(&self.path("start"), &Value::Null)?;
        let details = self.engine.get(&self.path("json"))?;
        state.pid = details["State"]["Pid"].as_u64().and_then(|pid| pid.try_into().ok()).unwrap_or(0);
        state.phase = Phase::Running;
        state.starts += 1;
        let runs_hooks = !state.is_initialized && !self.service().post_start.is_empty();
        state.is_initialized = !runs_hooks;
        self.start_health_checks(&mut state)?;
        drop(state);
        self.changed.notify_all();

        thread::scope(|scope| {
            if runs_hooks {
                scope.spawn(|| self.run_hooks());
            }
            self.output.copy(stream, details["Config"]["Tty"] == true)
        })?;
        let exit = self.engine.post_and_wait(&self.path("wait"))?;
        self.resolves.store(false, Ordering::Relaxed);
        if self.engine.get(&self.path("json"))?["State"]["OOMKilled"] == true {
            self.output.add_line("the container was killed because it ran out of memory");
        }
        let code = exit["StatusCode"].as_i64().and_then(|code| i32::try_from(code).ok());
        Ok(Some(exit_status(code.ok_or_else(|| io::Error::other("the engine reported no exit code"))?)))
    }

    fn run_hooks(&self) {
        let run = |hook| match self.exec(hook, HOOK_TIMEOUT) {
            Ok((is_success, output)) => (!is_success).then_some(output),
            Err(error) => Some(error.to_string()),
        };
        let failure =
            self.service().post_start.iter().find_map(run).map(|output| self.output.concealed(&output));
        let mut state = self.state();
        state.is_initialized = failure.is_none();
        state.failure = failure.map(|output| {
            format!("`post_start` of the service {} failed: {}", self.host.name, history::printable(&output))
        });
    }

    /// Waits until `other` meets the condition. Returns false if this container was asked to exit meanwhile,
    /// or if `other` must be healthy and has become unhealthy.
    fn await_dependency(&self, other: &Container, condition: Condition) -> bool {
        let goal = match condition {
            Condition::Started => "start",
            Condition::Healthy => "become healthy",
            Condition::Completed => "finish",
        };
        let mut started = None;
        while !other.satisfies(condition, &mut started) {
            let own = &self.host.name;
            let awaited = &other.host.name;
            if condition == Condition::Healthy && other.is_unhealthy() {
                let failure = format!(
                    "the service {own} depends on the unhealthy service {awaited}{}; if {awaited} needs more time, \
                     raise `start_period`, `retries` or `timeout` in its health check",
                    other.health_note()
                );
                self.state().failure = Some(failure);
                return false;
            }
            self.state().waits_for =
                Some(format!("{own} is waiting for {awaited} to {goal}{}", other.health_note()));
            if !self.sleep(DEPENDENCY_POLL) {
                return false;
            }
        }
        self.state().waits_for = None;
        true
    }

    /// True if this container meets a `depends_on` condition. `started` remembers, across calls, when the
    /// container was first seen running.
    fn satisfies(&self, condition: Condition, started: &mut Option<Instant>) -> bool {
        if self.has_finished() {
            return true;
        }
        if condition == Condition::Completed || !self.state().is_initialized {
            return false;
        }
        // For a database, also wait until its TCP port is open. Database images first run a temporary server
        // without TCP, which can already pass the health check.
        let is_late = started.get_or_insert_with(Instant::now).elapsed() > DATABASE_TIMEOUT;
        let listens = |address| TcpStream::connect_timeout(&address, DEPENDENCY_POLL).is_ok();
        (is_late || self.database.is_none_or(listens))
            && (condition == Condition::Started || self.passes_health_check())
    }

    /// Sleeps for `time`. Returns false early if the container is asked to exit.
    fn sleep(&self, time: Duration) -> bool {
        let woken = self.changed.wait_timeout_while(self.state(), time, |state| !state.must_end);
        !woken.unwrap_or_else(PoisonError::into_inner).0.must_end
    }
}

/// Converts a container's exit code to an `ExitStatus`. Like a shell, the engine reports signal N as 128 + N.
pub(super) fn exit_status(code: i32) -> ExitStatus {
    match code {
        129..=159 => ExitStatus::from_raw(code - 128),
        _ => ExitStatus::from_raw((code & 0xff) << 8),
    }
}
