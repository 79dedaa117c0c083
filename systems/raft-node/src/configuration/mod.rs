//! Reads a configuration that was written for etcd: its flags, its `ETCD_*` variables and its YAML file.
//!
//! A setting takes effect if this server has a flag with the same name. Other settings are rejected, or
//! ignored with a warning if they are harmless.
//!
//! As in etcd, a variable must not contradict a flag, and a file replaces the variables. Unlike in etcd,
//! flags override the file. With `--etcd-env`, all three sources are combined: flags override variables,
//! which override the file.

mod file;
mod unsupported;
mod values;
mod variables;
mod yaml;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use node::settings::{flag_named, is_given, name_in};

use crate::args::{Args, MIN_HEARTBEATS};

/// etcd's default election timeout, in milliseconds.
const ETCD_ELECTION_TIMEOUT: u64 = 1000;

/// The flags that enable reading settings from a file or from the environment.
#[derive(clap::Args)]
#[command(next_help_heading = "etcd configuration")]
pub(crate) struct Sources {
    /// Read settings from this etcd YAML file instead of the environment; flags take precedence
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,

    /// Let flags override environment variables, and let the variables override --config-file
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

/// Merges a command line with the `ETCD_*` variables and the configuration file.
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
    // Return early for a subcommand or `--help`, which need no configuration. Ignore invalid arguments,
    // because a flag may require a setting from another source. The caller parses the result and reports any
    // errors.
    let matches = command.clone().ignore_errors(true).try_get_matches_from(&arguments).ok();
    let Some(matches) = matches.filter(|matches| matches.subcommand().is_none()) else {
        return Ok(Configuration { arguments, warnings });
    };
    let variables = variables::read(command, environment, &mut warnings)?;
    settings.extend(read_sources(&matches, variables, &mut warnings)?);
    for setting in &mut settings {
        setting.value = values::translate(setting);
    }
    protect_existing_data(&settings, &matches)?;

    let mut seen = BTreeSet::new();
    let mut ignored = Vec::new();
    let mut added = Vec::new();
    let is_set = |setting: &Setting| !setting.value.is_empty();
    for setting in settings.into_iter().filter(is_set).filter(|setting| seen.insert(setting.name.clone())) {
        match find_flag(command, &setting.name) {
            // Skip a setting that is also on the command line, which takes precedence. Never skip `auto-tls`
            // or `peer-auto-tls`: they are aliases of a single flag here, so giving either would hide the
            // other.
            Some(flag) if is_given(flag, &arguments) && !setting.name.ends_with("auto-tls") => {
                check_conflict(flag, &setting, &matches)?;
            }
            Some(flag) => added.extend(to_argument(command, flag, &setting)?),
            None => {
                check_spelling(command, &setting)?;
                ignored.extend(unsupported::check(&setting)?);
            }
        }
    }
    if !ignored.is_empty() {
        warnings.push(format!(
            "this server does not support these settings, so they have no effect: {}",
            ignored.join(", ")
        ));
    }
    arguments.extend(added);
    Ok(Configuration { arguments, warnings })
}

/// Finds a flag by its name, whether or not it takes a value.
fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    flag_named(command, name).or_else(|| command.get_arguments().find(|flag| flag.get_long() == Some(name)))
}

/// Returns true if this server or etcd has a flag with this name.
fn is_known(command: &Command, name: &str) -> bool {
    find_flag(command, name).is_some() || unsupported::is_flag_of_etcd(name)
}

/// Returns true if the command line has `--etcd-env`.
fn combines_sources(matches: &ArgMatches) -> bool {
    matches.get_one("etcd_env") == Some(&true)
}

