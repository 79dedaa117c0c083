//! Reads the volumes, bind mounts, secrets and configs of a service.

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use serde_json::Value;

use super::error::ContainerError;
use super::yaml::text;

/// These devices hold no state, so any container may use them.
const HARMLESS_DEVICES: [&str; 4] = ["/dev/null", "/dev/random", "/dev/urandom", "/dev/zero"];
/// These directories give access to the machine's devices, kernel or daemons.
const SYSTEM_DIRECTORIES: [&str; 4] = ["/dev", "/proc", "/sys", "/var/lib/docker"];
/// The depth to which a read-only directory is searched for sockets.
const SOCKET_SEARCH_DEPTH: usize = 2;

/// A volume, bind mount, tmpfs, secret or config of a service.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Mount {
    pub(crate) source: Source,
    pub(crate) target: String,
    pub(crate) is_read_only: bool,
    pub(super) is_secret: bool,
    pub(super) access: Access,
    /// The override from the system file's `mounts` table: true to copy the source, or false to start empty.
    pub(super) is_copied: Option<bool>,
}

impl Mount {
    fn new(source: Source, target: String, is_read_only: bool) -> Mount {
        Mount { source, target, is_read_only, is_secret: false, access: Access::DEFAULT, is_copied: None }
    }

    /// Returns this mount's key in the system file's `mounts` table, such as `db:/data`.
    pub(super) fn key(&self, service: &str) -> String {
        format!("{service}:{}", self.target)
    }
}

