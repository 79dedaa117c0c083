//! Parses a URL as the user wrote it, without consulting the environment.
//!
//! Existing parsers don't fit. Web URL parsers accept only one host. The `tokio-postgres` parser supports
//! neither certificates nor environment variables, and echoes its input in errors.

use std::path::Path;

use history::meant_by;
use percent_encoding::percent_decode_str;

use crate::url::error::{Problem, UrlError};
use crate::url::host::{is_name, parse_port};
use crate::url::login::Password;
use crate::url::scheme::Scheme;
use crate::url::settings::{ConnectionSettings, Key, Meaning};

const EMPTY_PASSWORD: &str = "password=";

/// A parsed URL that hasn't been resolved yet.
pub struct WrittenUrl {
    pub(crate) scheme: &'static Scheme,
    pub(crate) settings: ConnectionSettings,
    /// The URL without its password.
    public: String,
}

/// True if `text` looks like a URL, even a malformed one, rather than a name or a path.
pub fn is_url(text: &str) -> bool {
    let scheme = text.trim_start().split_once(":/").map(|(scheme, _)| scheme);
    scheme.is_some_and(|scheme| {
        scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+:_".contains(&byte))
    })
}

/// Takes the password out of the value of `--system`, so that the rest can be printed.
///
/// # Errors
/// Fails if the value can't be parsed and may contain a password. The error doesn't echo the value.
pub fn take_password(system: &str) -> Result<(String, Option<Password>), UrlError> {
    if is_url(system) {
        let url = WrittenUrl::parse(system)
            .and_then(WrittenUrl::reject_stray_password)
            .map_err(|why| Problem::Unusable(Box::new(why)))?;
        return Ok((url.public, url.settings.password));
    }
    // Reject connection strings that aren't URLs, because they may contain a password. Examples are
    // `host=db password=…` and `user:…@tcp(db)/name`.
    if system.contains(['=', '@']) && !Path::new(system).exists() {
        return Err(Problem::NeitherFileNorUrl.into());
    }
    Ok((system.to_owned(), None))
}

impl WrittenUrl {
    /// Parses a URL.
    pub fn parse(text: &str) -> Result<WrittenUrl, UrlError> {
        let (name, rest) = text.trim().split_once("://").ok_or(Problem::NotAUrl)?;
        let scheme = Scheme::named(name)?;
        let mut url =
            WrittenUrl { scheme, settings: ConnectionSettings::default(), public: format!("{name}://") };
        let Parts { login, place, query } = Parts::parse(rest, scheme)?;
        url.read_login(login)?;
        if Scheme::has_socket_as_path(name) {
            url.read_socket(place)?;
        } else {
            url.read_place(place)?;
        }
        url.public.push_str(place);
        url.read_query(query)?;
        // Reject a trailing space after the password, because versions of libpq disagree about whether the
        // space is part of the password.
        if text.ends_with(' ') && query.rsplit('&').next().is_some_and(|last| last.starts_with("password=")) {
            return Err(Problem::SpaceAfterPassword.into());
        }

        // Reject components that this protocol doesn't support.
        let database = url.settings.get(Key::Database).unwrap_or_default();
        match scheme.protocol {
            "redis" if !database.bytes().all(|byte| byte.is_ascii_digit()) => {
                Err(Problem::RedisDatabase.into())
            }
            _ if scheme.is_service() && !login.is_empty() => {
                Err(Problem::UnexpectedUser { scheme: scheme.name }.into())
            }
            "etcd" | "http" | "command" if !database.is_empty() => {
                Err(Problem::UnexpectedPath { scheme: scheme.name }.into())
            }
            _ => Ok(url),
        }
    }

