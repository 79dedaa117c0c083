//! Chooses an application's ops by weight, and generates their arguments.
//!
//! Each process acts as one user. It logs in first, and remembers its own latest results.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use history::{Kind, Observation, Process};
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value};

use super::call::{Call, text_of};
use super::ops::{Argument, Idempotency, OpSpec, Ops, part_of};
use super::retries::{Retries, Sender};
use crate::final_reads::{FinalReads, in_turn};
use crate::generator::{Generator, Next, Now};

/// The number of recent results to take arguments from. Older results mostly refer to things that no longer
/// exist.
const RECENT: usize = 100;
/// The maximum number of login attempts for the final ops.
const FINAL_LOGINS: u32 = 10;

type Arguments = Map<String, Value>;

pub(super) struct Clients {
    ops: Arc<Ops>,
    rng: ChaCha8Rng,
    last_unique: u64,
    /// Candidate arguments from recent results, keyed by the op that needs them and then by the op that
    /// produced them. Arguments from the same result stay together.
    offers: BTreeMap<String, BTreeMap<String, VecDeque<Arguments>>>,
    open: BTreeMap<Process, Call>,
    sessions: BTreeMap<Process, Session>,
    retries: Retries,
    /// The processes whose next op should be a read, if one is available.
    readers: BTreeSet<Process>,
    /// The names of the ops to invoke soon, ahead of the weighted random choice.
    preferred: Vec<String>,
    final_ops: Option<FinalReads<Call>>,
    final_logins: u32,
    /// The process that made the latest login attempt for the final ops. Processes take turns at these
    /// attempts.
    last_final_login: Option<Process>,
}

/// The state that a process has collected since it logged in.
#[derive(Default)]
struct Session {
    login: Option<Login>,
    /// The arguments taken from this process's latest results, keyed by the op that needs them.
    offers: BTreeMap<String, Arguments>,
}

/// A successful login.
struct Login {
    index: u64,
    arguments: Value,
}

impl Clients {
    pub(super) fn new(ops: Arc<Ops>, seed: u64) -> Clients {
        let sources =
            |spec: &OpSpec| spec.earlier().map(|(_, op, _)| (op.to_owned(), VecDeque::new())).collect();
        let offers = ops.iter().map(|(f, spec)| (f.clone(), sources(spec))).collect();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients {
            ops,
            rng,
            last_unique: 0,
            offers,
            open: BTreeMap::new(),
            sessions: BTreeMap::new(),
            retries: Retries::default(),
            readers: BTreeSet::new(),
            preferred: Vec::new(),
            final_ops: None,
            final_logins: 0,
            last_final_login: None,
        }
    }

    /// Returns the name of the login op, if this process still has to log in.
    fn due_login(&self, process: Process) -> Option<String> {
        let (f, _) = self.ops.iter().find(|(_, spec)| spec.is_login)?;
        let is_logged_in = self.sessions.get(&process).is_some_and(|session| session.login.is_some());
        (!is_logged_in).then(|| f.clone())
    }

    /// Returns the arguments for this op that come from the process's own latest results.
    fn own_offer(&self, f: &str, process: Option<Process>) -> Option<&Arguments> {
        self.sessions.get(&process?)?.offers.get(f)
    }

    /// True if every result that this op's arguments depend on is available.
    fn is_possible(&self, f: &str, process: Option<Process>) -> bool {
        let needed =
            self.ops[f].arguments.values().filter(|argument| matches!(argument, Argument::Last { .. }));
        let has_own = needed.count() == self.own_offer(f, process).map_or(0, Map::len);
        has_own && self.offers[f].values().all(|offers| !offers.is_empty())
    }

    /// Chooses a preferred op for this process, or else an op whose result a preferred op needs.
    fn choose_preferred(&mut self, process: Process) -> Option<String> {
        // Ignore the preference half of the time, because a preferred op may depend on other ops in ways that
        // the system file doesn't declare.
        if self.preferred.is_empty() || self.rng.random() {
            return None;
        }
        let mut f = self.preferred.choose(&mut self.rng)?.as_str();
        // Follow the op's dependencies until one can be invoked. The loop is bounded in case they form a
        // cycle.
        for _ in 0..self.ops.len() {
            let spec = self.ops.get(f).filter(|spec| spec.weight > 0)?;
            if self.is_possible(f, Some(process)) {
                return Some(f.to_owned());
            }
            (f, _) = spec.sources().choose(&mut self.rng)?;
        }
        None
    }

