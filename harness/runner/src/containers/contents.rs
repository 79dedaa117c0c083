//! Decides whether a writable bind mount holds data or configuration.
//!
//! A test must start without the user's data, but with the user's settings. `VOLUME` doesn't tell them apart:
//! etcd's image has none, and Bitnami's PostgreSQL declares one for its setup scripts. So [`Usage`] collects
//! the paths that a service's command, environment and configuration files name, and [`Usage::classify`]
//! decides from those paths alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use itertools::Itertools as _;

use super::databases::{DATABASES, base_name, lists};
use super::images::Image;
use super::mounts::Source;
use super::service::Service;

/// Shells and wrappers, which are skipped when looking for the program that a command runs.
const WRAPPERS: &str = "ash bash dash docker-entrypoint.sh dumb-init env exec sh tini";
const CONFIG_EXTENSIONS: &str = "acl cfg cnf conf crt ini key lua pem properties sh so sql toml xml yaml yml";
const CONFIG_DIRECTORIES: &str = "certs conf config configs etc scripts secrets ssl tls";

/// The kind of files in a mounted directory. If services classify a directory differently, the variant
/// declared last wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Contents {
    Configuration,
    /// The image declares the directory as a `VOLUME`, so it may hold data, but nothing confirms that.
    Unclassified,
    Data,
}

/// The paths inside a service's containers that hold its data and configuration.
pub(super) struct Usage {
    /// The data directories, if the service is a well-known database.
    pub(super) data: Vec<PathBuf>,
    /// The files that the service needs in order to start. They are copied even from a data directory.
    pub(super) needed: Vec<PathBuf>,
    volumes: Vec<String>,
}

impl Usage {
    pub(super) fn new(service: &Service, image: &Image) -> Usage {
        let mut environment: BTreeMap<&str, &str> =
            image.environment.iter().filter_map(|entry| entry.split_once('=')).collect();
        environment.extend(service.environment.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let own_directory = service.kept.get("working_dir").and_then(serde_json::Value::as_str);
        let directory = Path::new("/").join(own_directory.unwrap_or(&image.working_directory));
        let resolve = |word: &str| expand(service, &directory.join(substitute(word, &environment)));

        let command = command_line(service, image);
        let variables = environment.iter().map(|(name, value)| format!("{name} {value}")).join("\n");
        let mut needed: Vec<PathBuf> =
            config_files(&command).chain(config_files(&variables)).flat_map(resolve).collect();
        // Add the configuration files that MySQL reads by default.
        needed.extend(
            ["/etc/my.cnf", "/etc/mysql/*.cnf", "/etc/mysql/conf.d/*.cnf"].into_iter().flat_map(resolve),
        );
        needed.extend(service.words.iter().map(PathBuf::from).filter(|path| path.is_absolute()));

        // Follow references transitively, because a configuration file or script can name further files.
        let mut lines = Vec::new();
        let mut next = 0;
        while let Some(file) = needed.get(next) {
            let text = service.mounted_file(&file.to_string_lossy()).unwrap_or_default();
            let text = text.lines().filter(|line| !line.trim_start().starts_with('#')).join("\n");
            for named in config_files(&text).flat_map(resolve) {
                if !needed.contains(&named) {
                    needed.push(named);
                }
            }
            lines.push(text);
            next += 1;
        }
        let files = lines.join("\n");

        // Look up a setting in order of precedence: command line, configuration files, environment.
        let setting = |names: &str| {
            let sources = [&command, &files, &variables];
            sources.into_iter().map(|text| values(text, names)).find(|found| !found.is_empty())
        };
        let name = environment.get("BITNAMI_APP_NAME").copied().unwrap_or(&image.name);
        let mut data: Vec<PathBuf> = Vec::new();
        for database in &DATABASES {
            let runs_server = runs(&command, database.data_programs);
            let mut known_names = database.images.split(' ').chain(database.data_programs.split(' '));
            let has_image = known_names.any(|known| family(known) == family(name))
                || runs(&image.command.join(" "), database.data_programs);
            if runs_server || (has_image && !runs(&command, database.tools)) {
                // Treat `.` as a data directory only if a prebuilt image runs the server directly. Otherwise
                // the working directory may hold the user's application.
                let owns_directory = runs_server && service.build.is_none();
                let defaults =
                    database.data_defaults.split(' ').filter(|path| owns_directory || *path != ".");
                let mut paths = setting(database.data_settings).unwrap_or_else(|| defaults.collect());
                paths.extend(setting(database.log_settings).unwrap_or_default());
                data.extend(paths.into_iter().flat_map(resolve));
                // Copy nothing into the data directory of PostgreSQL or MySQL, because they only initialize
                // an empty one.
                if database.needs_empty_data_directory {
                    needed.retain(|file| !data.iter().any(|path| file.starts_with(path)));
                }
            }
        }
        Usage { data, needed, volumes: image.volumes.clone() }
    }

    /// Classifies the directory that is mounted at `target`.
    pub(super) fn classify(&self, target: &Path) -> Contents {
        let has_config_name = target.iter().any(|name| lists(CONFIG_DIRECTORIES, &name.to_string_lossy()))
            || target.extension().is_some_and(|extension| extension == "d");
        // Treat a directory with a configuration file as configuration only if the data directories are
        // known. An unknown program may keep both in one directory.
        let has_config_file = !self.data.is_empty()
            && self.needed.iter().any(|file| file.starts_with(target) && file != target);
        let contains_data = self.data.iter().any(|data| data.starts_with(target));
        let is_inside_data = self.data.iter().any(|data| data.parent().is_some() && target.starts_with(data));

        if self.data.iter().any(|data| data == target) {
            Contents::Data
        } else if has_config_name || has_config_file || contains_data {
            Contents::Configuration
        } else if is_inside_data {
            Contents::Data
        } else if self.is_volume(target) {
            Contents::Unclassified
        } else {
            Contents::Configuration
        }
    }

    pub(super) fn is_volume(&self, target: &Path) -> bool {
        self.volumes.iter().any(|volume| Path::new(volume) == target)
    }
}

/// Returns the container's full command. An entrypoint inherited from the image goes on a separate line, so
/// that `runs` also checks the command after it.
fn command_line(service: &Service, image: &Image) -> String {
    if service.kept.contains_key("entrypoint") {
        return service.words.join(" ");
    }
    let arguments = if service.words.is_empty() { &image.command } else { &service.words };
    format!("{}\n{}", image.entrypoint.join(" "), arguments.join(" "))
}

/// Returns the first word of an image's or program's name, such as `redis` for `bitnami/redis-cluster:7`.
fn family(name: &str) -> &str {
    base_name(name).split([':', '@', '-']).next().unwrap_or_default()
}

/// True if a statement of the script starts one of these programs. An argument, such as a host name, doesn't
/// count.
fn runs(script: &str, programs: &str) -> bool {
    script.split(['\n', ';', '&', '|']).any(|statement| {
        let words = statement.split_whitespace().filter(|word| !word.starts_with('-') && !word.contains('='));
        words.map(base_name).find(|word| !lists(WRAPPERS, word)).is_some_and(|word| lists(programs, word))
    })
}

/// Splits a script or a configuration file, so that `--dir=/a`, `dir "/a"` and `dir: /a` all have two tokens.
fn tokens(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| letter.is_whitespace() || "=:,;&|<\"'\\".contains(letter))
        .filter(|token| !token.is_empty())
}

