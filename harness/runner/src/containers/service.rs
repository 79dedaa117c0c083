//! Reads one service from the output of `compose config`.
//!
//! Current versions of Compose print every key in its long syntax. Version 1 leaves many in their short
//! syntax.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use serde_json::{Map, Value};

use super::error::{ContainerError, Reject};
use super::exec::Exec;
use super::health::HealthTiming;
use super::keys;
use super::mounts::{self, Mount, Source};
use super::yaml::{entries, strings, text};

/// A service of a Compose project.
#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) image: Option<String>,
    pub(crate) build: Option<Value>,
    pub(super) platform: Option<String>,
    pub(super) may_pull: bool,
    /// The service's Compose keys that are safe to copy into the generated Compose file.
    pub(crate) kept: Map<String, Value>,
    /// The privileges that the Compose file requests but the test removes.
    pub(super) dropped: Vec<String>,
    /// The words of the service's `entrypoint` and `command`, without the image's defaults.
    pub(crate) words: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    /// The contents of the service's `secrets`.
    pub(super) secret_values: Vec<String>,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) replicas: u16,

    /// Extra DNS names for the service: its network aliases and its `container_name`.
    pub(crate) aliases: Vec<String>,
    /// The names that the service's networks have when the user runs the stack.
    pub(crate) networks: Vec<String>,
    pub(crate) hostname: Option<String>,
    pub(crate) domain: Option<String>,
    pub(crate) static_addresses: Vec<Ipv4Addr>,
    /// Extra `/etc/hosts` entries, such as `name:10.0.0.1`.
    pub(crate) extra_hosts: Vec<String>,
    pub(crate) network_sysctls: BTreeMap<String, String>,
    /// The service's TCP ports, as pairs of container port and published port.
    pub(crate) ports: Vec<(u16, Option<u16>)>,

    pub(crate) depends_on: BTreeMap<String, Condition>,
    /// The service's `links`, as pairs of target service and alias.
    pub(crate) links: Vec<(String, String)>,
    pub(crate) health_check: HealthCheck,
    pub(crate) health_timing: HealthTiming,
    pub(crate) post_start: Vec<Exec>,
    restart: RestartPolicy,
    /// True if the service is a job that runs to completion before the clients start.
    pub(crate) is_one_shot: bool,
}

