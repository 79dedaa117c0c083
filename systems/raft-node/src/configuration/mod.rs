//! Reads a configuration that was written for etcd: its flags, its `ETCD_*` variables and its YAML file, in
//! this order of precedence.
//!
//! A setting takes effect if this server has a flag with the same name. Other settings are ignored with a
//! warning. If ignoring a setting would weaken durability or security, it is an error instead.

mod file;
mod unsupported;
mod values;
mod yaml;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use node::settings::{flag_named, is_given, name_in};

use crate::args::{Args, MIN_HEARTBEATS};

const PREFIX: &str = "ETCD_";
/// etcd's default election timeout, in milliseconds.
const ETCD_ELECTION_TIMEOUT: u64 = 1000;

/// The flags that enable reading settings from a file or from the environment.
#[derive(clap::Args)]
#[command(next_help_heading = "etcd configuration")]
pub(crate) struct Sources {
    /// Read settings from this etcd YAML file; flags and environment variables take precedence
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,

    /// Read settings from etcd's environment variables, such as `ETCD_NAME`; flags take precedence
    #[arg(long)]
    etcd_env: bool,
}

/// A setting from any source. `name` is the name of the corresponding etcd flag.
struct Setting {
    name: String,
    value: String,
    /// The setting's name as the operator wrote it, such as `ETCD_DATA_DIR`.
    origin: String,
    source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Flag,
    Variable,
    File,
}

/// The merged settings from flags, environment variables and the configuration file.
pub(crate) struct Configuration {
    /// A command line with only this server's flags.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) warnings: Vec<String>,
}

