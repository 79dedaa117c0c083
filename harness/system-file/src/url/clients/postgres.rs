//! Resolves connection settings as libpq does. See "Connection Strings", "Environment Variables" and "The
//! Password File" in its manual.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use itertools::Itertools as _;

use super::Client;
use crate::url::environment::Environment;
use crate::url::error::{LineError, Problem};
use crate::url::settings::Meaning::{Chooses, Harmless, Only, Sets, Unsupported};
use crate::url::settings::{ConnectionSettings, Key, MODE, Parameter, SWITCH, parameter, variable};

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
    // Accept only values that allow the primary, because a run uses every host and creates its tables on the
    // primary.
    variable("target_session_attrs", "PGTARGETSESSIONATTRS", Only(&["any", "read-write", "primary"])),
    parameter("replication", Only(&["false", "off", "no", "0"])),
    // List `PGREQUIRESSL` before `PGSSLMODE`, because later entries override earlier ones.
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

/// The default socket directory in Linux distribution packages, relative to the root. Other builds use
/// `/tmp`.
const PACKAGED_SOCKETS: &str = "var/run/postgresql";

fn complete(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    settings.add_missing(ConnectionSettings::of_variables(PARAMETERS, environment)?);

    // Default the host to `hostaddr` if that is set, and otherwise to the local socket, as libpq does.
    if let Some(address) = settings.get(Key::HostAddress).map(str::to_owned) {
        settings.set_default(Key::Host, &address);
        if settings.get(Key::Host) != Some(&address) {
            return Err(Problem::HostAddressDiffers);
        }
    }
    let packaged = environment.in_root(PACKAGED_SOCKETS).filter(|directory| directory.is_dir());
    let sockets = packaged.unwrap_or_else(|| "/tmp".into()).to_string_lossy().into_owned();
    settings.fill_list(Key::Host, &sockets);
    settings.fill_list(Key::Port, "5432");

    // The database is named after the user by default.
    let user = settings.get(Key::User).or(environment.user.as_deref()).ok_or(Problem::NoUser)?.to_owned();
    settings.set(Key::User, &user);
    settings.set_default(Key::Database, &user);

    // Fall back to the password file. In that file, the host `localhost` also matches the default socket
    // directory.
    if settings.password.is_none()
        && let Some(file) = PasswordFile::read(settings, environment)?
    {
        let database = settings.get(Key::Database).unwrap_or_default();
        let places = settings.list(Key::Host).into_iter().zip(settings.list(Key::Port).into_iter().cycle());
        let passwords = places.map(|(host, port)| {
            let host = if host == sockets { "localhost" } else { host };
            file.find([host, port, database, &user])
        });
        let passwords: Vec<_> = passwords.try_collect()?;
        // Require the same password for all hosts. A run uses a single password, and must not send one host's
        // password to another.
        let Ok(password) = passwords.into_iter().all_equal_value() else {
            return Err(Problem::SeveralPasswords);
        };
        settings.password = password.map(Into::into);
    }
    Ok(())
}

fn complete_tls(settings: &mut ConnectionSettings, environment: &Environment) -> Result<(), Problem> {
    let existing =
        |name: &str| environment.in_home(format!(".postgresql/{name}")).filter(|path| path.exists());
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

/// The password file. libpq reads it as bytes, so a comment may have any encoding.
struct PasswordFile {
    path: PathBuf,
    content: Vec<u8>,
}

impl PasswordFile {
    /// Returns `None` if libpq would ignore the file, for example because other users can read it.
    fn read(
        settings: &ConnectionSettings,
        environment: &Environment,
    ) -> Result<Option<PasswordFile>, Problem> {
        const GROUP_AND_OTHERS: u32 = 0o077;
        let path = settings.file(Key::PasswordFile).map(Path::to_owned).or(environment.in_home(".pgpass"));
        let is_private =
            |about: fs::Metadata| about.is_file() && about.permissions().mode() & GROUP_AND_OTHERS == 0;
        let Some(path) = path.filter(|path| fs::metadata(path).is_ok_and(is_private)) else {
            return Ok(None);
        };
        match fs::read(&path) {
            Ok(content) => Ok(Some(PasswordFile { path, content })),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
            Err(why) => Err(Problem::UnreadableFile { file: path, why }),
        }
    }

    /// Returns the password from the first line that matches `wanted`. Each line is
    /// `host:port:database:user:password`.
    fn find(&self, wanted: [&str; 4]) -> Result<Option<String>, Problem> {
        for (mut line, number) in self.content.split(|byte| *byte == b'\n').zip(1..) {
            let error = |why| Problem::FileLine { file: self.path.clone(), line: number, why };
            if line.contains(&0) {
                return Err(error(LineError::Encoding));
            }
            if line.starts_with(b"#") {
                continue;
            }
            while let Some(rest) = line.strip_suffix(b"\r") {
                line = rest;
            }
            if let Some(rest) = wanted.into_iter().try_fold(line, strip_matching_field) {
                let password = unescaped(rest).take_while(|field_byte| !field_byte.is_separator);
                let password = String::from_utf8(password.map(|field_byte| field_byte.byte).collect());
                return password.map(Some).map_err(|_| error(LineError::PasswordNotUtf8));
            }
        }
        Ok(None)
    }
}

/// Returns the rest of the line if its first field is `*` or `wanted`. As in libpq, a colon in `wanted`, such
/// as those of `::1`, matches even if the file doesn't escape it.
fn strip_matching_field<'a>(line: &'a [u8], wanted: &str) -> Option<&'a [u8]> {
    if let Some(rest) = line.strip_prefix(b"*:") {
        return Some(rest);
    }
    let mut field = unescaped(line);
    if !wanted.bytes().all(|byte| field.next().is_some_and(|found| found.byte == byte)) {
        return None;
    }
    field.next().filter(|found| found.is_separator).map(|separator| separator.rest)
}

/// A byte of a line in the password file.
struct FieldByte<'a> {
    byte: u8,
    /// True for a colon without a backslash before it.
    is_separator: bool,
    /// The part of the line that follows.
    rest: &'a [u8],
}

fn unescaped(mut line: &[u8]) -> impl Iterator<Item = FieldByte<'_>> {
    std::iter::from_fn(move || {
        let next = match line {
            [] => return None,
            [b'\\', byte, rest @ ..] => FieldByte { byte: *byte, is_separator: false, rest },
            [byte, rest @ ..] => FieldByte { byte: *byte, is_separator: *byte == b':', rest },
        };
        line = next.rest;
        Some(next)
    })
}
