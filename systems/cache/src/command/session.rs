//! Parses connection and cluster commands, which don't access keys.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{CommandError, integer, shown};

/// The maximum number of nodes that a rebalance preview can add.
const MAX_NEW: usize = 100;

/// The arguments of `HELLO`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hello {
    /// The protocol version to switch to (2 or 3), or `None` to keep the current version.
    pub version: Option<u8>,
    /// The name of the connection.
    pub name: Option<Bytes>,
}

/// A subcommand of `CLIENT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Client {
    /// Get the connection's ID.
    Id,
    /// Get the connection's name.
    GetName,
    /// Set the name of the connection.
    SetName(Bytes),
    /// Report the client library's name or version. The server accepts and discards the value.
    SetInfo,
    /// Enable or disable key tracking for client-side caching.
    Tracking(TrackingOptions),
    /// Opt in to or out of tracking for the next command's keys.
    Caching(bool),
    /// Get the ID of the connection that receives this client's invalidations.
    GetRedirect,
    /// Get the connection's tracking options.
    TrackingInfo,
}

/// The arguments of `CLIENT TRACKING`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TrackingOptions {
    /// Whether the client tracks keys from now on.
    pub is_on: bool,
    /// The tracking modes.
    pub modes: BTreeSet<Mode>,
    /// The key prefixes to track in broadcast mode.
    pub prefixes: Vec<Bytes>,
    /// The ID of the connection to redirect invalidations to, if any.
    pub redirect: Option<u64>,
}

/// An option of `CLIENT TRACKING` that selects which invalidations a client gets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mode {
    /// Track all keys with the given prefixes, whether or not the client has read them.
    Broadcast,
    /// Track a command's keys only if the command follows `CLIENT CACHING YES`.
    OptIn,
    /// Track a command's keys unless the command follows `CLIENT CACHING NO`.
    OptOut,
    /// The client gets no invalidations for its own writes.
    NoLoop,
}

impl Mode {
    /// All modes, in the order in which Redis lists them.
    pub(crate) const ALL: [Mode; 4] = [Mode::Broadcast, Mode::OptIn, Mode::OptOut, Mode::NoLoop];

    /// Returns the mode's name, as used in commands.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Broadcast => "bcast",
            Mode::OptIn => "optin",
            Mode::OptOut => "optout",
            Mode::NoLoop => "noloop",
        }
    }
}

/// A subcommand of `CLUSTER`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cluster {
    /// List the slot ranges, and the node that serves each range.
    Slots,
    /// The slot assignment, in the newer per-shard format.
    Shards,
    /// The nodes and their slots, as text.
    Nodes,
    /// The state of the cluster.
    Info,
    /// The id of this node.
    MyId,
    /// The slot of a key.
    KeySlot(Bytes),
}

/// An operator request that needs consensus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Remove the node with this ID once its shards have moved to other nodes.
    Forget(Bytes),
    /// Force this node to take over each shard that it holds and whose other holders are all unresponsive.
    TakeOver,
    /// Pause (`true`) or resume (`false`) rebalancing.
    PauseMoves(bool),
}

/// A request to preview which data would move if nodes joined or left.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Preview {
    /// New nodes, each with its weight and its zone.
    pub add: Vec<(u32, String)>,
    /// The ids of nodes to remove.
    pub remove: Vec<Bytes>,
}

impl Preview {
    /// Parses `weight[:zone]`, such as `2:rack1`. Returns `None` unless the weight is between 1 and 1000.
    pub fn new_node(text: &str) -> Option<(u32, String)> {
        let (weight, zone) = text.split_once(':').unwrap_or((text, ""));
        let weight = weight.parse().ok().filter(|weight| (1..=1000).contains(weight))?;
        Some((weight, zone.to_owned()))
    }
}

