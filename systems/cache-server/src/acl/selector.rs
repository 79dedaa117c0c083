//! ACL selectors. A selector is one set of allowed commands, key patterns and channel patterns.

use std::fmt;

use cache::command::table::{self, Spec};
use cache::pattern;

use super::catalog::{self, Command, Needs};
use super::error::RuleError;

/// The access to a key that a command needs, or that a pattern grants. The values are bit sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    /// Either kind of access is enough, because the command only reveals metadata. An example is `STRLEN`.
    Any = 0,
    Read = 1,
    Write = 2,
    ReadWrite = 3,
}

impl Access {
    fn includes(self, needed: Access) -> bool {
        self as u8 & needed as u8 == needed as u8
    }
}

/// The reason that a request is denied. A later variant means that more of the request was allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Denied {
    NotLoggedIn,
    UnknownSubcommand,
    Command(&'static str),
    /// The named command can access any key or channel, as `FLUSHALL` does, but the user may only access
    /// some.
    OtherData(&'static str),
    Key,
    Channel,
}

/// A glob-style pattern.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Pattern {
    text: String,
    /// True if the only special character is a `*` at the end. Most patterns are like that, and comparing a
    /// prefix is several times faster than matching a glob.
    is_prefix: bool,
}

impl Pattern {
    fn parse(text: &str) -> Result<Pattern, RuleError> {
        // Reject whitespace in patterns, because `ACL LIST` separates rules with spaces.
        if text.contains(|c: char| c.is_ascii_whitespace() || c == '\0') {
            return Err(RuleError::SpaceInPattern);
        }
        let is_prefix = text.strip_suffix('*').is_some_and(|prefix| !prefix.contains(['*', '?', '[', '\\']));
        Ok(Pattern { text: text.to_owned(), is_prefix })
    }

    fn matches(&self, name: &[u8]) -> bool {
        let text = self.text.as_bytes();
        if self.is_prefix { name.starts_with(&text[..text.len() - 1]) } else { pattern::matches(text, name) }
    }

