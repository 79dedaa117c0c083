//! Finds passwords and other secrets, so that the harness can redact them from all its output.
//!
//! A secret is recognized by the name that it is assigned to, such as `requirepass` in a config template. The
//! caller then redacts that value everywhere, including in logs. A missed secret is a leak, but a false
//! positive makes logs harder to read and bug reports harder to reproduce. So for an ambiguous name such as
//! `key`, the value must also look like a credential.

mod lists;
mod rules;
mod syntax;
#[cfg(test)]
mod tests;
pub(crate) mod tokens;

use std::collections::BTreeSet;
use std::path::Path;

use itertools::Itertools as _;
use toml::{Table, Value};

pub(crate) use self::rules::{is_code, is_credential_name, is_password_name};
use self::syntax::Syntax;

/// Collects the secrets in settings, commands and files.
#[derive(Default)]
pub struct Classifier {
    /// The names that the system file lists under `secrets`.
    declared: BTreeSet<String>,
    /// The name and value of everything that may be secret, such as `auth=ldap` and `password=1`.
    pub(crate) found: Vec<(String, String)>,
    /// The values that are almost certainly secret.
    certain: BTreeSet<String>,
    /// The names of users, databases and services. `distinctive` omits a secret that equals one of these
    /// names.
    pub(crate) public: BTreeSet<String>,
}

impl Classifier {
    /// Creates a classifier that also treats the values of the `declared` names as secret.
    pub fn new(declared: BTreeSet<String>) -> Classifier {
        Classifier { declared, ..Classifier::default() }
    }

    /// True if a file's name or content shows that it holds credentials, as with `id_rsa` or `.env`.
    pub fn is_credentials_file(path: &Path, text: &str) -> bool {
        // Check the resolved path too, because a symlink with a harmless name can point to a key file.
        let has_name = |path: &Path| rules::is_credentials_file_name(path);
        has_name(path)
            || path.canonicalize().is_ok_and(|path| has_name(&path))
            || text.contains("PRIVATE KEY")
    }

    /// Adds a value that is known to be secret.
    pub fn add(&mut self, name: &str, value: &str) {
        self.found.push((name.trim_start_matches('-').to_owned(), value.to_owned()));
        self.certain.insert(value.to_owned());
    }

    /// Scans a setting, variable or flag. Returns true if its value may be or contain a secret.
    pub fn scan_value(&mut self, name: &str, value: &str) -> bool {
        let known = self.found.len();
        self.classify(name, value, true);
        if rules::is_account(name, value) {
            self.public.insert(value.to_owned());
        }
        // Classify each `name=value` pair inside the value too, because a flag, URL or connection string can
        // embed `password=…`.
        for (name, part) in value.split([' ', '\n', ';', '?', '&']).filter_map(|part| part.split_once('=')) {
            let part = part.trim_end_matches(['"', '\'', ',']);
            if !part.starts_with(['"', '\'', '{']) && !rules::is_reference(part, false) {
                self.classify(name, part, true);
            }
        }
        self.scan_text(value, if value.contains('\n') { Syntax::Configuration } else { Syntax::Value });
        self.found.len() > known
    }

    /// Scans a command's arguments for secrets, such as the value after `--password`.
    pub(crate) fn scan_command(&mut self, words: &[String]) {
        visit_scalars(&mut words.to_vec().into(), &mut Vec::new(), &BTreeSet::new(), &mut |name, word| {
            self.scan_value(name, word.as_str().unwrap_or_default());
        });
    }

    /// Scans a parsed system file.
    pub fn scan_system_file(&mut self, mut file: Table) {
        for_each_named_value(&mut file, &self.declared.clone(), &mut |name, value| {
            self.scan_value(name, &text_of(value));
        });
    }

    /// Scans a configuration file, a script or a file of credentials.
    pub fn scan_file(&mut self, path: &Path, text: &str) {
        self.scan_text(text, if is_code(path, text) { Syntax::Code } else { Syntax::Configuration });
        // Also scan each YAML or JSON list as a command. The line-based scan above misses a flag and its
        // value if they are unquoted list items or on separate lines.
        if path.extension().is_some_and(|ending| ["yaml", "yml", "json"].iter().any(|known| ending == *known))
        {
            for mut words in lists::in_yaml(text) {
                words.iter_mut().filter(|word| rules::is_reference(word, false)).for_each(String::clear);
                self.scan_command(&words);
            }
        }
        // If a credentials file holds a single word that isn't a `name=value` pair, treat that word as a
        // password. A trailing `=` is allowed, because it may be Base64 padding.
        if let Ok(word) = text.split_whitespace().exactly_one()
            && !word.trim_end_matches('=').contains('=')
            && Classifier::is_credentials_file(path, text)
        {
            self.add("password", word);
        }
    }

