//! Resolves connection settings as the `mysql` client does. The URL takes precedence over option files, which
//! take precedence over environment variables.

use std::path::{Path, PathBuf};

use super::option_files::{self, FileOption};
use super::{Client, nothing};
use crate::url::environment::Environment;
use crate::url::error::{BadValue, Problem};
use crate::url::settings::Meaning::{Chooses, Harmless, Sets, Unsupported};
use crate::url::settings::{ConnectionSettings, Key, Meaning, Parameter, SWITCH, parameter, variable};

pub(crate) static MYSQL: Client = Client {
    parameters: PARAMETERS,
    complete,
    complete_tls: nothing,
    password_sources: "~/.my.cnf or MYSQL_PWD",
};

const PARAMETERS: &[Parameter] = &[
    variable("host", "MYSQL_HOST", Sets(Key::Host)),
    variable("port", "MYSQL_TCP_PORT", Sets(Key::Port)),
    variable("socket unix_socket socketPath", "MYSQL_UNIX_PORT", Sets(Key::Socket)),
    variable("password", "MYSQL_PWD", Sets(Key::Password)),
    parameter("user", Sets(Key::User)),
    parameter("database", Sets(Key::Database)),
    parameter("protocol", Chooses(Key::Protocol, &[("tcp", "tcp"), ("socket", "socket")])),
    parameter("ssl tls useSSL", SWITCH),
    parameter("ssl-verify-server-cert", Chooses(Key::Mode, &[("1", "verify-full"), ("0", "")])),
    parameter("init-command ssl-capath ssl-crl ssl-crlpath ssl-fp ssl-fplist dns-srv-name", Unsupported),
    parameter(
        "charset default-character-set characterEncoding collation connect-timeout connectTimeout read-timeout \
         write-timeout timeout compress parseTime loc serverTimezone",
        Harmless,
    ),
];

/// The option file groups (sections) that the MySQL and MariaDB clients read.
const GROUPS: [&str; 5] = ["client", "mysql", "client-server", "client-mariadb", "mariadb-client"];

/// MariaDB's client accepts any unambiguous prefix of an option. These are the shortest prefixes, and the
/// full names.
const ABBREVIATIONS: [(&str, &str); 9] = [
    ("da", "database"),
    ("ho", "host"),
    ("ini", "init-command"),
    ("pas", "password"),
    ("po", "port"),
    ("prot", "protocol"),
    ("so", "socket"),
    ("ssl-v", "ssl-verify-server-cert"),
    ("us", "user"),
];

fn complete(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    let is_complete = [Key::Host, Key::Port, Key::User].iter().all(|key| settings.get(*key).is_some());
    if !is_complete && environment.in_home(".mylogin.cnf").is_some_and(|path| path.exists()) {
        return Err(Problem::EncryptedLoginFile);
    }

    // Collect the defaults, in order of precedence: the user's option files, the system-wide files, and
    // environment variables.
    let of_machine = ["etc/my.cnf", "etc/mysql/my.cnf"].map(|path| environment.in_root(path));
    let server_home = environment.raw_variable("MARIADB_HOME").or(environment.raw_variable("MYSQL_HOME"));
    let server_home = server_home.filter(|directory| !directory.is_empty()).map(Path::new);
    let of_user = [server_home.map(|directory| directory.join("my.cnf")), environment.in_home(".my.cnf")];
    let mut defaults = of_files(of_user, environment)?;
    let variables = ConnectionSettings::of_variables(PARAMETERS, environment)?;
    let user_has_socket = defaults.get(Key::Socket).or(variables.get(Key::Socket)).is_some();
    defaults.add_missing(of_files(of_machine, environment)?);
    // In an option file, `port=` and `port=0` both select the default port, which `MYSQL_TCP_PORT` can
    // override.
    if matches!(defaults.get(Key::Port), None | Some("0")) {
        defaults.set(Key::Port, variables.get(Key::Port).unwrap_or_default());
    }
    defaults.add_missing(variables);

    // Use a socket from the system-wide files only if it exists, because distribution packages configure one
    // even if no server is installed.
    let is_meant = |socket: &&str| user_has_socket || Path::new(socket).exists();
    let default_socket = defaults.get(Key::Socket).filter(is_meant).map(str::to_owned);
    let default_port = defaults.get(Key::Port).unwrap_or_default().to_owned();
    let own_socket = settings.get(Key::Socket).map(str::to_owned);
    let has_own_port = settings.get(Key::Port).is_some();
    settings.add_missing(defaults);
    settings.fill_list(Key::Host, "localhost");
    settings.fill_list(Key::Port, &default_port);
    settings.set_default(Key::User, environment.user.as_deref().unwrap_or_default());

    // As in the `mysql` client, `localhost` selects the Unix socket by default, unless the URL has a port.
    let protocol = settings.get(Key::Protocol);
    let needs_socket = own_socket.is_some() || protocol == Some("socket");
    let allows_socket = settings.get(Key::Host) == Some("localhost") && protocol != Some("tcp");
    let socket = own_socket.or(default_socket).filter(|_| allows_socket && (needs_socket || !has_own_port));
    match socket.and_then(|socket| std::path::absolute(socket).ok()) {
        Some(socket) => settings.set(Key::Host, &socket.to_string_lossy()),
        None if needs_socket => {
            return Err(Problem::NoSocket);
        }
        None => {}
    }
    Ok(())
}

