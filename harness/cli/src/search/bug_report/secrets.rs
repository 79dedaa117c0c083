//! Finds the secrets of a case and of its files, and replaces them by placeholders.
//!
//! The reader of the report supplies the value of each placeholder in an environment variable.

use std::collections::BTreeSet;
use std::env;
use std::path::Path;

use itertools::Itertools as _;
use runner::systems::FROM_ENVIRONMENT;
use runner::{Classifier, Password};

use super::files::SystemFiles;
use crate::case::bug_report::{escaped, placeholder};
use crate::case::{Case, PASSWORD_VARIABLE, variable_for};

/// Secrets shorter than this are replaced only as whole words.
const MIN_DISTINCT_LENGTH: usize = 8;

/// The secrets of a report, each with its environment variable.
#[derive(Default)]
pub(super) struct Secrets {
    values: Vec<(String, String)>,
    /// The environment variables that the case and the system file need for a replay, apart from those for
    /// placeholders in copied files.
    pub(super) required: BTreeSet<String>,
}

impl Secrets {
    pub(super) fn find(case: &Case, password: Option<&Password>, files: &SystemFiles) -> Secrets {
        let system = files.contents.get(&files.system).map_or("", String::as_str);
        let table: toml::Table = system.parse().unwrap_or_default();
        let declared = table.get("secrets").and_then(|names| names.clone().try_into().ok());
        let mut classifier = Classifier::new(declared.unwrap_or_default());

        let mut secrets = Secrets::default();
        if let Some(password) = password {
            classifier.add("url-password", password.expose());
            secrets.required.insert(PASSWORD_VARIABLE.to_owned());
        }
        for setting in case.unsaved_settings() {
            classifier.add(&setting.name, &setting.value);
            secrets.required.insert(variable_for(&setting.name));
        }
        for setting in &case.chosen.settings {
            classifier.scan_value(&setting.name, &setting.value);
        }

        // Scan the environment variables that the settings and the system file refer to, because a node may
        // print their values.
        let of_settings =
            case.chosen.settings.iter().filter_map(|setting| setting.value.strip_prefix(FROM_ENVIRONMENT));
        let of_file = system.split("{env.").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
        for variable in of_settings.chain(of_file) {
            let value = env::var(variable).unwrap_or_default();
            if let Some(name) = variable.strip_prefix("SECRET_") {
                classifier.add(name, &value);
            }
            classifier.scan_value(variable, &value);
            secrets.required.insert(variable.to_owned());
        }

        classifier.scan_system_file(table);
        for (path, text) in &files.contents {
            classifier.scan_file(path, text);
        }
        for text in &files.private_contents {
            classifier.scan_file(Path::new(".env"), text);
        }
        for (name, value) in classifier.secrets() {
            secrets.add(&variable_for(&name), &value);
        }
        // Replace longer secrets first, because one may contain another, as a URL contains its password.
        secrets.values.sort_by_key(|(_, value)| std::cmp::Reverse(value.len()));

        let with_secrets = case.chosen.settings.iter().filter(|setting| secrets.is_in(&setting.value));
        let variables = with_secrets.map(|setting| variable_for(&setting.name)).collect_vec();
        secrets.required.extend(variables);
        secrets
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.values.iter().map(|(variable, _)| variable.as_str())
    }

    /// True if `text` contains any of the known secrets.
    pub(super) fn is_in(&self, text: &str) -> bool {
        self.redacted(text) != text
    }

    fn add(&mut self, variable: &str, value: &str) {
        let numbered = (2_u32..).map(|number| format!("{variable}_{number}"));
        let mut names = [variable.to_owned()].into_iter().chain(numbered);
        let name = names
            .find(|name| self.variables().all(|taken| taken != name))
            .expect("the numbers never run out");
        self.values.push((name, value.to_owned()));
    }

    /// Replaces the secrets in the output of a run, also in their escaped forms.
    pub(super) fn redacted(&self, text: &str) -> String {
        self.replaced(text, false)
    }

    /// Returns a file's text with its secrets replaced by placeholders. Returns `None` if that would break
    /// its JSON or TOML syntax.
    pub(super) fn replaced_in_file(&self, path: &Path, text: &str) -> Option<String> {
        let parses = |text: &str| match path.extension().and_then(|ending| ending.to_str()) {
            Some("toml") => text.parse::<toml::Table>().is_ok(),
            Some("json") => serde_json::from_str::<serde_json::Value>(text).is_ok(),
            _ => true,
        };
        // Retry with quotes around numeric secrets if the first copy doesn't parse. Accept any copy if the
        // original, such as a template, doesn't parse either.
        let mut copies = [false, true].into_iter().map(|quotes_numbers| self.replaced(text, quotes_numbers));
        copies.find(|copy| parses(copy) || !parses(text))
    }

    /// Replaces all secrets in `text` with placeholders. With `quotes_numbers`, the placeholder for an
    /// unquoted number is quoted, to keep JSON and TOML valid.
    fn replaced(&self, text: &str, quotes_numbers: bool) -> String {
        let mut text = text.to_owned();
        for (variable, value) in &self.values {
            let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
            for spelling in [value.clone(), escaped(value), percent_encoded(value)].into_iter().unique() {
                let mut replaced = String::new();
                let mut end = 0;
                for (start, _) in text.match_indices(&spelling) {
                    let before = text[..start].chars().next_back();
                    let after = text[start + spelling.len()..].chars().next();
                    let is_in_word = before
                        .into_iter()
                        .chain(after)
                        .any(|letter| letter.is_alphanumeric() || letter == '_');
                    if is_in_word && (is_number || value.len() < MIN_DISTINCT_LENGTH) {
                        continue;
                    }
                    let quote = if quotes_numbers && is_number && !matches!(before, Some('"' | '\'')) {
                        "\""
                    } else {
                        ""
                    };
                    replaced.extend([&text[end..start], quote, &placeholder(variable), quote]);
                    end = start + spelling.len();
                }
                text = replaced + &text[end..];
            }
        }
        text
    }
}

fn percent_encoded(text: &str) -> String {
    const RESERVED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    percent_encoding::utf8_percent_encode(text, RESERVED).to_string()
}
