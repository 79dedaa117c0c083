//! Parses `--url`: a list of `http://` or `https://` addresses, or a `KurrentDB` connection string.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use clap::builder::TypedValueParser;
use node::tls::{BadTls, File, Identity, Tls, TlsPortSettings};
use percent_encoding::percent_decode_str;
use tonic::transport::Uri;

use crate::args::DEFAULT_PORT;
use crate::auth::{Login, Secret};

const CONNECTION_STRING_SCHEMES: [&str; 6] =
    ["kurrentdb", "kurrentdb+discover", "kurrent", "kurrent+discover", "esdb", "esdb+discover"];

/// The nodes that a subcommand may connect to.
#[derive(Clone, Debug)]
pub(super) struct NodeList {
    /// At least one address, in the order in which they are tried.
    pub(super) addresses: Vec<Uri>,
    /// The certificates that a connection string names.
    pub(super) tls: Option<Tls>,
    /// The credentials in a connection string.
    pub(super) login: Option<Login>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error(
        "expected http://HOST:PORT, https://HOST:PORT, a comma-separated list of these, or kurrentdb://HOST:PORT,…"
    )]
    Scheme,
    #[error("`{}` is not a valid HOST:PORT", .0.escape_debug())]
    Address(String),
    #[error("the option `tls` must be `true` or `false`")]
    TlsOption,
    #[error(
        "credentials need the form kurrentdb://USER:PASSWORD@HOST, with any `?` or `%` percent-encoded; \
         or use --user and --password-file"
    )]
    Credentials,
    #[error("the options `userCertFile` and `userKeyFile` need TLS and `tlsCaFile`")]
    UnusedCertificate,
    #[error(transparent)]
    Certificates(#[from] BadTls),
}

/// The value parser of `--url`. clap quotes an invalid value in its error, so this parser removes the
/// password first.
#[derive(Clone)]
pub(super) struct UrlParser;

impl TypedValueParser for UrlParser {
    type Value = NodeList;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<NodeList, clap::Error> {
        let url = value.to_string_lossy();
        let Some((before, after)) = url.rsplit_once('@') else { return parse.parse_ref(command, arg, value) };
        if let Ok(nodes) = parse(&url) {
            return Ok(nodes);
        }
        // The URL is invalid. Parse it again with placeholder credentials, so that the error doesn't quote
        // the password. If that succeeds, the credentials were the problem.
        let scheme = before.split_inclusive("://").next().filter(|scheme| scheme.ends_with("://"));
        let redacted = format!("{}USER:PASSWORD@{after}", scheme.unwrap_or_default());
        let explain = |url: &str| parse(url).and(Err::<NodeList, _>(UrlError::Credentials));
        explain.parse_ref(command, arg, OsStr::new(&redacted))
    }
}

fn parse(url: &str) -> Result<NodeList, UrlError> {
    let (scheme, rest) = url.split_once("://").ok_or(UrlError::Scheme)?;
    if CONNECTION_STRING_SCHEMES.contains(&scheme) {
        return parse_connection_string(rest);
    }
    // Only a connection string can have a login. Dropping it would run the command as someone else.
    if rest.contains('@') {
        return Err(UrlError::Credentials);
    }
    let address = |item: &str| match item.trim().split_once("://") {
        Some((scheme @ ("http" | "https"), host)) => uri(scheme, host),
        Some(_) => Err(UrlError::Scheme),
        // In `http://a:1,b:2`, the first scheme applies to every node.
        None => uri(scheme, item.trim()),
    };
    let addresses = url.split(',').map(address).collect::<Result<_, _>>()?;
    Ok(NodeList { addresses, tls: None, login: None })
}