/// Returns the values of the settings with these names.
fn values<'a>(text: &'a str, names: &str) -> Vec<&'a str> {
    let pairs = text.lines().flat_map(|line| tokens(line).zip(tokens(line).skip(1)));
    pairs.filter(|(name, _)| lists(names, name)).map(|(_, value)| value).collect()
}

fn config_files(text: &str) -> impl Iterator<Item = &str> {
    // Exclude Redis's `cluster-config-file`, which holds cluster state despite its name.
    let state = values(text, "--cluster-config-file cluster-config-file");
    tokens(text).filter(move |token| {
        !state.contains(token)
            && base_name(token) != "nodes.conf"
            && token.rsplit_once('.').is_some_and(|(_, extension)| lists(CONFIG_EXTENSIONS, extension))
    })
}

/// Fills in the variables of a path such as `$ROOT/data`, as a shell in the container would.
fn substitute(path: &str, environment: &BTreeMap<&str, &str>) -> String {
    let value = |part: &str| environment.get(part.strip_prefix('$')?.trim_matches(['{', '}'])).copied();
    path.split('/').map(|part| value(part).unwrap_or(part)).join("/")
}

/// Resolves each `..` in a path, and matches a `*` in its last part against the service's mounted files.
fn expand(service: &Service, written: &Path) -> Vec<PathBuf> {
    let mut path = PathBuf::new();
    for component in written.components() {
        if component == Component::ParentDir {
            path.pop();
        } else {
            path.push(component);
        }
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let Some((prefix, suffix)) = name.split_once('*') else { return vec![path] };
    path.pop();

    let mut found = Vec::new();
    for mount in &service.mounts {
        found.push(PathBuf::from(&mount.target));
        if let (Source::Path(source), Ok(relative)) = (&mount.source, path.strip_prefix(&mount.target)) {
            let entries = fs::read_dir(source.join(relative)).into_iter().flatten().flatten();
            found.extend(entries.map(|entry| path.join(entry.file_name())));
        }
    }
    found.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        file.parent() == Some(path.as_path()) && name.starts_with(prefix) && name.ends_with(suffix)
    });
    found
}

#[cfg(test)]
mod tests {
    use super::super::tests::{prepared, project};
    use super::Contents::{Configuration, Data, Unclassified};
    use super::*;

    #[test]
    fn data_directory_follows_flags_variables_and_defaults() {
        for (keys, target, expected) in [
            ("command: etcd --data-dir=/state", "/state", Data),
            ("command: etcd, environment: { ETCD_WAL_DIR: /wal }", "/wal", Data),
            ("command: sh -c 'exec postgres -D $$ROOT/a', environment: { ROOT: /pg }", "/pg/a", Data),
            ("command: postgres", "/var/lib/postgresql/data/pg_wal", Data),
            ("environment: { BITNAMI_APP_NAME: mariadb }", "/bitnami/mariadb/data", Data),
            ("command: valkey-server, working_dir: /srv", "/srv", Data),
            ("build: /app, command: sh -c 'redis-server & app', working_dir: /srv", "/srv", Configuration),
            ("command: app --host redis-server, working_dir: /srv", "/srv", Configuration),
            ("command: redis-server /data/redis.conf --dir /state", "/data", Configuration),
            ("command: etcd --data-dir /data/etcd", "/data", Configuration),
            ("command: app", "/docker-entrypoint-initdb.d", Configuration),
            ("command: app /data/app.conf", "/data", Unclassified),
        ] {
            let project = project(&format!("services: {{ one: {{ image: one, {keys} }} }}"));
            let mut image = prepared(&project).unwrap().images["one"].clone();
            image.volumes.push("/docker-entrypoint-initdb.d".to_owned());
            let usage = Usage::new(&project.services["one"], &image);
            assert_eq!(usage.classify(Path::new(target)), expected, "{keys}");
        }
    }
}
