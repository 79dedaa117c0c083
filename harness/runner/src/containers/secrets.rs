//! Finds the passwords and tokens of a Compose project, so that they can be kept out of all output.
//!
//! A value is secret if the name of its variable or flag says so, or if it is the password in a URL. The variable may
//! belong to a service, to this process, or to the project's `.env` file.

use std::env;
use std::path::Path;

use itertools::Itertools as _;

use super::service::Service;

/// The last word of a secret's name ends with one of these.
const SECRET_ENDINGS: &str = "password passwd passphrase pass pwd secret token key auth credentials salt";
/// These values hide nothing, and are too common to be removed from logs.
const PUBLIC_VALUES: &str =
    "admin default example false mysql none null password postgres redis root secret test true";
/// The names of variables whose values are public, even if a password happens to be the same.
const PUBLIC_ENDINGS: [&str; 4] = ["_USER", "_USERNAME", "_DB", "_DATABASE"];
const MIN_LENGTH: usize = 4;

/// Returns the secrets among the variables that Compose can fill into a project in this directory.
pub(super) fn of_variables(directory: &Path) -> Vec<String> {
    variables(directory).iter().flat_map(|(name, value)| in_variable(name, value)).collect()
}

/// Returns those variables. The ones of this process come first, and take precedence.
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
pub(super) fn of_services(services: &[&Service], mut secrets: Vec<String>) -> Vec<String> {
    let mut public = Vec::new();
    for service in services {
        public.push(service.name.as_str());
        for (name, value) in &service.environment {
            secrets.extend(in_variable(name, value));
            if PUBLIC_ENDINGS.iter().any(|ending| name.ends_with(ending)) {
                public.push(value);
            }
        }
        let words = service.words.iter().flat_map(|word| word.split([' ', '=', '"', '\'']));
        for (flag, value) in words.filter(|word| !word.is_empty()).tuple_windows() {
            let name = if flag.starts_with("--") && !value.starts_with(['-', '$']) { flag } else { "" };
            secrets.extend(in_variable(name, value));
        }
        secrets.extend(service.secret_values.iter().filter(|value| is_distinctive(value)).cloned());
    }
    secrets.retain(|secret| !public.contains(&secret.as_str()));
    secrets.into_iter().unique().sorted_by_key(|secret| std::cmp::Reverse(secret.len())).collect()
}

/// Returns the text without these secrets.
pub(super) fn redacted(text: &str, secrets: &[String]) -> String {
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[redacted]"))
}

fn in_variable(name: &str, value: &str) -> Vec<String> {
    let name = name.to_ascii_lowercase();
    let name = name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '_');
    // `PWD` is the current directory, and many keys are given as files.
    let is_path = value.starts_with('/') && (name.ends_with("pwd") || Path::new(value).extension().is_some());
    let login = value.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    let password = login.and_then(|(login, _)| login.split_once(':')).map(|(_, password)| password);
    let whole = (is_secret_name(name) && !is_path).then_some(value);
    // A connection string has parts such as `password=…`.
    let parts = value.split([' ', ';', '?', '&']).filter_map(|part| part.split_once('='));
    let parts = parts.filter(|(name, _)| is_secret_name(&name.to_ascii_lowercase())).map(|(_, value)| value);
    whole
        .into_iter()
        .chain(password)
        .chain(parts)
        .filter(|value| is_distinctive(value))
        .map(str::to_owned)
        .collect()
}

fn is_secret_name(name: &str) -> bool {
    SECRET_ENDINGS.split(' ').any(|ending| name.ends_with(ending)) || name.contains("secret_key")
}

fn is_distinctive(value: &str) -> bool {
    value.len() >= MIN_LENGTH && !PUBLIC_VALUES.split(' ').any(|public| value.eq_ignore_ascii_case(public))
}
