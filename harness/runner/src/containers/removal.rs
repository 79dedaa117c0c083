//! Removes everything that a run has created in the container engine.
//!
//! Containers belong to the engine, so they would keep running if the harness were killed. Each run therefore
//! starts a [`Guard`], which removes them as soon as the harness is gone. Only the run's random label selects
//! what is removed.

use std::io::{self, ErrorKind, PipeWriter};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::engine::Engine;

/// The Docker label on everything that a run creates. Its value identifies the run.
pub(crate) const LABEL: &str = "harness.run";
/// The `argv[0]` that makes the harness binary run as a [`Guard`].
pub(crate) const GUARD: &str = "harness-container-guard";
/// How long to retry a removal while the engine reports that a container is busy.
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Generates a random label value that identifies one run. It is also a valid name for a container or a
/// Compose project.
pub(crate) fn new_label() -> String {
    format!("harness-{:012x}", rand::random::<u64>() >> 16)
}

/// Removes the containers, volumes and images with this label.
pub(crate) fn remove_all(engine: &Engine, label: &str) -> io::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match try_remove_all(engine, label) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy && Instant::now() < deadline => {
                thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

fn try_remove_all(engine: &Engine, label: &str) -> io::Result<()> {
    let filter = json!({ "label": [format!("{LABEL}={label}")] }).to_string();
    let filter = utf8_percent_encode(&filter, NON_ALPHANUMERIC);
    // Check the label here too, so that an engine that ignores the filter can't make us delete anything else.
    let own = |list: &Value, key: &str| -> Vec<String> {
        let labeled = list.as_array().into_iter().flatten().filter(|item| item["Labels"][LABEL] == label);
        labeled.filter_map(|item| Some(item[key].as_str()?.to_owned())).collect()
    };

    // Remove the containers with `v=1`, which also removes their anonymous volumes. Those volumes have no
    // label.
    let containers = own(&engine.get(&format!("/containers/json?all=1&filters={filter}"))?, "Id");
    delete_each(engine, containers.iter().map(|id| format!("/containers/{id}?force=1&v=1")))?;
    let volumes = own(&engine.get(&format!("/volumes?filters={filter}"))?["Volumes"], "Name");
    delete_each(engine, volumes.iter().map(|name| format!("/volumes/{name}")))?;
    let images = own(&engine.get(&format!("/images/json?all=1&filters={filter}"))?, "Id");
    delete_each(engine, images.iter().map(|id| format!("/images/{id}")))
}

fn delete_each(engine: &Engine, paths: impl Iterator<Item = String>) -> io::Result<()> {
    thread::scope(|scope| {
        let deletions: Vec<_> = paths.map(|path| scope.spawn(move || engine.delete(&path))).collect();
        let results = deletions.into_iter().map(|deletion| deletion.join().expect("a request doesn't panic"));
        let errors = results.filter_map(Result::err).filter(|error| error.kind() != ErrorKind::NotFound);
        errors.last().map_or(Ok(()), Err)
    })
}

/// A child process that removes the run's containers if the harness dies, which it detects when its stdin
/// pipe closes. Dropping this handle kills the process.
pub(crate) struct Guard {
    process: Child,
    pipe: PipeWriter,
}

impl Guard {
    pub(crate) fn start(engine: &Engine, label: &str, run_directory: &Path) -> io::Result<Guard> {
        let (input, pipe) = io::pipe()?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(GUARD).arg(engine.socket()).arg(label).arg(run_directory);
        // Give the guard its own process group, so that it survives a signal such as Ctrl-C.
        command.stdin(input).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        Ok(Guard { process: command.spawn()?, pipe })
    }

    /// Returns a copy of the guard's pipe, to use as the stdout of a program that creates containers. The
    /// pipe then stays open, and delays the cleanup, until that program exits too.
    pub(crate) fn watched_output(&self) -> io::Result<Stdio> {
        Ok(self.pipe.try_clone()?.into())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The main function of the [`Guard`] process. Waits for the harness to exit, and then removes its
/// containers.
pub(crate) fn guard(socket: &Path, label: &str) -> io::Result<()> {
    /// The delay before a second removal, which catches objects created by requests that were still in
    /// flight.
    const LATE_REQUESTS: Duration = Duration::from_secs(2);
    io::copy(&mut io::stdin(), &mut io::sink())?;
    let engine = Engine::at(socket).map_err(io::Error::other)?;
    let _ = remove_all(&engine, label);
    thread::sleep(LATE_REQUESTS);
    remove_all(&engine, label)
}
