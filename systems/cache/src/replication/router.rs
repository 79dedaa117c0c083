//! Routes each command to its shard or to all shards that this process leads, or rejects it (rule D3 in
//! `replication`).
//!
//! All changes to a shard in one pass form one record. Commands with no flush between them, such as those in
//! a transaction or script, are therefore replicated atomically.

use super::{CommandOutcome, Joining, Node, Wait};
use crate::bug::Bug;
use crate::command::table::{self, Combine, Spec};
use crate::command::{Command, options};
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::reply::{self, Sink};
use crate::request::MAX_CLUSTER_STRING_SIZE;
use crate::slots::{SLOTS, slot};
use crate::store::commands::databases::ONLY_DATABASE_0;
use crate::store::{Context, Millis, Store};

/// The number of changed bytes in one event loop pass above which writes are rejected. A pass's changes are
/// sent as one message, which must stay below 4 GiB. Only scripts and commands such as `SUNIONSTORE` can
/// reach the limit, because they can change far more data than they contain.
const MAX_CHANGED: usize = 1 << 30;

/// The error for a write to a collection while some replica may be unable to decode it.
const NOT_ENABLED: &str = "TRYAGAIN lists, sets and sorted sets are not enabled in this cluster yet";

/// The reason why a command wasn't executed. Nothing was changed, and no reply was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdmissionError {
    /// The client gets this error.
    Error(String),
    /// The command should be retried after the next tick. Its shard is paused for a change of primary, or
    /// writes are throttled until a copy or an eviction catches up.
    Later,
}

/// Returns the hash slot that all keys share. `known` is the slot of any keys that were checked earlier.
/// Fails with `CROSSSLOT` if the slots differ.
fn common_slot<'a>(
    known: Option<u16>,
    mut keys: impl Iterator<Item = &'a [u8]>,
) -> Result<Option<u16>, AdmissionError> {
    keys.try_fold(known, |known, key| match (known, slot(key)) {
        (Some(known), slot) if known != slot => {
            Err(AdmissionError::Error("CROSSSLOT Keys in request don't hash to the same slot".to_owned()))
        }
        (_, slot) => Ok(Some(slot)),
    })
}

impl Node {
    /// Returns the [common slot](common_slot) of these keys. In an unsharded cluster, that is always slot 0.
    pub fn slot_of<'a>(
        &self,
        known: Option<u16>,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Result<Option<u16>, AdmissionError> {
        if self.map.is_unsharded() { Ok(Some(0)) } else { common_slot(known, keys) }
    }

    /// Returns the slot in which to execute a command. Returns `None` for a command that needs no shard, such
    /// as `PING`, or that spans all shards.
    fn route(&self, spec: &Spec, words: &[&[u8]], database: usize) -> Result<Option<u16>, AdmissionError> {
        if self.map.is_unsharded() {
            // Route every command that uses data to the only shard. That includes keyless commands such as
            // `DBSIZE`, but not `PING`.
            let uses_data = spec.writes() || spec.has(table::READS) || spec.keys(words).next().is_some();
            return Ok(uses_data.then_some(0));
        }
        if database != 0 {
            return Err(AdmissionError::Error(ONLY_DATABASE_0.to_owned()));
        }
        common_slot(None, spec.keys(words))
    }

    /// Executes a command that [`find`](crate::command::table::find) has accepted, and writes its reply to
    /// `context`. Returns the condition, if any, that must hold before the reply is sent.
    pub fn call(
        &mut self,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
    ) -> Result<Option<Wait>, AdmissionError> {
        self.recheck_memory(context.now);
        if let Some(slot) = self.route(spec, words, context.database)? {
            self.admit(slot, spec.writes())?;
            if spec.has(table::STREAM | table::WRITES) && !self.map.has_streams() {
                return Err(AdmissionError::Error(
                    "TRYAGAIN streams are not enabled in this cluster yet".to_owned(),
                ));
            }
            if spec.has(table::COLLECTION | table::WRITES) && !self.map.has_collections() {
                return Err(AdmissionError::Error(NOT_ENABLED.to_owned()));
            }
            let shard = self.shard_of_slot(slot);
            let has_changed = self.execute_on_shard(shard, spec, words, context);
            if spec.has(table::BLOCKS) && has_changed && self.bugs.has(Bug::UnblockEarly) {
                return Ok(None);
            }
            return Ok(self.wait(shard, spec.writes(), has_changed));
        }
        // Use an empty store to validate the arguments, and to execute commands that need no shard.
        let from = context.out.out.len();
        Store::default().call_within(MAX_CLUSTER_STRING_SIZE, spec, words, context, None);
        let Some(combine) = spec.combine.filter(|_| context.out.out[from] != b'-') else { return Ok(None) };
        context.out.out.truncate(from);
        self.call_all(combine, spec, words, context)
    }