/// The mode and owner for a secret or config whose content is inline or comes from a variable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Access {
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Access {
    pub(super) const DEFAULT: Access = Access { mode: 0o444, uid: 0, gid: 0 };

    fn from_entry(entry: &Value) -> Result<Access, String> {
        let number = |key: &str, radix: u32, default: u32| {
            let Some(written) = text(&entry[key]) else { return Ok(default) };
            u32::from_str_radix(written.trim_start_matches("0o"), radix)
                .map_err(|_| format!("has the {key} `{written}`, which must be a number"))
        };
        // Depending on its version, Compose prints a mode as an octal string or as a decimal number.
        let radix = if entry["mode"].is_string() { 8 } else { 10 };
        Ok(Access {
            mode: number("mode", radix, Access::DEFAULT.mode)?,
            uid: number("uid", 10, 0)?,
            gid: number("gid", 10, 0)?,
        })
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Source {
    /// A Docker volume. `key` is its name in the Compose file, or `None` if it is anonymous. `options` is the
    /// mount's `volume` section.
    Volume { key: Option<String>, options: Value },
    /// A file system in memory, with its `tmpfs` section.
    Tmpfs(Value),
    /// A bind-mounted file or directory on the host.
    Path(PathBuf),
    /// The content of a secret or config that is defined inline or by an environment variable.
    Content(String),
}

/// Returns all mounts of a service in a project.
pub(super) fn of_service(
    name: &str,
    project: &Value,
    directory: &Path,
) -> Result<Vec<Mount>, ContainerError> {
    let service = &project["services"][name];
    let mut mounts = Vec::new();
    for key in ["volumes", "secrets", "configs"] {
        for entry in service[key].as_array().into_iter().flatten() {
            let mount = match (key, entry) {
                ("volumes", Value::String(text)) => Ok(from_short_syntax(text)),
                ("volumes", _) => from_long_syntax(entry),
                _ => {
                    from_definition(entry, &project[key], if key == "secrets" { "/run/secrets" } else { "/" })
                }
            };
            let mut mount = mount.map_err(|why| ContainerError::key(name, key, why))?;
            mount.target = Path::new(&mount.target).components().as_path().to_string_lossy().into_owned();
            mount.is_secret = key == "secrets";
            if let Source::Path(path) = &mut mount.source {
                *path = directory.join(&*path).components().collect();
                mount.is_read_only |= HARMLESS_DEVICES.iter().any(|device| path == Path::new(device));
                check_path(path, mount.is_read_only).map_err(|why| ContainerError::key(name, key, why))?;
            }
            mounts.push(mount);
        }
    }
    Ok(mounts)
}

/// Applies the copy-or-empty choices from the system file's `mounts` table. Each mount is paired with its
/// `service:target` key.
pub(super) fn apply_choices(
    mut mounts: Vec<(String, &mut Mount)>,
    choices: &BTreeMap<String, bool>,
) -> Result<(), ContainerError> {
    mounts.retain(|(_, mount)| matches!(mount.source, Source::Path(_)));
    for (key, is_copied) in choices {
        let Some((_, chosen)) = mounts.iter().find(|(known, _)| known == key.trim_end_matches('/')) else {
            let known = mounts.iter().map(|(known, _)| known.clone()).collect();
            return Err(ContainerError::UnknownMount { key: key.clone(), known });
        };
        if chosen.is_copied.is_some_and(|earlier| earlier != *is_copied) {
            return Err(ContainerError::ConflictingMount(key.clone()));
        }
        // Apply the choice to all mounts of this source, because they share one replacement.
        let source = chosen.source.clone();
        for (_, mount) in mounts.iter_mut().filter(|(_, mount)| mount.source == source) {
            mount.is_copied = Some(*is_copied);
        }
    }
    Ok(())
}

/// Parses `[SOURCE:]TARGET[:OPTIONS]`. The options `z` and `Z` are dropped, because they relabel the user's
/// files.
fn from_short_syntax(text: &str) -> Mount {
    let parts: Vec<&str> = text.splitn(3, ':').collect();
    let has = |option| parts.get(2).is_some_and(|options| options.split(',').any(|given| given == option));
    let options = if has("nocopy") { serde_json::json!({ "nocopy": true }) } else { Value::Null };
    let (source, target) = match parts[..] {
        [source, target, ..] if source.starts_with(['/', '.']) => (Source::Path(source.into()), target),
        [source, target, ..] => (Source::Volume { key: Some(source.to_owned()), options }, target),
        _ => (Source::Volume { key: None, options }, text),
    };
    Mount::new(source, target.to_owned(), has("ro"))
}

fn from_long_syntax(entry: &Value) -> Result<Mount, String> {
    let given = text(&entry["source"]).filter(|source| !source.is_empty());
    let source = match entry["type"].as_str().unwrap_or("volume") {
        "volume" => Source::Volume { key: given, options: entry["volume"].clone() },
        "bind" => Source::Path(given.ok_or("has a bind mount without a source")?.into()),
        "tmpfs" => Source::Tmpfs(entry["tmpfs"].clone()),
        other => return Err(format!("has a mount of type `{other}`, which is not supported")),
    };
    Ok(Mount::new(source, text(&entry["target"]).unwrap_or_default(), entry["read_only"] == true))
}

/// Builds the mount for a secret or config from its top-level definition. A relative target is resolved
/// against `default_directory`.
fn from_definition(entry: &Value, definitions: &Value, default_directory: &str) -> Result<Mount, String> {
    let name = text(&entry["source"]).or(text(entry)).unwrap_or_default();
    let definition = &definitions[&name];
    let source = if let Some(file) = definition["file"].as_str() {
        Source::Path(file.into())
    } else if let Some(content) = text(&definition["content"]) {
        Source::Content(content)
    } else if let Some(variable) = definition["environment"].as_str() {
        let value = env::var(variable);
        Source::Content(
            value.map_err(|_| format!("needs the variable {variable} for `{name}`; export it first"))?,
        )
    } else {
        return Err(format!("has the external entry `{name}`, which is not supported; give it a `file`"));
    };
    let target = Path::new(default_directory).join(text(&entry["target"]).unwrap_or(name));
    // Like Compose, ignore `mode`, `uid` and `gid` if the source is a file.
    let access =
        if matches!(source, Source::Content(_)) { Access::from_entry(entry)? } else { Access::DEFAULT };
    Ok(Mount { access, ..Mount::new(source, target.to_string_lossy().into_owned(), true) })
}

/// Rejects a source through which a container could reach outside the test. This includes read-only mounts of
/// sockets, which still accept connections.
fn check_path(path: &Path, is_read_only: bool) -> Result<(), String> {
    if HARMLESS_DEVICES.iter().any(|device| path == Path::new(device)) {
        return Ok(());
    }
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let kind = fs::metadata(&real).map(|metadata| metadata.file_type());
    let is_special = kind.is_ok_and(|kind| !kind.is_file() && !kind.is_dir());
    let is_system = ["/", "/run", "/var", "/var/run"].iter().any(|directory| real == Path::new(directory))
        || SYSTEM_DIRECTORIES.iter().any(|directory| real.starts_with(directory))
            && !real.starts_with("/dev/shm/");
    let what = if is_special || path.extension().is_some_and(|ending| ending == "sock") {
        "a socket or a device"
    } else if is_system {
        "a system directory"
    } else if is_read_only && has_socket(&real, SOCKET_SEARCH_DEPTH) {
        // Only read-only mounts need this check, because a writable directory is copied without its sockets.
        "a directory with a socket"
    } else if is_read_only && real.is_dir() && fs::read_dir(&real).is_err() && real.starts_with("/run") {
        "a system directory"
    } else {
        return Ok(());
    };
    Err(format!("mounts {}, which is {what}, so the service could reach outside the test", path.display()))
}

fn has_socket(directory: &Path, depth: usize) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        entry.file_type().is_ok_and(|kind| {
            kind.is_socket() || (kind.is_dir() && depth > 1 && has_socket(&entry.path(), depth - 1))
        })
    })
}
