//! Finds the secrets that the user supplies to a run, before any node can print them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::{FROM_ENVIRONMENT, load};
use crate::classifier::{Classifier, for_each_named_value, is_code, text_of};
use crate::cluster::plan::Plan;
use crate::paths::is_file;

/// The maximum number of files to scan for secrets. The scan must be cheap, because every run repeats it.
const MAX_FILES: usize = 50;
const MAX_BYTES: u64 = 256 << 10;

/// Adds the secrets in the settings, logins, files and environment to the plan's secrets.
pub(crate) fn learn(plan: &Plan) {
    let layout = &plan.layout;
    let settings = plan.all_settings();
    let mut classifier = Classifier::new(layout.secrets.names.clone());
    for (name, value) in &settings {
        let resolved = value.strip_prefix(FROM_ENVIRONMENT).and_then(|variable| env::var(variable).ok());
        classifier.scan_value(name, resolved.as_ref().unwrap_or(value));
    }
    for (_, remote) in &layout.running {
        classifier.scan_value("user", &remote.login.user);
        classifier.add("password", remote.login.password.expose());
    }

    let mut files: Vec<PathBuf> = settings.values().map(PathBuf::from).collect();
    let system = Path::new(plan.source());
    if is_file(plan.source()) {
        let text = load::text_of(system).unwrap_or_default();
        files.extend(named_files(&text, system).chain([system.with_file_name(".env")]));
        files.extend(layout.compose_paths().into_iter().map(|(path, _)| path));
        // Also try each whole value as a path, because `named_files` misses absolute paths and paths with
        // spaces. `scan_files` pops from the end, so it scans these files first.
        let mut table = text.parse().unwrap_or_default();
        for_each_named_value(&mut table, &layout.secrets.names, &mut |name, value| {
            classifier.scan_value(name, &text_of(value));
            files.push(system.with_file_name(text_of(value)));
        });
    }
    if is_file(plan.source()) || plan.nodes.bin.is_some() {
        // Scan the environment, which the user's programs inherit. Skip short values, because most variables
        // are unrelated to the test.
        for (name, value) in env::vars_os().filter(|(_, value)| value.len() >= 8) {
            classifier.scan_value(&name.to_string_lossy(), &value.to_string_lossy());
        }
    }
    scan_files(files, system, &mut classifier);

    // Collect the names and users of the Compose services. A password that equals one of them, such as
    // `postgres`, is not worth redacting.
    for service in layout.containers.iter().flat_map(|deployment| deployment.project.services.values()) {
        classifier.public.insert(service.name.clone());
        for (name, value) in &service.environment {
            classifier.scan_value(name, value);
        }
    }
    layout.secrets.learn_classified(&classifier);
}

fn scan_files(mut pending: Vec<PathBuf>, system: &Path, classifier: &mut Classifier) {
    let mut seen = BTreeSet::from([system.to_owned()]);
    while let Some(path) = pending.pop() {
        let is_small =
            fs::metadata(&path).is_ok_and(|file| file.is_file() && (1..=MAX_BYTES).contains(&file.len()));
        if !is_small || seen.len() > MAX_FILES || !seen.insert(path.clone()) {
            continue;
        }
        let text = history::read_text(&path).unwrap_or_default();
        classifier.scan_file(&path, &text);
        if !is_code(&path, &text) {
            pending.extend(named_files(&text, system));
        }
    }
}

/// Treats each word of `text` as a possible path relative to the system file's directory, where commands run.
/// The paths may not exist.
fn named_files(text: &str, system: &Path) -> impl Iterator<Item = PathBuf> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = lines
        .flat_map(|line| line.split(|letter: char| !letter.is_alphanumeric() && !"._-/".contains(letter)));
    // Strip a leading slash, because it often follows a variable, as in `"$DIR"/lib.sh`. Real absolute paths
    // usually point to installed software, which isn't worth scanning.
    words.filter(|word| word.len() > 2).map(|word| system.with_file_name(word.trim_start_matches('/')))
}