    /// Executes a parsed command like [`call`](Node::call), but writes an error as the reply.
    pub fn execute(&mut self, command: Command, now: Millis, out: &mut impl Sink) -> CommandOutcome {
        match command.as_call(now, out, |spec, words, context| self.call(spec, words, context)) {
            None => CommandOutcome::Replied(None),
            Some(Ok(wait)) => CommandOutcome::Replied(wait),
            Some(Err(AdmissionError::Later)) => CommandOutcome::Later(command),
            Some(Err(AdmissionError::Error(text))) => {
                reply::error(out.bytes(), &text);
                CommandOutcome::Replied(None)
            }
        }
    }

    /// Checks that commands for this slot can be executed in this pass.
    pub fn admit(&self, slot: u16, writes: bool) -> Result<(), AdmissionError> {
        self.rejection(self.shard_of_slot(slot), slot, writes).map_or(Ok(()), Err)
    }

    /// True if this pass has changed so much data that further writes are rejected.
    pub fn is_batch_full(&self) -> bool {
        self.changed > MAX_CHANGED
    }

    /// Whether commands for this slot may use more memory.
    pub fn has_room(&self, slot: u16) -> bool {
        self.shards[self.shard_of_slot(slot)].data.as_ref().is_some_and(|data| !data.store.is_over())
    }

    /// For [`Bug::RepeatScript`], returns a copy of a slot's shard before a script runs.
    pub fn before_script(&self, slot: u16) -> Option<Store> {
        let data =
            self.shards[self.shard_of_slot(slot)].data.as_ref().filter(|_| self.has(Bug::RepeatScript))?;
        Some(data.store.clone())
    }

    /// For [`Bug::RepeatScript`], swaps a slot's shard with `store` without replicating the change.
    pub fn exchange(&mut self, slot: u16, store: &mut Store) {
        let (shard, is_on) = (self.shard_of_slot(slot), self.has(Bug::RepeatScript));
        if let Some(data) = self.shards[shard].data.as_mut().filter(|_| is_on) {
            std::mem::swap(&mut data.store, store);
        }
    }

    pub(super) fn shard_of_slot(&self, slot: u16) -> usize {
        usize::from(slot) * self.shards.len() / usize::from(SLOTS)
    }

    /// Executes a command on one shard. Returns true if the command changed data. The removal of expired or
    /// evicted keys doesn't count as a change.
    fn execute_on_shard(
        &mut self,
        shard: usize,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
    ) -> bool {
        let holding = &mut self.shards[shard];
        let (Some(data), Some(lead)) = (&mut holding.data, &mut holding.lead) else { return false };
        let before = lead.effects.len();
        let mut effects = Some(&mut lead.effects);
        if self.bugs.has(Bug::RepeatSpop) && spec.name == "spop" {
            // Deliberate bug: replicate a second execution of `SPOP`, which may remove different members than
            // the primary does.
            let mut replica = data.store.clone();
            let end = context.out.out.len();
            replica.skip_random_number();
            replica.call_within(MAX_CLUSTER_STRING_SIZE, spec, words, context, effects.take());
            context.out.out.truncate(end);
        }
        data.store.record_events(self.event_classes);
        // Set `has_room` to stop the store from evicting keys itself. The memory limit covers all shards
        // together, so `Node::evict` enforces it.
        let has_room = context.has_room;
        context.has_room = has_room.or_else(|| Some(!data.store.is_over()));
        data.store.call_within(MAX_CLUSTER_STRING_SIZE, spec, words, context, effects);
        context.has_room = has_room;

        let effects = &lead.effects[before..];
        self.changed += effects.iter().map(Mutation::size).sum::<usize>();
        if let Some(changes) = &mut self.changes {
            changes.add_all(effects);
        }
        self.touched.insert(shard);
        let is_requested = |effect: &Mutation| {
            effect.selected().is_none()
                && !matches!(effect, Mutation::Key(Effect::Expired(_) | Effect::Evicted(_)))
        };
        let has_changed = effects.iter().any(is_requested);
        if data.store.has_events() {
            self.collect_events(shard);
        }
        has_changed
    }

