//! Creates the volumes and containers of a run, and removes them again.

use std::path::{Path, PathBuf};
use std::{env, fs, io, thread};

use itertools::Itertools as _;
use serde_json::{Value, json};

use super::holders::{Holder, HolderImage};
use super::hosts::Host;
use super::model::{self, Model};
use crate::cluster::cleanup::{Cleanup, Item};
use crate::containers::removal::{self, Guard, LABEL};
use crate::containers::{COPIES_DIRECTORY, ContainerError, Engine, FILES_VOLUME, Prepared, Project};
use crate::directory::RealRunDirectory;
use crate::error::Error;

/// The containers, volumes and image that a run has created. They are removed when this value is dropped.
pub(super) struct Stack {
    engine: Engine,
    label: String,
    /// The ID of an image without any files.
    empty_image: String,
    cleanup: Option<Cleanup>,
    guard: Guard,
}

impl Stack {
    pub(super) fn new(
        engine: &Engine,
        directory: &RealRunDirectory,
        cleanup: Option<&Cleanup>,
    ) -> Result<Stack, Error> {
        // Start the guard that removes the run's containers before creating any, because the harness can be
        // killed at any time.
        let label = removal::new_label();
        let guard = Guard::start(engine, &label, directory.path());
        let guard =
            guard.map_err(|source| Error::Machine { what: "the guard for the containers", source })?;
        let mut stack =
            Stack { engine: engine.clone(), label, empty_image: String::new(), cleanup: None, guard };
        if let Some(cleanup) = cleanup {
            cleanup.add(stack.item())?;
            stack.cleanup = Some(cleanup.clone());
        }
        stack.empty_image =
            stack.import_empty_image().map_err(ContainerError::engine("create an empty image"))?;
        Ok(stack)
    }

    pub(super) fn label(&self) -> &str {
        &self.label
    }

    fn item(&self) -> Item {
        Item::Containers { socket: self.engine.socket().to_owned(), label: self.label.clone() }
    }

    pub(super) fn container_name(&self, host: &Host) -> String {
        format!("{}-{}-{}", self.label, host.id, host.name)
    }

    fn import_empty_image(&self) -> io::Result<String> {
        let archive = tar::Builder::new(Vec::new()).into_inner()?;
        let path = format!("/images/create?fromSrc=-&changes=LABEL+{LABEL}%3D{}", self.label);
        let response = self.engine.upload("POST", &path, &archive)?;
        let id = response["status"].as_str().filter(|status| status.starts_with("sha256:"));
        id.map(str::to_owned).ok_or_else(|| io::Error::other(response.to_string()))
    }

    pub(super) fn start_holders(
        &self,
        hosts: &[Host],
        project: &Project,
        directory: &RealRunDirectory,
    ) -> Result<Vec<Holder>, Error> {
        let failed = ContainerError::engine("connect the containers to the harness's network");
        let holders = HolderImage::new(&self.engine, &self.empty_image, &self.label).and_then(|image| {
            thread::scope(|scope| {
                let start =
                    |host: &Host| image.start(host, &project.services[&host.service], directory.path());
                let threads = hosts.iter().map(|host| scope.spawn(move || start(host))).collect_vec();
                threads.into_iter().map(|thread| thread.join().expect("a start doesn't panic")).collect()
            })
        });
        Ok(holders.map_err(failed)?)
    }

    /// Creates the volumes and the containers of all hosts, without starting them.
    pub(super) fn create_services(
        &self,
        project: &Project,
        prepared: &Prepared,
        hosts: &[Host],
        holders: &[String],
    ) -> Result<(), Error> {
        let mut files_directory = String::new();
        for volume in model::volumes(project, prepared) {
            let request =
                json!({ "Name": format!("{}-{volume}", self.label), "Labels": { LABEL: self.label } });
            let created = self
                .engine
                .post("/volumes/create", &request)
                .map_err(ContainerError::engine("create a volume"))?;
            if volume == FILES_VOLUME {
                created["Mountpoint"].as_str().unwrap_or_default().clone_into(&mut files_directory);
            }
        }
        self.unpack_copies(prepared).map_err(ContainerError::engine("copy the bind mounts"))?;

        let containers = hosts.iter().zip(holders);
        let containers = containers
            .map(|(host, holder)| (self.container_name(host), &project.services[&host.service], &**holder));
        let model = Model {
            label: &self.label,
            prepared,
            files_directory: &files_directory,
            clears_proxies: has_proxies(),
        };
        let model = model.generate(project, &containers.collect_vec());
        let output =
            self.guard.watched_output().map_err(|source| Error::Machine { what: "a pipe", source })?;
        Ok(project.compose.apply(
            &self.engine,
            &self.label,
            &model,
            &["up", "--no-start", "--no-build"],
            output,
        )?)
    }

    /// Uploads the copies of bind-mounted files into the run's volumes. The engine can write to a volume only
    /// through a container, so this creates one without starting it.
    fn unpack_copies(&self, prepared: &Prepared) -> io::Result<()> {
        let mount = |volume| {
            let target = format!("/{COPIES_DIRECTORY}/{volume}");
            json!({ "Type": "volume", "Source": format!("{}-{volume}", self.label), "Target": target })
        };
        let mounts: Vec<Value> = prepared.copies.volumes().map(mount).collect();
        if mounts.is_empty() {
            return Ok(());
        }
        let name = format!("{}-copies", self.label);
        let request = json!({
            "Image": self.empty_image,
            "Cmd": ["/never-started"],
            "Labels": { LABEL: self.label },
            "HostConfig": { "NetworkMode": "none", "Mounts": mounts },
        });
        self.engine.post(&format!("/containers/create?name={name}"), &request)?;
        self.engine
            .upload("PUT", &format!("/containers/{name}/archive?path=/"), &prepared.copies.archive)
            .map(drop)
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        // Remove the containers. If that fails, leave them on the cleanup list, so that the end of the run
        // retries and reports any leftovers.
        match (removal::remove_all(&self.engine, &self.label), &self.cleanup) {
            (Ok(()), Some(cleanup)) => drop(cleanup.remove(&self.item())),
            (Err(error), None) => {
                tracing::warn!("could not remove the containers of {}: {error}", self.label);
            }
            _ => {}
        }
    }
}

/// True if the user's Docker configuration has proxies, which Compose passes on to every container.
fn has_proxies() -> bool {
    let directory =
        env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".docker")));
    let read = |directory: &Path| {
        serde_json::from_slice::<Value>(&fs::read(directory.join("config.json")).ok()?).ok()
    };
    directory.as_deref().and_then(read).is_some_and(|config| config["proxies"].is_object())
}
