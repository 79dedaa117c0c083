//! Reads a configuration that was written for Redis: `redis.conf`, and directives on the command line, which
//! take precedence.
//!
//! A directive is applied if this server has a flag or a setting with the same name. Any other directive
//! causes a warning, unless ignoring it would make the server less durable or less secure than Redis. That is
//! an error.
//!
//! Files are checked as strictly as Redis 7.0 checks them wherever security is at stake. For example, Redis
//! rejects `requirepass sesame # shop`, and so do we, because guessing the password's extent could lock out
//! clients.

mod command_line;
mod error;
mod file;
mod syntax;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ffi::OsString;
use std::net::IpAddr;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};
use node::settings::{flag_named, is_given};

use self::command_line::CommandLine;
pub(crate) use self::error::ConfigError;
use self::error::{Location, Problem};
use self::syntax::Syntax;
use crate::acl::{DEFAULT_USER, Password, Users};
use crate::args::PASSWORD;
use crate::commands::Settings;

/// The result of combining the command line and the files.
#[derive(Debug, Default)]
pub(crate) struct Configuration {
    /// A command line with only this server's flags.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) settings: Settings,
    /// The ACL users that the `user` directives define.
    pub(crate) users: Users,
    /// The error to report if other hosts could connect without authentication. `None` if protected mode is
    /// off.
    pub(crate) protected_mode: Option<ConfigError>,
    pub(crate) warnings: Vec<String>,
}

/// A Redis setting such as `maxmemory 1gb`, from a configuration file or the command line.
#[derive(Clone)]
struct Directive {
    name: String,
    arguments: Vec<String>,
    /// The directive's file and line, or `None` if it came from the command line.
    location: Option<Location>,
}

impl Directive {
    fn value(&self) -> String {
        self.arguments.join(" ")
    }

    fn error(&self, problem: Problem) -> ConfigError {
        ConfigError { location: self.location.clone(), directive: Some(self.name.clone()), problem }
    }

    /// Formats a warning about this directive.
    fn describe(&self, message: &str) -> String {
        let location = self.location.as_ref().map_or_default(|location| format!("{location}: "));
        format!("{location}`{}`: {message}", self.name.escape_debug())
    }
}

/// Directives by name. If a name is repeated, the last directive wins.
type Directives = BTreeMap<String, Directive>;

/// Combines a command line with the files that it names.
pub(crate) fn resolve(command: &Command, arguments: Vec<OsString>) -> Result<Configuration, ConfigError> {
    let CommandLine { arguments, files, directives: from_flags } = command_line::split(command, arguments);
    let mut reader = file::Reader::default();
    for path in &files {
        reader.read(path)?;
    }
    let mut configuration =
        Configuration { arguments, warnings: reader.warnings, ..Configuration::default() };

    // Check every directive from a file. Apply only the last directive with each name, except that each
    // `user` directive defines a user.
    let mut directives = Directives::new();
    let mut default_user = None;
    for mut directive in reader.directives.into_iter().chain(from_flags) {
        if directive.location.is_some() && !configuration.check(command, &mut directive)? {
            continue;
        }
        if directive.name == "user" {
            let defined = configuration.users.define(&directive.arguments);
            defined.map_err(|error| directive.error(Problem::User(error)))?;
            if directive.arguments[0] == DEFAULT_USER {
                default_user = Some(directive);
            }
            continue;
        }
        // Resolve the `aclfile` path relative to `dir`, as Redis does.
        if directive.name == "aclfile" && directive.location.is_some() && !directive.value().is_empty() {
            directive.arguments = vec![reader.directory.join(directive.value()).display().to_string()];
        }
        directives.insert(directive.name.clone(), directive);
    }
    configuration.resolve_password(command, default_user, &mut directives)?;
    configuration.check_port(command, &directives)?;

    // With a configuration file, protected mode is on by default, as in Redis. With only flags it is off, so
    // that `cache-server --bind 0.0.0.0` works.
    if let Some(main_file) = files.first() {
        configuration.protected_mode = Some(Problem::ProtectedByDefault(main_file.clone()).into());
        if !directives.contains_key("save") {
            let warning = "Redis would save snapshots, but this server never writes data to disk";
            configuration.warnings.push(warning.to_owned());
        }
    }

    let is_unsharded = ["unsharded", "sentinel"].into_iter().any(|name| {
        let is_on = |directive: &Directive| syntax::parse_boolean(&directive.value()) != Some(false);
        configuration.has_flag(command, name) || directives.get(name).is_some_and(is_on)
    });
    let mut ignored = Vec::new();
    for (name, directive) in &directives {
        if !configuration
            .apply(command, directive, is_unsharded)
            .map_err(|problem| directive.error(problem))?
        {
            ignored.push(&name[..]);
        }
    }
    if !ignored.is_empty() {
        configuration.warnings.push(format!(
            "this server does not support these settings, so they have no effect: {}",
            ignored.join(", ")
        ));
    }
    Ok(configuration)
}

