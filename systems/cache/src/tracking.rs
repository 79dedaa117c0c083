//! Key tracking for client-side caching, as in Redis's `CLIENT TRACKING`.
//!
//! A client that caches values must not use stale ones. The server therefore remembers which keys each client
//! has read, and sends an *invalidation* when one changes. The key is then untracked until the client reads
//! it again.
//!
//! The table is bounded. When it is full, a key is invalidated even though it hasn't changed. Clients in
//! *broadcast* mode don't use the table. They get invalidations for all keys with certain prefixes.
//!
//! Unlike in Redis, a `NOLOOP` client stays in the table when it changes a key. It knows the new value, which
//! becomes stale when another client changes the key.
//!
//! The caller is responsible for sending the invalidations.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use bytes::Bytes;
use foldhash::fast::SeedableRandomState;
use indexmap::IndexMap;
use smallvec::SmallVec;

use crate::command::{Command, Mode, TrackingOptions};
use crate::effect::Changes;
use crate::slots::{SLOTS, slot};

/// The default limit on the number of (key, client) pairs in the table.
pub(crate) const DEFAULT_MAX_PAIRS: usize = 1_000_000;

/// The maximum number of pending invalidations per client. Beyond that, the client must discard its whole
/// cache.
const MAX_NOTICES: usize = 1_000;

/// The maximum number of invalidations that [`Repeats`] holds for resending. Beyond that, the client must
/// discard its whole cache.
const MAX_REPEATS: usize = 100;

/// A connection ID.
pub type ClientId = u64;

/// An invalidation, which tells a client what to discard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// Discard the cached value of this key.
    Key(Bytes),
    /// Discard all cached values.
    Everything,
}

/// The invalidations that must be resent to a client.
///
/// An invalidation is sent immediately, so it can overtake earlier replies that are waiting for replication.
/// The client would cache their stale values forever. The invalidation is therefore repeated after each such
/// reply.
#[derive(Debug, Default)]
pub struct Repeats(VecDeque<(Notice, u64)>);

impl Repeats {
    /// Records an invalidation that overtakes pending replies. `last` is the number of the latest such reply.
    pub fn add(&mut self, notice: &Notice, last: u64) {
        let notice = match notice {
            // Copy the key, because a slice would keep the whole request in memory.
            Notice::Key(key) if self.0.len() < MAX_REPEATS => Notice::Key(Bytes::copy_from_slice(key)),
            _ => {
                self.0.clear();
                Notice::Everything
            }
        };
        self.0.push_back((notice, last));
    }

    /// Returns the invalidations to repeat after sending the replies up to `number`.
    pub fn after(&mut self, number: u64) -> Vec<Notice> {
        let again = self.0.iter().map(|(notice, _)| notice.clone()).collect();
        self.0.retain(|(_, last)| *last > number);
        again
    }

    /// Whether there is nothing to repeat.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The state for `CLIENT TRACKING`: each client's settings, the keys that it has read, and its pending
/// invalidations.
#[derive(Debug)]
pub struct Tracking {
    clients: BTreeMap<ClientId, Client>,
    /// The clients that have read each key. The table is partitioned by ranges of hash slots.
    parts: Vec<IndexMap<Box<[u8]>, Readers, SeedableRandomState>>,
    /// The current number of (key, client) pairs. `max` is the limit.
    pairs: usize,
    max: usize,
    /// A counter that selects the key to evict when the table is full.
    next: usize,
    /// The clients in broadcast mode.
    broadcasts: BTreeSet<ClientId>,
    /// The unsent invalidations.
    notices: Notices,
}

/// The pending invalidations of each client.
#[derive(Debug, Default)]
struct Notices(BTreeMap<ClientId, Vec<Notice>>);

impl Notices {
    /// Queues an invalidation. If the client has too many, replaces them with one that invalidates
    /// everything.
    fn add(&mut self, client: ClientId, key: &Bytes) {
        let notices = self.0.entry(client).or_default();
        if notices.last() == Some(&Notice::Everything) {
            return;
        }
        if notices.len() < MAX_NOTICES {
            notices.push(Notice::Key(key.clone()));
        } else {
            *notices = vec![Notice::Everything];
        }
    }
}

/// The clients that have read a key, in ascending order.
type Readers = SmallVec<ClientId, 2>;

/// The settings of a client that tracks keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Client {
    /// The tracking modes.
    pub modes: BTreeSet<Mode>,
    /// The key prefixes to track in broadcast mode. A client that gives no prefix tracks all keys.
    pub prefixes: Vec<Bytes>,
    /// The connection to redirect invalidations to, if any.
    pub redirect: Option<ClientId>,
    /// True if `CLIENT CACHING` has overridden the `OPTIN` or `OPTOUT` default for the next command.
    pub is_excepted: bool,
    /// True if the redirect target has disconnected.
    pub is_broken: bool,
}

