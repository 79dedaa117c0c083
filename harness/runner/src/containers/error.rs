//! The reasons why a Compose project can't be run.

use std::io;
use std::path::PathBuf;

/// A problem with a Compose project, or with this machine's container engine.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ContainerError {
    // The machine.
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
    #[error("cannot {action}: {source}")]
    Engine { action: String, source: io::Error },

    // The project.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("`{command}` failed:\n{output}")]
    Compose { command: String, output: String },
    #[error("cannot read the output of Compose: {0}")]
    Output(String),
    #[error("service `{service}`: `{key}` {why}")]
    Key { service: String, key: String, why: String },
    #[error("the top-level key `{0}` is not supported")]
    TopLevelKey(String),
    #[error(
        "it has no long-running service\n  hint: if the services have profiles, enable one with COMPOSE_PROFILES"
    )]
    NoServices,
    #[error(
        "`services` has {count} long-running containers, but a run can have at most {}\n  hint: put the services that \
         the test doesn't need into a profile",
        system_file::MAX_NODES
    )]
    TooManyContainers { count: usize },
    #[error("`services` has more than {0} one-shot containers")]
    TooManyOneShots(usize),
    #[error("`one-shot` names `{0}`, which is not an enabled service")]
    UnknownOneShot(String),
    #[error(
        "service `{service}`: the image {image} is not on this machine, and {why}\n  hint: build or load it first"
    )]
    NoImage { service: String, image: String, why: String },
}

impl ContainerError {
    /// For `map_err`: names the action that the engine has failed at.
    pub(crate) fn engine(action: impl Into<String>) -> impl FnOnce(io::Error) -> ContainerError {
        move |source| ContainerError::Engine { action: action.into(), source }
    }

    pub(crate) fn key(service: &str, key: &str, why: impl Into<String>) -> ContainerError {
        ContainerError::Key { service: service.to_owned(), key: key.to_owned(), why: why.into() }
    }
}
