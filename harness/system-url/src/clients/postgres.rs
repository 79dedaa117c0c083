//! libpq, as in the chapters "Connection Strings", "Environment Variables" and "The Password File" of its manual.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;

use super::Client;
use crate::environment::Environment;
use crate::error::Problem;
use crate::settings::Meaning::{Chooses, Harmless, Only, Sets, Unsupported};
use crate::settings::{Key, MODE, Parameter, SWITCH, Settings, parameter, variable};

pub(crate) static POSTGRES: Client =
    Client { parameters: PARAMETERS, complete, complete_tls, password_sources: "PGPASSWORD or ~/.pgpass" };

const PARAMETERS: &[Parameter] = &[
    variable("host", "PGHOST", Sets(Key::Host)),
    variable("hostaddr", "PGHOSTADDR", Sets(Key::HostAddress)),
    variable("port", "PGPORT", Sets(Key::Port)),
    variable("dbname", "PGDATABASE", Sets(Key::Database)),
    variable("user", "PGUSER", Sets(Key::User)),
    variable("password", "PGPASSWORD", Sets(Key::Password)),
    variable("passfile", "PGPASSFILE", Sets(Key::PasswordFile)),
    variable("options", "PGOPTIONS", Sets(Key::Options)),
    variable("application_name", "PGAPPNAME", Sets(Key::ApplicationName)),
    variable("service", "PGSERVICE", Unsupported),
    // Each host is a node of the run, and tables are created at the primary.
    variable("target_session_attrs", "PGTARGETSESSIONATTRS", Only(&["any", "read-write", "primary"])),
    parameter("replication", Only(&["false", "off", "no", "0"])),
    // `PGSSLMODE` comes later, so that it wins.
    variable("requiressl", "PGREQUIRESSL", Chooses(Key::Mode, &[("1", "verify-full"), ("0", "")])),
    parameter("ssl", SWITCH),
    variable("sslmode", "PGSSLMODE", MODE),
    variable("sslrootcert", "PGSSLROOTCERT", Sets(Key::Ca)),
    variable("sslcert", "PGSSLCERT", Sets(Key::Certificate)),
    variable("sslkey", "PGSSLKEY", Sets(Key::CertificateSecret)),
    variable(
        "channel_binding",
        "PGCHANNELBINDING",
        Chooses(Key::ChannelBinding, &[("disable", ""), ("prefer", ""), ("require", "require")]),
    ),
    variable("sslcertmode", "PGSSLCERTMODE", Only(&["allow"])),
    variable("sslnegotiation", "PGSSLNEGOTIATION", Only(&["postgres"])),
    variable("sslsni", "PGSSLSNI", Only(&["1"])),
    variable("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Only(&["TLSv1", "TLSv1.1", "TLSv1.2"])),
    variable("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Only(&["TLSv1.3"])),
    variable("gssencmode", "PGGSSENCMODE", Only(&["disable", "prefer"])),
    variable("sslcrl", "PGSSLCRL", Unsupported),
    variable("sslcrldir", "PGSSLCRLDIR", Unsupported),
    variable("requirepeer", "PGREQUIREPEER", Unsupported),
    variable("require_auth", "PGREQUIREAUTH", Unsupported),
    parameter("sslpassword", Unsupported),
    parameter(
        "connect_timeout client_encoding fallback_application_name keepalives keepalives_idle keepalives_interval \
         keepalives_count tcp_user_timeout sslcompression load_balance_hosts krbsrvname gsslib gssdelegation",
        Harmless,
    ),
];

/// The folder of sockets in the packages of Linux distributions. Other builds use `/tmp`.
const PACKAGED_SOCKETS: &str = "var/run/postgresql";

fn complete(settings: &mut Settings, environment: &Environment) -> Result<(), Problem> {
    settings.add_missing(Settings::of_variables(PARAMETERS, environment)?);

    // Without a host, libpq uses the local socket.
    if let Some(address) = settings.get(Key::HostAddress).map(str::to_owned) {
        settings.set_default(Key::Host, &address);
        if settings.get(Key::Host) != Some(&address) {
            return Err(Problem::HostAddressDiffers);
        }
    }
    let packaged = environment.in_root(PACKAGED_SOCKETS).filter(|folder| folder.is_dir());
    let sockets = packaged.unwrap_or_else(|| "/tmp".into()).to_string_lossy().into_owned();
    settings.fill_list(Key::Host, &sockets);
    settings.fill_list(Key::Port, "5432");

    // The database is named after the user by default.
    let user = settings.get(Key::User).or(environment.user.as_deref()).ok_or(Problem::NoUser)?.to_owned();
    settings.set(Key::User, &user);
    settings.set_default(Key::Database, &user);

    // The password file comes last, and knows the default socket as `localhost`.
    if settings.password.is_none()
        && let Some(text) = password_file(settings, environment)
    {
        let database = settings.get(Key::Database).unwrap_or_default();
        let places = settings.list(Key::Host).into_iter().zip(settings.list(Key::Port).into_iter().cycle());
        let mut passwords = places.map(|(host, port)| {
            let host = if host == sockets { "localhost" } else { host };
            find_password(&text, [host, port, database, &user])
        });
        // A run has one password, and no host may get the password of another.
        let Ok(password) = passwords.all_equal_value() else {
            return Err(Problem::SeveralPasswords);
        };
        settings.password = password.map(Into::into);
    }
    Ok(())
}

fn complete_tls(settings: &mut Settings, environment: &Environment) -> Result<(), Problem> {
    let existing =
        |name: &str| environment.in_home(&format!(".postgresql/{name}")).filter(|path| path.exists());
    if let Some(file) = existing("root.crl") {
        return Err(Problem::RevocationList { file });
    }
    for (key, name) in [(Key::Ca, "root.crt"), (Key::Certificate, "postgresql.crt")] {
        if let Some(path) = existing(name) {
            settings.set_default(key, &path.to_string_lossy());
        }
    }
    if let Some(path) = existing("postgresql.key").filter(|_| settings.get(Key::Certificate).is_some()) {
        settings.set_default(Key::CertificateSecret, &path.to_string_lossy());
    }
    Ok(())
}

/// A file that others can read does not count.
fn password_file(settings: &Settings, environment: &Environment) -> Option<String> {
    let path: PathBuf =
        settings.file(Key::PasswordFile).map(Path::to_owned).or(environment.in_home(".pgpass"))?;
    let others_may_use = fs::metadata(&path).ok()?.permissions().mode() & 0o077 != 0;
    if others_may_use { None } else { history::read_text(&path).ok() }
}

/// Each line is `host:port:database:user:password`. The first one that matches counts, and `*` matches anything.
fn find_password(text: &str, wanted: [&str; 4]) -> Option<String> {
    text.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut fields = fields(line).into_iter();
        let matches =
            wanted.iter().all(|wanted| fields.next().is_some_and(|field| field == "*" || field == *wanted));
        fields.next().filter(|_| matches)
    })
}

/// A backslash protects a colon or a backslash.
fn fields(line: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => field.push(letters.next().unwrap_or('\\')),
            ':' => fields.push(std::mem::take(&mut field)),
            _ => field.push(letter),
        }
    }
    fields.push(field);
    fields
}
