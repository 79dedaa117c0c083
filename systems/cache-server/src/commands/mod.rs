//! Command dispatch. Every request goes through these steps:
//!
//! 1. Look up the command, and check that the client may run it now.
//! 2. Queue the command if a transaction is open.
//! 3. Otherwise, pass it to the handler that the command table names: the store, `transaction`, `script`,
//!    `pubsub` or `session`.
//!
//! A transaction or script checks the user's permissions for each command, and then calls [`Turn::execute`].
//! No other client's commands run in between.

mod acl;
mod clients;
mod info;
mod operator;
mod password;
mod permissions;
mod pubsub;
mod role;
mod script;
mod session;
mod settings;
mod slowlog;
mod transaction;

use std::time::{Duration, Instant};

use cache::Millis;
use cache::command::table::{self, Runner, Spec};
use cache::effect::Changes;
use cache::replication::{AdmissionError, Wait};
use cache::reply::{self, Counted};
use cache::store::Context;

use crate::connection::Connection;
use crate::engine::Engine;
use crate::features::Feature;
use crate::relay;
use crate::server::Server;

pub(crate) use permissions::denied_request;
pub(crate) use script::Busy;
pub(crate) use settings::{NOTIFICATIONS, RuntimeSettings};
pub(crate) use slowlog::Slowlog;
pub(crate) use transaction::Transaction;

/// The grace period after a failed `SELECT`. Data commands are rejected until a `SELECT` succeeds, so that a
/// pipeline doesn't run in the wrong database. After this period, such a command also closes the connection,
/// which may have been returned to a pool.
const FAILED_SELECT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The outcome of a command. `Ok` means that it has written its own reply.
type Done = Result<(), AdmissionError>;

fn error(text: impl std::fmt::Display) -> AdmissionError {
    AdmissionError::Error(format!("{text}"))
}

pub(crate) fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// The context for executing one connection's requests.
pub(crate) struct Turn<'a> {
    pub(crate) server: &'a mut Server,
    pub(crate) connection: &'a mut Connection,
    pub(crate) place: usize,
    /// The current time. It is frozen during a request, so no key expires inside a transaction or script.
    pub(crate) now: Millis,
    /// The replica acknowledgments that must arrive before the replies written so far can be sent.
    pub(crate) wait: Option<Wait>,
    unit: Option<Unit>,
}

/// A transaction or a script that is being executed.
#[derive(Clone, Copy)]
struct Unit {
    /// In a cluster, the hash slot that all of the keys must be in.
    slot: Option<u16>,
    /// True if writes may use more memory. This is decided up front, so that a transaction or script doesn't
    /// hit the limit halfway through.
    has_room: Option<bool>,
    /// True if stopping a script now could leave this unit half applied, so the script limits don't apply.
    must_finish: bool,
    /// True if the running script has written, so `SCRIPT KILL` can't stop it.
    has_written: bool,
    /// True if this unit has changed more data than can be replicated in one message.
    is_too_large: bool,
}

impl Unit {
    fn new(slot: Option<u16>, has_room: Option<bool>) -> Unit {
        Unit { slot, has_room, must_finish: false, has_written: false, is_too_large: false }
    }
}

/// True if the command writes or publishes.
fn has_effects(spec: &Spec) -> bool {
    spec.writes() || matches!(spec.name, "publish" | "spublish")
}