/// Returns the settings of the variables and the file that apply, in order of precedence.
fn read_sources(
    matches: &ArgMatches,
    mut variables: Vec<Setting>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Setting>, String> {
    let variable = variables.extract_if(.., |setting| setting.name == "config-file").next();
    let flag = matches.get_one::<PathBuf>("config_file").cloned();
    let Some(path) = flag.or(variable.map(|setting| setting.value.into())) else { return Ok(variables) };
    if !combines_sources(matches) && !variables.is_empty() {
        let names: Vec<String> = variables.drain(..).map(|setting| setting.origin).collect();
        warnings.push(format!(
            "as in etcd, a configuration file replaces these variables, unless you pass --etcd-env: {}",
            names.join(", ")
        ));
    }
    variables.extend(file::read(&path, warnings)?);
    Ok(variables)
}

/// Fails if a variable contradicts the flag that the command line has for the same setting.
fn check_conflict(flag: &Arg, setting: &Setting, matches: &ArgMatches) -> Result<(), String> {
    if setting.source != Source::Variable || combines_sources(matches) {
        return Ok(());
    }
    let values = matches.get_raw(flag.get_id().as_str()).into_iter().flatten();
    if values.collect::<Vec<_>>().join(",".as_ref()) == *setting.value {
        return Ok(());
    }
    let Setting { name, origin, .. } = setting;
    Err(format!(
        "{origin} and --{name} have different values\n  hint: remove one of them, or pass --etcd-env to let flags \
         override variables"
    ))
}

/// Fails if a key of the file would be a setting if it had dashes instead of underscores.
fn check_spelling(command: &Command, Setting { name, origin, .. }: &Setting) -> Result<(), String> {
    let dashed = name.replace('_', "-");
    if dashed != *name && is_known(command, &dashed) {
        return Err(format!("unknown key `{origin}`\n  hint: did you mean `{dashed}`?"));
    }
    Ok(())
}

/// Converts a setting to an argument. Returns `None` for a switch that is off.
fn to_argument(command: &Command, flag: &Arg, setting: &Setting) -> Result<Option<OsString>, String> {
    let Setting { name, value, origin, .. } = setting;
    if !flag.get_action().takes_values() {
        let is_on = values::boolean(value).ok_or_else(|| format!("{origin}: must be true or false"))?;
        return Ok(is_on.then(|| format!("--{name}").into()));
    }
    // Check the value now, so that the error can name the variable or key.
    let argument = format!("--{name}={value}");
    match command.clone().try_get_matches_from([command.get_name(), &argument]) {
        Err(error) if matches!(error.kind(), ErrorKind::InvalidValue | ErrorKind::ValueValidation) => {
            Err(format!("{origin}: {}", error.to_string().trim_start_matches("error: ").trim_end()))
        }
        _ => Ok(Some(argument.into())),
    }
}

/// Fails if an upgrade would silently switch the node to a different data directory. Earlier releases ignored
/// some settings, and kept the data in the default directory instead. Up to 0.1.4, these were keys with
/// capital letters, such as `Data-Dir`. Up to 0.1.6, they were all variables, unless the node had
/// `--etcd-env`.
fn protect_existing_data(settings: &[Setting], matches: &ArgMatches) -> Result<(), String> {
    let has_data = |directory: &Path| directory.join(wal::Identity::FILE).exists();
    let new = data_dir(matches, settings.iter());
    let ignored_variables = !combines_sources(matches) && !has_data(&new);
    let was_ignored = |setting: &Setting| match setting.source {
        Source::Flag => false,
        Source::Variable => ignored_variables,
        // Without the flag, `ETCD_CONFIG_FILE` has named the file.
        Source::File => {
            setting.origin != setting.name || ignored_variables && !matches.contains_id("config_file")
        }
    };
    let old = data_dir(matches, settings.iter().filter(|setting| !was_ignored(setting)));
    let is_same = old.canonicalize().ok() == new.canonicalize().ok();
    if is_same || !has_data(&old) {
        return Ok(());
    }

    let find = |name| settings.iter().find(|setting| setting.name == name && was_ignored(setting));
    let Some(Setting { origin, .. }) = find("data-dir").or_else(|| find("name")) else { return Ok(()) };
    let old = old.display();
    let new = new.display();
    Err(format!(
        "`{origin}` selects the data directory {new}, but earlier releases ignored that setting, and {old} contains \
         data\n  hint: to keep using that data, remove `{origin}`; to use {new}, move {old} away"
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
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::CommandLine;

    /// Resolves a configuration from flags, variables and a file's contents. Returns the resulting flags and
    /// the warnings.
    fn resolved(flags: &str, variables: &[(&str, &str)], file: &str) -> Result<(String, String), String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("etcd.yml");
        std::fs::write(&path, file).unwrap();
        let first = ["raft-node".into(), "--config-file".into(), path.into()];
        let arguments = first.into_iter().chain(flags.split_whitespace().map(OsString::from)).collect();
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let Configuration { arguments, warnings } = resolve(&CommandLine::command(), arguments, variables)?;
        Ok((arguments[3..].join(" ".as_ref()).into_string().unwrap(), warnings.join("\n")))
    }

    #[test]
    fn flags_win_over_variables_and_variables_over_the_file() {
        let variables = [("ETCD_NAME", "b"), ("ETCD_DATA_DIR", "b"), ("HOME", "h")];
        let file = "name: c\ndata-dir: c\nsnapshot-count: 5\nwal-dir:\n";
        let (flags, warnings) = resolved("--name a --etcd-env", &variables, file).unwrap();
        assert_eq!((&flags[..], &warnings[..]), ("--name a --etcd-env --data-dir=b --snapshot-count=5", ""));
    }

    /// Like `resolved`, but without a file.
    fn without_file(flags: &str, variables: &[(&str, &str)]) -> Result<(String, String), String> {
        let arguments =
            ["raft-node"].into_iter().chain(flags.split_whitespace()).map(OsString::from).collect();
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        let command =
            CommandLine::command().arg(Arg::new("switch").long("switch").action(clap::ArgAction::SetTrue));
        let Configuration { arguments, warnings } = resolve(&command, arguments, variables)?;
        Ok((arguments[1..].join(" ".as_ref()).into_string().unwrap(), warnings.join("\n")))
    }

    #[test]
    fn variables_become_flags() {
        for (flags, variable, expected) in [
            ("", ("ETCD_INITIAL_CLUSTER_STATE", "existing"), "--initial-cluster-state=existing"),
            ("", ("ETCD_PEER_PASSWORD_FILE", "p"), "--peer-password-file=p"),
            ("", ("ETCD_CLIENT_CERT_AUTH", "T"), "--client-cert-auth=true"),
            ("", ("ETCD_QUOTA_BACKEND_BYTES", "-1"), "--quota-backend-bytes=-1"),
            ("", ("ETCD_SWITCH", "1"), "--switch"),
            ("", ("ETCD_SWITCH", "false"), ""),
            ("", ("ETCD_DATA_DIR", ""), ""),
            ("--name a", ("ETCD_NAME", "a"), "--name a"),
            ("--client-cert-auth", ("ETCD_CLIENT_CERT_AUTH", "1"), "--client-cert-auth"),
            ("--client-crl-file c", ("ETCD_TRUSTED_CA_FILE", "t"), "--client-crl-file c --trusted-ca-file=t"),
        ] {
            assert_eq!(
                without_file(flags, &[variable]),
                Ok((expected.to_owned(), String::new())),
                "{variable:?}"
            );
        }
    }

    #[test]
    fn variable_that_cannot_be_applied_is_named() {
        for (flags, variable) in [
            ("--name a", ("ETCD_NAME", "b")),
            ("--client-cert-auth=false", ("ETCD_CLIENT_CERT_AUTH", "true")),
            ("", ("ETCD_SNAPSHOT_COUNT", "many")),
            ("", ("ETCD_SWITCH", "maybe")),
            ("", ("ETCD_DISCOVERY_SRV", "example.com")),
            ("", ("ETCD_FORCE_NEW_CLUSTER", "1")),
        ] {
            assert!(without_file(flags, &[variable]).unwrap_err().starts_with(variable.0), "{variable:?}");
        }
    }

    #[test]
    fn unknown_variable_causes_a_warning() {
        for name in ["ETCD_SERVICE_HOST", "ETCD_PORT", "ETCD_DISCOVERY_PORT", "ETCD_VERSION", "ETCD_name"] {
            let (flags, warnings) = without_file("", &[(name, "x"), ("ETCDCTL_API", "3")]).unwrap();
            assert!(flags.is_empty() && warnings.ends_with(&format!("no effect: {name}")), "{warnings}");
        }
    }

    #[test]
    fn file_replaces_the_variables() {
        let (flags, warnings) = resolved("", &[("ETCD_DATA_DIR", "elsewhere")], "name: a").unwrap();
        assert!(flags == "--name=a" && warnings.ends_with(": ETCD_DATA_DIR"), "{flags} {warnings}");

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "name: a").unwrap();
        let variables = [("ETCD_NAME", "b"), ("ETCD_CONFIG_FILE", file.path().to_str().unwrap())];
        assert_eq!(without_file("", &variables).unwrap().0, "--name=a");
    }

    #[test]
    fn variable_does_not_abandon_data() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name).display().to_string();
        let add_data = |name| {
            std::fs::create_dir(path(name)).unwrap();
            std::fs::write(Path::new(&path(name)).join(wal::Identity::FILE), "").unwrap();
        };
        add_data("a.raft");
        std::fs::write(path("etcd.yml"), format!("data-dir: {}", path("new"))).unwrap();
        let flags = format!("--name {}", path("a"));
        for variable in [("ETCD_DATA_DIR", &path("new")[..]), ("ETCD_CONFIG_FILE", &path("etcd.yml"))] {
            assert!(without_file(&flags, &[variable]).unwrap_err().contains("a.raft contains data"));
            assert!(without_file(&format!("{flags} --etcd-env"), &[variable]).is_ok());
        }
        add_data("new");
        assert!(without_file(&flags, &[("ETCD_DATA_DIR", &path("new"))]).is_ok());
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
        for setting in [
            "discovery-srv=example.com",
            "proxy=on",
            "host-whitelist=a",
            "cors=https://example.com",
            "auth-token=jwt",
            "bcrypt-cost=12",
            "wal-dir=wal",
            "force-new-cluster=true",
            "listen-client-http-urls=http://127.0.0.1:1",
            "experimental-corrupt-check-time=5m",
            "experimental-enable-lease-checkpoint=true",
            "feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
        ] {
            let (name, value) = setting.split_once('=').unwrap();
            let variable = format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
            for result in [
                without_file(&format!("--{setting}"), &[]),
                without_file("", &[(&variable, value)]),
                resolved("", &[], &format!("{name}: {value}")),
            ] {
                assert!(result.unwrap_err().contains("is not supported"), "{setting}");
            }
        }
        for file in ["client-transport-security: {x: y}", "discovery-config: {token: t}", "data_dir: d"] {
            assert!(resolved("", &[], file).is_err(), "{file}");
        }
        let defaults =
            "host-whitelist: '*'\nproxy: 'off'\nforce-new-cluster: false\nwal-dir:\nbcrypt-cost: 10";
        assert_eq!(resolved("", &[], defaults), Ok((String::new(), String::new())));
        let kubeadm = "--experimental-initial-corrupt-check=true --feature-gates=InitialCorruptCheck=true";
        assert!(without_file(kubeadm, &[]).is_ok());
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
