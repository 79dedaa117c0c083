//! Reads a configuration that was written for etcd: its flags, its `ETCD_*` variables and its YAML file, in this order of
//! precedence.
//!
//! A setting is honoured if this server has the flag of its name. Any other gets a warning, unless the node would then be
//! less durable or less protected than the setting promises.

mod file;
mod unsupported;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::Command;
use node::settings::{flag_named, is_given, name_in};

use crate::args::Args;

const PREFIX: &str = "ETCD_";

/// The flags that name the other sources.
#[derive(clap::Args)]
#[command(next_help_heading = "Configuration of etcd")]
pub(crate) struct Sources {
    /// Read settings from this YAML file of etcd; flags and variables take precedence
    #[arg(long, value_name = "FILE")]
    config_file: Option<PathBuf>,

    /// Read settings from etcd's environment variables, such as `ETCD_NAME`; flags take precedence
    #[arg(long)]
    etcd_env: bool,
}

/// A setting, under the name of etcd's flag.
struct Setting {
    name: String,
    value: String,
    /// How the operator has written it.
    origin: String,
}

/// The result of all sources.
pub(crate) struct Configuration {
    /// A command line with only this server's flags.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) warnings: Vec<String>,
}

/// Combines a command line with the variables and the file that it asks for.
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
    // A subcommand and `--help` need no configuration, and any error is reported by the next parse.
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
        settings.extend(file::read(&path)?);
    }

    let mut seen = BTreeSet::new();
    let mut ignored = Vec::new();
    let is_set = |setting: &Setting| !setting.value.is_empty();
    for setting in settings.into_iter().filter(is_set).filter(|setting| seen.insert(setting.name.clone())) {
        match flag_named(command, &setting.name) {
            // These two are one flag here, and either may be true.
            Some(flag) if is_given(flag, &arguments) && !setting.name.ends_with("auto-tls") => {}
            Some(_) => arguments.push(format!("--{}={}", setting.name, translated(&setting)).into()),
            None => ignored.extend(unsupported::check(&setting)?),
        }
    }
    if !ignored.is_empty() {
        warnings.push(format!(
            "this server does not have these settings, so they have no effect: {}",
            ignored.join(", ")
        ));
    }
    Ok(Configuration { arguments, warnings })
}

fn setting_of_variable((name, value): (OsString, OsString)) -> Option<Setting> {
    let origin = name.into_string().ok()?;
    let name = origin.strip_prefix(PREFIX)?.to_ascii_lowercase().replace('_', "-");
    Some(Setting { name, value: value.to_string_lossy().into_owned(), origin })
}

/// The value of a setting, as this server's flag takes it.
fn translated(setting: &Setting) -> &str {
    match (&setting.name[..], &setting.value[..]) {
        ("log-level", "panic" | "fatal") => "error",
        ("log-format", "console") => "text",
        (_, value) => value,
    }
}

/// Removes the flags that only etcd has from a command line.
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
        settings.push(Setting { name: name.to_owned(), value, origin: format!("--{name}") });
    }
    // Of a repeated flag, the last one counts.
    settings.reverse();
    settings
}

/// Where etcd listens at several addresses and this server at one, chooses the first that other hosts can reach. Returns
/// the warnings.
pub(crate) fn choose_addresses(args: &mut Args) -> Vec<String> {
    let peers = ("listen-peer-urls", Some(&mut args.listen_peer_urls));
    let metrics = ("listen-metrics-urls", args.listen_metrics_urls.as_mut());
    let mut warnings = Vec::new();
    for (flag, list) in [peers, metrics] {
        let Some(list) = list.filter(|list| list.contains(',')) else { continue };
        let is_loopback =
            |url: &&str| node::urls::listen(url).is_ok_and(|address| address.ip().is_loopback());
        let chosen = list.split(',').min_by_key(is_loopback).unwrap_or_default().to_owned();
        warnings.push(format!("--{flag} takes one address; of {list}, only {chosen} is used"));
        *list = chosen;
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The flags and the warnings that follow from this command line, these variables and this file.
    fn resolved(flags: &str, variables: &[(&str, &str)], file: &str) -> Result<(String, String), String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("etcd.yml");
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
    fn promise_that_the_server_cannot_keep_is_refused() {
        for file in ["discovery-srv: example.com", "host-whitelist: a", "client-transport-security: {x: y}"] {
            assert!(resolved("", &[], file).is_err(), "{file}");
        }
        assert!(resolved("", &[], "host-whitelist: '*'\nproxy: 'off'\nforce-new-cluster: false").is_ok());
        assert!(resolved("", &[], "name: [").unwrap_err().contains("etcd.yml"));
    }
}
