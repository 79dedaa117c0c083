//! Keyspace events, which name what a command did to a key, such as `lpush` or `expired`.
//!
//! A store records only the classes of events that its owner has asked for. The server publishes them as
//! keyspace notifications, and uses them to wake clients that are blocked on a key.

use std::fmt;

use bytes::Bytes;

/// The flag letters of `notify-keyspace-events`. A letter's position in this string is its bit in `Classes`.
/// The flag `d`, for Redis modules, is accepted but never produces events.
const LETTERS: &str = "g$lshzxetdnKEm";

/// The value of `notify-keyspace-events` as a bitset. It selects event classes, and the channel types
/// (keyspace or keyevent) on which the events are published.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Classes(u16);

impl Classes {
    pub(crate) const GENERIC: Classes = Classes(1);
    pub(crate) const STRING: Classes = Classes(1 << 1);
    pub(crate) const LIST: Classes = Classes(1 << 2);
    pub(crate) const SET: Classes = Classes(1 << 3);
    pub(crate) const HASH: Classes = Classes(1 << 4);
    pub(crate) const SORTED_SET: Classes = Classes(1 << 5);
    pub(crate) const EXPIRED: Classes = Classes(1 << 6);
    pub(crate) const EVICTED: Classes = Classes(1 << 7);
    pub(crate) const STREAM: Classes = Classes(1 << 8);
    pub(crate) const NEW: Classes = Classes(1 << 10);
    const KEYSPACE: Classes = Classes(1 << 11);
    const KEYEVENT: Classes = Classes(1 << 12);
    pub(crate) const MISS: Classes = Classes(1 << 13);
    /// The classes that the flag `A` enables.
    const ALL: Classes = Classes((1 << 10) - 1);
    /// The classes whose events can make an element available to a blocked client.
    pub const UNBLOCKING: Classes =
        Classes::GENERIC.union(Classes::LIST).union(Classes::SORTED_SET).union(Classes::STREAM);

    /// Parses the value of `notify-keyspace-events`.
    pub fn parse(flags: &str) -> Option<Classes> {
        flags.chars().try_fold(Classes::default(), |classes, flag| {
            Some(classes.union(if flag == 'A' { Classes::ALL } else { Classes(1 << LETTERS.find(flag)?) }))
        })
    }

    /// Returns the classes that are in either set.
    #[must_use]
    pub const fn union(self, other: Classes) -> Classes {
        Classes(self.0 | other.0)
    }

    pub(crate) fn contains(self, other: Classes) -> bool {
        self.0 & other.0 == other.0
    }
}

impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        if self.contains(Classes::ALL) {
            f.write_str("A")?;
            rest &= !Classes::ALL.0;
        }
        LETTERS
            .char_indices()
            .filter(|(bit, _)| rest >> bit & 1 == 1)
            .try_for_each(|(_, flag)| write!(f, "{flag}"))
    }
}

/// A keyspace event, such as a write to a key or its expiry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Event {
    class: Classes,
    name: &'static str,
    /// The number of the key's database.
    pub database: usize,
    /// The key.
    pub key: Bytes,
}

impl Event {
    /// Returns the `(channel, message)` pairs to publish for this event, given the `notify-keyspace-events`
    /// setting `enabled`.
    pub fn notifications(&self, enabled: Classes) -> impl Iterator<Item = (Bytes, Bytes)> {
        let channel =
            |kind, suffix: &[u8]| [format!("__{kind}@{}__:", self.database).as_bytes(), suffix].concat();
        let is_enabled = |channel| enabled.contains(self.class.union(channel));
        let keyspace =
            is_enabled(Classes::KEYSPACE).then(|| (channel("keyspace", &self.key).into(), self.name.into()));
        let keyevent = is_enabled(Classes::KEYEVENT)
            .then(|| (channel("keyevent", self.name.as_bytes()).into(), self.key.clone()));
        keyspace.into_iter().chain(keyevent)
    }
}

/// Records the events of the wanted classes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) wanted: Classes,
    pub(crate) events: Vec<Event>,
}

impl Recorder {
    #[inline]
    pub(crate) fn record(&mut self, class: Classes, name: &'static str, database: usize, key: &[u8]) {
        if self.wanted.contains(class) {
            self.push(class, name, database, key);
        }
    }

    #[cold]
    fn push(&mut self, class: Classes, name: &'static str, database: usize, key: &[u8]) {
        self.events.push(Event { class, name, database, key: Bytes::copy_from_slice(key) });
    }
}
