//! `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
//!
//! Only a key's primary sees all changes to it, so a watch is valid for one primary term. `EXEC` reads the
//! watched keys again. That makes its reply wait for their shards, which confirms that this node was still
//! the primary.

use std::mem;

use cache::command::table::{self, Runner, Spec};
use cache::replication::AdmissionError;
use cache::reply;
use cache::store::FULL;
use cache::tracking::ClientId;
use cache::watches::Watches;
use raft::Index;

use super::permissions::denied_in_transaction;
use super::{Done, Turn, Unit, error, has_effects, is};
use crate::engine::Engine;

/// The memory overhead per queued argument or watched key, in bytes.
const OVERHEAD: usize = 64;

/// A command that was queued after `MULTI`, with its name and arguments.
type Queued = (&'static Spec, Vec<Vec<u8>>);

/// The watched keys of a connection, and the commands since its `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    queue: Option<Vec<Queued>>,
    /// True if a command has been rejected since `MULTI`.
    has_failed: bool,
    watched: Vec<Watched>,
    bytes: usize,
}

#[derive(Debug)]
struct Watched {
    database: usize,
    key: Vec<u8>,
    existed: bool,
    /// In a cluster, the primary term of the key's shard at the time of `WATCH`.
    term: Option<Index>,
}

impl Transaction {
    pub(crate) fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    /// Clears the queue and the watches. Returns true if a watched key was modified.
    pub(crate) fn end(&mut self, client: ClientId, watches: &mut Watches) -> bool {
        watches
            .remove(client, mem::take(self).watched.iter().map(|watched| (watched.database, &*watched.key)))
    }
}

/// True if a command may need more memory. Any script that can write counts, because its actual behavior is
/// only known after the earlier commands have run.
fn may_grow(spec: &Spec) -> bool {
    let is_writing_script = spec.has(table::COUNTED_KEYS) && !spec.has(table::READS);
    spec.has(table::GROWS) || is_writing_script
}

