//! etcd's configuration file. Its keys are the names of flags, except in the two sections for TLS.
//!
//! As in etcd, keys are case-insensitive, and the last of several identical keys wins.

use std::path::Path;

use super::yaml::{self, Value};
use super::{Setting, Source};

/// The file's TLS sections, each with the prefix that turns its keys into flag names.
const SECTIONS: [(&str, &str); 2] = [("client-transport-security", ""), ("peer-transport-security", "peer-")];

/// Returns one setting for each key, and adds warnings about overridden keys and ignored documents.
pub(super) fn read(path: &Path, warnings: &mut Vec<String>) -> Result<Vec<Setting>, String> {
    let text = node::settings::read(path)?;
    let (document, has_more) = yaml::load(&text).map_err(|why| format!("{}: {why}", path.display()))?;
    if has_more {
        warnings.push(format!("{}: everything after the first YAML document is ignored", path.display()));
    }
    let mut overridden = Vec::new();
    let settings = parse(&document, &mut overridden).map_err(|why| format!("{}: {why}", path.display()))?;
    if !overridden.is_empty() {
        let keys = overridden.join(", ");
        warnings.push(format!(
            "{}: these keys appear more than once, and only one value is used: {keys}",
            path.display()
        ));
    }
    Ok(settings)
}

fn parse(document: &Value, overridden: &mut Vec<String>) -> Result<Vec<Setting>, String> {
    let setting = |name, value, origin| Setting { name, value: text_of(value), origin, source: Source::File };
    let mut settings = Vec::new();
    for (key, value) in entries(document, "the file", overridden)? {
        let name = key.to_ascii_lowercase();
        let Some((_, prefix)) = SECTIONS.iter().find(|(section, _)| *section == name) else {
            settings.push(setting(name, value, key.to_owned()));
            continue;
        };
        for (inner, value) in entries(value, key, overridden)? {
            let origin = format!("{key}.{inner}");
            let flag = flag_in_section(prefix, &inner.to_ascii_lowercase());
            settings.push(setting(flag.unwrap_or_else(|| origin.to_ascii_lowercase()), value, origin));
        }
    }
    Ok(settings)
}

/// Returns a YAML map's entries, with one entry for each case-insensitive key. Adds repeated keys to
/// `overridden`. `what` names the map in errors.
fn entries<'a>(
    map: &'a Value,
    what: &str,
    overridden: &mut Vec<String>,
) -> Result<Vec<(&'a str, &'a Value)>, String> {
    let all = match map {
        Value::Map(entries) => entries.as_slice(),
        Value::Scalar(text) if text.is_empty() => &[],
        _ => return Err(format!("{what} must consist of lines such as `name: value`")),
    };
    let mut entries: Vec<(&str, &Value)> = Vec::new();
    let mut positions = std::collections::BTreeMap::new();
    for (key, value) in all {
        let position = *positions.entry(key.to_ascii_lowercase()).or_insert(entries.len());
        let Some(earlier) = entries.get_mut(position) else {
            entries.push((key, value));
            continue;
        };
        // Keep the spelling that sorts last, because etcd applies keys in sorted order. For example,
        // `data-dir` overrides `Data-Dir` even if it comes first in the file.
        if key.as_str() >= earlier.0 {
            *earlier = (key, value);
        }
        overridden.push(key.clone());
    }
    Ok(entries)
}

/// Returns the etcd flag that corresponds to a key in a TLS section, if there is such a flag.
fn flag_in_section(prefix: &str, key: &str) -> Option<String> {
    let side = if prefix.is_empty() { "client-" } else { prefix };
    match key {
        "cert-file" | "key-file" | "client-cert-auth" | "trusted-ca-file" | "auto-tls"
        | "client-cert-file" | "client-key-file" => Some(format!("{prefix}{key}")),
        "skip-client-san-verification" => Some(format!("peer-{key}")),
        "crl-file" => Some(format!("{side}{key}")),
        "allowed-hostname" => Some(format!("{side}cert-{key}")),
        "allowed-cn" if !prefix.is_empty() => Some(format!("{side}cert-{key}")),
        _ => None,
    }
}

/// Formats a value as the argument of a flag.
fn text_of(value: &Value) -> String {
    match value {
        Value::Scalar(text) => text.clone(),
        Value::List(items) => items.iter().map(text_of).collect::<Vec<_>>().join(","),
        // No supported setting takes a map, so it only matters whether the map is empty, which means unset.
        Value::Map(entries) if entries.is_empty() => String::new(),
        Value::Map(_) => "…".to_owned(),
    }
}
