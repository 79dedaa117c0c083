//! Reads a configuration that was written for Redis: `redis.conf`, and directives on the command line, which
//! take precedence.
//!
//! A directive is applied if this server has a flag or a setting with the same name. Any other directive is
//! an error, unless it is harmless to ignore (see [`unsupported`]).
//!
//! Files are checked as strictly as Redis 7.0 checks them wherever security is at stake. For example, Redis
//! rejects `requirepass sesame # shop`, and so do we, because guessing the password's extent could lock out
//! clients.

mod bind;
mod command_line;
mod error;
mod file;
mod syntax;
#[cfg(test)]
mod tests;
mod unsupported;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};
use node::settings::{flag_named, is_given};

use self::command_line::CommandLine;
pub(crate) use self::error::ConfigError;
use self::error::{Location, Problem};
use self::syntax::Syntax;
pub(crate) use self::syntax::parse_boolean;
use self::unsupported::{DirectiveOutcome, Mode};
use crate::acl::{DEFAULT_USER, Password, Users};
use crate::args::PASSWORD;
use crate::commands::RuntimeSettings;

/// The environment variable that turns protected mode off by default, if its value is `no`.
const PROTECTED_MODE_DEFAULT: &str = "CACHE_PROTECTED_MODE";

/// The result of combining the command line and the files.
#[derive(Debug, Default)]
pub(crate) struct Configuration {
    /// A command line with only this server's flags.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) settings: RuntimeSettings,
    /// The ACL users that the `user` directives define.
    pub(crate) users: Users,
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
        if directive.location.is_some() {
            check(command, &mut directive)?;
        }
        if directive.name == "user" {
            let defined = configuration.users.define(&directive.arguments);
            defined.map_err(|error| directive.error(Problem::User(error)))?;
            if directive.arguments[0] == DEFAULT_USER {
                default_user = Some(directive);
            }
            continue;
        }
        // Handle each of these lines, because there is one for every class of clients.
        if directive.name == "client-output-buffer-limit" {
            let limit = unsupported::subscriber_limit(&directive.value());
            if let Some(bytes) = limit.map_err(|problem| directive.error(problem))? {
                let name = "pubsub-buffer-limit".to_owned();
                let arguments = vec![bytes.to_string()];
                directives.insert(name.clone(), Directive { name, arguments, ..directive });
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
    // Set only the default, so that a flag or a directive still decides.
    if std::env::var_os(PROTECTED_MODE_DEFAULT).is_some_and(|value| value == "no") {
        configuration.settings.is_protected = false;
    }

    if !files.is_empty() && !directives.contains_key("save") {
        let warning = "Redis would save snapshots, but this server never writes data to disk";
        configuration.warnings.push(warning.to_owned());
    }

    // A node advertises only one port, which is its TLS port if it has one.
    let [plain, tls] = ["cluster-announce-port", "cluster-announce-tls-port"];
    if is_nonzero(&directives, plain) && is_nonzero(&directives, tls) {
        directives.remove(if configuration.has_tls_port(command, &directives) { plain } else { tls });
    }

    let mode = configuration.mode(command, &directives);
    let mut ignored = Vec::new();
    for (name, directive) in &directives {
        let outcome = configuration.apply(command, directive, mode);
        if outcome.map_err(|problem| directive.error(problem))? == DirectiveOutcome::Ignored {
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
        let has_port = self.has_tls_port(command, directives) || self.has_flag(command, "port");
        match directives.get("port") {
            Some(port) if !is_nonzero(directives, "port") && !has_port => Err(port.error(Problem::NoPort)),
            _ => Ok(()),
        }
    }

    fn has_tls_port(&self, command: &Command, directives: &Directives) -> bool {
        is_nonzero(directives, "tls-port") || self.has_flag(command, "tls-port")
    }

    /// Returns the kind of server that the flags and directives ask for.
    fn mode(&self, command: &Command, directives: &Directives) -> Mode {
        let is_set = |name| {
            let is_on = |directive: &Directive| parse_boolean(&directive.value()) != Some(false);
            self.has_flag(command, name) || directives.get(name).is_some_and(is_on)
        };
        if is_set("unsharded") || is_set("sentinel") {
            Mode::Unsharded
        } else if is_set("initial-cluster") {
            Mode::Sharded
        } else {
            Mode::Standalone
        }
    }

    /// Applies a directive, or checks that it is safe not to.
    fn apply(
        &mut self,
        command: &Command,
        directive: &Directive,
        mode: Mode,
    ) -> Result<DirectiveOutcome, Problem> {
        let name = &directive.name[..];
        let value = directive.value();
        match (name, &value[..]) {
            // These values mean "not set" in Redis, and the included files have been read already.
            ("aclfile" | "cluster-announce-ip", "")
            | ("cluster-announce-port" | "cluster-announce-tls-port", "0")
            | ("include", _) => {}
            ("aclfile", _) if self.users.iter().len() > 0 => return Err(Problem::TwoUserSources),
            ("bind", _) => {
                let addresses = bind::addresses(&value)?;
                self.arguments.extend(addresses.iter().map(|address| format!("--bind={address}").into()));
            }
            _ if name.starts_with("cluster-announce-") && mode == Mode::Standalone => {
                return Ok(DirectiveOutcome::Ignored);
            }
            _ if RuntimeSettings::has(name) => {
                self.settings.set(name, &value).map_err(Problem::InvalidValue)?;
            }
            _ if self.has_flag(command, name) => {}
            _ if flag_named(command, name).is_some() => {
                self.arguments.push(format!("--{name}={value}").into());
            }
            _ => return unsupported::check(name, &value.to_ascii_lowercase(), mode),
        }
        Ok(DirectiveOutcome::Satisfied)
    }
}

/// True if there is a directive with this name, and its port isn't 0.
fn is_nonzero(directives: &Directives, name: &str) -> bool {
    directives.get(name).is_some_and(|directive| directive.value().parse::<u16>() != Ok(0))
}

/// Checks a directive from a file, and lowercases its value if that is a keyword.
fn check(command: &Command, directive: &mut Directive) -> Result<(), ConfigError> {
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
        if flag.is_none() && !RuntimeSettings::has(name) {
            return Err(directive.error(syntax::suggest(name).map_or(Problem::Unknown, Problem::Misspelled)));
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
        _ if name.starts_with("cluster-") => Ok(()),
        "aclfile" => Ok(()),
        _ if RuntimeSettings::has(name) => {
            RuntimeSettings::default().set(name, &value).map_err(Problem::InvalidValue)
        }
        _ if flag.is_some() => check_flag_value(command, name, &value),
        _ => Ok(()),
    };
    checked.map_err(|problem| directive.error(problem))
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
