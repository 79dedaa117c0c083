//! Recognizes the services that run a well-known database, and finds their ports and logins.

use std::fs;

use itertools::Itertools as _;
use system_file::url::Account;

use crate::containers::databases::{DATABASES, Database, LoginScheme, base_name, lists};
use crate::containers::{Engine, Image, Service, Source};

/// The images of proxies, dashboards and other services that support a database. They are never the user's
/// application.
const COMPANION_IMAGES: &str = "adminer grafana haproxy pd pgadmin4 phpmyadmin prometheus pushgateway redis-commander \
    redis_exporter redisinsight tidb-vision tikv tispark";
/// Wrapper programs, which are skipped to find the actual program or subcommand in a command line.
const WRAPPERS: &str = "cockroach cockroach.sh docker-entrypoint.sh dumb-init env exec tini --";
/// The environment variables that give MySQL or MariaDB a random or hashed root password, which can't be read
/// from the Compose file.
const HIDDEN_ROOT_PASSWORD: &str =
    "MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH";
const SENTINEL_PORT: u16 = 26379;

/// The kind of program that a service runs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Server(&'static Database),
    Sentinel,
    /// A database's own tool, which exits when it has set the cluster up.
    Setup,
    /// A proxy, a dashboard, or a part of a database that clients don't use.
    Companion,
    /// Anything else, which may be the user's application.
    Unknown,
}

/// A service with the command that its containers run.
pub(super) struct Inspected<'a> {
    pub(super) service: &'a Service,
    /// The statements of the service's command, each split into words. A shell script can have several
    /// statements.
    statements: Vec<Vec<String>>,
    pub(super) kind: Kind,
}