/// The state that a dependency must reach before a service starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    Started,
    Healthy,
    Completed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum HealthCheck {
    /// The service uses its image's health check, if there is one.
    Inherited,
    Disabled,
    Command(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RestartPolicy {
    Never,
    Always,
    OnFailure { max_restarts: u32 },
}

impl Service {
    /// Reads a service of a project, whose files are in `directory`.
    pub(super) fn read(
        name: &str,
        project: &Value,
        directory: &Path,
        reject: Reject,
    ) -> Result<Service, ContainerError> {
        let service = &project["services"][name];
        let mut dropped = Vec::new();
        let kept = keys::kept(name, service, &mut dropped, reject)?;
        let mounts = mounts::of_service(name, project, directory)
            .or_else(|error| reject(error).map(|()| Vec::new()))?;

        let networks = || entries(&service["networks"]).map(|(_, network)| network);
        let mut aliases: Vec<String> = networks().flat_map(|network| strings(&network["aliases"])).collect();
        aliases.extend(text(&service["container_name"]));
        let static_addresses: Vec<Ipv4Addr> =
            networks().filter_map(|network| network["ipv4_address"].as_str()?.parse().ok()).collect();
        let replicas = service["deploy"]["replicas"].as_u64().or(service["scale"].as_u64()).unwrap_or(1);
        if replicas > 1 && !static_addresses.is_empty() {
            reject(ContainerError::key(name, "ipv4_address", "can't be shared by several replicas"))?;
        }

        let links: Vec<(String, String)> = strings(&service["links"])
            .iter()
            .map(|link| link.split_once(':').unwrap_or((link, link)))
            .map(|(service, alias)| (service.to_owned(), alias.to_owned()))
            .collect();
        let mut depends_on: BTreeMap<String, Condition> =
            links.iter().map(|(service, _)| (service.clone(), Condition::Started)).collect();
        depends_on
            .extend(entries(&service["depends_on"]).map(|(other, entry)| (other.clone(), condition(entry))));

        let strings =
            |mapping| entries(mapping).filter_map(|(name, value)| Some((name.clone(), text(value)?)));
        Ok(Service {
            name: name.to_owned(),
            image: text(&service["image"]).filter(|image| !image.is_empty()),
            build: keys::build(name, &service["build"], reject)?,
            platform: text(&service["platform"]),
            may_pull: service["pull_policy"] != "never",
            kept,
            dropped,
            words: [words(&service["entrypoint"]), words(&service["command"])].concat(),
            environment: strings(&service["environment"]).collect(),
            secret_values: secret_values(&mounts),
            mounts,
            replicas: replicas.try_into().unwrap_or(u16::MAX),
            aliases,
            networks: entries(&service["networks"])
                .filter_map(|(key, _)| text(&project["networks"][key]["name"]))
                .collect(),
            hostname: text(&service["hostname"]),
            domain: text(&service["domainname"]),
            static_addresses,
            extra_hosts: extra_hosts(&service["extra_hosts"]),
            network_sysctls: strings(&service["sysctls"])
                .filter(|(name, _)| name.starts_with("net."))
                .collect(),
            ports: ports(service),
            depends_on,
            links,
            health_check: HealthCheck::from_section(&service["healthcheck"]),
            health_timing: HealthTiming::from_section(&service["healthcheck"]),
            post_start: service["post_start"].as_array().into_iter().flatten().map(hook).collect(),
            restart: restart_policy(service),
            is_one_shot: false,
        })
    }

    /// True if the service has a restart policy.
    pub(crate) fn is_supervised(&self) -> bool {
        self.restart != RestartPolicy::Never
    }

    /// True if the restart policy restarts the service after this exit. `restarts` is the number of restarts
    /// so far.
    pub(crate) fn restarts_after(&self, is_success: bool, restarts: u32) -> bool {
        match self.restart {
            RestartPolicy::Never => false,
            RestartPolicy::Always => true,
            RestartPolicy::OnFailure { max_restarts } => !is_success && restarts < max_restarts,
        }
    }

    /// Reads the mounted file that the service's containers see at `path`. Returns `None` if there is no such
    /// file, or if it exceeds 1 MiB.
    pub(crate) fn mounted_file(&self, path: &str) -> Option<String> {
        let within = |mount: &Mount| Path::new(path).strip_prefix(&mount.target).ok();
        let mount = self
            .mounts
            .iter()
            .filter(|mount| within(mount).is_some())
            .max_by_key(|mount| mount.target.len())?;
        match &mount.source {
            Source::Content(content) => Some(content.clone()),
            Source::Path(source) => {
                read_small_file(&source.iter().chain(within(mount)?).collect::<std::path::PathBuf>())
            }
            Source::Volume { .. } | Source::Tmpfs(_) => None,
        }
    }
}

impl HealthCheck {
    fn from_section(section: &Value) -> HealthCheck {
        match &section["test"] {
            _ if section["disable"] == true => HealthCheck::Disabled,
            Value::String(script) => HealthCheck::from_test(&["CMD-SHELL".to_owned(), script.clone()]),
            test => HealthCheck::from_test(&strings(test)),
        }
    }

    /// Parses a health check's `test` list, such as `["CMD", "redis-cli", "ping"]`.
    pub(super) fn from_test(test: &[String]) -> HealthCheck {
        match test.split_first() {
            None => HealthCheck::Inherited,
            Some((kind, words)) if kind == "CMD" => HealthCheck::Command(words.to_vec()),
            Some((kind, words)) if kind == "CMD-SHELL" => {
                HealthCheck::Command(vec!["/bin/sh".to_owned(), "-c".to_owned(), words.join(" ")])
            }
            Some(_) => HealthCheck::Disabled,
        }
    }
}

fn read_small_file(path: &Path) -> Option<String> {
    const MAX_BYTES: u64 = 1 << 20;
    path.metadata().ok().filter(|file| file.is_file() && file.len() <= MAX_BYTES)?;
    history::read_text(path).ok()
}

fn secret_values(mounts: &[Mount]) -> Vec<String> {
    let secrets = mounts.iter().filter(|mount| mount.is_secret);
    let contents = secrets.filter_map(|mount| match &mount.source {
        Source::Content(content) => Some(content.clone()),
        Source::Path(path) => read_small_file(path),
        Source::Volume { .. } | Source::Tmpfs(_) => None,
    });
    contents.map(|content| content.trim().to_owned()).collect()
}

fn words(command: &Value) -> Vec<String> {
    command.as_str().map_or_else(|| strings(command), |line| shlex::split(line).unwrap_or_default())
}

fn condition(entry: &Value) -> Condition {
    match entry["condition"].as_str() {
        Some("service_healthy") => Condition::Healthy,
        Some("service_completed_successfully") => Condition::Completed,
        _ => Condition::Started,
    }
}

fn hook(entry: &Value) -> Exec {
    let variables =
        entries(&entry["environment"]).filter_map(|(name, value)| Some(format!("{name}={}", text(value)?)));
    Exec {
        words: words(&entry["command"]),
        user: text(&entry["user"]).unwrap_or_default(),
        directory: text(&entry["working_dir"]).unwrap_or_default(),
        environment: variables.collect(),
    }
}

fn restart_policy(service: &Value) -> RestartPolicy {
    let section = &service["deploy"]["restart_policy"];
    let of_section = section.is_object().then(|| section["condition"].as_str().unwrap_or("any"));
    let policy = of_section.or(service["restart"].as_str()).unwrap_or("no");
    let (kind, limit) = policy.split_once(':').unwrap_or((policy, ""));
    let limit =
        limit.parse().ok().or(section["max_attempts"].as_u64().and_then(|limit| limit.try_into().ok()));
    match kind {
        "always" | "any" | "unless-stopped" => RestartPolicy::Always,
        "on-failure" => {
            RestartPolicy::OnFailure { max_restarts: limit.filter(|limit| *limit > 0).unwrap_or(u32::MAX) }
        }
        _ => RestartPolicy::Never,
    }
}

/// Converts `extra_hosts` to `name:address` entries. Drops `host-gateway` entries, because containers can't
/// reach the host.
fn extra_hosts(hosts: &Value) -> Vec<String> {
    let of_list = strings(hosts).into_iter().map(|entry| entry.replacen('=', ":", 1));
    let of_mapping = entries(hosts).filter_map(|(name, address)| Some(format!("{name}:{}", text(address)?)));
    of_list.chain(of_mapping).filter(|entry| !entry.ends_with(":host-gateway")).collect()
}

fn ports(service: &Value) -> Vec<(u16, Option<u16>)> {
    // For a port range such as `8000-8010`, use only the first port.
    let number = |text: &str| text.split('-').next()?.parse::<u16>().ok().filter(|port| *port > 0);
    let port = |entry: &Value| {
        if let Some(short) = text(entry) {
            let mut parts = short.trim_end_matches("/tcp").rsplit(':');
            return Some((number(parts.next()?)?, parts.next().and_then(number)));
        }
        if entry["protocol"].as_str().is_some_and(|protocol| protocol != "tcp") {
            return None;
        }
        Some((number(&text(&entry["target"])?)?, text(&entry["published"]).and_then(|port| number(&port))))
    };
    ["ports", "expose"]
        .iter()
        .flat_map(|key| service[key].as_array().into_iter().flatten())
        .filter_map(port)
        .collect()
}
