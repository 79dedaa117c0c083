//! Reads a configuration that was written for Redis: its `redis.conf`, and its directives on the command line, which take
//! precedence.
//!
//! A directive is honoured if this server has the flag or the setting of its name. Any other gets a warning, unless the
//! server would then be less durable or less protected than the directive promises.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::Command;
use node::settings::{flag_named, is_given, name_in};

use crate::args::PASSWORD;
use crate::commands::Settings;

/// Directives that are also accepted as flags. Other unknown flags are refused, since they are probably misspelt.
const FLAGS: &str = "aclfile activedefrag appenddirname appendfilename appendfsync appendonly \
    client-output-buffer-limit cluster-config-file cluster-enabled cluster-node-timeout daemonize databases \
    dbfilename dir hz include io-threads loadmodule logfile loglevel masterauth maxmemory-samples \
    min-replicas-to-write notify-keyspace-events pidfile protected-mode rename-command replicaof save slaveof \
    supervised tcp-backlog tcp-keepalive timeout tls-ciphers tls-ciphersuites unixsocket unixsocketperm user";
/// How deeply files may include each other.
const MAX_DEPTH: usize = 8;

/// The words after the name of each directive. Of a repeated one, the last counts.
type Directives = BTreeMap<String, Vec<String>>;

/// The result of both sources.
#[derive(Debug, Default)]
pub(crate) struct Configuration {
    /// A command line with only this server's flags.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) settings: Settings,
    /// Whether Redis would refuse clients on other hosts if it had no password.
    pub(crate) is_protected: bool,
    pub(crate) warnings: Vec<String>,
}

/// Combines a command line with the file that it names.
pub(crate) fn resolve(command: &Command, arguments: Vec<OsString>) -> Result<Configuration, String> {
    let (arguments, files, of_flags) = split(command, arguments);
    let mut directives = Directives::new();
    for path in &files {
        read(path, MAX_DEPTH, &mut directives)?;
    }
    directives.extend(of_flags);

    let mut configuration = Configuration { arguments, ..Configuration::default() };
    if !files.is_empty() && !directives.contains_key("save") {
        configuration
            .warnings
            .push("Redis would save snapshots, but this server never writes data to disk".to_owned());
    }
    // To Redis, this means that no plain TCP port is open.
    let is_port_given =
        flag_named(command, "port").is_some_and(|flag| is_given(flag, &configuration.arguments));
    let has_tls_port = directives.contains_key("tls-port")
        || flag_named(command, "tls-port").is_some_and(|flag| is_given(flag, &configuration.arguments));
    if directives.get("port").is_some_and(|words| *words == ["0"]) && !is_port_given && !has_tls_port {
        return Err("`port`: this server has no Unix socket, and needs `port` or `tls-port`".to_owned());
    }

    let mut ignored = Vec::new();
    for (name, words) in &directives {
        if !configuration.apply(command, name, words).map_err(|why| format!("`{name}`: {why}"))? {
            ignored.push(&name[..]);
        }
    }
    if !ignored.is_empty() {
        configuration.warnings.push(format!(
            "this server does not have these settings, so they have no effect: {}",
            ignored.join(", ")
        ));
    }
    Ok(configuration)
}

/// Separates a command line into this server's flags, the files in their order, and the directives of Redis.
fn split(command: &Command, arguments: Vec<OsString>) -> (Vec<OsString>, Vec<PathBuf>, Directives) {
    let mut rest = arguments.into_iter().peekable();
    let mut own: Vec<OsString> = rest.next().into_iter().collect();
    // As with Redis, the file may come first.
    let is_file = |word: &OsString| !word.as_encoded_bytes().starts_with(b"-") && Path::new(word).is_file();
    let is_meant_as_file = |word: &OsString| Path::new(word).extension().is_some_and(|end| end == "conf");
    let first = rest
        .next_if(|word| command.find_subcommand(word).is_none() && (is_file(word) || is_meant_as_file(word)));
    let mut files = Vec::from_iter(first.map(PathBuf::from));

    let mut directives = Directives::new();
    while let Some(argument) = rest.next() {
        let name = name_in(&argument).unwrap_or_default().to_owned();
        let attached = argument.to_string_lossy().split_once('=').map(|(_, value)| value.to_owned());
        let is_directive =
            name == "bind" || FLAGS.split(' ').any(|flag| flag == name) || Settings::has(&name);
        if is_directive {
            let words = std::iter::from_fn(|| rest.next_if(|next| name_in(next).is_none()));
            let words: Vec<String> =
                attached.into_iter().chain(words.map(|word| word.display().to_string())).collect();
            if name == "include" {
                files.extend(words.iter().map(PathBuf::from));
            }
            directives.insert(name, words);
        } else if name == "config-file" && (attached.is_some() || rest.peek().is_some()) {
            files.extend(attached.map(PathBuf::from).or_else(|| rest.next().map(PathBuf::from)));
        } else {
            own.push(argument);
            // The value of a flag may look like a directive.
            own.extend(rest.next_if(|_| attached.is_none() && flag_named(command, &name).is_some()));
        }
    }
    (own, files, directives)
}