    /// Returns the name and value of each secret, in the order in which they were found.
    ///
    /// A trivial password such as `1` or `postgres` is left out. Redacting it everywhere would garble
    /// unrelated text, and readers could infer the password from the gaps.
    pub fn secrets(&self) -> Vec<(String, String)> {
        let secrets =
            self.found.iter().filter(|(_, value)| self.certain.contains(value) && !rules::is_trivial(value));
        secrets.unique_by(|(_, value)| value.clone()).cloned().collect()
    }

    /// Returns the secrets that are distinctive enough to search for in a log, longest first. With
    /// `includes_suspects`, also returns values that are only possibly secret.
    pub(crate) fn distinctive(&self, includes_suspects: bool) -> Vec<String> {
        let mut values = self.found.iter().map(|(_, value)| value.clone()).unique().collect_vec();
        values.retain(|value| includes_suspects || self.certain.contains(value));
        values.retain(|value| value.len() >= 4 && !rules::is_trivial(value) && !self.public.contains(value));
        values.sort_by_key(|value| std::cmp::Reverse(value.len()));
        values
    }

    /// Returns the certain secrets that [`Classifier::distinctive`] leaves out, such as `1` or `postgres`.
    pub(crate) fn indistinctive(&self) -> Vec<String> {
        let distinctive = self.distinctive(false);
        self.certain.iter().filter(|value| !distinctive.contains(value)).cloned().collect()
    }

    /// True if `name` suggests that `value` as a whole is a secret. Doesn't look for secrets embedded in the
    /// value.
    pub(crate) fn is_suspect(&self, name: &str, value: &str) -> bool {
        !rules::is_reference(value, true) && (self.is_declared(name) || rules::is_suspect(name, value))
    }

    fn classify(&mut self, name: &str, value: &str, is_exact: bool) {
        if !self.is_suspect(name, value) || rules::is_reference(value, is_exact) {
            return;
        }
        for part in rules::secret_parts(name, value) {
            if self.is_declared(name) || rules::is_certain(name, value, is_exact) {
                self.add(name, part);
            } else if is_exact || name.starts_with("--") {
                self.found.push((name.trim_start_matches('-').to_owned(), part.to_owned()));
            }
        }
    }

    fn is_declared(&self, name: &str) -> bool {
        // Strip a node prefix and leading dashes, so that `n1:pin` and `--pin` both match a declared `pin`.
        self.declared.contains(name.rsplit(':').next().unwrap_or(name).trim_start_matches('-'))
    }

    fn scan_text(&mut self, text: &str, syntax: Syntax) {
        for (name, value) in text.lines().flat_map(|line| syntax::named_values(line, syntax)) {
            self.classify(name, value, false);
        }
    }
}

/// Converts a TOML value to a string, without adding quotes if it already is a string.
pub(crate) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

type Visitor<'a> = dyn FnMut(&str, &mut Value) + 'a;

/// Calls `visit(name, value)` for each scalar in a parsed `system.toml`. `name` is usually the scalar's key,
/// or the preceding flag in a command. It is empty if the key shouldn't be used to detect secrets.
pub(crate) fn for_each_named_value(file: &mut Table, declared: &BTreeSet<String>, visit: &mut Visitor<'_>) {
    for (key, value) in file {
        visit_scalars(value, &mut vec![key], declared, visit);
    }
}

fn visit_scalars<'a>(
    value: &'a mut Value,
    keys: &mut Vec<&'a str>,
    declared: &BTreeSet<String>,
    visit: &mut Visitor<'_>,
) {
    match value {
        Value::Table(table) => {
            for (key, value) in table {
                keys.push(key);
                visit_scalars(value, keys, declared, visit);
                keys.pop();
            }
        }
        Value::Array(values) => {
            // Treat the array as a command line, and name each value after its flag. For example,
            // `["--password", "x"]` visits `x` with the name `--password`.
            let mut command = String::new();
            let mut previous = String::new();
            for value in values {
                let word = value.as_str().unwrap_or_default().to_owned();
                if syntax::attached_password(&command, &word).is_some() {
                    visit(syntax::MYSQL_PASSWORD, value);
                } else if previous.starts_with('-') && !previous.contains('=') && !word.starts_with('-') {
                    visit(syntax::long_name(&command, &previous), value);
                } else {
                    visit_scalars(value, keys, declared, visit);
                }
                command.extend([&word, " "]);
                previous = word;
            }
        }
        scalar => visit(name_at(keys, declared), scalar),
    }
}

fn name_at<'a>(keys: &[&'a str], declared: &BTreeSet<String>) -> &'a str {
    let is_data = keys.iter().any(|key| ["json", "form", "one-of", "default"].contains(key));
    if let Some(name) = keys.iter().rfind(|key| is_data && declared.contains(**key)) {
        return name;
    }
    match keys {
        // Return an empty name for TOML keys that look secret but aren't. `secrets` and `take.*` list the
        // names of arguments and response fields, and `key` is a data key that a workload accesses.
        [] | ["secrets"] | [.., "take", _] | [.., "key"] | [.., "key", "one-of"] => "",
        [.., name, "default" | "one-of"] | [.., name] => name,
    }
}