    /// Executes a command for the shards that this process leads, and combines their replies. The cursor of
    /// `SCAN` is the number of the next shard.
    fn call_all(
        &mut self,
        combine: Combine,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
    ) -> Result<Option<Wait>, AdmissionError> {
        let mut shards: Vec<usize> = (0..self.shards.len()).filter(|shard| self.leads(*shard)).collect();
        let mut words = words.to_vec();
        let mut cursor = 0;
        if combine == Combine::Scan {
            let first = options::cursor(words[1]).unwrap_or(0);
            let count = options::of_scan(&words[2..], true).map_or(1, |scan| scan.count);
            let mut seen = 0;
            shards.retain(|shard| *shard >= first);
            let is_enough = |shard: &usize| {
                seen += self.keys_in(*shard);
                seen >= count
            };
            let taken = shards.iter().position(is_enough).map_or(shards.len(), |last| last + 1);
            cursor = shards.drain(taken..).next().unwrap_or(0);
            words[1] = b"0";
            words.extend([&b"COUNT"[..], b"9223372036854775807"]);
        }
        shards.iter().find_map(|shard| self.rejection(*shard, 0, spec.writes())).map_or(Ok(()), Err)?;
        let from = context.out.out.len();
        let mut replies = Vec::new();
        let mut all = None::<Wait>;
        for shard in shards {
            // Record the write for the first shard only. If async replication loses the command, it should
            // count as one lost write, not one per shard.
            let has_changed = self.execute_on_shard(shard, spec, &words, context) && all.is_none();
            replies.push(context.out.out.split_off(from));
            Wait::add(&mut all, self.wait(shard, spec.writes(), has_changed));
        }
        let out = &mut context.out;
        match combine {
            Combine::Status => reply::status(out.out, "OK"),
            Combine::Sum => reply::integer(out.out, replies.iter().map(|one| reply::header(one).0).sum()),
            Combine::Any => {
                replies.retain(|one| !reply::header(one).1.is_empty());
                let chosen = usize::try_from(self.number).unwrap_or(0).checked_rem(replies.len());
                match chosen {
                    Some(chosen) => out.out.append(&mut replies[chosen]),
                    None => out.nil(),
                }
            }
            Combine::List => concatenate(replies.iter().map(Vec::as_slice), out.out),
            Combine::Scan => {
                reply::cursor(out.out, cursor);
                concatenate(replies.iter().map(|one| &one[b"*2\r\n$1\r\n0\r\n".len()..]), out.out);
            }
        }
        Ok(all)
    }

    /// True if this process would execute a command for `shard` now. `writes` says whether the command is a
    /// write.
    pub fn serves(&self, shard: usize, writes: bool) -> bool {
        self.rejection(shard, 0, writes).is_none()
    }

    /// Returns the reason why this process can't execute a command for the shard now, if any.
    fn rejection(&self, shard: usize, slot: u16, writes: bool) -> Option<AdmissionError> {
        let known = &self.map.shards[shard];
        let is_unsharded = self.map.is_unsharded();
        let error = |text: &str| Some(AdmissionError::Error(text.to_owned()));
        let Some(lead) = &self.shards[shard].lead else {
            let primary = known.primary.filter(|primary| *primary != self.id && self.is_registered());
            let address = primary.and_then(|primary| self.map.nodes.get(&primary)).map(|node| &node.address);
            return match address {
                // Sentinel clients look up the primary again when they get `READONLY`.
                Some(_) if is_unsharded => error("READONLY This node is not the primary"),
                None if is_unsharded => error("MASTERDOWN This node doesn't know the primary"),
                Some(address) => error(&format!("MOVED {slot} {address}")),
                None => error("CLUSTERDOWN Hash slot not served"),
            };
        };
        if lead.is_stalled {
            return error(if is_unsharded {
                "MASTERDOWN The replicas don't respond"
            } else {
                "CLUSTERDOWN The replicas of this slot do not answer"
            });
        }
        let is_throttled =
            self.memory.throttles_writes || lead.joining.as_ref().is_some_and(Joining::throttles_writes);
        if lead.is_paused() || writes && is_throttled {
            return Some(AdmissionError::Later);
        }
        if writes && known.members.len() < self.map.min_in_sync {
            return error("NOREPLICAS Not enough good replicas to write.");
        }
        if writes && self.is_batch_full() {
            return error("OOM a script or a transaction may change 1 GiB at most");
        }
        None
    }
}

/// Concatenates encoded RESP arrays into one array.
fn concatenate<'a>(lists: impl Iterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    let (counts, elements): (Vec<i64>, Vec<&[u8]>) = lists.map(reply::header).unzip();
    reply::list(out, counts.iter().sum::<i64>().try_into().unwrap_or(0));
    out.extend(elements.concat());
}