    fn call(&mut self, f: &str, process: Option<Process>) -> Call {
        let ops = Arc::clone(&self.ops);
        let spec = &ops[f];
        let mut arguments = self.own_offer(f, process).cloned().unwrap_or_default();
        for offers in self.offers[f].values() {
            arguments.extend(offers[self.rng.random_range(0..offers.len())].clone());
        }
        for (name, argument) in &spec.arguments {
            let value = match argument {
                Argument::Unique => {
                    self.last_unique += 1;
                    (spec.unique_offset + self.last_unique).into()
                }
                // Mix in the run's offset, so that rerunning a seed against the same database generates
                // different UUIDs.
                Argument::Uuid => uuid(self.rng.random::<u128>() ^ u128::from(spec.unique_offset)).into(),
                Argument::Range(range) => self.rng.random_range(range.clone()).into(),
                Argument::OneOf(values) => values.choose(&mut self.rng).cloned().unwrap_or_default(),
                Argument::Earlier { .. } | Argument::Last { .. } | Argument::Text(_) => continue,
            };
            arguments.insert(name.clone(), value);
        }
        for (name, argument) in &spec.arguments {
            if let Argument::Text(text) = argument {
                arguments.insert(name.clone(), filled(text, &arguments).into());
            }
        }
        Call {
            f: f.to_owned(),
            value: arguments.into(),
            is_write: !spec.only_reads,
            is_answer_unclear: false,
            retry_of: None,
        }
    }

    fn invoke(&mut self, f: &str, process: Process) -> Next<Call> {
        let op = self.call(f, Some(process));
        self.open.insert(process, op.clone());
        Next::Invoke { process, key: None, op }
    }

    fn next_retry(&mut self, now: Now<'_>) -> Option<Next<Call>> {
        let identify = |process: Process, call: &Call| sender(&self.ops[&call.f], process, &self.sessions);
        let (process, op) = self.retries.next(now, identify, &mut self.rng)?;
        self.open.insert(process, op.clone());
        Some(Next::Invoke { process, key: None, op })
    }

    /// Stores the parts of a result that any client can use as `Argument::Earlier` values.
    fn remember_for_all(&mut self, call: &Call, answer: &Value) {
        for (f, sources) in &mut self.offers {
            let Some(offers) = sources.get_mut(&call.f) else { continue };
            let wanted = self.ops[f].earlier().filter(|(_, op, _)| *op == call.f);
            let found = wanted.map(|(name, _, path)| Some((name.to_owned(), captured(call, answer, path)?)));
            offers.extend(found.collect::<Option<Arguments>>());
            if offers.len() > RECENT {
                offers.pop_front();
            }
        }
    }

    /// Updates the client's session after a successful op. Records a login, and the parts of the result that
    /// this client can use as `Argument::Last` values.
    fn remember_in_session(&mut self, seen: &Observation<Call, Value>, call: &Call, answer: &Value) {
        let session = self.sessions.entry(seen.process).or_default();
        if self.ops[&call.f].is_login {
            session.login = Some(Login { index: seen.index, arguments: call.value.clone() });
        }
        for (f, spec) in self.ops.iter() {
            for (name, argument) in &spec.arguments {
                let Argument::Last { op, path } = argument else { continue };
                if *op != call.f {
                    continue;
                }
                // Remove the old value first, so that arguments from different results are never mixed.
                let offer = session.offers.entry(f.clone()).or_default();
                offer.shift_remove(name);
                offer.extend(captured(call, answer, path).map(|value| (name.clone(), value)));
            }
        }
    }

    /// Assigns a final op to a logged-in process. If there is none, starts a login.
    fn next_final(&mut self, now: Now<'_>) -> Next<Call> {
        // If every login fails, send the ops anyway, so that they fail and are counted in `given_up`.
        let has_given_up = self.final_logins == FINAL_LOGINS && self.open.is_empty();
        let is_ready = |process: &Process| has_given_up || self.due_login(*process).is_none();
        let ready: Vec<Process> = now.free.iter().copied().filter(is_ready).collect();
        let final_ops = self.final_ops.as_mut().expect("the final ops have begun");
        let next = final_ops.next(Now { free: &ready, ..now });

        let has_session = self.sessions.values().any(|session| session.login.is_some());
        if matches!(next, Next::Wait { .. })
            && !has_session
            && !has_given_up
            && self.open.is_empty()
            && let Some(process) = in_turn(now.free, self.last_final_login)
            && let Some(login) = self.due_login(process)
        {
            self.final_logins += 1;
            self.last_final_login = Some(process);
            return self.invoke(&login, process);
        }
        next
    }
}

/// Looks up `path` in the result, falling back to the call's arguments.
fn captured(call: &Call, answer: &Value, path: &[String]) -> Option<Value> {
    part_of(answer, path).or_else(|| part_of(&call.value, path)).cloned()
}

