//! The access rule of every command and subcommand: its categories, and the permissions that its arguments
//! need.
//!
//! A command with subcommands has one entry for each of them, named like `config|get`. A request without an
//! entry is denied to restricted users, so forgetting to add a new command here can't expose it.

mod list;

use std::ops::Range;
use std::sync::LazyLock;

use cache::command::table::Spec;

use super::error::RuleError;
use super::selector::Access;

/// The ACL categories of Redis 7.0. Some are empty, because this server lacks their data types.
pub(crate) const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// The size of the hash table. It is mostly empty, so that a lookup rarely has to probe a second slot.
const SLOTS: usize = 1024;

/// The permissions that a command needs for its arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Needs {
    Nothing,
    /// The command needs this access to each of its keys.
    Keys(Access),
    /// The command needs the first access for its first key, and the second access for the remaining keys.
    FirstAndRest(Access, Access),
    /// For `SET`, whose key access depends on its options. See [`set_access`].
    Set,
    /// For `BITFIELD`, whose key access depends on its operations. See [`bitfield_access`].
    Bitfield,
    /// Access to every possible key, because the command can reach any of them.
    AllKeys(Access),
    /// Read access to every possible key and channel, because the command reveals other clients' requests.
    AllData,
    FirstChannel,
    Channels,
    /// The command needs permission for each channel pattern in its arguments, as for `PSUBSCRIBE`.
    Patterns,
}

/// The ACL metadata of a command or subcommand.
#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// The command's index in [`all`].
    pub(super) index: usize,
    pub(super) needs: Needs,
    /// The part of `name` before the `|`, such as `config` in `config|get`.
    parent: &'static str,
    subcommand: Option<&'static str>,
    /// The command's ACL categories, separated by spaces, such as `read string fast`.
    categories: &'static str,
}

struct Catalog {
    /// The commands, sorted so that the subcommands of a command are adjacent.
    commands: Vec<Command>,
    /// A hash table with linear probing, from a command's name to its range in `commands`. A free slot has an
    /// empty range. A `HashMap` lookup would take longer than the rest of the permission check.
    slots: [Range<u16>; SLOTS],
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(Catalog::new);

impl Catalog {
    fn new() -> Catalog {
        let mut commands = Vec::new();
        for &(categories, needs, names) in list::COMMANDS {
            for name in names.split(' ') {
                let parent = name.split('|').next().unwrap_or(name);
                let subcommand = name.split('|').nth(1);
                commands.push(Command { name, index: 0, needs, parent, subcommand, categories });
            }
        }
        commands.sort_by_key(|command| (command.parent, command.subcommand));
        for (index, command) in commands.iter_mut().enumerate() {
            command.index = index;
        }

        let mut slots = [const { 0..0 }; SLOTS];
        let mut start = 0;
        for entries in commands.chunk_by(|a, b| a.parent == b.parent) {
            let end = start + u16::try_from(entries.len()).expect("a command has few subcommands");
            let mut slot = hash(entries[0].parent);
            while !slots[slot % SLOTS].is_empty() {
                slot += 1;
            }
            slots[slot % SLOTS] = start..end;
            start = end;
        }
        Catalog { commands, slots }
    }

    /// Returns the entries of a command and of its subcommands.
    fn entries(&self, parent: &str) -> &[Command] {
        let mut slot = hash(parent);
        loop {
            let Range { start, end } = self.slots[slot % SLOTS];
            let entries = &self.commands[start.into()..end.into()];
            if entries.first().is_none_or(|first| first.parent == parent) {
                return entries;
            }
            slot += 1;
        }
    }
}

fn hash(name: &str) -> usize {
    name.bytes().fold(0, |hash, byte| (hash * 31 + usize::from(byte)) % SLOTS)
}

pub(super) fn all() -> &'static [Command] {
    &CATALOG.commands
}

/// Returns the catalog entry for a request's command or subcommand.
pub(super) fn find(spec: &Spec, words: &[&[u8]]) -> Option<&'static Command> {
    match CATALOG.entries(spec.name) {
        [command @ Command { subcommand: None, .. }] => Some(command),
        entries => entries.iter().find(|command| match (command.subcommand, words.get(1)) {
            (Some(subcommand), Some(word)) => word.eq_ignore_ascii_case(subcommand.as_bytes()),
            (subcommand, word) => subcommand.is_none() && word.is_none(),
        }),
    }
}

/// Returns the entries that a lowercase name in a rule stands for. For example, `config` includes
/// `config|get`.
pub(super) fn named(name: &str) -> Result<Vec<&'static Command>, RuleError> {
    let entries = CATALOG.entries(name.split('|').next().unwrap_or(name));
    let found: Vec<&Command> =
        entries.iter().filter(|command| command.name == name || command.parent == name).collect();
    if !found.is_empty() {
        return Ok(found);
    }
    if let Some(unsupported) = list::UNSUPPORTED.split(' ').find(|known| *known == name) {
        return Err(RuleError::UnsupportedCommand(unsupported));
    }
    match entries {
        [Command { name, subcommand: None, .. }] => Err(RuleError::FirstArgument(name)),
        _ => Err(RuleError::UnknownCommand),
    }
}

/// Returns the commands of a category, or `None` if there is no category with this lowercase name.
pub(crate) fn in_category(category: &str) -> Option<Vec<&'static Command>> {
    let is_member = |command: &&Command| command.categories.split(' ').any(|own| own == category);
    CATEGORIES.contains(&category).then(|| all().iter().filter(is_member).collect())
}

/// Returns the key access that `SET` needs with these options. `GET` and `IFEQ` also need read access,
/// because they reveal the old value or confirm a guess of it.
pub(super) fn set_access(options: &[&[u8]]) -> Access {
    let reads = |option: &&[u8]| option.eq_ignore_ascii_case(b"get") || option.eq_ignore_ascii_case(b"ifeq");
    if options.iter().any(reads) { Access::ReadWrite } else { Access::Write }
}

/// Returns the key access that `BITFIELD` needs for these operations. A write also needs read access, because
/// it returns the field's value.
pub(super) fn bitfield_access(mut operations: &[&[u8]]) -> Access {
    loop {
        operations = match operations {
            [] => return Access::Read,
            [name, _, _, rest @ ..] if name.eq_ignore_ascii_case(b"get") => rest,
            [name, _, rest @ ..] if name.eq_ignore_ascii_case(b"overflow") => rest,
            _ => return Access::ReadWrite,
        };
    }
}
