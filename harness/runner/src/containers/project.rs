//! Loads a Compose project, and keeps only the settings that are safe to use in a test.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use serde_json::Value;
use system_file::{ComposeSource, MAX_NODES};

use super::compose::Compose;
use super::copies::Copies;
use super::engine::Engine;
use super::error::{ContainerError, Reject};
use super::images::{self, Image};
use super::mounts::{self, Source};
use super::secrets;
use super::service::{Condition, Service};
use super::variables::ComposeVariables;
use super::yaml::{self, entries, strings, text};

const TOP_LEVEL_KEYS: [&str; 7] =
    ["configs", "name", "networks", "secrets", "services", "version", "volumes"];
/// The maximum number of containers of one-shot services.
const MAX_ONE_SHOTS: usize = 50;

/// A cache of loaded projects, keyed by their source and file contents. One command loads its project many
/// times, and running Compose can take a second.
static PROJECTS: Mutex<Vec<LoadedProject>> = Mutex::new(Vec::new());

type LoadedProject = (ComposeSource, Vec<Vec<u8>>, Arc<Project>);

/// The enabled services of a Compose project.
#[derive(Debug)]
pub(crate) struct Project {
    /// The name under which the user's own stack runs. Services may use it in host names.
    pub(crate) name: String,
    pub(crate) services: BTreeMap<String, Service>,
    /// The first IPv4 subnet that the file defines, with the length of its prefix.
    pub(crate) subnet: Option<(Ipv4Addr, u8)>,
    /// Warnings about ways in which the test differs from the Compose file, such as dropped privileges.
    pub(crate) warnings: Vec<String>,
    pub(crate) compose: Compose,
    pub(crate) variables: ComposeVariables,
    /// The Compose files, including an override file.
    files: Vec<PathBuf>,
    /// The top-level `secrets`, which builds can refer to.
    pub(super) build_secrets: Value,
    pub(super) prepared: OnceLock<Prepared>,
    /// Held while the project is being prepared, so that concurrent runs build only once.
    preparing: Mutex<()>,
}

/// A project's images and copied mounts. Preparing them needs the host's network and real user IDs, so it
/// happens before the harness enters its own namespaces.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) engine: Engine,
    /// The image of each service.
    pub(crate) images: BTreeMap<String, Image>,
    pub(crate) copies: Copies,
}