    /// Builds a URL from a protocol name and a list of node addresses.
    pub(crate) fn of_addresses(protocol: &str, addresses: &[String]) -> Result<WrittenUrl, UrlError> {
        let scheme = Scheme::of_protocol(protocol);
        let scheme = scheme.ok_or_else(|| Problem::NoScheme { protocol: protocol.to_owned() })?;
        if addresses.iter().any(|address| address.contains(['/', '@', '?'])) {
            return Err(Problem::UrlInList.into());
        }
        if addresses.is_empty() || addresses.iter().any(|address| address.trim().is_empty()) {
            return Err(Problem::NotAnAddress.into());
        }
        WrittenUrl::parse(&format!("{}://{}", scheme.name, addresses.join(",")))
    }

    /// The name of the protocol, as in system files.
    pub fn protocol(&self) -> &'static str {
        self.scheme.protocol
    }

    /// True if the URL points to a SQL database.
    pub(crate) fn is_sql(&self) -> bool {
        self.scheme.is_sql()
    }

    /// Returns the URL without its password, which is safe to print.
    pub fn without_password(&self) -> &str {
        &self.public
    }

    /// Resolves the URL's relative file paths against `directory`.
    #[must_use]
    pub fn relative_to(mut self, directory: &Path) -> WrittenUrl {
        self.settings.make_relative_to(directory);
        self
    }

    /// Rejects a URL in which a mistyped separator made the password part of the user, the database or
    /// another parameter.
    fn reject_stray_password(self) -> Result<WrittenUrl, UrlError> {
        let public: String = self.public.split(['?', '&']).filter(|part| *part != EMPTY_PASSWORD).collect();
        let public = percent_decode_str(&public).decode_utf8_lossy().to_lowercase();
        if ["password=", "passwd=", "pwd="].iter().any(|name| public.contains(name)) {
            return Err(Problem::StrayPassword.into());
        }
        let has_user_parameter = public.contains("user=") || public.contains("username=");
        if !has_user_parameter && self.settings.get(Key::User).is_some_and(|user| user.contains(':')) {
            return Err(Problem::ColonInUser.into());
        }
        Ok(self)
    }

    fn read_login(&mut self, login: &str) -> Result<(), Problem> {
        let without_colon = if self.scheme.protocol == "redis" { ("", login) } else { (login, "") };
        let (user, password) = login.split_once(':').unwrap_or(without_colon);
        if !user.is_empty() {
            self.settings.set(Key::User, &decode(user)?);
            self.public.extend([user, self.scheme.after_user()]);
        }
        self.settings.set(Key::Password, &decode(password)?);
        Ok(())
    }

    fn read_socket(&mut self, path: &str) -> Result<(), Problem> {
        if !path.starts_with('/') {
            return Err(Problem::RelativeSocket);
        }
        self.settings.set(Key::Host, &decode(path)?);
        Ok(())
    }

    fn read_place(&mut self, place: &str) -> Result<(), Problem> {
        let (addresses, database) = place.split_once('/').unwrap_or((place, ""));
        let (names, ports): (Vec<_>, Vec<_>) = addresses.split(',').map(address).collect::<Result<_, _>>()?;
        let parts =
            [(Key::Host, names.join(",")), (Key::Port, ports.join(",")), (Key::Database, decode(database)?)];
        for (key, value) in parts.iter().filter(|(_, value)| !value.is_empty()) {
            self.settings.set(*key, value);
        }
        Ok(())
    }

    fn read_query(&mut self, query: &str) -> Result<(), Problem> {
        let client = self.scheme.client;
        let mut separator = "?";
        for (text, number) in query.split('&').zip(1..).filter(|(text, _)| !text.is_empty()) {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            let name = decode(name)?;
            let value = decode(value)?;
            // Report an unknown parameter by its position. Its name could be the rest of a password that
            // contains `&`.
            let Some((name, meaning)) = client.find(&name).filter(|_| text.contains('=')) else {
                return Err(match meant_by(&name, &client.names()) {
                    Some(meant) => Problem::MisspeltParameter { number, meant: meant.to_owned() },
                    None => Problem::UnknownParameter { number },
                });
            };
            // Reject conflicting values, because clients disagree about which value wins. Postgres is exempt:
            // libpq always uses the last value.
            if let Meaning::Sets(key) = meaning
                && self.scheme.protocol != "postgres"
                && self.settings.get(key).is_some_and(|earlier| earlier != value)
            {
                return Err(Problem::Contradiction { name });
            }
            let requested_tls = self.settings.requests_tls();
            self.settings.apply(meaning, &value).map_err(|why| Problem::Parameter { name, why })?;
            if requested_tls.is_some() && requested_tls != self.settings.requests_tls() {
                return Err(Problem::ContradictoryTls { name });
            }
            // Leave the password out of the printable URL. The exception is an empty `password=` for
            // Postgres, which must stay because it overrides `PGPASSWORD`.
            let is_password = matches!(meaning, Meaning::Sets(Key::Password));
            let hides_variable = text == EMPTY_PASSWORD && self.scheme.protocol == "postgres";
            if hides_variable {
                self.settings.clear_password();
            }
            if !is_password || hides_variable {
                self.public.extend([separator, text]);
                separator = "&";
            }
        }
        Ok(())
    }
}

