//! Finds the passwords and tokens of a Compose project, so that they can be kept out of all output.
//!
//! A secret may belong to a service, to this process, or to the project's `.env` file.

use std::env;
use std::path::Path;

use super::service::{HealthCheck, Service};
use crate::classifier::Classifier;

/// Returns the secrets among the variables that Compose can fill into a project in this directory.
pub(super) fn of_variables(directory: &Path) -> Vec<String> {
    let mut classifier = Classifier::default();
    for (name, value) in variables(directory) {
        classifier.scan_value(&name, &value);
    }
    classifier.distinctive(true)
}

/// Returns the variables that Compose can interpolate: first the process environment, which takes precedence,
/// and then the `.env` file.
pub(super) fn variables(directory: &Path) -> Vec<(String, String)> {
    let file = history::read_text(&directory.join(".env")).unwrap_or_default();
    let of_file = file.lines().filter_map(|line| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        let value = value.trim();
        let quoted = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.split(quote).next());
        Some((name.trim().to_owned(), quoted.or(value.split(" #").next())?.to_owned()))
    });
    let of_process =
        env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    of_process.chain(of_file).collect()
}

/// Returns the secrets that these services are given, with the longest first. `variables` is the result of
/// [`of_variables`], reduced to the values that the project uses.
pub(super) fn of_services(services: &[&Service], variables: &[String]) -> Vec<String> {
    scan_services(services, variables).distinctive(true)
}

/// Like [`of_services`], but returns the classifier, which also knows the short and trivial secrets.
pub(super) fn scan_services(services: &[&Service], variables: &[String]) -> Classifier {
    let mut classifier = Classifier::default();
    for secret in variables.iter().chain(services.iter().flat_map(|service| &service.secret_values)) {
        classifier.add("", secret);
    }
    for service in services {
        classifier.public.insert(service.name.clone());
        for (name, value) in &service.environment {
            classifier.scan_value(name, value);
        }
        classifier.scan_command(&service.words);
        if let HealthCheck::Command(words) = &service.health_check {
            classifier.scan_command(words);
        }
    }
    classifier
}

/// Replaces each of the secrets in `text` with `[redacted]`.
pub(super) fn redacted(text: &str, secrets: &[String]) -> String {
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[redacted]"))
}