impl Configuration {
    /// True if the command line has this flag.
    fn has_flag(&self, command: &Command, name: &str) -> bool {
        flag_named(command, name).is_some_and(|flag| is_given(flag, &self.arguments))
    }

    /// Checks a directive from a file, and lowercases its value if that is a keyword. Returns false for an
    /// unknown directive that is safe to skip.
    fn check(&mut self, command: &Command, directive: &mut Directive) -> Result<bool, ConfigError> {
        let name = &directive.name[..];
        let flag = match name {
            // `--config-file` isn't valid as a directive. A file uses `include` instead.
            "config-file" => None,
            // Don't mistake a Redis Sentinel line such as `sentinel monitor …` for our `--sentinel IP:PORT`
            // flag.
            "sentinel" if directive.arguments.first().is_none_or(|word| !word.contains(':')) => None,
            _ => flag_named(command, name),
        };
        if Syntax::from_name(name).is_none() {
            if flag.is_none() && !Settings::has(name) {
                self.skip_unknown(directive)?;
                return Ok(false);
            }
            Syntax::SingleValue.check(&directive.arguments).map_err(|problem| directive.error(problem))?;
        }

        let is_keyword = matches!(name, "maxmemory-policy" | "replication" | "initial-cluster-state");
        if is_keyword {
            directive.arguments[0].make_ascii_lowercase();
        }
        let value = directive.value();
        let checked = match name {
            "supervised" => check_supervised(&value),
            // Validate `bind` only when it is applied. Redis also accepts host names, which we can tolerate
            // if a later setting overrides them.
            "bind" => Ok(()),
            // Skip validation, because our flags reject values that mean "not set" in Redis, such as port 0.
            // A standalone server ignores these directives anyway.
            _ if name.starts_with("cluster-") => Ok(()),
            "aclfile" => Ok(()),
            _ if Settings::has(name) => Settings::default().set(name, &value).map_err(Problem::InvalidValue),
            _ if flag.is_some() => check_flag_value(command, name, &value),
            _ => Ok(()),
        };
        checked.map_err(|problem| directive.error(problem))?;
        Ok(true)
    }

    /// Warns about a directive that Redis 7.0 doesn't know either. It may be a typo, or come from a later
    /// version.
    fn skip_unknown(&mut self, directive: &Directive) -> Result<(), ConfigError> {
        let hint = match syntax::suggest(&directive.name) {
            Some(intended) if syntax::is_critical(intended) => {
                return Err(directive.error(Problem::Misspelled(intended)));
            }
            Some(intended) => format!("; did you mean `{intended}`?"),
            None => String::new(),
        };
        let message = format!("unknown directive, which Redis 7.0 would reject; it is ignored{hint}");
        self.warnings.push(directive.describe(&message));
        Ok(())
    }

    /// Chooses the default user's password from its possible sources: `--requirepass`, the environment, a
    /// `requirepass` directive, and a `user default` directive.
    fn resolve_password(
        &mut self,
        command: &Command,
        default_user: Option<Directive>,
        directives: &mut Directives,
    ) -> Result<(), ConfigError> {
        let is_in_environment = std::env::var_os(PASSWORD).is_some_and(|password| !password.is_empty());
        let is_overridden = is_in_environment || self.has_flag(command, "requirepass");
        if is_overridden {
            directives.remove("requirepass");
        }
        let Some((directive, user)) = default_user.zip(self.users.default_user()) else { return Ok(()) };
        if is_overridden && !user.passwords().is_empty() {
            // Reject the conflict instead of guessing. Our flags normally override the file, but in Redis the
            // `user` directive would win.
            return Err(directive.error(Problem::TwoPasswords));
        }

        // Treat an unrestricted `default` user with one plaintext password like `requirepass`, so that nodes
        // also use that password with each other. As in Redis, it overrides any `requirepass` directive.
        let mut plaintexts = directive.arguments.iter().filter_map(|rule| rule.strip_prefix('>'));
        if let Some(password) = plaintexts.find(|text| user.passwords() == [Password::new(text)])
            && user.accepts(Some(Password::new(password)))
            && user.is_unrestricted()
        {
            let name = "requirepass".to_owned();
            let arguments = vec![password.to_owned()];
            directives.insert(name.clone(), Directive { name, arguments, ..directive });
        }
        Ok(())
    }

    /// Rejects `port 0` without a TLS port. To Redis it means "no TCP port", but the flag would pick a free
    /// port.
    fn check_port(&self, command: &Command, directives: &Directives) -> Result<(), ConfigError> {
        let is_zero = |directive: &Directive| directive.value().parse::<u16>() == Ok(0);
        let has_tls_port = directives.get("tls-port").is_some_and(|port| !is_zero(port))
            || self.has_flag(command, "tls-port");
        match directives.get("port") {
            Some(port) if is_zero(port) && !has_tls_port && !self.has_flag(command, "port") => {
                Err(port.error(Problem::NoPort))
            }
            _ => Ok(()),
        }
    }

