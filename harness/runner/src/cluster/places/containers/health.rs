//! Runs the health check of a container.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::container::Container;
use crate::cluster::interface::protocol::{NodeStatus, Probe};
use crate::containers::{Engine, Exec, HealthCheck, Image, Service};

const TIMEOUT: Duration = Duration::from_secs(10);

/// The health check of a service or of its image, and its last result.
pub(super) struct Health {
    command: Option<Exec>,
    last_failure: Mutex<Option<String>>,
}

impl Health {
    pub(super) fn new(service: &Service, image: &Image) -> Health {
        let check = if service.health_check == HealthCheck::Inherited {
            &image.health_check
        } else {
            &service.health_check
        };
        let command = match check {
            HealthCheck::Command(words) => Some(Exec { words: words.clone(), ..Exec::default() }),
            HealthCheck::Inherited | HealthCheck::Disabled => None,
        };
        Health { command, last_failure: Mutex::default() }
    }

    pub(super) fn is_defined(&self) -> bool {
        self.command.is_some()
    }

    /// Runs the check once. A container without a check is healthy.
    pub(super) fn check(&self, engine: &Engine, container: &str) -> bool {
        let Some(command) = &self.command else { return true };
        let failure = match engine.exec(container, command, TIMEOUT) {
            Ok((true, _)) => None,
            Ok((false, output)) => Some(output.lines().last().unwrap_or("no output").to_owned()),
            Err(error) => Some(error.to_string()),
        };
        let is_healthy = failure.is_none();
        *self.last_failure.lock().unwrap_or_else(PoisonError::into_inner) = failure;
        is_healthy
    }

    pub(super) fn last_failure(&self) -> Option<String> {
        self.last_failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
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
        self.inner.responds()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        let serves = async {
            if self.blocking(Container::has_finished).await {
                return true;
            }
            // The cheap checks come first.
            self.inner.serves().await
                && self.blocking(|container| container.state().is_initialized).await
                && (!self.checks_health
                    || self
                        .blocking(|container| container.health.check(&container.engine, &container.name))
                        .await)
        };
        serves.boxed()
    }

    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        self.inner.refusal()
    }
}