/// Parses the arguments of `CACHE PLAN`: any number of `ADD weight[:zone]` and `REMOVE id` pairs.
pub(super) fn preview(words: &[Bytes]) -> Result<Preview, CommandError> {
    let mut preview = Preview::default();
    let (pairs, rest) = words.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(CommandError::Syntax);
    }
    for [option, value] in pairs {
        if option.eq_ignore_ascii_case(b"remove") {
            preview.remove.push(value.clone());
        } else if option.eq_ignore_ascii_case(b"add") && preview.add.len() < MAX_NEW {
            let node = Preview::new_node(&String::from_utf8_lossy(value));
            preview.add.push(node.ok_or(CommandError::Number)?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(preview)
}

pub(super) fn request(words: &[Bytes]) -> Option<Request> {
    let lower: Vec<Vec<u8>> = words.iter().map(|word| word.to_ascii_lowercase()).collect();
    let lower: Vec<&[u8]> = lower.iter().map(Vec::as_slice).collect();
    Some(match lower[..] {
        [b"cluster", b"forget", _] => Request::Forget(words[2].clone()),
        [b"cache", b"takeover"] => Request::TakeOver,
        [b"cache", b"moves", b"pause"] => Request::PauseMoves(true),
        [b"cache", b"moves", b"resume"] => Request::PauseMoves(false),
        _ => return None,
    })
}

pub(super) fn hello(words: &[Bytes]) -> Result<Hello, CommandError> {
    let mut hello = Hello::default();
    let Some((version, options)) = words.split_first() else { return Ok(hello) };
    hello.version = match integer(version) {
        None => return Err(CommandError::Protocol),
        Some(version @ 2..=3) => u8::try_from(version).ok(),
        Some(_) => return Err(CommandError::NoProtocol),
    };
    let mut options = options;
    loop {
        options = match options {
            [] => return Ok(hello),
            [option, name, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                hello.name = Some(client_name(name)?);
                rest
            }
            // Accept only the default user, with any password. A server that has authentication checks and
            // strips the `AUTH` option before it calls this parser.
            [option, user, _, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                if user != "default" {
                    return Err(CommandError::Password);
                }
                rest
            }
            [option, ..] => return Err(CommandError::Hello(shown(option))),
        };
    }
}

/// Checks that a connection name has no spaces and no special characters.
fn client_name(name: &Bytes) -> Result<Bytes, CommandError> {
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        Ok(name.clone())
    } else {
        Err(CommandError::Name)
    }
}

pub(super) fn client(words: &[Bytes]) -> Result<Client, CommandError> {
    let (name, arguments) = subcommand("client", words)?;
    Ok(match (name.as_slice(), arguments) {
        (b"id", []) => Client::Id,
        (b"getname", []) => Client::GetName,
        (b"setname", [name]) => Client::SetName(client_name(name)?),
        (b"setinfo", [_, _]) => Client::SetInfo,
        (b"tracking", [switch, options @ ..]) => Client::Tracking(tracking(switch, options)?),
        (b"caching", [response]) if response.eq_ignore_ascii_case(b"yes") => Client::Caching(true),
        (b"caching", [response]) if response.eq_ignore_ascii_case(b"no") => Client::Caching(false),
        (b"caching", [_]) => return Err(CommandError::Syntax),
        (b"getredir", []) => Client::GetRedirect,
        (b"trackinginfo", []) => Client::TrackingInfo,
        (
            b"id" | b"getname" | b"setname" | b"setinfo" | b"tracking" | b"caching" | b"getredir"
            | b"trackinginfo",
            _,
        ) => return Err(count("client", &name)),
        _ => return Err(CommandError::Subcommand(shown(&words[0]), "CLIENT")),
    })
}

fn tracking(switch: &Bytes, options: &[Bytes]) -> Result<TrackingOptions, CommandError> {
    let mut parsed =
        TrackingOptions { is_on: switch.eq_ignore_ascii_case(b"on"), ..TrackingOptions::default() };
    let mut options = options;
    while let [option, rest @ ..] = options {
        let mode = Mode::ALL.into_iter().find(|mode| option.eq_ignore_ascii_case(mode.name().as_bytes()));
        options = match (mode, rest) {
            (Some(mode), _) => {
                parsed.modes.insert(mode);
                rest
            }
            (None, [value, rest @ ..]) if option.eq_ignore_ascii_case(b"prefix") => {
                // Copy the prefix, because a slice would keep the whole request in memory.
                parsed.prefixes.push(Bytes::copy_from_slice(value));
                rest
            }
            (None, [value, rest @ ..]) if option.eq_ignore_ascii_case(b"redirect") => {
                let client = integer(value).ok_or(CommandError::Number)?;
                if parsed.redirect.is_some() {
                    return Err(CommandError::Redirects);
                }
                // Map negative IDs to 0, which no connection uses.
                parsed.redirect = Some(client.try_into().unwrap_or(0));
                rest
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    if parsed.is_on || switch.eq_ignore_ascii_case(b"off") { Ok(parsed) } else { Err(CommandError::Syntax) }
}

pub(super) fn cluster(words: &[Bytes]) -> Result<Cluster, CommandError> {
    let (name, arguments) = subcommand("cluster", words)?;
    Ok(match (name.as_slice(), arguments) {
        (b"slots", []) => Cluster::Slots,
        (b"shards", []) => Cluster::Shards,
        (b"nodes", []) => Cluster::Nodes,
        (b"info", []) => Cluster::Info,
        (b"myid", []) => Cluster::MyId,
        (b"keyslot", [key]) => Cluster::KeySlot(key.clone()),
        (b"slots" | b"shards" | b"nodes" | b"info" | b"myid" | b"keyslot" | b"forget", _) => {
            return Err(count("cluster", &name));
        }
        (b"failover", _) => {
            return Err(CommandError::Other(
                "ERR CLUSTER FAILOVER is not supported: failover is automatic, and a node hands over its \
                 shards when it receives SIGTERM",
            ));
        }
        (b"replicas" | b"slaves" | b"replicate", _) => {
            return Err(CommandError::Other(
                "ERR replicas are assigned per shard, not per node: see CACHE LOCATE <key> and \
                 `cache-server status`",
            ));
        }
        _ => return Err(CommandError::Subcommand(shown(&words[0]), "CLUSTER")),
    })
}

fn subcommand<'a>(command: &str, words: &'a [Bytes]) -> Result<(Vec<u8>, &'a [Bytes]), CommandError> {
    let (name, arguments) = words.split_first().ok_or_else(|| CommandError::Count(command.to_owned()))?;
    Ok((name.to_ascii_lowercase(), arguments))
}

fn count(command: &str, name: &[u8]) -> CommandError {
    CommandError::Count(format!("{command}|{}", String::from_utf8_lossy(name)))
}
