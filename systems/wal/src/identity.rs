//! The identity of the node that owns a data directory.
//!
//! If a node used another node's directory, for example because it was mounted on the wrong machine, votes
//! and entries would count for the wrong node. To prevent this, a node saves its identity on the first start,
//! and verifies it on every later start. The file is plain text, so that operators can read it.
//!
//! The identity includes the initial member list, because a node restarted with a different list would
//! compute different majorities. For example, a node that listed only itself would become leader and
//! acknowledge unreplicated writes. A node that joined later has no list, and learns the membership from the
//! log.

use std::fmt::{self, Write as _};
use std::io;
use std::path::Path;

use raft::NodeId;
use sha2::{Digest, Sha256};

/// Separates a cluster's name from the suffix that is added on recovery from quorum loss, as in
/// `name#1-1f2e3d4c`.
const RECOVERED: char = '#';

/// The identity of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The cluster's name or token, which is the same on all its nodes. Recovery from quorum loss changes the
    /// name (see [`recovered`](Identity::recovered)), so that nodes of the old cluster can't join.
    pub cluster: String,
    /// The node's name in the member list.
    pub name: String,
    /// The node's Raft ID.
    pub node: NodeId,
    /// All members in order, as listed at the first start. Empty if the node joined a running cluster.
    pub members: Vec<String>,
}

impl Identity {
    /// The name of the identity file in the data directory.
    pub const FILE: &'static str = "identity";
    /// The name of the file while it is being written.
    pub(crate) const DRAFT: &'static str = "identity.draft";

    /// The cluster's original name, without the recovery suffix.
    pub fn token(&self) -> &str {
        self.cluster.rsplit_once(RECOVERED).map_or(&self.cluster, |(token, _)| token)
    }

    /// The number of times that the cluster has been recovered from quorum loss.
    pub(crate) fn epoch(&self) -> u64 {
        let (_, behind) = self.cluster.rsplit_once(RECOVERED).unwrap_or_default();
        let epoch = behind.split_once('-').map_or(behind, |(epoch, _)| epoch);
        epoch.parse().unwrap_or(0)
    }

    /// Returns the name that the cluster gets when it is next recovered from quorum loss, such as
    /// `name#1-1f2e3d4c`. The suffix is the new epoch followed by `random`, which distinguishes two clusters
    /// recovered from the same data.
    pub fn recovered(&self, random: u32) -> String {
        format!("{}{RECOVERED}{}-{random:08x}", self.token(), self.epoch() + 1)
    }

    /// True if `name` is valid for a new cluster. It must not contain `#`, which marks a recovered cluster.
    pub fn is_token(name: &str) -> bool {
        !name.contains(RECOVERED)
    }

    /// Reads the identity from a data directory, even while it is in use. Returns `None` if no node owns the
    /// directory yet.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn in_directory(directory: &Path) -> io::Result<Option<Identity>> {
        let path = directory.join(Identity::FILE);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", path.display()));
        Identity::from_text(&text).map(Some).ok_or_else(damaged)
    }

    /// Returns the hash of the cluster's name that is stored in segment and snapshot headers.
    pub(crate) fn cluster_hash(&self) -> [u8; 16] {
        let digest = Sha256::digest(self.cluster.as_bytes());
        let mut short = [0; 16];
        short.copy_from_slice(&digest[..16]);
        short
    }

    /// Encodes the identity file. Names are escaped like Rust strings, so that any name fits on one line.
    pub(crate) fn to_text(&self) -> String {
        let Identity { cluster, name, node, members } = self;
        let mut body = format!("cluster {cluster:?}\nname {name:?}\nnode {}\n", node.0);
        for member in members {
            let _ = writeln!(body, "member {member:?}");
        }
        format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()))
    }

    /// Parses an identity file. Returns `None` unless the text, including its checksum, is exactly what
    /// [`to_text`](Identity::to_text) would produce.
    pub(crate) fn from_text(text: &str) -> Option<Identity> {
        let mut lines = text.lines();
        let cluster = unquote(lines.next()?.strip_prefix("cluster ")?)?;
        let name = unquote(lines.next()?.strip_prefix("name ")?)?;
        let node = NodeId(lines.next()?.strip_prefix("node ")?.parse().ok()?);
        let members = lines.map_while(|line| unquote(line.strip_prefix("member ")?)).collect();
        let identity = Identity { cluster, name, node, members };
        (identity.to_text() == text).then_some(identity)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { cluster, name, node, members } = self;
        write!(f, "{node} ({name:?}) of cluster {cluster:?}")?;
        if members.is_empty() { Ok(()) } else { write!(f, " with members {}", members.join(", ")) }
    }
}

/// The inverse of `{:?}` for strings. Returns `None` for missing quotes or an unknown escape.
fn unquote(quoted: &str) -> Option<String> {
    let mut rest = quoted.strip_prefix('"')?.strip_suffix('"')?.chars();
    let mut plain = String::new();
    while let Some(next) = rest.next() {
        if next != '\\' {
            plain.push(next);
            continue;
        }
        plain.push(match rest.next()? {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            '0' => '\0',
            same @ ('\\' | '"' | '\'') => same,
            'u' => {
                let code: String = rest.by_ref().skip(1).take_while(|&c| c != '}').collect();
                char::from_u32(u32::from_str_radix(&code, 16).ok()?)?
            }
            _ => return None,
        });
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_is_read_back() {
        for name in ["n1", "", "two words", "quote\" back\\slash", "line\nbreak\u{7f}\u{0}", "müller ☃"] {
            let identity = Identity {
                cluster: name.into(),
                name: name.into(),
                node: NodeId(7),
                members: vec![name.into(); 2],
            };
            assert_eq!(Identity::from_text(&identity.to_text()), Some(identity));
        }
    }

    #[test]
    fn each_recovery_gives_another_name() {
        let mut identity =
            Identity { cluster: "c-1".into(), name: "n".into(), node: NodeId(1), members: Vec::new() };
        assert_eq!((identity.token(), identity.epoch()), ("c-1", 0));
        assert_ne!(identity.recovered(7), identity.recovered(8));
        for epoch in 1..4 {
            identity.cluster = identity.recovered(0xabcd);
            assert_eq!(identity.cluster, format!("c-1#{epoch}-0000abcd"));
            assert_eq!((identity.token(), identity.epoch()), ("c-1", epoch));
        }
    }

    #[test]
    fn changed_byte_is_detected() {
        let identity =
            Identity { cluster: "c".into(), name: "n".into(), node: NodeId(1), members: Vec::new() };
        let changed = identity.to_text().replace("node 1", "node 2");
        assert_eq!(Identity::from_text(&changed), None);
    }
}
