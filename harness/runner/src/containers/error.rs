//! The reasons why a Compose project can't be run.

use std::io;
use std::path::PathBuf;

/// The hint on how to disable a service. It suggests zero replicas, because a profile doesn't work for a
/// service that others depend on.
const LEAVE_OUT: &str = "to leave a service out, give it `deploy: { replicas: 0 }`, even if others depend on it\n  hint: to \
    change only the test, put the change in a second file, and set `compose = [\"compose.yaml\", \"test.yaml\"]` in the \
    system file that `init` drafts";

/// A callback for an unsupported part of a Compose project. A run passes `Err`, to fail on it. `harness init`
/// passes a function that only warns.
pub(super) type Reject = fn(ContainerError) -> Result<(), ContainerError>;

/// A problem with a Compose project, or with this machine's container engine.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContainerError {
    // Problems with Docker on this machine.
    #[error(
        "a Compose file needs Docker Compose, but neither `docker compose` nor `docker-compose` works\n  hint: install \
         the package docker-compose"
    )]
    NoCompose,
    #[error(
        "cannot reach a container engine at {}: {source}\n  hint: start Docker, or set DOCKER_HOST to its socket",
        socket.display()
    )]
    NoEngine { socket: PathBuf, source: io::Error },
    #[error(
        "this user may not use the container engine at {}\n  hint: add the user to the group that owns this socket, \
         usually `docker`, and log in again",
        socket.display()
    )]
    NoPermission { socket: PathBuf },
    #[error(
        "the container engine at {0} is not supported, because the harness must share a kernel with the containers\n  \
         hint: run the harness on the engine's machine, with DOCKER_HOST=unix:///var/run/docker.sock"
    )]
    RemoteEngine(String),
    #[error(
        "{0} is not supported, because its containers run on a different kernel from the harness\n  hint: use Docker \
         Engine on the Linux machine that runs the harness"
    )]
    OtherKernel(String),
    #[error("Podman is not supported\n  hint: use Docker Engine, and set DOCKER_HOST to its socket")]
    Podman,
    #[error("cannot {action}: {source}")]
    Engine { action: String, source: io::Error },

    // Problems with the Compose project.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("`{command}` failed:\n{output}")]
    Compose { command: String, output: String },
    #[error("cannot read the output of Compose: {0}")]
    Output(String),
    #[error("service `{service}`: `{key}` {why}\n  hint: {}", LEAVE_OUT)]
    Key { service: String, key: String, why: String },
    #[error(
        "service `{service}`: can't provide {target}: {source}\n  hint: to start this mount empty, {advice}"
    )]
    Mount { service: String, target: String, source: io::Error, advice: String },
    #[error(
        "`mounts` names `{key}`, which is not a bind mount\n  hint: the enabled services have the bind mounts {known:?}"
    )]
    UnknownMount { key: String, known: Vec<String> },
    #[error(
        "`mounts` has different values for `{0}` and another mount of the same source\n  hint: remove one of them"
    )]
    ConflictingMount(String),
    #[error(
        "the top-level key `{0}` is not supported\n  hint: test a copy of the Compose file without this key"
    )]
    TopLevelKey(String),
    #[error(
        "it has no long-running service\n  hint: if the services have profiles, enable one with COMPOSE_PROFILES"
    )]
    NoServices,
    #[error(
        "`services` has {count} long-running containers, but a run can have at most {}\n  hint: {}",
        system_file::MAX_NODES,
        LEAVE_OUT
    )]
    TooManyContainers { count: usize },
    #[error("`services` has more than {max} one-shot containers\n  hint: {}", LEAVE_OUT)]
    TooManyOneShots { max: usize },
    #[error(
        "`one-shot` names `{0}`, which is not an enabled service\n  hint: remove the name, or enable its profile"
    )]
    UnknownOneShot(String),
    #[error(
        "service `{service}`: the image {image} is not on this machine, and {why}\n  hint: build or load it first"
    )]
    NoImage { service: String, image: String, why: String },
    #[error(
        "service `{service}` is built on the image of `{base}`, which is out of date\n  hint: run `docker compose build {base}`"
    )]
    StaleBase { service: String, base: String },
}

impl ContainerError {
    /// Returns a closure for `map_err` that wraps an engine error with the action that failed.
    pub(crate) fn engine(action: impl Into<String>) -> impl FnOnce(io::Error) -> ContainerError {
        move |source| ContainerError::Engine { action: action.into(), source }
    }

    pub(crate) fn key(service: &str, key: &str, why: impl Into<String>) -> ContainerError {
        ContainerError::Key { service: service.to_owned(), key: key.to_owned(), why: why.into() }
    }
}