impl<'a> Turn<'a> {
    pub(crate) fn new(
        server: &'a mut Server,
        connection: &'a mut Connection,
        place: usize,
        now: Millis,
    ) -> Turn<'a> {
        Turn { server, connection, place, now, wait: None, unit: None }
    }

    /// Handles a client request. Returns false if it must be retried later, which only happens if `may_wait`
    /// is true.
    pub(crate) fn request(&mut self, words: &[&[u8]], may_wait: bool) -> bool {
        let Some(name) = words.first() else { return true };
        self.server.counts.commands += 1;
        if self.connection.is_sentinel && self.sentinel_command(words) {
            return true;
        }
        let done = match self.admit(words) {
            Ok(spec) if self.connection.transaction.is_open() && !spec.has(table::IMMEDIATE) => {
                self.enqueue(spec, words)
            }
            Ok(spec) if self.connection.origin.is_some() && relay::is_node_command(spec, words) => {
                self.connection.return_to_relay(words);
                Ok(())
            }
            Ok(spec) => self.execute_and_time(spec, words),
            Err(AdmissionError::Later) => Err(AdmissionError::Later),
            Err(rejection) => Err(self.fail_transaction(name, rejection)),
        };
        match done {
            Ok(()) => {}
            Err(AdmissionError::Later) if may_wait => {
                self.server.counts.commands -= 1;
                return false;
            }
            Err(AdmissionError::Later) => {
                let reason = if self.server.engine.is_sharded() {
                    "CLUSTERDOWN No node could take over this slot"
                } else {
                    relay::NO_PRIMARY
                };
                let rejection = self.fail_transaction(name, error(reason));
                self.reply_with_error(&rejection);
            }
            Err(rejection) => self.reply_with_error(&rejection),
        }
        if self.server.needs_dispatch {
            self.dispatch();
        }
        if self.connection.origin.is_some() {
            self.update_relay();
        }
        true
    }

    /// Looks up a request's command, and checks that this client may run it now.
    fn admit(&mut self, words: &[&[u8]]) -> Result<&'static Spec, AdmissionError> {
        let spec = table::find(words).map_err(|reason| match words.first() {
            Some(name) if name.eq_ignore_ascii_case(b"sentinel") => {
                error("ERR unknown command 'sentinel' on the client port; send it to the --sentinel port")
            }
            _ => error(reason),
        })?;
        self.connection.last_command = (spec.name, self.now);
        self.connection.login.check(spec, words).map_err(|denied| denied_request(denied, words))?;
        if self.server.busy_script.is_some() && !script::is_allowed_meanwhile(spec, words) {
            return Err(error("BUSY Redis is busy running a script. You can only call SCRIPT KILL."));
        }
        if self.connection.only_listens()
            && let Some(why) = pubsub::forbidden_for_subscriber(spec, words)
        {
            return Err(AdmissionError::Error(why));
        }
        if let Engine::Cluster(cluster) = &mut self.server.engine {
            for feature in Feature::ALL {
                if feature.is_enabled(cluster.node.map()) {
                    continue;
                }
                if feature.is_needed(spec, words) {
                    cluster.require(feature)?;
                } else if feature.is_named_in_script(spec, words)
                    && cluster.require(feature) == Err(AdmissionError::Later)
                {
                    // Delay the script while a feature that it mentions is being enabled. If enabling fails,
                    // the script runs anyway, because it may never use the feature.
                    return Err(AdmissionError::Later);
                }
            }
        }
        Ok(spec)
    }

    fn execute_and_time(&mut self, spec: &'static Spec, words: &[&[u8]]) -> Done {
        let began = self.server.settings.may_be_slow(spec).then(Instant::now);
        let done = self.execute(spec, words);
        if !spec.has(table::FAST) {
            self.now = self.server.now();
        }
        if done != Err(AdmissionError::Later) {
            if let Some(began) = began {
                self.log_if_slow(spec, words, began.elapsed());
            }
            if self.server.tracking.is_on() && !matches!(spec.runner, Runner::Server) && spec.name != "multi"
            {
                self.server.tracking.ends_exception(self.connection.number);
            }
        }
        done
    }

    /// Passes a command to its handler. The command may come directly from the client, or from a transaction
    /// or script.
    fn execute(&mut self, spec: &'static Spec, words: &[&[u8]]) -> Done {
        if let Some(since) = self.connection.failed_select
            && (spec.has(table::READS) || spec.writes() || spec.has(table::COUNTED_KEYS))
        {
            if since.elapsed() > FAILED_SELECT_GRACE_PERIOD {
                self.connection.quit();
            }
            return Err(error("ERR not executed, because SELECT was rejected"));
        }
        match spec.runner {
            Runner::Store(_) if self.connection.only_listens() && self.unit.is_none() => {
                self.session_command(spec, words)
            }
            Runner::Store(_) if spec.has(table::BLOCKS) && self.unit.is_none() => {
                self.blocking_command(spec, words)
            }
            Runner::Store(_)
                if !self.connection.login.is_unrestricted() && matches!(spec.name, "keys" | "scan") =>
            {
                self.list_readable_keys(spec, words)
            }
            Runner::Store(_) => self.store_command(spec, words),
            Runner::Transaction => self.transaction_command(spec, words),
            Runner::Script => self.script_command(spec, words),
            Runner::Server if spec.has(table::PUBSUB) => self.pubsub_command(spec, words),
            Runner::Server => self.session_command(spec, words),
        }
    }

    /// Executes a command within a transaction or script. Always writes a reply, even on error.
    fn execute_within(&mut self, spec: &'static Spec, words: &[&[u8]]) {
        let mut execute = || {
            if let (Some(unit), Engine::Cluster(cluster)) = (&mut self.unit, &mut self.server.engine) {
                if let Some(feature) = Feature::ALL.into_iter().find(|feature| feature.is_needed(spec, words))
                {
                    cluster.require(feature).map_err(|rejection| match rejection {
                        AdmissionError::Later => {
                            error(format!("ERR {} are not enabled yet; try again", feature.name()))
                        }
                        rejected @ AdmissionError::Error(_) => rejected,
                    })?;
                }
                unit.slot = cluster.node.slot_of(unit.slot, spec.keys(words))?;
                if spec.writes() && spec.keys(words).next().is_none() && !cluster.node.map().is_unsharded() {
                    return Err(error(
                        "ERR in a cluster, a transaction or a script can change only one slot",
                    ));
                }
                if let Some(slot) = unit.slot
                    && spec.writes()
                    && cluster.node.is_batch_full()
                    && !std::mem::replace(&mut unit.is_too_large, true)
                {
                    cluster.discard_by_failover(slot);
                }
            }
            self.execute(spec, words)
        };
        match execute() {
            Ok(()) => {}
            // Replace `MOVED` with a plain error. A script's errors get its location appended, which clients
            // would parse as part of the address.
            Err(AdmissionError::Error(text)) if text.starts_with("MOVED") => {
                self.reply_with_error(&error(
                    "ERR Script attempted to access a non local key in a cluster node",
                ));
            }
            Err(rejection) => self.reply_with_error(&rejection),
        }
    }

    pub(crate) fn store_command(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        let Turn { server, connection, .. } = self;
        let client = connection.number;
        let is_tracking = server.tracking.is_on();
        let context = &mut Context {
            now: self.now,
            database: connection.database,
            out: Counted {
                out: &mut connection.replies,
                speaks_resp3: connection.speaks_resp3,
                counts: &mut server.counts,
            },
            watches: &mut server.watches,
            packing: server.settings.packing(),
            has_room: self.unit.and_then(|unit| unit.has_room),
        };
        let changes = match &mut server.engine {
            Engine::Alone(store) => {
                let mut mutations = is_tracking.then(Vec::new);
                store.run(spec, words, context, mutations.as_mut());
                mutations.map(|mutations| {
                    let mut changes = Changes::default();
                    changes.add_all(&mutations);
                    changes
                })
            }
            Engine::Cluster(cluster) if cluster.is_starting() => return Err(AdmissionError::Later),
            Engine::Cluster(cluster) => {
                cluster.node.watch(is_tracking);
                let wait = cluster.node.call(spec, words, context)?;
                if let Some(wait) = &wait
                    && cluster.is_async()
                {
                    connection.awaited.add(wait);
                }
                Wait::add(&mut self.wait, wait);
                is_tracking.then(|| cluster.node.take_changes())
            }
        };
        if server.needs_dispatch && spec.name == "swapdb" {
            server.has_swapped_databases = true;
        }
        if let Some(changes) = changes {
            server.tracking.changed_all(&changes, Some(client));
            if spec.has(table::READS) {
                server.tracking.reads(client, spec.keys(words));
            }
        }
        Ok(())
    }

    /// Executes an internal read such as [`table::PEEK`], and returns its reply instead of sending it.
    pub(crate) fn peek(
        &mut self,
        spec: &Spec,
        database: usize,
        key: &[u8],
    ) -> Result<Vec<u8>, AdmissionError> {
        let start = self.connection.replies.len();
        let selected = std::mem::replace(&mut self.connection.database, database);
        let done = self.store_command(spec, &[spec.name.as_bytes(), key]);
        self.connection.database = selected;
        done.map(|()| self.connection.replies.drain(start..).collect())
    }

    /// Prepares a transaction or script that uses these keys. Fails unless this node can serve all of them
    /// now.
    fn unit_for<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k [u8]>,
        writes: bool,
    ) -> Result<Unit, AdmissionError> {
        match &mut self.server.engine {
            // Skip eviction, because another client's script is still running and must not see keys
            // disappear.
            _ if self.server.busy_script.is_some() => Ok(Unit::new(None, None)),
            Engine::Alone(store) => {
                let mut changes = Changes::default();
                let has_room = Some(store.make_room(self.now, &mut changes));
                self.server.tracking.changed_all(&changes, None);
                Ok(Unit::new(None, has_room))
            }
            Engine::Cluster(cluster) if cluster.is_starting() => Err(AdmissionError::Later),
            Engine::Cluster(cluster) => {
                let slot = cluster.node.slot_of(None, keys)?;
                slot.map_or(Ok(()), |slot| cluster.node.admit(slot, writes))?;
                cluster.node.recheck_memory(self.now);
                Ok(Unit::new(slot, slot.map(|slot| cluster.node.has_room(slot))))
            }
        }
    }

    pub(crate) fn reply_with_error(&mut self, rejection: &AdmissionError) {
        let from = self.connection.replies.len();
        let out = &mut self.connection.replies;
        match rejection {
            AdmissionError::Error(text) => reply::error(out, text),
            AdmissionError::Later => reply::error(out, "ERR the slot is being handed over"),
        }
        if let Engine::Cluster(cluster) = &self.server.engine {
            cluster.redirect(out, from);
        }
    }

    #[expect(clippy::unnecessary_wraps, reason = "it is the last step of a command")]
    fn status(&mut self, text: &str) -> Done {
        reply::status(&mut self.connection.replies, text);
        Ok(())
    }
}