impl Tracking {
    /// Creates a table that is partitioned into `parts` ranges of hash slots. Each part can be
    /// [invalidated](Tracking::move_away) separately when its slots move to another node.
    pub(crate) fn new(parts: usize, hasher: SeedableRandomState) -> Tracking {
        Tracking {
            clients: BTreeMap::new(),
            parts: vec![IndexMap::with_hasher(hasher); parts],
            pairs: 0,
            max: DEFAULT_MAX_PAIRS,
            next: 0,
            broadcasts: BTreeSet::new(),
            notices: Notices::default(),
        }
    }

    /// Creates a table with a random hash seed, so that clients can't choose colliding keys.
    pub fn with_random_seed(parts: usize) -> Tracking {
        Tracking::new(parts, SeedableRandomState::random())
    }

    /// Creates a table with a fixed hash seed, for tests.
    pub fn with_fixed_seed(parts: usize) -> Tracking {
        Tracking::new(parts, SeedableRandomState::fixed())
    }

    /// Whether any client tracks keys.
    pub fn is_on(&self) -> bool {
        !self.clients.is_empty()
    }

    /// The settings of a client that tracks keys.
    pub fn client(&self, client: ClientId) -> Option<&Client> {
        self.clients.get(&client)
    }

    /// Returns the number of clients, keys, (key, client) pairs and prefixes.
    pub fn counts(&self) -> [usize; 4] {
        let keys = self.parts.iter().map(IndexMap::len).sum();
        let prefixes: BTreeSet<&Bytes> = self.clients.values().flat_map(|client| &client.prefixes).collect();
        [self.clients.len(), keys, self.pairs, prefixes.len()]
    }

    /// Changes whether and how a client tracks keys.
    ///
    /// # Errors
    /// Fails with Redis's error message if the options conflict with each other or with the client's current
    /// options.
    pub fn set(&mut self, client: ClientId, options: TrackingOptions) -> Result<(), String> {
        let TrackingOptions { is_on, modes, prefixes, redirect } = options;
        if !is_on {
            self.remove(client);
            return Ok(());
        }
        let before = self.clients.get(&client);
        let has = |mode| modes.contains(&mode);
        let had = |mode| before.is_some_and(|before| before.modes.contains(&mode));
        if !prefixes.is_empty() && !has(Mode::Broadcast) {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".to_owned());
        }
        if before.is_some() && had(Mode::Broadcast) != has(Mode::Broadcast) {
            return Err(switched("BCAST mode on/off"));
        }
        if has(Mode::Broadcast) && (has(Mode::OptIn) || has(Mode::OptOut)) {
            return Err("ERR OPTIN and OPTOUT are not compatible with BCAST".to_owned());
        }
        if has(Mode::OptIn) && has(Mode::OptOut) {
            return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".to_owned());
        }
        if had(Mode::OptIn) && has(Mode::OptOut) || had(Mode::OptOut) && has(Mode::OptIn) {
            return Err(switched("OPTIN/OPTOUT mode"));
        }
        let mut all = before.map_or_default(|before| before.prefixes.clone());
        if has(Mode::Broadcast) {
            add_prefixes(&mut all, prefixes)?;
        }
        if has(Mode::Broadcast) {
            self.broadcasts.insert(client);
        }
        let next = Client { modes, prefixes: all, redirect, ..Client::default() };
        self.clients.insert(client, next);
        Ok(())
    }

    /// Turns tracking off for a client. Its entries are removed lazily, when their keys change. Removing the
    /// last client clears the table, because changes are no longer reported after that.
    pub fn remove(&mut self, client: ClientId) {
        self.clients.remove(&client);
        self.broadcasts.remove(&client);
        self.notices.0.remove(&client);
        if self.clients.is_empty() && self.pairs > 0 {
            self.clear();
        }
    }

