//! `CONFIG GET` and `CONFIG SET`. Settings use Redis's names. Changes affect only this process and aren't
//! persisted.

use std::time::Duration;

use bytes::Bytes;
use cache::command::table::{self, Spec};
use cache::command::{CommandError, integer, shown};
use cache::events::Classes;
use cache::store::{Limit, Packing};
use cache::{pattern, reply};

use super::{Done, Turn, error};
use crate::configuration::parse_boolean;

pub(crate) const NOTIFICATIONS: &str = "notify-keyspace-events";
const PROTECTED_MODE: &str = "protected-mode";
const PUBSUB_BUFFER_LIMIT: &str = "pubsub-buffer-limit";

/// The settings that tune Redis's encodings of collections, with their aliases and defaults. Clients can read
/// and change them, but they have no effect.
const ENCODING_HINTS: [(&[&str], i64); 5] = [
    (&["list-compress-depth"], 0),
    (&["list-max-listpack-size", "list-max-ziplist-size"], -2),
    (&["set-max-intset-entries"], 512),
    (&["zset-max-listpack-entries", "zset-max-ziplist-entries"], 128),
    (&["zset-max-listpack-value", "zset-max-ziplist-value"], 64),
];

/// The settings that `CONFIG SET` can change at runtime, except for the memory limit and its eviction policy.
/// The two script timeouts are in milliseconds, and 0 disables them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RuntimeSettings {
    pub(super) busy_reply_threshold: i64,
    pub(super) script_time_limit: i64,
    /// The slow log threshold in microseconds, or -1 to disable the log.
    pub(super) slower_than: i64,
    pub(super) slowlog_length: i64,
    packed_fields: i64,
    packed_length: i64,
    pubsub_buffer_bytes: i64,
    keepalive_seconds: i64,
    idle_seconds: i64,
    /// True if protected mode is on.
    pub(crate) is_protected: bool,
    pub(crate) notifications: Classes,
    encoding_hints: [i64; ENCODING_HINTS.len()],
}

impl Default for RuntimeSettings {
    fn default() -> RuntimeSettings {
        RuntimeSettings {
            busy_reply_threshold: 5000,
            script_time_limit: 10_000,
            slower_than: 10_000,
            slowlog_length: 128,
            packed_fields: 128,
            packed_length: 64,
            pubsub_buffer_bytes: 32 << 20,
            keepalive_seconds: 300,
            idle_seconds: 0,
            is_protected: true,
            notifications: Classes::default(),
            encoding_hints: ENCODING_HINTS.map(|(_, default)| default),
        }
    }
}

impl RuntimeSettings {
    /// Returns each numeric setting, except for the encoding hints, with its names and its minimum.
    fn all(&mut self) -> [(&'static [&'static str], i64, &mut i64); 9] {
        [
            (&["busy-reply-threshold", "lua-time-limit"], 0, &mut self.busy_reply_threshold),
            (&["script-time-limit"], 0, &mut self.script_time_limit),
            (&["slowlog-log-slower-than"], -1, &mut self.slower_than),
            (&["slowlog-max-len"], 0, &mut self.slowlog_length),
            (&["hash-max-listpack-entries", "hash-max-ziplist-entries"], 0, &mut self.packed_fields),
            (&["hash-max-listpack-value", "hash-max-ziplist-value"], 0, &mut self.packed_length),
            (&[PUBSUB_BUFFER_LIMIT], 1, &mut self.pubsub_buffer_bytes),
            (&["tcp-keepalive"], 0, &mut self.keepalive_seconds),
            (&["timeout"], 0, &mut self.idle_seconds),
        ]
    }

    /// Whether there is a setting of this name.
    pub(crate) fn has(name: &str) -> bool {
        matches!(name, NOTIFICATIONS | PROTECTED_MODE)
            || RuntimeSettings::default().all().iter().any(|(names, ..)| names.contains(&name))
    }

    /// Changes the setting of this name.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if name == NOTIFICATIONS {
            self.notifications =
                Classes::parse(value).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?;
        }
        if name == PROTECTED_MODE {
            self.is_protected = parse_boolean(value).ok_or("expected `yes` or `no`")?;
        }
        for (_, min, setting) in self.all().into_iter().filter(|(names, ..)| names.contains(&name)) {
            let number = match name {
                PUBSUB_BUFFER_LIMIT => node::size(value).ok().and_then(|bytes| bytes.try_into().ok()),
                _ => integer(value.as_bytes()),
            };
            let number = number.filter(|number| *number >= min);
            *setting = number.ok_or_else(|| format!("expected an integer of at least {min}"))?;
        }
        Ok(())
    }

    /// Returns how many unsent bytes a subscriber may have before it is disconnected.
    pub(crate) fn pubsub_buffer_limit(&self) -> usize {
        self.pubsub_buffer_bytes.try_into().unwrap_or(usize::MAX)
    }

    /// Returns how long a connection may be silent before the kernel probes it, unless keepalive is off.
    pub(crate) fn keepalive(&self) -> Option<Duration> {
        positive_seconds(self.keepalive_seconds)
    }

    /// Returns how long a client may be idle before it is disconnected, if there is a limit.
    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        positive_seconds(self.idle_seconds)
    }

    pub(super) fn packing(&self) -> Packing {
        Packing {
            fields: self.packed_fields.try_into().unwrap_or(0),
            length: self.packed_length.try_into().unwrap_or(0),
        }
    }

    /// True if the command should be timed. Two clock reads cost as much as a fast command, so fast commands
    /// are only timed if the threshold is below a millisecond.
    pub(super) fn may_be_slow(&self, spec: &Spec) -> bool {
        self.slower_than >= 0 && (self.slower_than < 1000 || !spec.has(table::FAST))
    }
}