    /// Applies a directive. Returns false if it has no effect on this server.
    fn apply(
        &mut self,
        command: &Command,
        directive: &Directive,
        is_unsharded: bool,
    ) -> Result<bool, Problem> {
        let name = &directive.name[..];
        let value = directive.value();
        let is_alone = !self.has_flag(command, "initial-cluster");
        let looks_standalone = is_alone || is_unsharded;
        match (name, &value.to_ascii_lowercase()[..]) {
            ("save", "" | "\"\"")
            | ("aclfile", "")
            | ("appendonly" | "daemonize", "no")
            | ("min-replicas-to-write" | "min-slaves-to-write", "0")
            | ("replicaof" | "slaveof", "no one")
            | ("supervised", "no" | "systemd" | "auto")
            | ("include", _) => {}
            ("save", _) => return Err(Problem::Persistence("--save ''")),
            ("appendonly", _) => return Err(Problem::Persistence("--appendonly no")),
            ("replicaof" | "slaveof" | "min-replicas-to-write" | "min-slaves-to-write", _) => {
                return Err(Problem::Replication);
            }
            ("aclfile", _) if self.users.iter().len() > 0 => return Err(Problem::TwoUserSources),
            ("rename-command", _) => return Err(Problem::RenamedCommand),
            ("protected-mode", _) => self.set_protected_mode(directive),
            ("databases", count) => return Ok(count == if looks_standalone { "16" } else { "1" }),
            ("cluster-enabled", is_on) => return Ok(looks_standalone == (is_on == "no")),
            ("bind", _) => self.bind(&value)?,
            _ if name.starts_with("cluster-") && is_alone => return Ok(false),
            _ if Settings::has(name) => self.settings.set(name, &value).map_err(Problem::InvalidValue)?,
            _ if self.has_flag(command, name) => {}
            _ if flag_named(command, name).is_some() => {
                self.arguments.push(format!("--{name}={value}").into());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn set_protected_mode(&mut self, directive: &Directive) {
        let is_on = syntax::parse_boolean(&directive.value());
        // Values in files were already validated. On the command line, an invalid value means `no`, for
        // backward compatibility.
        if is_on.is_none() {
            self.warnings
                .push(directive.describe("the value is not `yes` or `no`, so protected mode is off"));
        }
        self.protected_mode = (is_on == Some(true)).then(|| directive.error(Problem::Protected));
    }

    /// Applies a `bind` directive. This server listens on only one address, so it picks the first that isn't
    /// a loopback address, if there is one.
    fn bind(&mut self, list: &str) -> Result<(), Problem> {
        // Strip any leading `-`, which marks an address as optional in Redis.
        let addresses = list.split_whitespace().map(|address| match address.trim_start_matches('-') {
            "*" => "0.0.0.0".parse(),
            "::*" => "::".parse(),
            "localhost" => "127.0.0.1".parse(),
            address => address.parse::<IpAddr>(),
        });
        let chosen = addresses.clone().min_by_key(|address| address.as_ref().is_ok_and(IpAddr::is_loopback));
        let Some(Ok(chosen)) = chosen else {
            return Err(Problem::InvalidValue("expected an IP address, `*` or `localhost`".to_owned()));
        };
        if addresses.count() > 1 {
            let list = list.escape_debug();
            self.warnings.push(format!("`bind` takes one address, so only {chosen} from {list} is used"));
        }
        self.arguments.push(format!("--bind={chosen}").into());
        Ok(())
    }
}

fn check_supervised(value: &str) -> Result<(), Problem> {
    match &value.to_ascii_lowercase()[..] {
        "no" | "systemd" | "auto" | "upstart" => Ok(()),
        _ => Err(Problem::InvalidValue("expected no, systemd, auto or upstart".to_owned())),
    }
}

/// Validates a directive's value with the parser of the equivalent flag. Checking it here lets the error
/// point to the line in the file.
fn check_flag_value(command: &Command, name: &str, value: &str) -> Result<(), Problem> {
    let arguments = ["cache-server".to_owned(), format!("--{name}={value}")];
    let Err(error) = command.clone().try_get_matches_from(arguments) else { return Ok(()) };
    let choices = error.get(ContextKind::ValidValue).map_or_default(ToString::to_string);
    let reason = match (error.kind(), error.source()) {
        (ErrorKind::ValueValidation, Some(source)) => source.to_string(),
        (ErrorKind::InvalidValue, _) if !choices.is_empty() => format!("expected one of {choices}"),
        // Other errors concern combinations of flags, which are checked later.
        _ => return Ok(()),
    };
    Err(Problem::InvalidValue(reason))
}