    /// Handles `CLIENT CACHING YES` (if `is_cached` is true) or `CLIENT CACHING NO`. They turn tracking on or
    /// off for the client's next command, and need the mode `OPTIN` or `OPTOUT` respectively.
    ///
    /// # Errors
    /// Fails with Redis's error message if the client isn't in the matching mode.
    pub fn except(&mut self, client: ClientId, is_cached: bool) -> Result<(), String> {
        let Some(client) = self.clients.get_mut(&client) else {
            return Err("ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT \
                        mode enabled"
                .to_owned());
        };
        let (word, mode, name) =
            if is_cached { ("YES", Mode::OptIn, "OPTIN") } else { ("NO", Mode::OptOut, "OPTOUT") };
        if !client.modes.contains(&mode) {
            return Err(format!(
                "ERR CLIENT CACHING {word} is only valid when tracking is enabled in {name} mode."
            ));
        }
        client.is_excepted = true;
        Ok(())
    }

    /// Records that a client's redirect target has disconnected.
    pub fn break_redirect(&mut self, client: ClientId) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.is_broken = true;
        }
    }

    /// Tracks the keys that a client's command reads. Then clears any `CLIENT CACHING` override, which only
    /// applies to one command.
    pub fn executes(&mut self, client: ClientId, command: &Command) {
        if command.reads() {
            self.reads(client, command.keys().iter().map(|key| &**key));
        }
        self.ends_exception(client);
    }

    /// Clears a client's `CLIENT CACHING` override. Call this after the command, script or transaction that
    /// the override applied to.
    pub fn ends_exception(&mut self, client: ClientId) {
        if let Some(known) = self.clients.get_mut(&client) {
            known.is_excepted = false;
        }
    }

    /// Tracks the keys that a client has read, if its mode requires that.
    pub fn reads<'a>(&mut self, client: ClientId, keys: impl Iterator<Item = &'a [u8]>) {
        let Some(known) = self.clients.get(&client) else { return };
        let is_excepted = known.is_excepted;
        let is_tracked = if known.modes.contains(&Mode::OptIn) { is_excepted } else { !is_excepted };
        if !is_tracked || known.modes.contains(&Mode::Broadcast) {
            return;
        }
        for key in keys {
            let part = self.part_of(key);
            let readers = match self.parts[part].get_mut(key) {
                Some(readers) => readers,
                None => self.parts[part].entry(key.into()).or_default(),
            };
            if let Err(place) = readers.binary_search(&client) {
                readers.insert(place, client);
                self.pairs += 1;
            }
        }
        self.shrink();
    }

    /// Queues invalidations for a changed key. `by` is the client that changed it, if known.
    pub(crate) fn changed(&mut self, key: &Bytes, by: Option<ClientId>) {
        let ignores =
            |client: &ClientId, known: &Client| Some(*client) == by && known.modes.contains(&Mode::NoLoop);
        let part = self.part_of(key);
        if let Some(place) = self.parts[part].get_index_of(&key[..]) {
            let Some((_, readers)) = self.parts[part].get_index_mut(place) else { return };
            let before = readers.len();
            readers.retain(|client| {
                // Drop readers that have since turned tracking off or switched to broadcast mode. Broadcast
                // clients are notified below.
                let known = self.clients.get(client).filter(|known| !known.modes.contains(&Mode::Broadcast));
                let Some(known) = known else { return false };
                let stays = ignores(client, known);
                if !stays {
                    self.notices.add(*client, key);
                }
                stays
            });
            self.pairs -= before - readers.len();
            if readers.is_empty() {
                self.parts[part].swap_remove_index(place);
            }
        }
        let broadcasts =
            self.broadcasts.iter().filter_map(|client| Some((client, self.clients.get(client)?)));
        for (client, known) in broadcasts.filter(|(client, known)| !ignores(client, known)) {
            // As in Redis, the empty prefix can coexist with other prefixes, and causes its own invalidation.
            for _ in known.prefixes.iter().filter(|prefix| key.starts_with(prefix)) {
                self.notices.add(*client, key);
            }
        }
    }

    /// Queues invalidations for a set of changes. `by` is the client that made them, if known.
    pub fn changed_all(&mut self, changes: &Changes, by: Option<ClientId>) {
        if changes.is_all {
            return self.clear();
        }
        for key in &changes.keys {
            self.changed(key, by);
        }
        for key in &changes.gone {
            self.changed(key, None);
        }
    }

    /// Invalidates all tracked keys in one range of slots. Call this when another process may be serving
    /// those slots, because this process would miss their changes.
    pub fn move_away(&mut self, part: usize) {
        for (key, readers) in self.parts[part].split_off(0) {
            self.drop_key(key, readers);
        }
        for client in &self.broadcasts {
            self.notices.0.insert(*client, vec![Notice::Everything]);
        }
    }

    /// Empties the table, and tells every tracking client to discard its whole cache.
    pub fn clear(&mut self) {
        self.parts.iter_mut().for_each(IndexMap::clear);
        self.pairs = 0;
        let everything = |client: &ClientId| (*client, vec![Notice::Everything]);
        self.notices.0 = self.clients.keys().map(everything).collect();
    }

    /// Takes a client's pending invalidations, which go to the client or its redirect target.
    pub fn take(&mut self, client: ClientId) -> Vec<Notice> {
        self.notices.0.remove(&client).unwrap_or_default()
    }

    /// Takes the pending invalidations of all clients.
    pub fn take_all(&mut self) -> BTreeMap<ClientId, Vec<Notice>> {
        mem::take(&mut self.notices.0)
    }

    fn part_of(&self, key: &[u8]) -> usize {
        if self.parts.len() == 1 { 0 } else { usize::from(slot(key)) * self.parts.len() / usize::from(SLOTS) }
    }

    /// Evicts keys until the table is within its limit. Visits the parts round-robin, so that none is drained
    /// first.
    fn shrink(&mut self) {
        while self.pairs > self.max {
            self.next = self.next.wrapping_add(1);
            let parts = self.parts.len();
            let part =
                (0..parts).map(|step| (self.next + step) % parts).find(|part| !self.parts[*part].is_empty());
            let Some(part) = part else { return };
            // Pick a pseudo-random key by multiplicative hashing of the counter.
            let place = self.next.wrapping_mul(0x9e37_79b9) % self.parts[part].len();
            if let Some((key, readers)) = self.parts[part].swap_remove_index(place) {
                self.drop_key(key, readers);
            }
        }
    }

    /// Tells the clients that have read a key to discard it, since it is no longer in the table.
    fn drop_key(&mut self, key: Box<[u8]>, readers: Readers) {
        self.pairs -= readers.len();
        let key = Bytes::from(key);
        for client in readers.into_iter().filter(|client| self.clients.contains_key(client)) {
            self.notices.add(client, &key);
        }
    }
}