impl<'a> Inspected<'a> {
    /// Determines what kind of program a service runs. If the Compose file is not enough, also uses the
    /// entrypoint and command of the image, if it is available locally.
    pub(super) fn new(service: &'a Service, engine: &dyn Fn() -> Option<Engine>) -> Inspected<'a> {
        let inspected = Inspected::with_words(service, &service.words);
        let with_image = || {
            let name = service.image.as_ref().filter(|_| service.build.is_none())?;
            let image = Image::inspect(&engine()?, name).ok()??;
            let arguments = if service.words.is_empty() { &image.command } else { &service.words };
            Some(Inspected::with_words(service, &[&image.entrypoint[..], arguments].concat()))
        };
        match inspected.kind {
            Kind::Unknown if !service.kept.contains_key("entrypoint") => with_image().unwrap_or(inspected),
            _ => inspected,
        }
    }

    fn with_words(service: &'a Service, words: &[String]) -> Inspected<'a> {
        let statements = statements(words);
        // Ignore the image name if the service has `build`, because the name is then only a tag for the
        // user's own image.
        let image = service.image.as_deref().filter(|_| service.build.is_none()).unwrap_or_default();
        let image = base_name(image.split('@').next().unwrap_or(image)).split(':').next().unwrap_or_default();
        let programs =
            statements.iter().filter_map(|words| words.first()).map(|word| base_name(word)).collect_vec();
        let last = programs.last().copied().unwrap_or("-");
        // A command that consists only of flags or a config file still starts the server, through the
        // database image's entrypoint.
        let has_only_arguments = last.starts_with('-') || last.rsplit('.').next() == Some("conf");

        let of_image = DATABASES.iter().find(|database| lists(database.images, image));
        // Don't recognize CockroachDB by its command alone, because its subcommands are common words such as
        // `start`.
        let by_program = || DATABASES.iter().filter(|database| !database.has_generic_commands);
        let server = of_image.filter(|database| has_only_arguments || lists(database.servers, last));
        let server = server.or_else(|| by_program().find(|database| lists(database.servers, last)));
        let is_tool =
            |program: &str| by_program().chain(of_image).any(|database| lists(database.tools, program));
        let is_sentinel = image.ends_with("-sentinel")
            || last.ends_with("-sentinel")
            || statements.last().is_some_and(|words| words.iter().any(|word| word == "--sentinel"));
        let is_server = |program: &&str| by_program().any(|database| lists(database.servers, program));
        let has_background = words.iter().any(|word| word.contains(" & ") || word.contains(" &\n"));
        let kind = match server {
            Some(_) if of_image.is_none() && has_background && !programs.iter().all(is_server) => {
                Kind::Unknown
            }
            Some(_) if is_sentinel => Kind::Sentinel,
            Some(database) => Kind::Server(database),
            None if is_tool(last) => Kind::Setup,
            None if lists(COMPANION_IMAGES, image) => Kind::Companion,
            None if of_image.is_some() && programs.iter().any(|program| is_tool(program)) => Kind::Companion,
            None => Kind::Unknown,
        };
        Inspected { service, statements, kind }
    }

    pub(super) fn database(&self) -> Option<&'static Database> {
        if let Kind::Server(database) = self.kind { Some(database) } else { None }
    }

    /// The port for clients, if the service is a database or has only one port.
    pub(super) fn port(&self) -> Option<u16> {
        // Take the port from the first address in the setting, which may be a URL, an address or a list of
        // them.
        let configured = |names| {
            self.setting(names)?.split(',').next()?.rsplit(':').next()?.trim_end_matches('/').parse().ok()
        };
        match self.kind {
            Kind::Server(database) => configured(database.port_settings).or(Some(database.default_port)),
            Kind::Sentinel => configured("port REDIS_SENTINEL_PORT_NUMBER").or(Some(SENTINEL_PORT)),
            _ => self.service.ports.iter().map(|(port, _)| *port).unique().exactly_one().ok(),
        }
    }

    /// Returns the login for the database's administrator. Falls back to the application's login if MySQL's
    /// root password is random or hashed.
    pub(super) fn login(&self) -> Option<Account> {
        let or = |names, default: &str| self.setting(names).unwrap_or(default.to_owned());
        let (mut account, passwords) = match self.database()?.login? {
            LoginScheme::PostgresVariables => {
                let user = or("POSTGRES_USER POSTGRESQL_USERNAME", "postgres");
                let account = Account::new(&user, &or("POSTGRES_DB POSTGRESQL_DATABASE", &user));
                (account, "POSTGRES_PASSWORD POSTGRESQL_PASSWORD")
            }
            LoginScheme::MySqlVariables if self.setting(HIDDEN_ROOT_PASSWORD).is_some() => {
                let user = or("MARIADB_USER MYSQL_USER", "root");
                let account = Account::new(&user, &or("MARIADB_DATABASE MYSQL_DATABASE", ""));
                (account, "MARIADB_PASSWORD MYSQL_PASSWORD")
            }
            LoginScheme::MySqlVariables => {
                let account = Account::new("root", &or("MARIADB_DATABASE MYSQL_DATABASE", "mysql"));
                (account, "MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD")
            }
            LoginScheme::Root { database } => (Account::new("root", database), ""),
            // Only Bitnami's images read the password from environment variables. The official Redis image
            // ignores them.
            LoginScheme::RequirePass
                if self.service.image.as_ref().is_some_and(|image| image.contains("bitnami")) =>
            {
                (Account::default(), "requirepass REDIS_PASSWORD VALKEY_PASSWORD")
            }
            LoginScheme::RequirePass => (Account::default(), "requirepass"),
        };
        account.password = or(passwords, "").into();
        Some(account)
    }

    /// True if the service's command, environment or mounted files contain a clustering keyword of
    /// `database`, such as `replicaof`.
    pub(super) fn mentions_cluster(&self, database: &Database) -> bool {
        let variables = self.service.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let mut paths = Vec::new();
        for mount in &self.service.mounts {
            paths.push(mount.target.clone());
            if let Source::Path(directory) = &mount.source {
                let names =
                    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.file_name());
                paths.extend(names.map(|name| format!("{}/{}", mount.target, name.display())));
            }
        }
        let files = paths.iter().filter_map(|path| self.service.mounted_file(path));
        let strings = self.statements.iter().flatten().cloned().chain(variables).chain(files).collect_vec();
        let mut lines =
            strings.iter().flat_map(|text| text.lines()).filter(|line| !line.trim_start().starts_with('#'));
        lines.any(|line| database.cluster_words.split(' ').any(|word| line.to_lowercase().contains(word)))
    }