/// The parts of a URL after the scheme: `LOGIN@PLACE?QUERY`. A missing part is empty.
struct Parts<'a> {
    login: &'a str,
    /// The hosts and the database.
    place: &'a str,
    query: &'a str,
}

impl<'a> Parts<'a> {
    /// Splits the part of a URL that follows `://`. Unescaped delimiters in a password are accepted, unless
    /// another client could mistake part of the password for a host.
    fn parse(text: &'a str, scheme: &Scheme) -> Result<Parts<'a>, Problem> {
        // The login ends at the last `@` before the query string.
        let mut question_marks = text.match_indices('?').map(|(at, _)| at);
        let first_parameter = question_marks.find(|at| begins_with_parameter(&text[at + 1..]));
        let at_sign = text[..first_parameter.unwrap_or(text.len())].rfind('@');
        let (login, rest) = at_sign.map_or(("", text), |at| (&text[..at], &text[at + 1..]));
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));

        // libpq and `redis-cli` end the login at the first `@` before any slash. Reject the URL if their rule
        // splits it differently and still yields a valid host.
        let authority = text.split('/').next().unwrap_or_default();
        let strict_at_sign = authority.find('@');
        if strict_at_sign != at_sign && (at_sign.is_some() || scheme.protocol == "postgres") {
            let strict_hosts = strict_at_sign.map_or(authority, |at| &authority[at + 1..]);
            let first_host = strict_hosts.split([',', '?']).next().unwrap_or_default();
            if address(first_host).is_ok() {
                return Err(Problem::Ambiguous);
            }
        }
        // Reject a user name that contains URL delimiters. It may include a password, and user names are
        // printed.
        let user = login.split(':').next().unwrap_or_default();
        if user.contains(['/', '?', '&', '=']) && scheme.protocol != "redis" {
            return Err(Problem::Ambiguous);
        }
        Ok(Parts { login, place, query })
    }
}

fn begins_with_parameter(text: &str) -> bool {
    let is_word = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    text.split_once('=').is_some_and(|(name, _)| !name.is_empty() && is_word(name))
}

/// Splits an address such as `db`, `db:5432`, `[::1]:5432` or `%2Ftmp` into its decoded host name and its
/// port. Either may be empty.
fn address(text: &str) -> Result<(String, &str), Problem> {
    let text = text.trim();
    let (name, port) = text.rsplit_once(':').filter(|_| !text.ends_with(']')).unwrap_or((text, ""));
    let in_brackets = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let has_bare_colon = in_brackets.is_none() && name.contains(':');
    let name = decode(in_brackets.unwrap_or(name))?;
    let has_name = name.is_empty() || (is_name(&name) && !has_bare_colon);
    let has_port = port.is_empty() || parse_port(port).is_some();
    if has_name && has_port { Ok((name, port)) } else { Err(Problem::NotAnAddress) }
}

fn decode(text: &str) -> Result<String, Problem> {
    let decoded = percent_decode_str(text).decode_utf8().ok().filter(|decoded| !decoded.contains('\0'));
    decoded.map(Into::into).ok_or(Problem::BadEscape)
}
