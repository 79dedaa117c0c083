//! Client-side caching: which clients have read which keys, and have to be told when these change.
//!
//! A client that keeps values itself must not use one that is outdated. So the server remembers which keys each client
//! has read, and sends it an *invalidation* when one of them changes: `CLIENT TRACKING` of Redis. An invalidation also
//! ends the tracking of its key, until the client reads it again.
//!
//! The table is bounded: when it is full, the invalidation of some key is sent although the key has not changed. Clients
//! in *broadcast* mode need no table. They get the invalidations of all keys with certain prefixes, read or not.
//!
//! One difference to Redis: with `NOLOOP`, a client that changes a key itself remains in the table. It then knows the new
//! value, and the next client that changes it makes that outdated.
//!
//! Not here: how notices are sent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use bytes::Bytes;
use foldhash::fast::SeedableRandomState;
use indexmap::IndexMap;
use smallvec::SmallVec;

use crate::command::{Command, Mode, TrackingOptions};
use crate::effect::Changes;
use crate::slots::{SLOTS, slot};

/// How many pairs of a key and a client the table has at most.
pub const MOST: usize = 1_000_000;

/// How many keys a client is told to discard at once. Above that, it has to discard everything.
const MOST_NOTICES: usize = 1_000;

/// How many notices are repeated, at most. Above that, the client has to discard everything.
const MOST_REPEATS: usize = 100;

/// The number of a connection.
pub type ClientId = u64;

/// What a client has to discard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The value of this key.
    Key(Bytes),
    /// All values.
    Everything,
}

/// The notices that a client has to get again.
///
/// A client is told of a change at once. But replies from before the change may still wait for acknowledgements, and the client
/// would keep an outdated value in them for ever. So the notice is repeated behind each of them.
#[derive(Debug, Default)]
pub struct Repeats(VecDeque<(Notice, u64)>);

impl Repeats {
    /// A notice is sent while replies wait. `last` is the number of the latest one.
    pub fn add(&mut self, notice: &Notice, last: u64) {
        let notice = match notice {
            // A copy: a slice would keep the whole request in memory.
            Notice::Key(key) if self.0.len() < MOST_REPEATS => Notice::Key(Bytes::copy_from_slice(key)),
            _ => {
                self.0.clear();
                Notice::Everything
            }
        };
        self.0.push_back((notice, last));
    }

    /// The replies up to this number are sent. Returns what has to follow them.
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

/// The clients that track keys.
#[derive(Debug)]
pub struct Tracking {
    clients: BTreeMap<ClientId, Client>,
    /// The clients that have read each key, in parts of neighbouring slots.
    parts: Vec<IndexMap<Box<[u8]>, Readers, SeedableRandomState>>,
    /// How many pairs of a key and a client there are, and how many there may be.
    pairs: usize,
    most: usize,
    /// Selects the key that has to go when the table is full.
    next: usize,
    /// The clients in broadcast mode.
    broadcasts: BTreeSet<ClientId>,
    /// What was not sent yet, for each client.
    notices: Notices,
}

/// What has to be sent to each client.
#[derive(Debug, Default)]
struct Notices(BTreeMap<ClientId, Vec<Notice>>);

impl Notices {
    /// Adds a key. A client for which there are too many discards everything instead.
    fn add(&mut self, client: ClientId, key: &Bytes) {
        let notices = self.0.entry(client).or_default();
        if notices.last() == Some(&Notice::Everything) {
            return;
        }
        if notices.len() < MOST_NOTICES {
            notices.push(Notice::Key(key.clone()));
        } else {
            *notices = vec![Notice::Everything];
        }
    }
}

/// The clients that have read a key, in ascending order.
type Readers = SmallVec<[ClientId; 2]>;

/// The settings of a client that tracks keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Client {
    /// How it tracks keys.
    pub modes: BTreeSet<Mode>,
    /// The beginnings of the keys that are of interest, in broadcast mode. All are without one.
    pub prefixes: Vec<Bytes>,
    /// The connection that gets the invalidations, if it is another one.
    pub redirect: Option<ClientId>,
    /// Whether `CLIENT CACHING` makes an exception for the next command.
    pub is_excepted: bool,
    /// Whether the connection that gets the invalidations has ended.
    pub is_broken: bool,
}

impl Tracking {
    /// For keys in this many parts, of which each can [move](Tracking::move_away) by itself.
    pub fn new(parts: usize, hasher: SeedableRandomState) -> Tracking {
        Tracking {
            clients: BTreeMap::new(),
            parts: vec![IndexMap::with_hasher(hasher); parts],
            pairs: 0,
            most: MOST,
            next: 0,
            broadcasts: BTreeSet::new(),
            notices: Notices::default(),
        }
    }

    /// The same, with a random hash seed, so that clients cannot choose keys that collide.
    pub fn with_random_seed(parts: usize) -> Tracking {
        Tracking::new(parts, SeedableRandomState::random())
    }

    /// The same, always with the same hash seed, for tests.
    pub fn with_fixed_seed(parts: usize) -> Tracking {
        Tracking::new(parts, SeedableRandomState::fixed())
    }

    /// Sets how many pairs of a key and a client the table has at most.
    #[must_use]
    pub fn with_most(self, most: usize) -> Tracking {
        Tracking { most, ..self }
    }

    /// Whether any client tracks keys.
    pub fn is_on(&self) -> bool {
        !self.clients.is_empty()
    }

    /// The settings of a client that tracks keys.
    pub fn client(&self, client: ClientId) -> Option<&Client> {
        self.clients.get(&client)
    }

