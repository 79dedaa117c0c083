//! etcd's environment variables. Every flag has one: `ETCD_DATA_DIR` sets `--data-dir`.

use std::ffi::OsString;

use clap::Command;

use super::{Setting, Source, is_known};

const PREFIX: &str = "ETCD_";

/// Returns a setting for each variable that names a flag and isn't empty. Other variables that start with
/// `ETCD_` only cause a warning. For example, Kubernetes sets `ETCD_PORT` if there is a service named `etcd`.
pub(super) fn read(
    command: &Command,
    environment: impl Iterator<Item = (OsString, OsString)>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Setting>, String> {
    let mut settings = Vec::new();
    let mut unknown = Vec::new();
    for (variable, value) in environment {
        let origin = variable.to_string_lossy().into_owned();
        let Some(suffix) = origin.strip_prefix(PREFIX) else { continue };
        let name = suffix.to_ascii_lowercase().replace('_', "-");
        if suffix != suffix.to_ascii_uppercase() || name == "etcd-env" || !is_known(command, &name) {
            unknown.push(origin);
        } else if !value.is_empty() {
            let value = value.into_string().map_err(|_| format!("{origin}: the value is not UTF-8"))?;
            settings.push(Setting { name, value, origin, source: Source::Variable });
        }
    }
    if !unknown.is_empty() {
        warnings.push(format!("these variables are unknown, so they have no effect: {}", unknown.join(", ")));
    }
    Ok(settings)
}