/// Merges a command line with the `ETCD_*` variables and the configuration file, if the command line enables
/// them.
pub(crate) fn resolve(
    command: &Command,
    mut arguments: Vec<OsString>,
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> Result<Configuration, String> {
    let mut warnings = Vec::new();
    if arguments.get(1).is_some_and(|word| command.find_subcommand(word).is_some()) {
        return Ok(Configuration { arguments, warnings });
    }
    let mut settings = take_unsupported(&mut arguments);
    // Return early for a subcommand or `--help`, which need no configuration. Do the same for invalid
    // arguments, because the caller parses them again and reports the error.
    let matches = command.clone().try_get_matches_from(&arguments).ok();
    let Some(matches) = matches.filter(|matches| matches.subcommand().is_none()) else {
        return Ok(Configuration { arguments, warnings });
    };
    let Sources { config_file, etcd_env } =
        clap::FromArgMatches::from_arg_matches(&matches).map_err(|why: clap::Error| why.to_string())?;

    let variables: Vec<Setting> = environment.filter_map(setting_of_variable).collect();
    if etcd_env {
        settings.extend(variables);
    } else if !variables.is_empty() {
        let names: Vec<String> = variables.into_iter().map(|setting| setting.origin).collect();
        warnings.push(format!("without --etcd-env, these variables are ignored: {}", names.join(", ")));
    }
    let named_by_variable = settings.iter().find(|setting| setting.name == "config-file");
    if let Some(path) = config_file.or(named_by_variable.map(|setting| PathBuf::from(&setting.value))) {
        settings.extend(file::read(&path, &mut warnings)?);
    }

    for setting in &mut settings {
        setting.value = values::translate(setting);
    }
    protect_existing_data(&settings, &matches)?;

    let mut seen = BTreeSet::new();
    let mut ignored = Vec::new();
    let is_set = |setting: &Setting| !setting.value.is_empty();
    for setting in settings.into_iter().filter(is_set).filter(|setting| seen.insert(setting.name.clone())) {
        match flag_named(command, &setting.name) {
            // Skip a setting that is also on the command line, which takes precedence. Never skip `auto-tls`
            // or `peer-auto-tls`: they are aliases of a single flag here, so giving either would hide the
            // other.
            Some(flag) if is_given(flag, &arguments) && !setting.name.ends_with("auto-tls") => {}
            Some(_) => arguments.push(format!("--{}={}", setting.name, setting.value).into()),
            None => ignored.extend(unsupported::check(&setting)?),
        }
    }
    if !ignored.is_empty() {
        warnings.push(format!(
            "this server does not support these settings, so they have no effect: {}",
            ignored.join(", ")
        ));
    }
    Ok(Configuration { arguments, warnings })
}

fn setting_of_variable((name, value): (OsString, OsString)) -> Option<Setting> {
    let origin = name.into_string().ok()?;
    let name = origin.strip_prefix(PREFIX)?.to_ascii_lowercase().replace('_', "-");
    Some(Setting { name, value: value.to_string_lossy().into_owned(), origin, source: Source::Variable })
}

/// Fails if an upgrade would silently switch the node to a different data directory. Releases up to 0.1.4
/// ignored keys with capital letters, such as `Data-Dir` or `Name`, and kept the data in the default
/// directory instead.
fn protect_existing_data(settings: &[Setting], matches: &ArgMatches) -> Result<(), String> {
    let was_ignored = |setting: &Setting| setting.source == Source::File && setting.origin != setting.name;
    let old = data_dir(matches, settings.iter().filter(|setting| !was_ignored(setting)));
    let new = data_dir(matches, settings.iter());
    let is_same = old.canonicalize().ok() == new.canonicalize().ok();
    if is_same || !old.join(wal::Identity::FILE).exists() {
        return Ok(());
    }

    let find = |name| settings.iter().find(|setting| setting.name == name && was_ignored(setting));
    let Some(Setting { name, origin, .. }) = find("data-dir").or_else(|| find("name")) else { return Ok(()) };
    let old = old.display();
    let new = new.display();
    Err(format!(
        "the key `{origin}` selects the data directory {new}, but earlier releases ignored that key, and {old} \
         contains data\n  hint: to keep using that data, remove the key `{origin}`; to use {new}, spell the key `{name}`"
    ))
}

/// Returns the data directory that the command line and these settings select.
fn data_dir<'a>(matches: &ArgMatches, settings: impl Iterator<Item = &'a Setting>) -> PathBuf {
    let settings: Vec<&Setting> = settings.collect();
    let value = |id: &str, name: &str| {
        let flag = matches.get_raw(id).and_then(|mut values| values.next()).map(OsString::from);
        if matches.value_source(id) == Some(ValueSource::CommandLine) {
            return flag;
        }
        let setting = settings.iter().find(|setting| setting.name == name && !setting.value.is_empty());
        setting.map(|setting| OsString::from(&setting.value)).or(flag)
    };
    let directory = value("data_dir", "data-dir").unwrap_or_else(|| {
        let mut directory = value("name", "name").unwrap_or_default();
        directory.push(".raft");
        directory
    });
    PathBuf::from(directory)
}

/// Raises the default election timeout if it is too short for the configured heartbeat interval. For example,
/// this happens with etcd's default interval of 100 ms.
pub(crate) fn fit_election_timeout(args: &mut Args, matches: &ArgMatches) {
    let is_default = matches.value_source("election_timeout") == Some(ValueSource::DefaultValue);
    let minimum = MIN_HEARTBEATS * args.heartbeat_interval;
    if is_default && args.election_timeout < minimum {
        args.election_timeout = minimum.max(ETCD_ELECTION_TIMEOUT);
    }
}

/// Removes the etcd flags that this server doesn't support from `arguments`, and returns them as settings.
fn take_unsupported(arguments: &mut Vec<OsString>) -> Vec<Setting> {
    let mut settings = Vec::new();
    let mut rest = std::mem::take(arguments).into_iter().peekable();
    while let Some(argument) = rest.next() {
        let Some(name) = name_in(&argument).filter(|name| unsupported::is_flag_of_etcd(name)) else {
            arguments.push(argument);
            continue;
        };
        let attached = argument.to_string_lossy().split_once('=').map(|(_, value)| value.to_owned());
        let value = attached.or_else(|| {
            let next = rest.next_if(|next| name_in(next).is_none())?;
            Some(next.to_string_lossy().into_owned())
        });
        let value = value.unwrap_or_else(|| "true".to_owned());
        settings.push(Setting {
            name: name.to_owned(),
            value,
            origin: format!("--{name}"),
            source: Source::Flag,
        });
    }
    // Reverse the list so that the last occurrence of a repeated flag wins. The caller keeps the first
    // setting with each name.
    settings.reverse();
    settings
}

