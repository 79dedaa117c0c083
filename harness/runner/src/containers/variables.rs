//! Records the variables that a Compose project uses, because they are part of the system under test.
//!
//! With `image: shop:${VERSION:-latest}`, a replay in a shell without `VERSION` would silently test another
//! program. A case may be published, so it only gets the values that are neither secrets nor local paths.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};

use report::words::quote;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::service::Service;
use super::{secrets, yaml};
use crate::classifier::Classifier;

/// The variables that every shell sets. They describe the machine rather than the system under test.
const OF_MACHINE: [&str; 7] = ["GID", "HOME", "HOSTNAME", "PATH", "PWD", "UID", "USER"];

/// Where a variable of a Compose project got its value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComposeVariable {
    /// The environment had this value.
    Value(String),
    /// The environment had a value that may be a secret or a local path.
    Hidden,
    /// The project's `.env` file had the value. That file is never published.
    EnvFile,
    /// The variable wasn't set.
    Unset,
}

/// The variables that a Compose project uses, by name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ComposeVariables(pub BTreeMap<String, ComposeVariable>);

impl ComposeVariables {
    /// Looks up the variables that the Compose `files` use. `services` are the result of filling them in.
    pub(super) fn read(files: &[PathBuf], services: &BTreeMap<String, Service>) -> ComposeVariables {
        let directory = files[0].parent().unwrap_or(Path::new("/"));
        let defined: BTreeSet<String> =
            secrets::variables(directory).into_iter().map(|(name, _)| name).collect();
        let secrets = secrets::scan_services(&services.values().collect::<Vec<_>>(), &[]);
        let describe = |name: String| {
            let variable = match env::var(&name) {
                Ok(value) => classify(&name, value, &secrets),
                Err(env::VarError::NotUnicode(_)) => ComposeVariable::Hidden,
                Err(_) if defined.contains(&name) => ComposeVariable::EnvFile,
                Err(_) => ComposeVariable::Unset,
            };
            (name, variable)
        };
        ComposeVariables(used_names(files).into_iter().map(describe).collect())
    }

    /// True if there are no variables, as for any system without Compose.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the assignments that make a shell command test the same system, such as `VERSION=2 `. For a
    /// hidden value, the shell rejects the command unless the variable is set.
    pub fn shell_prefix(&self) -> String {
        let assignments = self.0.iter().filter_map(|(name, variable)| match variable {
            ComposeVariable::Value(value) => Some(format!("{name}={} ", quote(value))),
            ComposeVariable::Hidden => Some(format!("{name}=\"${{{name}?}}\" ")),
            ComposeVariable::EnvFile | ComposeVariable::Unset => None,
        });
        assignments.collect()
    }
}

/// Describes a value from the environment. `secrets` has scanned the services, where a variable with a
/// harmless name may have become a password.
fn classify(name: &str, value: String, secrets: &Classifier) -> ComposeVariable {
    let overlaps = |secret: &str| !secret.is_empty() && (secret.contains(&value) || value.contains(secret));
    let is_secret = Classifier::default().scan_value(name, &value)
        || secrets.found.iter().any(|(_, secret)| overlaps(secret));
    let is_local_path = value.starts_with(['/', '~']);
    if !value.is_empty() && (is_secret || is_local_path) {
        ComposeVariable::Hidden
    } else {
        ComposeVariable::Value(value)
    }
}