impl Turn<'_> {
    pub(super) fn transaction_command(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        match (spec.name, self.connection.transaction.is_open()) {
            ("multi", false) => self.connection.transaction.queue = Some(Vec::new()),
            ("multi", true) => return Err(error("ERR MULTI calls can not be nested")),
            ("watch", false) => self.watch(&words[1..])?,
            ("watch", true) => return Err(error("ERR WATCH inside MULTI is not allowed")),
            ("exec", true) => return self.exec(),
            (name @ ("exec" | "discard"), false) => {
                return Err(error(format_args!("ERR {} without MULTI", name.to_uppercase())));
            }
            _ => _ = self.end_transaction(),
        }
        self.status("OK")
    }

    pub(super) fn end_transaction(&mut self) -> bool {
        self.connection.transaction.end(self.connection.number, &mut self.server.watches)
    }

    /// Marks the open transaction as failed because command `name` was rejected. If that command is `EXEC`,
    /// discards the transaction.
    pub(super) fn fail_transaction(&mut self, name: &[u8], rejection: AdmissionError) -> AdmissionError {
        self.connection.transaction.has_failed = self.connection.transaction.is_open();
        match rejection {
            AdmissionError::Error(why) if is(name, "exec") => {
                self.end_transaction();
                error(format_args!(
                    "EXECABORT Transaction discarded because of: {}",
                    why.trim_start_matches("ERR ")
                ))
            }
            other => other,
        }
    }

    pub(super) fn enqueue(&mut self, spec: &'static Spec, words: &[&[u8]]) -> Done {
        let changes_all_slots =
            spec.writes() && spec.keys(words).next().is_none() && self.server.engine.is_sharded();
        let admitted = match self.unit_for(spec.keys(words), spec.writes()) {
            _ if spec.has(table::NO_MULTI) || changes_all_slots => {
                Err(error("ERR Command not allowed inside a transaction"))
            }
            Ok(unit) if unit.has_room == Some(false) && may_grow(spec) => Err(error(FULL)),
            Ok(_) | Err(AdmissionError::Later) => self.reserve(words),
            Err(rejection) => Err(rejection),
        };
        admitted.map_err(|rejection| self.fail_transaction(words[0], rejection))?;
        self.connection
            .transaction
            .queue
            .get_or_insert_default()
            .push((spec, words.iter().map(|word| word.to_vec()).collect()));
        self.status("QUEUED")
    }

    /// Counts `words` against the transaction's size limit, which equals the limit for one request.
    fn reserve(&mut self, words: &[&[u8]]) -> Done {
        let max_bytes = 2 * self.server.engine.longest();
        let bytes = &mut self.connection.transaction.bytes;
        let after = *bytes + words.iter().map(|word| word.len() + OVERHEAD).sum::<usize>();
        if after > max_bytes {
            return Err(error(format_args!(
                "ERR a transaction and its watched keys have {} MiB at most",
                max_bytes >> 20
            )));
        }
        *bytes = after;
        Ok(())
    }

    fn watch(&mut self, keys: &[&[u8]]) -> Done {
        self.unit_for(keys.iter().copied(), false)?;
        let database = self.connection.database;
        for key in keys {
            self.reserve(&[key])?;
            let existed = self.exists(database, key)?;
            let term = self.term(key);
            if self.server.watches.add(self.connection.number, database, key) {
                self.connection.transaction.watched.push(Watched {
                    database,
                    key: key.to_vec(),
                    existed,
                    term,
                });
            } else {
                self.connection.transaction.bytes -= key.len() + OVERHEAD;
            }
        }
        Ok(())
    }

    /// Returns the primary term of a key's shard, if this node is its primary in a cluster.
    pub(crate) fn term(&self, key: &[u8]) -> Option<Index> {
        let Engine::Cluster(cluster) = &self.server.engine else { return None };
        cluster.node.term(cluster.node.shard_of(key))
    }

    fn exists(&mut self, database: usize, key: &[u8]) -> Result<bool, AdmissionError> {
        Ok(reply::header(&self.peek(table::PEEK, database, key)?).0 == 1)
    }

    fn exec(&mut self) -> Done {
        let mut transaction = mem::take(&mut self.connection.transaction);
        let queue = transaction.queue.take().unwrap_or_default();
        let commands: Vec<(&Spec, Vec<&[u8]>)> =
            queue.iter().map(|(spec, words)| (*spec, words.iter().map(Vec::as_slice).collect())).collect();
        let any = |flag| commands.iter().any(|(spec, _)| spec.has(flag));
        // Shards can lose writes independently, so in a sharded cluster the watched keys must be in the same
        // slot as the other keys.
        let watched = transaction.watched.iter().map(|watched| &*watched.key);
        let keys = commands.iter().flat_map(|(spec, words)| spec.keys(words)).chain(watched);
        let unit = match self.unit_for(keys, any(table::WRITES) || any(table::COUNTED_KEYS)) {
            _ if transaction.has_failed => {
                Err(error("EXECABORT Transaction discarded because of previous errors."))
            }
            Ok(unit) if unit.has_room == Some(false) && commands.iter().any(|(spec, _)| may_grow(spec)) => {
                Err(self.fail_transaction(b"exec", error(FULL)))
            }
            Err(AdmissionError::Later) => {
                self.connection.transaction = Transaction { queue: Some(queue), ..transaction };
                return Err(AdmissionError::Later);
            }
            other => other,
        };
        // If a limit stopped a script, the other commands would still take effect, whether they come before
        // or after it.
        let may_have_effects = |spec: &Spec| has_effects(spec) || matches!(spec.runner, Runner::Script);
        let must_finish = commands.iter().filter(|(spec, _)| may_have_effects(spec)).count() > 1;
        self.unit = unit.as_ref().ok().map(|unit| Unit { must_finish, ..*unit });
        let is_intact = transaction.watched.iter().all(|Watched { database, key, existed, term }| {
            self.term(key) == *term && self.exists(*database, key) == Ok(*existed)
        });
        let is_changed = transaction.end(self.connection.number, &mut self.server.watches);
        unit?;
        if is_intact && !is_changed {
            reply::list(&mut self.connection.replies, commands.len());
            for (spec, words) in &commands {
                // Check the permissions again, because `ACL LOAD` or `AUTH` may have changed them since the
                // command was queued.
                match self.connection.login.check(spec, words) {
                    Ok(()) => self.execute_within(spec, words),
                    Err(denied) => self.reply_with_error(&denied_in_transaction(denied)),
                }
            }
        } else {
            self.connection.write_null_array();
        }
        self.unit = None;
        Ok(())
    }
}