/// Reduces the peer and metrics listen URLs to one address each, preferring the first non-loopback address.
/// etcd accepts lists for these flags, but this server doesn't. Returns a warning for each shortened list.
pub(crate) fn choose_addresses(args: &mut Args) -> Vec<String> {
    let peers = ("listen-peer-urls", Some(&mut args.listen_peer_urls));
    let metrics = ("listen-metrics-urls", args.listen_metrics_urls.as_mut());
    let mut warnings = Vec::new();
    for (flag, list) in [peers, metrics] {
        let Some(list) = list.filter(|list| list.contains(',')) else { continue };
        let is_loopback =
            |url: &&str| node::urls::listen(url).is_ok_and(|address| address.ip().is_loopback());
        let chosen = list.split(',').min_by_key(is_loopback).unwrap_or_default().to_owned();
        warnings.push(format!("--{flag} takes one address, so only {chosen} from {list} is used"));
        *list = chosen;
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves a configuration from flags, variables and a file's contents. Returns the resulting flags and
    /// the warnings.
    fn resolved(flags: &str, variables: &[(&str, &str)], file: &str) -> Result<(String, String), String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("etcd.yml");
        std::fs::write(&path, file).unwrap();
        let first = ["raft-node".into(), "--config-file".into(), path.into()];
        let arguments = first.into_iter().chain(flags.split_whitespace().map(OsString::from)).collect();
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let Configuration { arguments, warnings } = resolve(&crate::command(), arguments, variables)?;
        Ok((arguments[3..].join(" ".as_ref()).into_string().unwrap(), warnings.join("\n")))
    }

    #[test]
    fn flags_win_over_variables_and_variables_over_the_file() {
        let variables = [("ETCD_NAME", "b"), ("ETCD_DATA_DIR", "b"), ("HOME", "h")];
        let file = "name: c\ndata-dir: c\nsnapshot-count: 5\nwal-dir:\n";
        let (flags, warnings) = resolved("--name a --etcd-env", &variables, file).unwrap();
        assert_eq!((&flags[..], &warnings[..]), ("--name a --etcd-env --data-dir=b --snapshot-count=5", ""));
    }

    #[test]
    fn variables_need_their_flag() {
        let (flags, warnings) = resolved("", &[("ETCD_DATA_DIR", "/elsewhere")], "").unwrap();
        assert!(flags.is_empty() && warnings.ends_with("ignored: ETCD_DATA_DIR"), "{flags} {warnings}");
    }

    #[test]
    fn sections_and_lists_of_the_file_become_flags() {
        let file = "\u{feff}peer-transport-security:\r\n  cert-file: p\r\n  allowed-cn: [a, b]\r\nlog-outputs: [stderr]\r\n";
        let (flags, warnings) = resolved("--logger zap --enable-pprof", &[], file).unwrap();
        assert_eq!(flags, "--peer-cert-file=p --peer-cert-allowed-cn=a,b");
        assert!(warnings.ends_with("--enable-pprof, --logger, log-outputs"), "{warnings}");
    }

    #[test]
    fn values_are_read_as_etcd_reads_them() {
        for (file, expected) in [
            (
                "peer-transport-security: {auto-tls: no, client-cert-auth: On}",
                "--peer-auto-tls=false --peer-client-cert-auth=true",
            ),
            ("force-new-cluster: off\nname: no", "--name=no"),
            (
                "quota-backend-bytes: 8e9\nsnapshot-count: 50_000",
                "--quota-backend-bytes=8000000000 --snapshot-count=50000",
            ),
            ("watch-progress-notify-interval: 2500000000", "--watch-progress-notify-interval=2500ms"),
            ("watch-progress-notify-interval: 1", "--watch-progress-notify-interval=100ms"),
            ("watch-progress-notify-interval: 7s", "--watch-progress-notify-interval=7s"),
            ("watch-progress-notify-interval: 0", ""),
            (
                "advertise-client-urls: http://a:1, http://b:1",
                "--advertise-client-urls=http://a:1,http://b:1",
            ),
            ("LOG-LEVEL: warning", "--log-level=warn"),
            (
                "Client-Transport-Security: &tls {Key-File: k}\npeer-transport-security: {<<: *tls}",
                "--key-file=k --peer-key-file=k",
            ),
            ("# only a comment", ""),
        ] {
            assert_eq!(resolved("", &[], file), Ok((expected.to_owned(), String::new())), "{file}");
        }
    }

    #[test]
    fn repeated_key_has_the_value_that_etcd_uses() {
        for (file, expected) in [
            ("name: a\nname: b", "--name=b"),
            ("name: a\nName: b", "--name=a"),
            ("Name: a\nname: b", "--name=b"),
            ("name: a\nname:", ""),
        ] {
            let (flags, warnings) = resolved("", &[], file).unwrap();
            assert_eq!(flags, expected, "{file}");
            assert!(warnings.contains("more than once"), "{warnings}");
        }
    }

    #[test]
    fn file_beyond_the_limits_is_rejected() {
        let deep = format!("name:\n{}x", "- ".repeat(100_000));
        assert!(resolved("", &[], &deep).unwrap_err().contains("nested too deeply"));

        let chain = |items: usize| {
            let line = |level: usize| {
                format!("k{level}: &a{level} [{}]", vec![format!("*a{}", level - 1); items].join(","))
            };
            format!("k0: &a0 x\n{}", (1..100).map(line).collect::<Vec<_>>().join("\n"))
        };
        assert!(resolved("", &[], &chain(1)).unwrap_err().contains("nested too deeply"));
        assert!(resolved("", &[], &chain(9)).unwrap_err().contains("too many values"));
    }

    #[test]
    fn capitalized_key_does_not_abandon_data() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().display();
        let file = format!("name: {root}/a\nData-Dir: {root}/new");
        assert!(resolved("", &[], &file).unwrap().0.ends_with("/new"));

        std::fs::create_dir(directory.path().join("a.raft")).unwrap();
        std::fs::write(directory.path().join("a.raft").join(wal::Identity::FILE), "").unwrap();
        let error = resolved("", &[], &file).unwrap_err();
        assert!(error.contains("`Data-Dir`") && error.contains("a.raft contains data"), "{error}");
        assert!(resolved("--data-dir elsewhere", &[], &file).is_ok());
        assert!(resolved("", &[], &file.replace("Data-Dir", "data-dir")).is_ok());
        assert!(resolved("", &[], &file.replace("/new", "/./a.raft")).is_ok());
    }

    #[test]
    fn setting_that_is_unsafe_to_ignore_is_rejected() {
        for file in ["discovery-srv: example.com", "host-whitelist: a", "client-transport-security: {x: y}"] {
            assert!(resolved("", &[], file).is_err(), "{file}");
        }
        assert!(resolved("", &[], "host-whitelist: '*'\nproxy: 'off'\nforce-new-cluster: false").is_ok());
        assert!(resolved("", &[], "name: [").unwrap_err().contains("etcd.yml"));
    }

    #[test]
    fn second_document_is_ignored_with_a_warning() {
        let plain = resolved("", &[], "name: a\n").unwrap();
        assert_eq!(resolved("", &[], "---\nname: a\n---\n").unwrap(), plain);

        let (flags, warnings) = resolved("", &[], "name: a\n---\nname: b\n").unwrap();
        assert_eq!(flags, plain.0);
        assert!(warnings.contains("first YAML document"), "{warnings}");
    }
}