/// Returns the variables that the files use, directly or through the files that they include or extend.
fn used_names(files: &[PathBuf]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut pending = files.to_vec();
    let mut visited = BTreeSet::new();
    while let Some(file) = pending.pop() {
        let Ok(text) = history::read_text(&file) else { continue };
        if !visited.insert(file.canonicalize().unwrap_or_default()) {
            continue;
        }
        // Remove each `$$`, which is a literal dollar sign. After parsing, it would look like a reference.
        let text = text.replace("$$", ".");
        let Ok(document) = yaml::parse(&text) else {
            // Fall back to the raw text, in which only the references are recognizable.
            names.extend(references(&text));
            continue;
        };
        collect_references(&document, &mut names);

        let mut others = Vec::new();
        collect_strings(&document["include"], &mut others);
        for (_, service) in yaml::entries(&document["services"]) {
            others.extend(service["extends"]["file"].as_str());
            names.extend(passed_through(&service["environment"]));
            names.extend(passed_through(&service["build"]["args"]));
            if !service["profiles"].is_null() {
                names.insert("COMPOSE_PROFILES".to_owned());
            }
        }
        pending.extend(others.into_iter().map(|other| file.with_file_name(other)));
    }
    names.retain(|name| is_name(name) && !OF_MACHINE.contains(&name.as_str()));
    names
}

fn collect_references(document: &Value, names: &mut BTreeSet<String>) {
    let mut strings = Vec::new();
    collect_strings(document, &mut strings);
    names.extend(strings.into_iter().flat_map(references));
}

fn collect_strings<'a>(value: &'a Value, strings: &mut Vec<&'a str>) {
    match value {
        Value::String(text) => strings.push(text),
        Value::Array(items) => items.iter().for_each(|item| collect_strings(item, strings)),
        Value::Object(entries) => entries.values().for_each(|item| collect_strings(item, strings)),
        _ => {}
    }
}

/// Returns the names in each `$NAME` and `${NAME…}`.
fn references(text: &str) -> Vec<String> {
    let names = text.split('$').skip(1).map(|rest| {
        let rest = rest.strip_prefix('{').unwrap_or(rest);
        rest.chars().take_while(|letter| is_name_letter(*letter)).collect()
    });
    names.collect()
}

/// Returns the entries of `environment` or `args` that have no value, and so take it from the environment.
fn passed_through(entries: &Value) -> Vec<String> {
    let of_mapping =
        yaml::entries(entries).filter(|(_, value)| value.is_null()).map(|(name, _)| name.clone());
    of_mapping.chain(yaml::strings(entries).into_iter().filter(|entry| !entry.contains('='))).collect()
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit()) && name.chars().all(is_name_letter)
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

#[cfg(test)]
mod tests {
    use std::fs;

    use itertools::Itertools as _;

    use super::*;
    use crate::containers::tests::project;

    #[test]
    fn used_variables_are_found_in_all_files() {
        let directory = tempfile::tempdir().unwrap();
        let main = "
services:
  app:
    image: shop:${VERSION:-${FALLBACK}} # $COMMENT
    command: run $MODE $$LITERAL $HOME
    environment: [PASSED, FIXED=1]
    extends: { file: base.yaml, service: base }
";
        let base = "
services:
  base:
    build:
      args:
        FEATURES:
        OTHER: x
    extends: { file: base.yaml, service: root }
";
        let file = directory.path().join("compose.yaml");
        fs::write(&file, main).unwrap();
        fs::write(directory.path().join("base.yaml"), base).unwrap();
        assert_eq!(used_names(&[file]).iter().join(" "), "FALLBACK FEATURES MODE PASSED VERSION");
    }

    #[test]
    fn secrets_and_local_paths_are_hidden() {
        let project = project("services:\n  db:\n    image: db\n    environment:\n      DB_PASSWORD: xyz\n");
        let secrets = secrets::scan_services(&project.services.values().collect_vec(), &[]);
        let values = [("MODE", "a b"), ("API_TOKEN", "hush-hush"), ("X", "xyz"), ("DIR", "/home/ann")];
        let variables =
            values.map(|(name, value)| (name.to_owned(), classify(name, value.to_owned(), &secrets)));
        assert_eq!(
            ComposeVariables(variables.into()).shell_prefix(),
            r#"API_TOKEN="${API_TOKEN?}" DIR="${DIR?}" MODE='a b' X="${X?}" "#
        );
    }
}
