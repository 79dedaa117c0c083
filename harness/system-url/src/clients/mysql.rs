//! The client `mysql`. The parts of a URL are its flags, which beat its option files, which beat its variables.

use std::path::{Path, PathBuf};

use super::{Client, nothing, option_files};
use crate::environment::Environment;
use crate::error::Problem;
use crate::settings::Meaning::{Chooses, Harmless, Sets, Unsupported};
use crate::settings::{Key, Meaning, Parameter, SWITCH, Settings, parameter, variable};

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

/// The groups of option files that the clients of MySQL and MariaDB read.
const GROUPS: [&str; 5] = ["client", "mysql", "client-server", "client-mariadb", "mariadb-client"];

fn complete(settings: &mut Settings, environment: &Environment) -> Result<(), Problem> {
    let is_complete = [Key::Host, Key::Port, Key::User].iter().all(|key| settings.get(*key).is_some());
    if !is_complete && environment.in_home(".mylogin.cnf").is_some_and(|path| path.exists()) {
        return Err(Problem::EncryptedLoginFile);
    }

    // Collect the defaults: the files of the user beat those of the machine, which beat the variables.
    let of_machine = ["etc/my.cnf", "etc/mysql/my.cnf"].map(|path| environment.in_root(path));
    let server_home = environment.variable("MARIADB_HOME").or(environment.variable("MYSQL_HOME"));
    let of_user =
        [server_home.map(|folder| Path::new(&folder).join("my.cnf")), environment.in_home(".my.cnf")];
    let mut defaults = of_files(of_user, environment)?;
    let variables = Settings::of_variables(PARAMETERS, environment)?;
    let user_has_socket = defaults.get(Key::Socket).or(variables.get(Key::Socket)).is_some();
    defaults.add_missing(of_files(of_machine, environment)?);
    defaults.add_missing(variables);

    // Packages name a socket even if the server is not installed.
    let is_meant = |socket: &&str| user_has_socket || Path::new(socket).exists();
    let default_socket = defaults.get(Key::Socket).filter(is_meant).map(str::to_owned);
    let default_port = defaults.get(Key::Port).unwrap_or_default().to_owned();
    let own_socket = settings.get(Key::Socket).map(str::to_owned);
    let has_own_port = settings.get(Key::Port).is_some();
    settings.add_missing(defaults);
    settings.fill_list(Key::Host, "localhost");
    settings.fill_list(Key::Port, &default_port);
    settings.set_default(Key::User, environment.user.as_deref().unwrap_or_default());

    // `localhost` means the socket, unless the URL has a port.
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

/// Later files and later lines win.
fn of_files(paths: [Option<PathBuf>; 2], environment: &Environment) -> Result<Settings, Problem> {
    let suffix = environment.variable("MYSQL_GROUP_SUFFIX").unwrap_or_default();
    let is_for_clients = |group: &str| GROUPS.contains(&group.strip_suffix(&suffix).unwrap_or(group));
    let mut settings = Settings::default();
    for path in paths.into_iter().flatten() {
        for option in option_files::read(&path)?.iter().filter(|option| is_for_clients(&option.group)) {
            let Some((name, meaning)) = find_option(&option.name) else { continue };
            let value = match (&option.value, meaning) {
                (Some(value), Chooses(..)) => option_files::as_digit(value),
                (Some(value), _) => value,
                (None, Chooses(..)) => "1",
                // A bare `password` makes the client ask for it.
                (None, _) => continue,
            };
            let applied = settings.apply_default(meaning, value);
            applied.map_err(|why| Problem::FileOption { name, file: option.file.clone(), why })?;
        }
    }
    Ok(settings)
}

/// MariaDB's client also takes the beginning of a name, such as `pass`. Other options only concern that client.
fn find_option(name: &str) -> Option<(&'static str, Meaning)> {
    let long_names = ["host", "port", "socket", "user", "password", "database"];
    let long_name = long_names.into_iter().find(|long| name.len() >= 3 && long.starts_with(name));
    MYSQL.find(long_name.unwrap_or(name))
}