impl Project {
    /// Loads a project by running `compose config`. The result is cached.
    pub(crate) fn load(source: &ComposeSource) -> Result<Arc<Project>, ContainerError> {
        Project::read(source, Err, &mut PROJECTS.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads a project for `harness init`, and only warns about unsupported parts. The result isn't safe to
    /// run, so it isn't cached.
    pub(crate) fn load_for_draft(source: &ComposeSource) -> Result<Arc<Project>, ContainerError> {
        let warn: Reject = |error| {
            tracing::warn!("{error}");
            Ok(())
        };
        Project::read(source, warn, &mut Vec::new())
    }

    fn read(
        source: &ComposeSource,
        reject: Reject,
        cache: &mut Vec<LoadedProject>,
    ) -> Result<Arc<Project>, ContainerError> {
        let mut files = source.files.clone();
        if source.includes_override {
            files.extend(override_file(&files[0]));
        }
        let read = |path: &PathBuf| {
            fs::read(path).map_err(|source| ContainerError::File { path: path.clone(), source })
        };
        let contents = files.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        if let Some((_, _, project)) =
            cache.iter().find(|(known, old, _)| known == source && *old == contents)
        {
            return Ok(Arc::clone(project));
        }

        let directory = files[0].parent().unwrap_or(Path::new("/"));
        let compose = Compose::find(secrets::of_variables(directory))?;
        let config = compose.config(&files, &source.profiles)?;
        let mut project = Project { files, ..Project::from_config(&config, source, compose, reject)? };
        project.variables = ComposeVariables::read(&project.files, &project.services);
        let is_used = |profile: &str| {
            entries(&config["services"])
                .any(|(_, service)| strings(&service["profiles"]).iter().any(|own| own == profile))
        };
        if let Some(profile) = source.profiles.iter().find(|profile| *profile != "*" && !is_used(profile)) {
            project.warnings.push(format!("no service has the profile `{profile}`"));
        }
        let project = Arc::new(project);
        cache.push((source.clone(), contents, Arc::clone(&project)));
        Ok(project)
    }

    /// Validates the output of `compose config`, and builds a project from it.
    pub(super) fn from_config(
        config: &Value,
        source: &ComposeSource,
        mut compose: Compose,
        reject: Reject,
    ) -> Result<Project, ContainerError> {
        let is_known = |key: &str| TOP_LEVEL_KEYS.contains(&key) || key.starts_with("x-");
        if let Some((key, _)) = entries(config).find(|(key, _)| !is_known(key)) {
            return Err(ContainerError::TopLevelKey(key.clone()));
        }
        let directory = source.files[0].parent().unwrap_or(Path::new("/"));
        let profiles = active_profiles(source, directory);
        let mut services = BTreeMap::new();
        for (name, service) in entries(&config["services"]) {
            // Skip disabled services without validating them, so that users can leave out a service with
            // unsupported keys.
            let replicas = service["deploy"]["replicas"].as_u64().or(service["scale"].as_u64());
            if replicas != Some(0) && is_enabled(service, config, &profiles) {
                services.insert(name.clone(), Service::read(name, config, directory, reject)?);
            }
        }
        let keyed = services
            .iter_mut()
            .flat_map(|(name, service)| service.mounts.iter_mut().map(move |mount| (mount.key(name), mount)));
        mounts::apply_choices(keyed.collect(), &source.mounts)?;
        connect(&mut services, &source.one_shot)?;
        check_size(&services, reject)?;

        let mut warnings = Vec::new();
        for service in services.values().filter(|service| !service.dropped.is_empty()) {
            warnings.push(format!(
                "the service {} runs without `{}`",
                service.name,
                service.dropped.join("`, `")
            ));
        }
        if entries(&config["networks"]).count() > 1 {
            warnings.push("all services share one network, although the Compose file has several".to_owned());
        }

        let whole = config.to_string();
        let is_used =
            |secret: &String| whole.contains(Value::from(secret.as_str()).to_string().trim_matches('"'));
        compose.secrets.retain(is_used);
        compose.secrets = secrets::of_services(&services.values().collect::<Vec<_>>(), &compose.secrets);
        let directory_name = || directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        Ok(Project {
            name: text(&config["name"]).unwrap_or_else(directory_name),
            services,
            subnet: subnet(&config["networks"]),
            warnings,
            compose,
            variables: ComposeVariables::default(),
            files: source.files.clone(),
            build_secrets: config["secrets"].clone(),
            prepared: OnceLock::new(),
            preparing: Mutex::new(()),
        })
    }

    /// The values that must not appear in any output.
    pub(crate) fn secrets(&self) -> &[String] {
        &self.compose.secrets
    }

    /// Returns a service that is built from the project's own code, and whose profile is not enabled.
    pub(crate) fn inactive_build(&self) -> Result<Option<String>, ContainerError> {
        let has_profiles =
            |file: &PathBuf| history::read_text(file).is_ok_and(|text| text.contains("profiles"));
        if !self.files.iter().any(has_profiles) {
            return Ok(None);
        }
        let config = self.compose.config(&self.files, &["*".to_owned()])?;
        let mut inactive =
            entries(&config["services"]).filter(|(name, _)| !self.services.contains_key(*name));
        Ok(inactive.find(|(_, service)| !service["build"].is_null()).map(|(name, _)| name.clone()))
    }

    /// Returns the files and directories that the project uses. The flag is true if a path may hold secrets
    /// or data.
    pub(crate) fn paths(&self) -> Vec<(PathBuf, bool)> {
        let mut paths: Vec<_> = self.files.iter().map(|file| (file.clone(), false)).collect();
        // Read the `env_file` paths from the original files, because `compose config` replaces them with
        // their variables.
        let documents =
            self.files.iter().filter_map(|file| yaml::parse(&history::read_text(file).ok()?).ok());
        let names = documents.flat_map(|document| env_files(&document, false)).chain([".env".to_owned()]);
        paths.extend(names.map(|name| (self.files[0].with_file_name(name), true)));

        let unprepared = Copies::default();
        let copies = self.prepared.get().map_or(&unprepared, |prepared| &prepared.copies);
        paths.extend(copies.private.iter().map(|path| (path.clone(), true)));
        for service in self.services.values() {
            paths.extend(images::dockerfile(service).map(|file| (file, false)));
            for mount in &service.mounts {
                let Source::Path(path) = &mount.source else { continue };
                if !copies.private.contains(path) {
                    paths.push((path.clone(), mount.is_secret));
                }
                // Also list mounted files that the command names, such as a configuration file inside a data
                // directory.
                let named =
                    service.words.iter().filter_map(|word| Path::new(word).strip_prefix(&mount.target).ok());
                paths.extend(
                    named.map(|name| (path.join(name), mount.is_secret)).filter(|(file, _)| file.is_file()),
                );
            }
        }
        paths
    }

    /// Returns a note for each mount that starts empty although it may hold configuration.
    pub(crate) fn unclassified_mounts(&self) -> Vec<String> {
        self.prepared.get().map_or_default(|prepared| prepared.copies.guesses.clone())
    }

    pub(crate) fn long_running(&self) -> impl Iterator<Item = &Service> {
        self.services.values().filter(|service| !service.is_one_shot)
    }

    /// Builds or pulls the images and copies the writable mounts, once per process. The `run_directories` are
    /// never copied. `known_images` maps services to the IDs of images that another process has already
    /// prepared.
    pub(crate) fn prepare(
        &self,
        run_directories: &[PathBuf],
        known_images: &BTreeMap<String, String>,
    ) -> Result<&Prepared, ContainerError> {
        let _preparing = self.preparing.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(prepared) = self.prepared.get() {
            return Ok(prepared);
        }
        let engine = Engine::find()?;
        let images = images::provide(self, &engine, known_images)?;
        let copies = Copies::collect(&self.services, &images, run_directories)?;
        Ok(self.prepared.get_or_init(|| Prepared { engine, images, copies }))
    }
}

/// Returns the strings below every `env_file` key. Its value can be a path, a list of paths or a list of
/// mappings.
fn env_files(value: &Value, is_below_key: bool) -> Vec<String> {
    match value {
        Value::String(path) if is_below_key => vec![path.clone()],
        Value::Array(items) => items.iter().flat_map(|item| env_files(item, is_below_key)).collect(),
        _ => entries(value)
            .flat_map(|(key, value)| env_files(value, is_below_key || key == "env_file"))
            .collect(),
    }
}

/// Finds the override file, such as `compose.override.yaml`, that Compose would merge automatically. That
/// happens only if `main` has a default name.
fn override_file(main: &Path) -> Option<PathBuf> {
    main.file_stem().filter(|stem| *stem == "compose" || *stem == "docker-compose")?;
    let names =
        ["compose", "docker-compose"].map(|stem| ["yml", "yaml"].map(|end| format!("{stem}.override.{end}")));
    names.iter().flatten().map(|name| main.with_file_name(name)).find(|path| path.exists())
}

/// True if the service is enabled by the active profiles. Only the output of Compose v1, which has no project
/// name, needs this filter. Later versions omit disabled services.
fn is_enabled(service: &Value, config: &Value, active: &[String]) -> bool {
    let profiles = strings(&service["profiles"]);
    config["name"].is_string()
        || profiles.is_empty()
        || active.iter().any(|one| one == "*" || profiles.contains(one))
}

fn active_profiles(source: &ComposeSource, directory: &Path) -> Vec<String> {
    match secrets::variables(directory).into_iter().find(|(name, _)| name == "COMPOSE_PROFILES") {
        Some((_, list)) if source.profiles.is_empty() => {
            list.split(',').map(|name| name.trim().to_owned()).collect()
        }
        _ => source.profiles.clone(),
    }
}

/// Removes dependencies and links that point to disabled services, and marks the one-shot services.
fn connect(services: &mut BTreeMap<String, Service>, one_shots: &[String]) -> Result<(), ContainerError> {
    let names: Vec<String> = services.keys().cloned().collect();
    let mut one_shots = one_shots.to_vec();
    for service in services.values_mut() {
        // A missing dependency is safe to drop, because Compose accepts one only if it is optional or has no
        // replicas.
        service.depends_on.retain(|name, _| names.contains(name));
        let awaited = service.depends_on.iter().filter(|(_, condition)| **condition == Condition::Completed);
        one_shots.extend(awaited.map(|(name, _)| name.clone()));
        service.links.retain(|(name, _)| names.contains(name));
    }
    for name in one_shots {
        services.get_mut(&name).ok_or(ContainerError::UnknownOneShot(name))?.is_one_shot = true;
    }
    Ok(())
}

fn check_size(services: &BTreeMap<String, Service>, reject: Reject) -> Result<(), ContainerError> {
    let containers = |is_one_shot| -> usize {
        let chosen = services.values().filter(|service| service.is_one_shot == is_one_shot);
        chosen.map(|service| usize::from(service.replicas)).sum()
    };
    match containers(false) {
        0 => Err(ContainerError::NoServices),
        count if count > MAX_NODES.into() => reject(ContainerError::TooManyContainers { count }),
        _ if containers(true) > MAX_ONE_SHOTS => {
            reject(ContainerError::TooManyOneShots { max: MAX_ONE_SHOTS })
        }
        _ => Ok(()),
    }
}

fn subnet(networks: &Value) -> Option<(Ipv4Addr, u8)> {
    let mut pools =
        entries(networks).flat_map(|(_, network)| network["ipam"]["config"].as_array().into_iter().flatten());
    pools.find_map(|pool| {
        let (address, length) = pool["subnet"].as_str()?.split_once('/')?;
        Some((address.parse().ok()?, length.parse().ok().filter(|length| *length <= 32)?))
    })
}