fn switched(what: &str) -> String {
    format!(
        "ERR You can't switch {what} before disabling tracking for this client, and then re-enabling it with a different mode."
    )
}

/// Adds prefixes for broadcast mode. Rejects overlapping prefixes, which would invalidate a key twice.
fn add_prefixes(all: &mut Vec<Bytes>, new: Vec<Bytes>) -> Result<(), String> {
    let overlaps = |one: &Bytes, other: &Bytes| one.starts_with(other) || other.starts_with(one);
    let rejected = |new: &Bytes, which: &str, old: &Bytes| {
        let (new, old) = (String::from_utf8_lossy(new), String::from_utf8_lossy(old));
        let why = "Prefixes for a single client must not overlap.";
        Err(format!("ERR Prefix '{new}' overlaps with {which} prefix '{old}'. {why}"))
    };
    for (place, prefix) in new.iter().enumerate() {
        if let Some(old) = all.iter().find(|old| overlaps(prefix, old)) {
            return rejected(prefix, "an existing", old);
        }
        if let Some(other) = new[place + 1..].iter().find(|other| overlaps(prefix, other)) {
            return rejected(prefix, "another provided", other);
        }
    }
    if new.is_empty() && !all.contains(&Bytes::new()) {
        all.push(Bytes::new());
    }
    all.extend(new);
    all.sort();
    Ok(())
}

#[cfg(test)]
mod tests;
