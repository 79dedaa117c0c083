//! Decides whether each key of a Compose service is passed on, handled by the harness, ignored or rejected.
//!
//! This is an allowlist, because the Compose format keeps gaining keys that reach outside a container, such
//! as `use_api_socket`. A key that isn't listed here is rejected.

use serde_json::{Map, Value, json};

use super::error::{ContainerError, Reject};
use super::yaml::{entries, strings};

/// These keys only affect the inside of a container, and are passed on unchanged.
const KEPT: &str = "cap_drop command cpu_count cpu_percent cpu_period cpu_quota cpu_shares cpus cpuset entrypoint \
    environment group_add init mem_limit mem_reservation mem_swappiness memswap_limit oom_score_adj pids_limit read_only \
    shm_size stdin_open stop_grace_period stop_signal tmpfs tty ulimits user working_dir";
/// The harness implements these keys itself.
const REPLACED: &str = "build cap_add configs container_name depends_on deploy domainname expose extra_hosts healthcheck \
    hostname image links network_mode networks platform ports post_start privileged profiles pull_policy restart scale \
    secrets security_opt sysctls volumes";
/// Service keys that are silently dropped. They only concern tools and servers outside the stack, such as log
/// collectors, which must not see the test's containers.
const IGNORED: &str =
    "annotations attach develop dns dns_opt dns_search label_file labels logging mac_address";

/// The keys in `build` that are passed on. `tags` and `cache_to` are dropped, because they would change the
/// user's images and caches.
const KEPT_IN_BUILD: &str = "additional_contexts args cache_from context dockerfile dockerfile_inline extra_hosts labels \
    network no_cache platforms pull secrets shm_size ssh target ulimits";
const IGNORED_IN_BUILD: &str = "cache_to provenance sbom tags";

/// The accepted keys in a service's `deploy` section. Outside Swarm, Compose only uses the first three.
const KNOWN_IN_DEPLOY: &str =
    "replicas resources restart_policy endpoint_mode labels mode placement rollback_config update_config";

/// Docker's default capabilities, and a few others that only affect the container itself.
const SAFE_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID IPC_LOCK KILL MKNOD NET_ADMIN \
    NET_BIND_SERVICE NET_BROADCAST NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT SYS_NICE SYS_PTRACE SYS_RESOURCE";

fn lists(list: &str, key: &str) -> bool {
    list.split(' ').any(|listed| listed == key)
}

/// Returns the service's keys that are safe to pass on to Compose. Privileges that are removed, such as
/// `privileged`, are added to `dropped`.
pub(super) fn kept(
    name: &str,
    service: &Value,
    dropped: &mut Vec<String>,
    reject: Reject,
) -> Result<Map<String, Value>, ContainerError> {
    let mut kept = Map::new();
    for (key, value) in entries(service).filter(|(key, value)| !key.starts_with("x-") && !value.is_null()) {
        if lists(KEPT, key) {
            kept.insert(key.clone(), value.clone());
        } else if !lists(REPLACED, key) && !lists(IGNORED, key) {
            reject(ContainerError::key(name, key, reason_against(key)))?;
        }
    }
    if let Some(mode) =
        service["network_mode"].as_str().filter(|mode| !["none", "bridge", "default"].contains(mode))
    {
        let why = "is not supported, because each service needs its own address in the test's network";
        reject(ContainerError::key(name, &format!("network_mode: {mode}"), why))?;
    }

    // Drop the privileges that would let a container change the host.
    if service["privileged"] == true {
        dropped.push("privileged".to_owned());
    }
    let is_safe = |name: &String| lists(SAFE_CAPABILITIES, name.to_uppercase().trim_start_matches("CAP_"));
    let (capabilities, unsafe_capabilities): (Vec<_>, Vec<_>) =
        strings(&service["cap_add"]).into_iter().partition(is_safe);
    dropped.extend(unsafe_capabilities.iter().map(|name| format!("cap_add: {name}")));
    kept.insert("cap_add".to_owned(), capabilities.into());
    let (restrictions, exemptions): (Vec<_>, Vec<_>) = strings(&service["security_opt"])
        .into_iter()
        .partition(|option| option.starts_with("no-new-privileges"));
    dropped.extend(exemptions.iter().map(|option| format!("security_opt: {option}")));
    kept.insert("security_opt".to_owned(), restrictions.into());

    // Leave out `net.*` sysctls. They are set on the sidecar container that owns the network namespace.
    let sysctls = entries(&service["sysctls"]).filter(|(name, _)| !name.starts_with("net."));
    kept.insert("sysctls".to_owned(), sysctls.map(|(name, value)| (name.clone(), value.clone())).collect());
    let limits = resource_limits(name, &service["deploy"]).or_else(|error| reject(error).map(|()| None))?;
    kept.extend(limits.map(|limits| ("deploy".to_owned(), limits)));
    Ok(kept)
}

fn reason_against(key: &str) -> &'static str {
    match key {
        "cgroup" | "ipc" | "pid" | "userns_mode" | "uts" => {
            "is not supported, because it can share a namespace; remove it if the service runs without it"
        }
        "device_cgroup_rules" | "devices" | "gpus" => {
            "is not supported, because it gives access to this machine's devices"
        }
        "volumes_from" => {
            "is not supported, because the harness only replaces the mounts that a service lists itself; list them in \
             `volumes`"
        }
        "external_links" | "use_api_socket" => {
            "is not supported, because it can reach containers outside the test"
        }
        _ => "is not supported",
    }
}

fn resource_limits(name: &str, deploy: &Value) -> Result<Option<Value>, ContainerError> {
    if let Some((key, _)) =
        entries(deploy).find(|(key, _)| !lists(KNOWN_IN_DEPLOY, key) && !key.starts_with("x-"))
    {
        return Err(ContainerError::key(name, &format!("deploy.{key}"), "is not supported"));
    }
    let resources = &deploy["resources"];
    if !resources["reservations"]["devices"].is_null() {
        return Err(ContainerError::key(
            name,
            "deploy.resources.reservations.devices",
            reason_against("devices"),
        ));
    }
    Ok(resources["limits"].as_object().map(|limits| json!({ "resources": { "limits": limits } })))
}

/// Filters a service's `build` section for the generated Compose file. Unsupported keys are passed to
/// `reject`.
pub(super) fn build(name: &str, build: &Value, reject: Reject) -> Result<Option<Value>, ContainerError> {
    if !build.is_object() {
        return Ok(build.as_str().map(|context| json!({ "context": context })));
    }
    let mut kept = Map::new();
    for (key, value) in
        entries(build).filter(|(key, _)| !key.starts_with("x-") && !lists(IGNORED_IN_BUILD, key))
    {
        if !lists(KEPT_IN_BUILD, key) {
            reject(ContainerError::key(name, &format!("build.{key}"), "is not supported"))?;
        }
        kept.insert(key.clone(), value.clone());
    }
    Ok(Some(kept.into()))
}
