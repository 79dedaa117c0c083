//! Generates the Compose model that creates a run's containers.
//!
//! The model shares only images and read-only paths with the user's own deployment. It defines no networks,
//! publishes no ports, and uses only volumes that the run creates.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use serde_json::{Map, Value, json};

use crate::containers::removal::LABEL;
use crate::containers::{Copied, Mount, Prepared, Project, Service, Source};

/// The proxy variables that Compose copies from the user's Docker configuration. They are cleared, because
/// containers can't reach the proxy.
const PROXY_VARIABLES: [&str; 4] = ["all_proxy", "ftp_proxy", "http_proxy", "https_proxy"];

/// The inputs for generating a run's Compose configuration.
pub(super) struct Model<'a> {
    pub(super) label: &'a str,
    pub(super) prepared: &'a Prepared,
    /// The host path of the volume that holds the copies of bind-mounted files.
    pub(super) files_directory: &'a str,
    pub(super) clears_proxies: bool,
}

/// Returns the names of the volumes that a run needs. The caller prefixes them with the run's label.
pub(super) fn volumes(project: &Project, prepared: &Prepared) -> Vec<String> {
    let mounts = project.services.values().flat_map(|service| &service.mounts);
    let named = mounts.filter_map(|mount| match &mount.source {
        Source::Volume { key: Some(key), .. } => Some(named_volume(key)),
        _ => None,
    });
    named.chain(prepared.copies.volumes().map(str::to_owned)).unique().collect()
}

fn named_volume(key: &str) -> String {
    format!("volume-{key}")
}

impl Model<'_> {
    /// Generates the Compose configuration. Each entry of `containers` has a container's name, its service,
    /// and the ID of the container whose network namespace it joins.
    pub(super) fn generate(&self, project: &Project, containers: &[(String, &Service, &str)]) -> Value {
        let services: Map<String, Value> = containers
            .iter()
            .map(|(name, service, holder)| (name.clone(), self.service(name, service, holder)))
            .collect();
        let volumes: BTreeMap<String, Value> = volumes(project, self.prepared)
            .into_iter()
            .map(|volume| {
                (volume.clone(), json!({ "external": true, "name": format!("{}-{volume}", self.label) }))
            })
            .collect();
        json!({ "services": services, "volumes": volumes })
    }

    fn service(&self, name: &str, service: &Service, holder: &str) -> Value {
        let mut entry = Value::from(service.kept.clone());
        entry["container_name"] = name.into();
        entry["image"] = self.prepared.images[&service.name].id.as_str().into();
        entry["network_mode"] = format!("container:{holder}").into();
        entry["labels"] = json!({ LABEL: self.label });
        entry["volumes"] = service.mounts.iter().map(|mount| self.mount(mount)).collect();
        // Disable the engine's logging and health checks, because the harness does both itself.
        entry["logging"] = json!({ "driver": "none" });
        entry["healthcheck"] = json!({ "disable": true });
        if self.clears_proxies {
            let variables = PROXY_VARIABLES.iter().flat_map(|name| [(*name).to_owned(), name.to_uppercase()]);
            for name in variables.filter(|name| !service.environment.contains_key(name)) {
                entry["environment"][name] = "".into();
            }
        }
        entry
    }

    fn mount(&self, mount: &Mount) -> Value {
        let mut entry = match (self.prepared.copies.replacement(mount), &mount.source) {
            // Docker fills a new volume with the image's files at the target path, whereas a bind mount hides
            // them. `nocopy` keeps the bind mount's behavior, except for data directories.
            (Some(Copied::Directory { volume, is_data }), _) => {
                json!({ "type": "volume", "source": volume, "volume": { "nocopy": !is_data } })
            }
            (Some(Copied::File(name)), _) => {
                json!({ "type": "bind", "source": format!("{}/{name}", self.files_directory) })
            }
            (None, Source::Path(path)) => {
                return json!({ "type": "bind", "source": path, "target": mount.target, "read_only": true });
            }
            (None, Source::Volume { key, options }) => {
                json!({ "type": "volume", "source": key.as_deref().map(named_volume), "volume": options })
            }
            (None, Source::Tmpfs(options)) => json!({ "type": "tmpfs", "tmpfs": options }),
            (None, Source::Content(_)) => unreachable!("all contents are copied"),
        };
        entry["target"] = mount.target.as_str().into();
        entry["read_only"] = mount.is_read_only.into();
        entry.as_object_mut().expect("it is an object").retain(|_, value| !value.is_null());
        entry
    }
}