    /// Looks up a setting by any of its space-separated `names`. Tries command-line flags first, including
    /// PostgreSQL's `-c name=value`, and then environment variables and the config files that the command
    /// refers to.
    pub(super) fn setting(&self, names: &str) -> Option<String> {
        let words = self.statements.last().map_or(&[][..], Vec::as_slice);
        let environment = &self.service.environment;
        let flags = with_long_flags(words);
        let of_flag = |name: &str| {
            let parts = flags.iter().flat_map(|word| word.splitn(2, '='));
            let is_flag = |word: &str| word.starts_with('-') && word.trim_start_matches('-') == name;
            let (_, value) = parts.tuple_windows().filter(|(flag, _)| is_flag(flag)).last()?;
            // Expand `$NAME` from the service's environment, as a shell in the container would.
            let variable =
                value.strip_prefix('$').and_then(|name| environment.get(name.trim_matches(['{', '}'])));
            Some(variable.map_or(value, String::as_str).to_owned())
        };
        let of_variable = |name: &str| {
            let of_file = || {
                Some(
                    self.service
                        .mounted_file(environment.get(&format!("{name}_FILE"))?)?
                        .trim_end()
                        .to_owned(),
                )
            };
            environment.get(name).filter(|value| !value.is_empty()).cloned().or_else(of_file)
        };
        let of_line = |name: &str| {
            let paths = words.iter().filter_map(|word| word.rsplit('=').next());
            let text = paths.filter_map(|path| self.service.mounted_file(path)).join("\n");
            let mut values =
                text.lines().filter_map(|line| line.trim().strip_prefix(name)?.strip_prefix([' ', '=', ':']));
            Some(values.next_back()?.trim_start_matches([' ', '=']).trim_matches(['"', '\'']).to_owned())
        };
        let mut names = names.split_whitespace();
        names
            .clone()
            .find_map(of_flag)
            .or_else(|| names.find_map(|name| of_variable(name).or_else(|| of_line(name))))
    }
}

/// Rewrites each `-c name=value` as `--name=value`.
fn with_long_flags(words: &[String]) -> Vec<String> {
    let mut flags: Vec<String> = Vec::new();
    for word in words {
        if word.contains('=') && flags.last().is_some_and(|flag| flag == "-c") {
            flags.pop();
            flags.push(format!("--{word}"));
        } else {
            flags.push(word.clone());
        }
    }
    flags
}

/// Splits a command into its statements, each of which begins with its program.
fn statements(words: &[String]) -> Vec<Vec<String>> {
    let is_prefix = |word: &String| {
        lists(WRAPPERS, base_name(word))
            || ["until", "while", "do", "then", "if"].contains(&word.as_str())
            || (word.contains('=') && !word.starts_with('-'))
    };
    let own = words.iter().skip_while(|word| is_prefix(word)).cloned().collect_vec();
    let script = match &own[..] {
        [shell, flags @ .., script]
            if lists("sh bash ash dash", base_name(shell))
                && flags.iter().any(|flag| flag.ends_with('c')) =>
        {
            script
        }
        _ => return vec![own],
    };
    let script = script.replace("\\\n", " ");
    let parts = script.split(['\n', ';', '&', '|']).filter(|part| !part.trim().is_empty());
    let split = |part: &str| {
        shlex::split(part).unwrap_or_else(|| part.split_whitespace().map(str::to_owned).collect())
    };
    parts.map(|part| split(part).into_iter().skip_while(is_prefix).collect()).collect()
}
