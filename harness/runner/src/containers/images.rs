//! Builds or pulls a project's images. Builds use their own tags, so the user's tags never change.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::engine::Engine;
use super::error::ContainerError;
use super::health::HealthTiming;
use super::project::Project;
use super::service::{HealthCheck, Service};
use super::yaml::{entries, strings};

/// The repository of all images that the harness builds.
const BUILD_REPOSITORY: &str = "harness-build";

/// A container image that is available locally, and its configuration.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub(crate) name: String,
    /// The image ID. Containers are created from it, so that retagging during a run can't change what is
    /// tested.
    pub(crate) id: String,
    /// The image's `ENTRYPOINT`.
    pub(crate) entrypoint: Vec<String>,
    pub(crate) command: Vec<String>,
    pub(crate) health_check: HealthCheck,
    pub(crate) health_timing: HealthTiming,
    /// The image's environment variables, such as `PGDATA=/data`.
    pub(super) environment: Vec<String>,
    pub(super) working_directory: String,
    /// The directories that the image declares with `VOLUME`.
    pub(super) volumes: Vec<String>,
    /// The digests of the image's file system layers.
    pub(super) layers: Vec<String>,
}

impl Image {
    /// Returns the image with this name, or `None` if it isn't on this machine.
    pub(crate) fn inspect(engine: &Engine, name: &str) -> Result<Option<Image>, ContainerError> {
        // Validate the name, because it is inserted into a URL path without escaping.
        let is_valid = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "/:@._-".contains(letter));
        if !is_valid || name.contains("..") {
            return Ok(None);
        }
        let image = match engine.get(&format!("/images/{name}/json")) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            result => result.map_err(ContainerError::engine(format!("inspect the image {name}")))?,
        };
        let config = &image["Config"];
        Ok(Some(Image {
            name: name.to_owned(),
            id: image["Id"].as_str().unwrap_or_default().to_owned(),
            entrypoint: strings(&config["Entrypoint"]),
            command: strings(&config["Cmd"]),
            health_check: HealthCheck::from_test(&strings(&config["Healthcheck"]["Test"])),
            health_timing: HealthTiming::from_image(&config["Healthcheck"]),
            environment: strings(&config["Env"]),
            working_directory: config["WorkingDir"].as_str().unwrap_or_default().to_owned(),
            volumes: entries(&config["Volumes"])
                .map(|(path, _)| path.trim_end_matches('/').to_owned())
                .collect(),
            layers: strings(&image["RootFS"]["Layers"]),
        }))
    }

    /// True if both images run the same program on the same files. Their IDs can differ anyway, because
    /// Compose labels each image with its project.
    pub(super) fn has_contents_of(&self, other: &Image) -> bool {
        self.layers == other.layers
            && self.environment == other.environment
            && self.entrypoint == other.entrypoint
            && self.command == other.command
    }
}

/// Returns each service's image, building or pulling it if needed. `known` maps services to image IDs that
/// another process has already prepared.
pub(super) fn provide(
    project: &Project,
    engine: &Engine,
    known: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, Image>, ContainerError> {
    if known.is_empty() {
        build(project, engine)?;
        super::bases::check(project, engine)?;
    }
    let mut images = BTreeMap::new();
    for service in project.services.values() {
        // Find the service that builds this image, if any. It may be a different service with the same
        // `image` name.
        let builds_same = |other: &&Service| other.build.is_some() && other.image == service.image;
        let builder = service.build.as_ref().map(|_| service).or(project.services.values().find(builds_same));
        let name = builder.map(build_tag).or(service.image.clone()).unwrap_or_default();
        let image = match Image::inspect(engine, known.get(&service.name).unwrap_or(&name))? {
            Some(image) => Image { name, ..image },
            None => pull(project, engine, service, &name)?,
        };
        images.insert(service.name.clone(), image);
    }
    Ok(images)
}

pub(super) fn dockerfile(service: &Service) -> Option<PathBuf> {
    let build = service.build.as_ref()?;
    Some(Path::new(build["context"].as_str()?).join(build["dockerfile"].as_str().unwrap_or("Dockerfile")))
}

/// Returns the image tag for a service's build, which is a hash of its build settings and platform. A later
/// build with the same settings reuses the tag.
pub(super) fn build_tag(service: &Service) -> String {
    let hash = Sha256::digest(json!([service.build, service.platform]).to_string());
    format!(
        "{BUILD_REPOSITORY}:{:012x}",
        hash.iter().take(6).fold(0_u64, |sum, byte| sum << 8 | u64::from(*byte))
    )
}

fn build(project: &Project, engine: &Engine) -> Result<(), ContainerError> {
    let mut services = Map::new();
    let mut tags = Vec::new();
    for service in project.services.values().filter(|service| service.build.is_some()) {
        // Build each tag only once, because concurrent builds of the same tag can collide.
        let tag = build_tag(service);
        if !tags.contains(&tag) {
            let mut entry = image_entry(service, &tag);
            entry["build"] = json!(service.build);
            services.insert(service.name.clone(), entry);
            tags.push(tag);
        }
    }
    if tags.is_empty() {
        return Ok(());
    }
    let mut model = json!({ "services": services });
    if project.build_secrets.is_object() {
        model["secrets"] = project.build_secrets.clone();
    }
    announce(&format!("building the images of {}", itertools::join(services.keys(), ", ")));
    project.compose.apply(engine, BUILD_REPOSITORY, &model, &["build", "--force-rm"], Stdio::piped())
}

fn pull(project: &Project, engine: &Engine, service: &Service, name: &str) -> Result<Image, ContainerError> {
    let missing =
        |why: String| ContainerError::NoImage { service: service.name.clone(), image: name.to_owned(), why };
    if !service.may_pull {
        return Err(missing("`pull_policy` is `never`".to_owned()));
    }
    announce(&format!("pulling the image {name}"));
    let model = json!({ "services": { &service.name: image_entry(service, name) } });
    let pulled = project.compose.apply(engine, BUILD_REPOSITORY, &model, &["pull", "--quiet"], Stdio::null());
    pulled.map_err(|error| missing(error.to_string()))?;
    Image::inspect(engine, name)?.ok_or_else(|| missing("Compose did not pull it".to_owned()))
}

/// Prints a status line before a build or a pull, which can take minutes without any other output.
fn announce(line: &str) {
    let _ = writeln!(io::stderr(), "{}", history::printable(line));
}

fn image_entry(service: &Service, image: &str) -> Value {
    let mut entry = json!({ "image": image });
    if let Some(platform) = &service.platform {
        entry["platform"] = json!(platform);
    }
    entry
}