/// Returns the identity with which this process sends an idempotent op.
fn sender(spec: &OpSpec, process: Process, sessions: &BTreeMap<Process, Session>) -> Sender {
    let login = sessions.get(&process).and_then(|session| session.login.as_ref());
    if spec.idempotency == Some(Idempotency::Session) {
        Sender::Session(process, login.map(|login| login.index))
    } else {
        Sender::User(login.map(|login| login.arguments.clone()))
    }
}

/// Formats these random bits as a version 4 UUID.
fn uuid(bits: u128) -> String {
    const VERSION: u128 = 0xf << 76;
    const VARIANT: u128 = 0b11 << 62;
    let bits = (bits & !VERSION & !VARIANT) | (4 << 76) | (0b10 << 62);
    let digits = format!("{bits:032x}");
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

/// Replaces each `{name}` in the template with the value of that argument.
fn filled(text: &str, arguments: &Arguments) -> String {
    let fill = |piece: &str| {
        let (before, name) = piece.strip_suffix('}')?.rsplit_once('{')?;
        Some(before.to_owned() + &text_of(arguments.get(name)?))
    };
    text.split_inclusive('}').map(|piece| fill(piece).unwrap_or_else(|| piece.to_owned())).collect()
}

impl Generator for Clients {
    type Op = Call;
    type Ret = Value;

    fn next(&mut self, now: Now<'_>) -> Next<Call> {
        if self.final_ops.is_some() {
            return self.next_final(now);
        }
        if let Some(retry) = self.next_retry(now) {
            return retry;
        }
        let Some(&process) = now.free.choose(&mut self.rng) else { return Next::Wait { until: None } };
        if let Some(login) = self.due_login(process) {
            return self.invoke(&login, process);
        }
        if let Some(preferred) = self.choose_preferred(process) {
            return self.invoke(&preferred, process);
        }
        let ops = Arc::clone(&self.ops);
        let mut possible: Vec<_> = ops.iter().filter(|(f, _)| self.is_possible(f, Some(process))).collect();
        let is_read = |(_, spec): &(&String, &OpSpec)| spec.only_reads && spec.weight > 0;
        if self.readers.remove(&process) && possible.iter().any(is_read) {
            possible.retain(is_read);
        }
        match possible.choose_weighted(&mut self.rng, |(_, spec)| u64::from(spec.weight)) {
            Ok((f, _)) => self.invoke(f, process),
            Err(_) => Next::Wait { until: None },
        }
    }

    fn observe(&mut self, seen: &Observation<Call, Value>) {
        if let Some(final_ops) = &mut self.final_ops {
            final_ops.observe(seen);
        }
        if let Kind::Invoke(call) = &seen.kind {
            let spec = &self.ops[&call.f];
            if spec.idempotency.is_some() && call.retry_of.is_none() && self.final_ops.is_none() {
                let sender = sender(spec, seen.process, &self.sessions);
                self.retries.track(seen, call.clone(), sender, &mut self.rng);
            }
            return;
        }
        if let (Some(call), Kind::Ok(answer)) = (self.open.remove(&seen.process), &seen.kind) {
            if !self.retries.is_acknowledged(seen.process) {
                self.remember_for_all(&call, answer);
            }
            // Don't update the session from a retry, because the service may replay an old result, possibly
            // another client's.
            if call.retry_of.is_none() {
                self.remember_in_session(seen, &call, answer);
            }
        }
        self.retries.complete(seen, &mut self.rng);
        // Drop the session after `info`, because the process invokes no more ops. Also drop it after a failed
        // final op, to force a new login that may reach another node.
        let has_failed_at_end = self.final_ops.is_some() && matches!(seen.kind, Kind::Fail(_));
        if matches!(seen.kind, Kind::Info(_)) || has_failed_at_end {
            self.sessions.remove(&seen.process);
        }
    }

    fn conclude(&mut self) {
        // Make the clients log in again, because a session may have expired while its client was idle.
        self.sessions.clear();
        let ops = Arc::clone(&self.ops);
        let due: Vec<_> = ops.iter().filter(|(f, spec)| spec.is_final && self.is_possible(f, None)).collect();
        let calls: Vec<_> = due.into_iter().map(|(f, _)| (None, self.call(f, None))).collect();
        self.final_ops = Some(FinalReads::new(calls));
    }

    fn urgent(&self) -> Option<u64> {
        self.retries.urgent
    }

    fn end_login(&mut self, process: Process) {
        self.sessions.remove(&process);
    }

    fn prefer(&mut self, ops: &[String]) {
        self.preferred = ops.to_vec();
    }

    fn read_next(&mut self, process: Process) {
        self.readers.insert(process);
    }

    fn given_up(&self) -> usize {
        self.final_ops.as_ref().map_or(0, FinalReads::given_up)
    }
}