/// Parses `[USER:PASSWORD@]HOST[:PORT],…[/][?OPTION=VALUE&…]`.
fn parse_connection_string(rest: &str) -> Result<NodeList, UrlError> {
    let (authority, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (login, hosts) = match authority.rsplit_once('@') {
        Some((credentials, hosts)) => (Some(parse_credentials(credentials)?), hosts),
        None => (None, authority),
    };
    let hosts = hosts.trim_end_matches('/');

    // Look up options by name, ignoring case. The other options tune client libraries. Ignoring them
    // is safe, because TLS and the verification of certificates stay on.
    let option = |name: &str| {
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.rfind(|(key, _)| key.eq_ignore_ascii_case(name))?;
        Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
    };
    let uses_tls = match option("tls") {
        Some(value) => value.to_ascii_lowercase().parse().map_err(|_| UrlError::TlsOption)?,
        None => true,
    };

    let scheme = if uses_tls { "https" } else { "http" };
    let address = |host: &str| {
        // A colon means that there is a port, unless the host is a bare IPv6 address such as `[::1]`.
        let has_port = host.contains(':') && !host.ends_with(']');
        if has_port { uri(scheme, host) } else { uri(scheme, &format!("{host}:{DEFAULT_PORT}")) }
    };
    let addresses = hosts.split(',').map(|host| address(host.trim())).collect::<Result<_, _>>()?;

    let path = |name| option(name).map(PathBuf::from);
    let tls = match path("tlsCaFile") {
        Some(ca) if uses_tls => {
            Some(load_tls(&ca, path("userCertFile").as_deref(), path("userKeyFile").as_deref())?)
        }
        _ if path("userCertFile").or(path("userKeyFile")).is_some() => {
            return Err(UrlError::UnusedCertificate);
        }
        _ => None,
    };
    Ok(NodeList { addresses, tls, login })
}

/// Parses `USER:PASSWORD`.
fn parse_credentials(credentials: &str) -> Result<Login, UrlError> {
    let (user, password) = credentials.split_once(':').ok_or(UrlError::Credentials)?;
    let decode = |part| percent_decode_str(part).decode_utf8_lossy().into_owned();
    Ok(Login { user: decode(user), password: Secret(decode(password)) })
}

fn uri(scheme: &str, host: &str) -> Result<Uri, UrlError> {
    node::urls::uri(&format!("{scheme}://{host}")).map_err(|_| UrlError::Address(host.to_owned()))
}

fn load_tls(ca: &Path, certificate: Option<&Path>, key: Option<&Path>) -> Result<Tls, BadTls> {
    let mut settings = TlsPortSettings::default();
    settings.authorities.extend(File::from_flag("url tlsCaFile", Some(ca)));
    settings.identity = Identity::from_flags(("url userCertFile", certificate), ("url userKeyFile", key))?;
    Tls::load(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_connection_strings_are_parsed() {
        for (url, expected) in [
            ("http://a:1/", "http://a:1/"),
            ("http://a:1, https://b:2,c:3", "http://a:1/ https://b:2/ http://c:3/"),
            ("kurrentdb://a:1,b?tls=false", "http://a:1/ http://b:2113/"),
            (
                "esdb://admin:p@ss@[::1],[::1]:2/?keepAliveInterval=1&Tls=False",
                "http://[::1]:2113/ http://[::1]:2/",
            ),
            ("esdb+discover://cluster.example", "https://cluster.example:2113/"),
        ] {
            let addresses: Vec<String> = parse(url).unwrap().addresses.iter().map(Uri::to_string).collect();
            assert_eq!(addresses.join(" "), expected, "{url}");
        }
    }

    #[test]
    fn invalid_url_is_explained() {
        for (url, expected) in [
            ("a:1", "expected http://HOST:PORT"),
            ("redis://a:1", "expected http://HOST:PORT"),
            ("http://a:1,", "`` is not a valid HOST:PORT"),
            ("esdb://a:port", "`a:port` is not a valid HOST:PORT"),
            ("esdb://?tls=false", "is not a valid HOST:PORT"),
            ("http://u:p@a:1", "credentials need the form"),
            ("http://a:1,https://u@c:3", "credentials need the form"),
            ("esdb://u@a:1", "credentials need the form"),
            ("esdb://a?userCertFile=c&userKeyFile=k", "need TLS and `tlsCaFile`"),
            ("esdb://a?tls=false&tlsCaFile=ca&userKeyFile=k", "need TLS and `tlsCaFile`"),
            ("esdb://a?tls=no", "must be `true` or `false`"),
            ("esdb://a?tlsCaFile=%2Fmissing.crt", "tlsCaFile /missing.crt"),
        ] {
            let error = parse(url).unwrap_err().to_string();
            assert!(error.contains(expected), "{url}: {error}");
        }
    }
}
