//! Interprets the address list of the `bind` directive.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use super::error::Problem;

/// Returns the addresses to listen on. As in Redis, an address that starts with `-` is optional, and is left
/// out if this machine doesn't have it.
pub(super) fn addresses(list: &str) -> Result<Vec<IpAddr>, Problem> {
    let mut addresses = Vec::new();
    for word in list.split_whitespace() {
        let address = parse(word.trim_start_matches('-'))?;
        let is_skipped = word.starts_with('-') && UdpSocket::bind((address, 0)).is_err();
        if !is_skipped && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() {
        return Err(Problem::InvalidValue("expected at least one address of this machine".to_owned()));
    }

    // Drop the addresses that a wildcard already covers, because their ports would be in use.
    let wildcards: Vec<IpAddr> = addresses.iter().copied().filter(IpAddr::is_unspecified).collect();
    addresses.retain(|address| {
        address.is_unspecified() || !wildcards.iter().any(|wildcard| wildcard.is_ipv4() == address.is_ipv4())
    });
    Ok(addresses)
}

fn parse(word: &str) -> Result<IpAddr, Problem> {
    match word {
        "*" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => Ok(Ipv6Addr::UNSPECIFIED.into()),
        "localhost" => Ok(Ipv4Addr::LOCALHOST.into()),
        _ => word
            .parse()
            .map_err(|_| Problem::InvalidValue("expected an IP address, `*` or `localhost`".to_owned())),
    }
}
