//! etcd's configuration file. Its keys are the names of flags, except in the two sections for TLS.

use std::path::Path;

use yaml_rust2::{Yaml, YamlLoader};

use super::Setting;

/// The sections for TLS, and the beginning of the names of their flags.
const SECTIONS: [(&str, &str); 2] = [("client-transport-security", ""), ("peer-transport-security", "peer-")];

pub(super) fn read(path: &Path) -> Result<Vec<Setting>, String> {
    let text = node::settings::read(path)?;
    parse(&text).map_err(|why| format!("{}: {why}", path.display()))
}

fn parse(text: &str) -> Result<Vec<Setting>, String> {
    let documents = YamlLoader::load_from_str(text).map_err(|why| why.to_string())?;
    let mut settings = Vec::new();
    for (key, value) in entries(documents.first().unwrap_or(&Yaml::Null), "the file")? {
        let Some((_, prefix)) = SECTIONS.iter().find(|(section, _)| *section == key) else {
            settings.push(Setting { name: key.clone(), value: text_of(value, &key)?, origin: key });
            continue;
        };
        for (inner, value) in entries(value, &key)? {
            let origin = format!("{key}.{inner}");
            let name = flag_in_section(prefix, &inner).unwrap_or_else(|| origin.clone());
            settings.push(Setting { name, value: text_of(value, &origin)?, origin });
        }
    }
    Ok(settings)
}

fn entries<'a>(map: &'a Yaml, what: &str) -> Result<Vec<(String, &'a Yaml)>, String> {
    match map {
        Yaml::Hash(map) => map.iter().map(|(key, value)| Ok((text_of(key, what)?, value))).collect(),
        Yaml::Null => Ok(Vec::new()),
        _ => Err(format!("{what} must consist of lines such as `name: value`")),
    }
}

/// The flag for a key in a section for TLS, if etcd has one.
fn flag_in_section(prefix: &str, key: &str) -> Option<String> {
    let side = if prefix.is_empty() { "client-" } else { prefix };
    match key {
        "cert-file" | "key-file" | "client-cert-auth" | "trusted-ca-file" | "auto-tls"
        | "client-cert-file" | "client-key-file" => Some(format!("{prefix}{key}")),
        "crl-file" => Some(format!("{side}{key}")),
        "allowed-hostname" => Some(format!("{side}cert-{key}")),
        "allowed-cn" if !prefix.is_empty() => Some(format!("{side}cert-{key}")),
        _ => None,
    }
}

/// A value as a flag has it.
fn text_of(value: &Yaml, key: &str) -> Result<String, String> {
    match value {
        Yaml::Null => Ok(String::new()),
        Yaml::String(text) | Yaml::Real(text) => Ok(text.clone()),
        Yaml::Integer(number) => Ok(number.to_string()),
        Yaml::Boolean(is_on) => Ok(is_on.to_string()),
        Yaml::Array(items) => {
            let items: Result<Vec<String>, String> = items.iter().map(|item| text_of(item, key)).collect();
            Ok(items?.join(","))
        }
        // Only settings that have no effect here are maps.
        Yaml::Hash(map) => Ok(if map.is_empty() { String::new() } else { "…".to_owned() }),
        Yaml::Alias(_) | Yaml::BadValue => Err(format!("{key}: invalid value")),
    }
}