    /// The numbers of clients, keys, pairs of a key and a client, and prefixes.
    pub fn counts(&self) -> [usize; 4] {
        let keys = self.parts.iter().map(IndexMap::len).sum();
        let prefixes: BTreeSet<&Bytes> = self.clients.values().flat_map(|client| &client.prefixes).collect();
        [self.clients.len(), keys, self.pairs, prefixes.len()]
    }

    /// Changes whether and how a client tracks keys.
    ///
    /// # Errors
    /// The options exclude each other, or do not fit those of before. The text is that of Redis.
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
        let mut all = before.map(|before| before.prefixes.clone()).unwrap_or_default();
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

    /// The client no longer tracks keys. Its entries in the table are removed when their keys change, or with the last client:
    /// from then on, changes are not noticed.
    pub fn remove(&mut self, client: ClientId) {
        self.clients.remove(&client);
        self.broadcasts.remove(&client);
        self.notices.0.remove(&client);
        if self.clients.is_empty() && self.pairs > 0 {
            self.clear();
        }
    }

    /// Makes an exception for the next command of a client: its keys are tracked with `OPTIN`, and not with `OPTOUT`.
    ///
    /// # Errors
    /// The client has not chosen that mode. The text is that of Redis.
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

    /// The connection that gets the invalidations of this client has ended.
    pub fn break_redirect(&mut self, client: ClientId) {
        if let Some(client) = self.clients.get_mut(&client) {
            client.is_broken = true;
        }
    }

    /// A client executes a command. If that reads keys, they are tracked from now on.
    pub fn executes(&mut self, client: ClientId, command: &Command) {
        if command.reads() {
            self.reads(client, command.keys().iter().map(|key| &**key));
        }
        self.ends_exception(client);
    }

    /// The command, script or transaction after a `CLIENT CACHING` has ended.
    pub fn ends_exception(&mut self, client: ClientId) {
        if let Some(known) = self.clients.get_mut(&client) {
            known.is_excepted = false;
        }
    }

    /// A client has read these keys.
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

    /// A key has changed, by a command of this client if it is known.
    pub fn changed(&mut self, key: &Bytes, by: Option<ClientId>) {
        let ignores =
            |client: &ClientId, known: &Client| Some(*client) == by && known.modes.contains(&Mode::NoLoop);
        let part = self.part_of(key);
        if let Some(place) = self.parts[part].get_index_of(&key[..]) {
            let Some((_, readers)) = self.parts[part].get_index_mut(place) else { return };
            let before = readers.len();
            readers.retain(|client| {
                // The client may have been in another mode when it read the key.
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
            // As in Redis, the empty prefix can be there beside others, and then counts by itself.
            for _ in known.prefixes.iter().filter(|prefix| key.starts_with(prefix)) {
                self.notices.add(*client, key);
            }
        }
    }

    /// These keys have changed, by commands of this client if it is known.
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

    /// From now on, this process may not learn of changes in this part: another one may serve it.
    pub fn move_away(&mut self, part: usize) {
        for (key, readers) in self.parts[part].split_off(0) {
            self.drop_key(key, readers);
        }
        for client in &self.broadcasts {
            self.notices.0.insert(*client, vec![Notice::Everything]);
        }
    }

    /// All keys have changed, or may have.
    pub fn clear(&mut self) {
        self.parts.iter_mut().for_each(IndexMap::clear);
        self.pairs = 0;
        let everything = |client: &ClientId| (*client, vec![Notice::Everything]);
        self.notices.0 = self.clients.keys().map(everything).collect();
    }

    /// Takes what has to be sent to this client, or because of it.
    pub fn take(&mut self, client: ClientId) -> Vec<Notice> {
        self.notices.0.remove(&client).unwrap_or_default()
    }

    /// Takes all that has to be sent.
    pub fn take_all(&mut self) -> BTreeMap<ClientId, Vec<Notice>> {
        mem::take(&mut self.notices.0)
    }

    fn part_of(&self, key: &[u8]) -> usize {
        if self.parts.len() == 1 { 0 } else { usize::from(slot(key)) * self.parts.len() / usize::from(SLOTS) }
    }

    /// Removes keys until the table has its size. They are chosen in turns, so that no part is emptied first.
    fn shrink(&mut self) {
        while self.pairs > self.most {
            self.next = self.next.wrapping_add(1);
            let parts = self.parts.len();
            let part =
                (0..parts).map(|step| (self.next + step) % parts).find(|part| !self.parts[*part].is_empty());
            let Some(part) = part else { return };
            // Multiples of an odd constant are spread evenly.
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

/// Adds prefixes for the broadcast mode. One that begins with another would lead to two invalidations of a key.
fn add_prefixes(all: &mut Vec<Bytes>, new: Vec<Bytes>) -> Result<(), String> {
    let overlaps = |one: &Bytes, other: &Bytes| one.starts_with(other) || other.starts_with(one);
    let refused = |new: &Bytes, which: &str, old: &Bytes| {
        let (new, old) = (String::from_utf8_lossy(new), String::from_utf8_lossy(old));
        let why = "Prefixes for a single client must not overlap.";
        Err(format!("ERR Prefix '{new}' overlaps with {which} prefix '{old}'. {why}"))
    };
    for (place, prefix) in new.iter().enumerate() {
        if let Some(old) = all.iter().find(|old| overlaps(prefix, old)) {
            return refused(prefix, "an existing", old);
        }
        if let Some(other) = new[place + 1..].iter().find(|other| overlaps(prefix, other)) {
            return refused(prefix, "another provided", other);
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
