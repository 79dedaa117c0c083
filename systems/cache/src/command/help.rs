//! The help text for commands that have subcommands, such as the reply to `CLIENT HELP`.

use crate::reply;

/// The subcommands of a command, each with a description.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Help {
    /// The name of the command.
    pub name: &'static str,
    /// The usage and the description of each subcommand.
    pub subcommands: &'static [[&'static str; 2]],
}

impl Help {
    /// Writes the reply to `HELP`.
    pub fn write(&self, out: &mut Vec<u8>) {
        reply::list(out, 1 + 2 * self.subcommands.len());
        reply::status(out, &format!("{} <subcommand>. Subcommands are:", self.name));
        for [name, what] in self.subcommands {
            reply::status(out, name);
            reply::status(out, &format!("    {what}"));
        }
    }
}

const HELP: [Help; 10] = [
    Help {
        name: "CACHE",
        subcommands: &[
            ["STATUS [LOCAL]", "The cluster map. LOCAL returns this node's view, and needs no Raft leader."],
            ["LOCATE <key>", "The slot and the shard of a key, and the nodes that hold it."],
            ["DIGEST", "The last record and a digest of each shard on this node."],
            [
                "TAKEOVER",
                "Serve the shards that only this node still holds, even though other copies may return.",
            ],
            [
                "PLAN [ADD <weight>[:<zone>]]... [REMOVE <id>]...",
                "Preview which data would move if nodes were added or removed.",
            ],
            ["MOVES PAUSE|RESUME", "Pause or resume rebalancing."],
        ],
    },
    Help {
        name: "CLIENT",
        subcommands: &[
            ["ID", "The ID of this connection."],
            ["GETNAME", "Its name."],
            ["SETNAME <name>", "Set the name of this connection."],
            ["INFO", "The description of this connection, as in LIST."],
            ["LIST [TYPE <type> | ID <id>...]", "One line for each connection."],
            [
                "KILL [ID <id>] [ADDR <ip:port>] [LADDR <ip:port>] [TYPE <type>] [USER <name>] [MAXAGE <seconds>] [SKIPME YES|NO]",
                "Close the connections that match all filters.",
            ],
            ["UNBLOCK <id> [TIMEOUT|ERROR]", "End the wait of a client that is in a blocking command."],
            ["SETINFO <option> <value>", "Accepted, but ignored."],
            [
                "TRACKING ON|OFF [REDIRECT <id>] [BCAST] [PREFIX <prefix>]... [OPTIN] [OPTOUT] [NOLOOP]",
                "Enable or disable notifications about changes to keys that this client has read.",
            ],
            ["CACHING YES|NO", "Override OPTIN or OPTOUT for the next command."],
            ["GETREDIR", "The connection to which TRACKING redirects."],
            ["TRACKINGINFO", "The options of TRACKING."],
        ],
    },
    Help {
        name: "CLUSTER",
        subcommands: &[
            ["SLOTS", "Which node serves which slots."],
            ["SHARDS", "The slots of each node."],
            ["NODES", "The slots of each node, as text."],
            ["INFO", "Whether all slots are served."],
            ["MYID", "The ID of this node."],
            ["KEYSLOT <key>", "The slot of a key."],
            ["FORGET <id>", "Remove a node once other nodes hold its data."],
        ],
    },
    Help {
        name: "COMMAND",
        subcommands: &[
            ["(no subcommand)", "All commands."],
            ["COUNT", "The number of commands."],
            ["GETKEYS <command> <argument> ...", "The keys of a request."],
            ["INFO <name> ...", "Details about these commands."],
        ],
    },
    Help {
        name: "CONFIG",
        subcommands: &[
            ["GET <pattern> ...", "The settings whose names match."],
            ["SET <name> <value> ...", "Change settings of this process."],
            ["RESETSTAT", "Reset the counters of commands, hits and misses."],
        ],
    },
    Help { name: "MEMORY", subcommands: &[["USAGE <key>", "The memory usage of a key, in bytes."]] },
    Help {
        name: "OBJECT",
        subcommands: &[
            ["ENCODING <key>", "The encoding of a value."],
            ["FREQ <key>", "The access frequency of a key, on a logarithmic scale."],
            ["IDLETIME <key>", "The seconds since a key was last used."],
            ["REFCOUNT <key>", "Always 1."],
        ],
    },
    Help {
        name: "PUBSUB",
        subcommands: &[
            ["CHANNELS [<pattern>]", "The channels that have subscribers on this node."],
            ["NUMSUB [<channel> ...]", "The number of subscribers of each channel on this node."],
            ["NUMPAT", "The number of patterns that have subscribers on this node."],
            ["SHARDCHANNELS [<pattern>]", "The shard channels that have subscribers on this node."],
            ["SHARDNUMSUB [<channel> ...]", "The number of subscribers of each shard channel."],
        ],
    },
    Help {
        name: "SCRIPT",
        subcommands: &[
            ["EXISTS <sha1> ...", "Whether these scripts are cached."],
            ["FLUSH [ASYNC|SYNC]", "Remove all cached scripts."],
            ["KILL", "Stop the running script, unless it has written data."],
            ["LOAD <script>", "Cache a script for EVALSHA."],
        ],
    },
    Help {
        name: "SLOWLOG",
        subcommands: &[
            ["GET [<count>]", "The latest slow commands."],
            ["LEN", "The number of entries in the slow log."],
            ["RESET", "Forget them."],
        ],
    },
];

/// Looks up a command's subcommands by its name, ignoring case.
pub fn help(name: &[u8]) -> Option<&'static Help> {
    HELP.iter().find(|help| help.name.as_bytes().eq_ignore_ascii_case(name))
}

/// True if `what` is a subcommand of the command `name`.
pub(super) fn is_subcommand(name: &str, what: &[u8]) -> bool {
    let words = HELP.iter().filter(|help| help.name == name).flat_map(|help| help.subcommands);
    words
        .filter_map(|[usage, _]| usage.split(' ').next())
        .any(|word| word.as_bytes().eq_ignore_ascii_case(what))
}
