//! Runs the health check of a container on Docker's schedule, and adds its result to the node's probe.
//!
//! The engine's own monitor isn't used, because it reports a paused container as unhealthy, and old engines
//! don't support `start_interval`.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::container::{Container, Phase, State};
use crate::cluster::interface::protocol::{NodeStatus, Probe};
use crate::containers::{Exec, Health, HealthCheck};

impl Container {
    /// Starts the health checks of a container that has just started.
    pub(super) fn start_health_checks(self: &Arc<Self>, state: &mut State) -> io::Result<()> {
        let service = self.service();
        let check = match &service.health_check {
            HealthCheck::Inherited => &self.image.health_check,
            own => own,
        };
        let HealthCheck::Command(words) = check else { return Ok(()) };
        let command = Exec { words: words.clone(), ..Exec::default() };
        state.health = Some(Health::new(service.health_timing.or(self.image.health_timing), Instant::now()));

        // The thread is never joined, so that a slow check can't delay a kill.
        let container = Arc::clone(self);
        let start = state.starts;
        let run = move || container.run_health_checks(&command, start);
        thread::Builder::new().name("health".to_owned()).spawn(run).map(drop)
    }

    /// Runs health checks until the container exits or restarts. `start` is the value of `State::starts` for
    /// the process to check.
    fn run_health_checks(&self, command: &Exec, start: u32) {
        let mut result = None;
        let mut state = self.state();
        while state.starts == start && state.phase == Phase::Running && !state.must_end {
            let now = Instant::now();
            let is_paused = state.is_paused;
            let health = state.health.as_mut().expect("the container has a health check");
            if let Some(result) = result.take() {
                health.end_check(result, now);
            }
            let wait = health.next_check().saturating_duration_since(now);
            if is_paused {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            } else if wait.is_zero() {
                let timeout = health.begin_check(now);
                drop(state);
                result = Some(match self.exec(command, timeout) {
                    Ok((true, _)) => Ok(()),
                    Ok((false, output)) => Err(output),
                    Err(error) => Err(error.to_string()),
                });
                state = self.state();
            } else {
                state = self.changed.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner).0;
            }
        }
    }

    /// True if the container has no health check, or is running and passed its last check.
    pub(super) fn passes_health_check(&self) -> bool {
        let state = self.state();
        let is_running = state.phase == Phase::Running && !state.is_paused;
        state.health.as_ref().is_none_or(|health| is_running && health.is_passing())
    }

    pub(super) fn is_unhealthy(&self) -> bool {
        self.state().health.as_ref().is_some_and(Health::is_unhealthy)
    }

    /// Returns the maximum time to wait for the health check to pass. `None` if there is no check, it already
    /// passes, or the container isn't running.
    pub(super) fn health_wait(&self) -> Option<Duration> {
        let state = self.state();
        let health = state.health.as_ref()?;
        (state.phase == Phase::Running && !health.is_passing()).then(|| health.max_wait())
    }

    pub(super) fn check_health_early(&self) {
        if let Some(health) = &mut self.state().health {
            health.check_early(Instant::now());
        }
        self.changed.notify_all();
    }

    pub(super) fn refresh_health(&self) {
        if let Some(health) = &mut self.state().health {
            health.refresh(Instant::now());
        }
        self.changed.notify_all();
    }
}

/// A probe that also requires the container to run and to be healthy.
pub(super) struct ContainerProbe {
    pub(super) container: Arc<Container>,
    pub(super) inner: Arc<dyn Probe>,
    pub(super) checks_health: bool,
}

impl ContainerProbe {
    async fn blocking(&self, question: fn(&Container) -> bool) -> bool {
        let container = Arc::clone(&self.container);
        tokio::task::spawn_blocking(move || question(&container)).await.unwrap_or(false)
    }
}

impl Probe for ContainerProbe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.inner.status()
    }

    fn responds(&self) -> BoxFuture<'_, bool> {
        // Count a restarted node as responding once it passes the inner probe, even if the container's first
        // health check isn't due yet.
        async { self.inner.responds().await || self.inner.serves().await }.boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        let serves = async {
            if self.blocking(Container::has_finished).await {
                return true;
            }
            self.inner.serves().await
                && self.blocking(|container| container.state().is_initialized).await
                && (!self.checks_health || self.blocking(Container::passes_health_check).await)
        };
        serves.boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        self.inner.rejection()
    }
}