/// Reads the client settings from these option files. Later files and later lines override earlier ones.
fn of_files(paths: [Option<PathBuf>; 2], environment: &Environment) -> Result<ConnectionSettings, Problem> {
    let suffix = environment.variable("MYSQL_GROUP_SUFFIX")?.unwrap_or_default().to_ascii_lowercase();
    let is_for_clients = |option: &FileOption| {
        let mut suffixes = GROUPS.iter().filter_map(|group| option.group.strip_prefix(group));
        suffixes.any(|found| found.is_empty() || found == suffix)
    };
    let mut settings = ConnectionSettings::default();
    for path in paths.into_iter().flatten() {
        for option in option_files::read(&path, environment)?.into_iter().filter(is_for_clients) {
            let (modifier, name) = split_modifier(&option.name);
            // Look up only the first word, so that a missing `=`, as in `port 3307`, is reported instead of
            // skipped as an unknown option.
            let name = name.split_whitespace().next().unwrap_or_default();
            // Skip options that aren't in our table, because they don't affect the connection.
            let Some((name, meaning)) = find_option(name) else { continue };
            let applied = if option.name.contains(char::is_whitespace) {
                Err(BadValue::Missing)
            } else {
                apply_option(&mut settings, meaning, modifier, option.value.as_deref())
            };
            applied.map_err(|why| Problem::FileOption { name, file: option.file, why })?;
        }
    }
    Ok(settings)
}

/// A prefix that changes the meaning of an option.
#[derive(Clone, Copy)]
enum Modifier {
    Enable,
    Disable,
    /// `maximum-` or `autoset-`, which are meant for server variables.
    Other,
}

/// Splits the modifier from an option name. For example, `loose-skip-ssl` becomes `Disable` and `ssl`. The
/// prefix `loose-` is dropped, because it only tells the client to tolerate an unknown option.
fn split_modifier(name: &str) -> (Option<Modifier>, &str) {
    let name = name.trim_start_matches("loose-");
    let (modifier, rest) = match name.split_once('-') {
        Some(("enable", rest)) => (Modifier::Enable, rest),
        Some(("skip" | "disable", rest)) => (Modifier::Disable, rest),
        Some(("maximum" | "autoset", rest)) => (Modifier::Other, rest),
        _ => return (None, name),
    };
    (Some(modifier), rest.trim_start_matches("loose-"))
}

fn find_option(name: &str) -> Option<(&'static str, Meaning)> {
    let abbreviated =
        ABBREVIATIONS.iter().find(|(shortest, full)| name.starts_with(shortest) && full.starts_with(name));
    MYSQL.find(abbreviated.map_or(name, |(_, full)| full))
}

fn apply_option(
    settings: &mut ConnectionSettings,
    meaning: Meaning,
    modifier: Option<Modifier>,
    value: Option<&[u8]>,
) -> Result<(), BadValue> {
    if matches!(meaning, Harmless) {
        return Ok(());
    }
    let value = value.map(str::from_utf8).transpose().map_err(|_| BadValue::NotUtf8)?;
    match (meaning, modifier, value) {
        // A bare `password` option makes `mysql` prompt for the password and ignore all other sources, so
        // clear it. Do the same for `password=` and `skip-password`.
        (Sets(Key::Password), None, None | Some(""))
        | (Sets(Key::Password), Some(Modifier::Disable), None) => {
            settings.clear_password();
        }
        (Chooses(..), None | Some(Modifier::Enable), _) => {
            settings.apply_default(meaning, value.map_or("1", as_digit))?;
        }
        (Chooses(..), Some(Modifier::Disable), _) => {
            let is_negated_twice = value.map(as_digit) == Some("0");
            settings.apply_default(meaning, if is_negated_twice { "1" } else { "0" })?;
        }
        (_, Some(_), _) => return Err(BadValue::Modifier),
        (_, None, Some(value)) => settings.apply_default(meaning, value)?,
        (_, None, None) => return Err(BadValue::Missing),
    }
    Ok(())
}

/// Normalizes a boolean option value to `1` or `0`. Returns any other value unchanged.
fn as_digit(value: &str) -> &str {
    match value.to_lowercase().as_str() {
        "on" | "true" => "1",
        "off" | "false" => "0",
        _ => value,
    }
}