fn read(path: &Path, depth: usize, directives: &mut Directives) -> Result<(), String> {
    let text = node::settings::read(path)?;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        // The line is not quoted, since it may have a password.
        let failure = |why: &str| format!("{}:{number}: {why}", path.display());
        // Redis splits these lines as it does typed commands.
        let words = cache::request::typed(format!("{line}\n").as_bytes()).ok().flatten();
        let (words, _) = words.ok_or_else(|| failure("unbalanced quotes"))?;
        let words: Result<Vec<String>, _> =
            words.into_iter().map(|word| String::from_utf8(word.into())).collect();
        let words = words.map_err(|_| failure("a value is not UTF-8"))?;
        let Some((name, words)) = words.split_first() else { continue };
        match (&name.to_ascii_lowercase()[..], words) {
            ("include", _) if depth == 0 => return Err(failure("files include each other")),
            ("include", [other]) => read(Path::new(other), depth - 1, directives)?,
            (_, []) => return Err(failure("a value is missing")),
            (name, _) => drop(directives.insert(name.to_owned(), words.to_vec())),
        }
    }
    Ok(())
}

impl Configuration {
    /// Applies a directive. Returns whether it is honoured.
    fn apply(&mut self, command: &Command, name: &str, words: &[String]) -> Result<bool, String> {
        let value = words.join(" ");
        let no_disk = |remedy| {
            Err(format!("this server never writes data to disk; remove the setting, or add {remedy}"))
        };
        let is_alone =
            !flag_named(command, "initial-cluster").is_some_and(|flag| is_given(flag, &self.arguments));
        match (name, &value.to_ascii_lowercase()[..]) {
            ("save", "" | "\"\"")
            | ("appendonly" | "daemonize", "no")
            | ("min-replicas-to-write", "0")
            | ("replicaof" | "slaveof", "no one")
            | ("include", _) => {}
            ("save", _) => return no_disk("--save ''"),
            ("appendonly", _) => return no_disk("--appendonly no"),
            ("replicaof" | "slaveof" | "min-replicas-to-write" | "min-slaves-to-write", _) => {
                return Err("this server does not replicate as Redis does; use --initial-cluster".to_owned());
            }
            ("aclfile" | "user" | "rename-command", _) => {
                return Err(
                    "this server cannot restrict users or commands; it has only --requirepass".to_owned()
                );
            }
            ("protected-mode", is_on) => self.is_protected = is_on == "yes",
            ("databases", count) => return Ok(count == if is_alone { "16" } else { "1" }),
            ("cluster-enabled", is_on) => return Ok(is_alone == (is_on == "no")),
            ("requirepass", _) if std::env::var_os(PASSWORD).is_some_and(|password| !password.is_empty()) => {
            }
            ("bind", _) => self.bind(&value),
            _ if name.starts_with("cluster-") && is_alone => return Ok(false),
            _ if Settings::has(name) => self.settings.set(name, &value)?,
            _ => match flag_named(command, name) {
                Some(flag) if is_given(flag, &self.arguments) => {}
                Some(_) => self.arguments.push(format!("--{name}={value}").into()),
                None => return Ok(false),
            },
        }
        Ok(true)
    }

    /// Redis listens at several addresses. Chooses the first that other hosts can reach.
    fn bind(&mut self, list: &str) {
        // A minus marks an address that the machine may lack.
        let addresses = list.split_whitespace().map(|address| match address.trim_start_matches('-') {
            "*" => "0.0.0.0",
            "::*" => "::",
            "localhost" => "127.0.0.1",
            address => address,
        });
        let is_loopback = |address: &&str| address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let chosen = addresses.clone().min_by_key(is_loopback).unwrap_or_default();
        if addresses.count() > 1 {
            self.warnings.push(format!("`bind` takes one address; of {list}, only {chosen} is used"));
        }
        self.arguments.push(format!("--bind={chosen}").into());
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Flags;

    fn resolved(file: &str, flags: &[&str]) -> Result<Configuration, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("redis.conf");
        std::fs::write(&path, file).unwrap();
        let arguments =
            ["cache-server".into(), path.into()].into_iter().chain(flags.iter().map(OsString::from));
        resolve(&Flags::command(), arguments.collect())
    }

    #[test]
    fn flags_win_over_the_file() {
        let file = "# cache\r\nPORT 7\r\nbind 127.0.0.1 -::1\r\nrequirepass \"a b\"\r\nsave 60 1\r\nhz 10\r\nslowlog-max-len 3";
        let found = resolved(file, &["--save", "", "--port", "8"]).unwrap();
        assert_eq!(found.arguments[1..], ["--port", "8", "--bind=127.0.0.1", "--requirepass=a b"]);
        assert!(found.warnings[1].ends_with("no effect: hz"), "{found:?}");
        assert!(format!("{:?}", found.settings).contains("slowlog_length: 3"));
    }

    #[test]
    fn promise_that_the_server_cannot_keep_is_refused() {
        for line in [
            "save 60 1",
            "appendonly yes",
            "user bob on",
            "rename-command KEYS ''",
            "replicaof a 1",
            "port 0",
        ] {
            let name = line.split(' ').next().unwrap();
            assert!(resolved(line, &[]).unwrap_err().contains(name), "{line}");
        }
        assert!(resolved("", &["--save", "60", "1"]).is_err());
        assert!(resolved("\nport \"7", &[]).unwrap_err().contains("redis.conf:2"));
    }

    #[test]
    fn later_file_does_not_replace_an_earlier_one() {
        for flags in
            [&["--config-file", "/dev/null"][..], &["--include", "/dev/null", "--include", "/dev/null"]]
        {
            assert_eq!(resolved("requirepass a", flags).unwrap().arguments[1..], ["--requirepass=a"]);
        }
    }

    #[test]
    fn password_may_look_like_a_directive() {
        assert_eq!(
            resolved("", &["--requirepass", "--save"]).unwrap().arguments[1..],
            ["--requirepass", "--save"]
        );
    }
}