    fn matches_everything(&self) -> bool {
        self.text == "*"
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Selector {
    /// For each command in the catalog, whether it is allowed.
    commands: Box<[bool]>,
    /// The rules that `commands` results from, starting with `+@all` or `-@all`.
    command_rules: Vec<String>,
    keys: Vec<(Pattern, Access)>,
    channels: Vec<Pattern>,
}

impl Default for Selector {
    fn default() -> Selector {
        Selector {
            commands: vec![false; catalog::all().len()].into(),
            command_rules: vec!["-@all".to_owned()],
            keys: Vec::new(),
            channels: Vec::new(),
        }
    }
}

impl Selector {
    pub(super) fn apply(&mut self, rule: &str) -> Result<(), RuleError> {
        let lowercase = rule.to_ascii_lowercase();
        match &lowercase[..] {
            "allkeys" | "~*" => self.keys = vec![(Pattern::parse("*")?, Access::ReadWrite)],
            "resetkeys" => self.keys.clear(),
            "allchannels" | "&*" => self.channels = vec![Pattern::parse("*")?],
            "resetchannels" => self.channels.clear(),
            "allcommands" | "+@all" => self.reset_commands(true),
            "nocommands" | "-@all" => self.reset_commands(false),
            _ => match rule.split_at_checked(1) {
                Some(("~", pattern)) => self.add_keys(pattern, Access::ReadWrite)?,
                Some(("%", rest)) => {
                    let (letters, pattern) = rest.split_once('~').ok_or(RuleError::KeyPermissions)?;
                    self.add_keys(pattern, parse_access(letters)?)?;
                }
                Some(("&", pattern)) => self.add_channels(pattern)?,
                Some((sign @ ("+" | "-"), _)) => {
                    self.set_commands(&lowercase[1..], sign == "+")?;
                    self.command_rules.push(lowercase);
                }
                _ => return Err(RuleError::Unknown),
            },
        }
        Ok(())
    }

    fn reset_commands(&mut self, is_allowed: bool) {
        self.commands.fill(is_allowed);
        self.command_rules = vec![if is_allowed { "+@all" } else { "-@all" }.to_owned()];
    }

    /// Allows or denies a command, a subcommand such as `config|get`, or a category such as `@read`.
    fn set_commands(&mut self, name: &str, is_allowed: bool) -> Result<(), RuleError> {
        let commands = match name.strip_prefix('@') {
            Some(category) => catalog::in_category(category).ok_or(RuleError::UnknownCategory)?,
            None => match catalog::named(name) {
                Ok(commands) => commands,
                // Accept a rule that denies an unsupported command, such as `-debug`. Such rules are common
                // in ACL files written for Redis.
                Err(RuleError::UnsupportedCommand(_)) if !is_allowed => Vec::new(),
                Err(error) => return Err(error),
            },
        };
        for command in commands {
            self.commands[command.index] = is_allowed;
        }
        Ok(())
    }

    fn add_keys(&mut self, text: &str, access: Access) -> Result<(), RuleError> {
        // Reject a pattern after `~*`. It has no effect, but the author of `~* ~cart:*` probably believes
        // that the user is restricted.
        if self.allows_all_keys(Access::ReadWrite) {
            return Err(RuleError::AfterAllKeys);
        }
        let pattern = Pattern::parse(text)?;
        match self.keys.iter_mut().find(|(known, _)| *known == pattern) {
            Some((_, granted)) if *granted != access => *granted = Access::ReadWrite,
            Some(_) => {}
            None => self.keys.push((pattern, access)),
        }
        Ok(())
    }

    fn add_channels(&mut self, text: &str) -> Result<(), RuleError> {
        if self.allows_all_channels() {
            return Err(RuleError::AfterAllChannels);
        }
        self.channels.push(Pattern::parse(text)?);
        Ok(())
    }

    pub(super) fn check(&self, command: &Command, spec: &Spec, words: &[&[u8]]) -> Result<(), Denied> {
        // Always allow commands such as `AUTH` and `QUIT`, so that every user can switch users or disconnect.
        if !self.commands[command.index] && !spec.has(table::NO_AUTH) {
            return Err(Denied::Command(command.name));
        }
        let (is_allowed, reason) = match command.needs {
            Needs::Nothing => return Ok(()),
            // Fast path for the common case that the first argument is the only key.
            Needs::Keys(access) if spec.positions == [1, 1, 1] => {
                (self.allows_key(words[1], access), Denied::Key)
            }
            Needs::Keys(access) => (spec.keys(words).all(|key| self.allows_key(key, access)), Denied::Key),
            Needs::FirstAndRest(first, rest) => {
                let mut keys = spec.keys(words).zip(std::iter::once(first).chain(std::iter::repeat(rest)));
                (keys.all(|(key, access)| self.allows_key(key, access)), Denied::Key)
            }
            Needs::Set => (self.allows_key(words[1], catalog::set_access(&words[3..])), Denied::Key),
            Needs::Bitfield => {
                (self.allows_key(words[1], catalog::bitfield_access(&words[2..])), Denied::Key)
            }
            Needs::AllKeys(access) => (self.allows_all_keys(access), Denied::OtherData(command.name)),
            Needs::AllData => (
                self.allows_all_keys(Access::Read) && self.allows_all_channels(),
                Denied::OtherData(command.name),
            ),
            Needs::FirstChannel => (self.allows_channel(words[1]), Denied::Channel),
            Needs::Channels => (words[1..].iter().all(|name| self.allows_channel(name)), Denied::Channel),
            Needs::Patterns => (words[1..].iter().all(|text| self.allows_pattern(text)), Denied::Channel),
        };
        if is_allowed { Ok(()) } else { Err(reason) }
    }

    /// True if a single pattern grants the access. As in Redis, `%R~a* %W~ab*` doesn't allow `INCR abc`.
    pub(super) fn allows_key(&self, key: &[u8], access: Access) -> bool {
        self.keys.iter().any(|(pattern, granted)| granted.includes(access) && pattern.matches(key))
    }

    fn allows_all_keys(&self, access: Access) -> bool {
        self.keys.iter().any(|(pattern, granted)| granted.includes(access) && pattern.matches_everything())
    }

    pub(super) fn allows_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|pattern| pattern.matches(channel))
    }

    /// Checks a pattern of `PSUBSCRIBE`. It must equal an allowed pattern: `&news.?` matches the string
    /// `news.*`, but doesn't allow all channels that `news.*` matches.
    fn allows_pattern(&self, text: &[u8]) -> bool {
        self.allows_all_channels() || self.channels.iter().any(|pattern| pattern.text.as_bytes() == text)
    }

    fn allows_all_channels(&self) -> bool {
        self.channels.iter().any(Pattern::matches_everything)
    }

    pub(super) fn allows_everything(&self) -> bool {
        self.allows_all_keys(Access::ReadWrite)
            && self.allows_all_channels()
            && !self.commands.contains(&false)
    }
}

/// Parses the letters between `%` and `~`.
fn parse_access(letters: &str) -> Result<Access, RuleError> {
    match &letters.to_ascii_lowercase()[..] {
        "r" => Ok(Access::Read),
        "w" => Ok(Access::Write),
        "rw" | "wr" => Ok(Access::ReadWrite),
        _ => Err(RuleError::KeyPermissions),
    }
}

/// Formats the rules in the same order as Redis.
impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.allows_all_keys(Access::ReadWrite) {
            f.write_str("~* ")?;
        } else {
            for (pattern, access) in &self.keys {
                let prefix = match access {
                    Access::Read => "%R~",
                    Access::Write => "%W~",
                    Access::ReadWrite | Access::Any => "~",
                };
                write!(f, "{prefix}{} ", pattern.text)?;
            }
        }
        if !self.allows_all_channels() {
            f.write_str("resetchannels ")?;
        }
        for pattern in &self.channels {
            write!(f, "&{} ", pattern.text)?;
        }
        f.write_str(&self.command_rules.join(" "))
    }
}