fn positive_seconds(seconds: i64) -> Option<Duration> {
    (seconds > 0).then(|| Duration::from_secs(seconds.unsigned_abs()))
}

impl Turn<'_> {
    /// Returns the read-only settings that clients query.
    fn fixed(&self) -> [(&'static str, String); 4] {
        [
            ("aclfile", self.server.acl.file().map_or_default(|path| path.display().to_string())),
            ("appendonly", "no".to_owned()),
            ("databases", self.server.engine.databases().to_string()),
            ("save", String::new()),
        ]
    }

    pub(super) fn config_get(&mut self, patterns: &[Bytes]) {
        let Limit { bytes, policy } = self.server.engine.limit();
        let mut all = self.fixed().to_vec();
        all.extend([("maxmemory", bytes.to_string()), ("maxmemory-policy", policy.to_string())]);
        all.push((NOTIFICATIONS, self.server.settings.notifications.to_string()));
        all.push((PROTECTED_MODE, if self.server.settings.is_protected { "yes" } else { "no" }.to_owned()));
        for (names, _, value) in self.server.settings.all() {
            all.extend(names.iter().map(|name| (*name, value.to_string())));
        }
        for ((names, _), value) in ENCODING_HINTS.iter().zip(self.server.settings.encoding_hints) {
            all.extend(names.iter().map(|name| (*name, value.to_string())));
        }
        all.retain(|(name, _)| {
            patterns.iter().any(|pattern| pattern::matches(&pattern.to_ascii_lowercase(), name.as_bytes()))
        });
        self.connection.sink(|out| out.map(all.len()));
        for text in all.iter().flat_map(|(name, value)| [*name, value]) {
            reply::text(&mut self.connection.replies, text.as_bytes());
        }
    }

    /// Executes `CONFIG SET`. If any name or value is invalid, no setting is changed.
    pub(super) fn config_set(&mut self, arguments: &[&[u8]]) -> Done {
        let (pairs @ [_, ..], []) = arguments.as_chunks() else {
            return Err(error(CommandError::Count("config|set".to_owned())));
        };
        let (mut settings, mut limit) = (self.server.settings, self.server.engine.limit());
        for pair in pairs {
            let [name, mut value] = pair.map(shown);
            let name = name.to_ascii_lowercase();
            if name != NOTIFICATIONS {
                value.make_ascii_lowercase();
            }
            let failed = |why: &dyn ToString| {
                error(format_args!(
                    "ERR CONFIG SET failed (possibly related to argument '{name}') - {}",
                    why.to_string()
                ))
            };
            if name == "maxmemory" {
                limit.bytes =
                    node::size(&value).map_err(|why| failed(&why))?.try_into().unwrap_or(usize::MAX);
            } else if name == "maxmemory-policy" {
                limit.policy = value.parse().map_err(|why| failed(&why))?;
            } else if RuntimeSettings::has(&name) {
                settings.set(&name, &value).map_err(|why| failed(&why))?;
            } else if let Some(hint) = ENCODING_HINTS.iter().position(|(names, _)| names.contains(&&*name)) {
                settings.encoding_hints[hint] =
                    integer(value.as_bytes()).ok_or_else(|| failed(&"expected an integer"))?;
            } else {
                match self.fixed().into_iter().find(|(known, _)| *known == name) {
                    Some((_, fixed)) if fixed == value => {}
                    Some(_) => return Err(failed(&"can't set immutable config")),
                    None => {
                        return Err(error(format_args!(
                            "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
                        )));
                    }
                }
            }
        }
        let was_protected = self.server.settings.is_protected;
        self.server.settings = settings;
        if !was_protected {
            self.server.enforce_protected_mode();
            self.quit_if_denied();
        }
        self.server.limit(limit);
        // Let `dispatch` apply a new `notify-keyspace-events` value, after it has handled the events from
        // earlier commands of the same transaction.
        self.server.needs_dispatch = true;
        if self.unit.is_none() && self.server.engine.cluster().is_none() {
            // Call `unit_for` only for its eviction, so that a lower memory limit takes effect immediately.
            self.unit_for([].into_iter(), false)?;
        }
        self.status("OK")
    }
}
