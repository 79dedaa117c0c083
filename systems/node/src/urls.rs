//! Parses and validates the URLs in command-line flags, which have the form `http://host:port` or
//! `https://host:port`.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};

use raft::NodeId;
use tonic::codegen::http::uri::InvalidUri;
use tonic::transport::Uri;

use crate::members::Members;

/// True if the URL starts with `https://`.
pub fn is_https(url: &str) -> bool {
    url.starts_with("https://")
}

/// The host and port of `http://host:port` or `https://host:port`. Only a slash may follow the port.
///
/// # Errors
/// The URL has neither form.
pub fn host_and_port(url: &str) -> Result<&str, String> {
    let bad = || Err("not of the form http://host:port or https://host:port".to_owned());
    let rest = match url.split_once("://") {
        Some(("http" | "https", rest)) => rest.trim_end_matches('/'),
        _ => return bad(),
    };
    match rest.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() && !rest.contains('/') => {
            Ok(rest)
        }
        _ => bad(),
    }
}

/// Parses a URL to connect to.
///
/// # Errors
/// The URL is malformed.
pub fn uri(url: &str) -> Result<Uri, String> {
    host_and_port(url)?;
    url.parse().map_err(|why: InvalidUri| why.to_string())
}

/// Resolves a URL to a socket address to listen on.
///
/// # Errors
/// The URL is malformed, or its host does not resolve.
pub fn listen(url: &str) -> Result<SocketAddr, String> {
    let mut found = host_and_port(url)?.to_socket_addrs().map_err(|why| why.to_string())?;
    found.next().ok_or_else(|| "the host name does not resolve to an address".to_owned())
}

/// Parses `--peer-dial` rules of the form `NAME=URL`. Returns a map from each of the named member's peer URLs
/// to the URL to dial instead.
///
/// # Errors
/// Returns `(rule, None)` if a rule is malformed or does not name another member, and `(url, Some(reason))`
/// if its URL is invalid.
pub fn detours(
    rules: &[String],
    members: &Members,
    own: NodeId,
) -> Result<BTreeMap<String, Uri>, (String, Option<String>)> {
    let mut detours = BTreeMap::new();
    for rule in rules {
        let bad = || (rule.clone(), None);
        let (name, url) = rule.split_once('=').ok_or_else(bad)?;
        let member = members.named(name).filter(|member| member.node != own).ok_or_else(bad)?;
        let uri = uri(url).map_err(|why| (url.to_owned(), Some(why)))?;
        let urls = member.peer_urls.iter().map(|url| url.trim_end_matches('/').to_owned());
        detours.extend(urls.map(|url| (url, uri.clone())));
    }
    Ok(detours)
}
