//! `EVAL`, its variants, and `SCRIPT`.
//!
//! A script runs on the server thread, and only on the primary. The effects of its commands are replicated as
//! usual. During a long script, other clients get `BUSY` for all but a few commands, such as `SCRIPT KILL`.
//!
//! There is no rollback, so the time and memory limits only apply until a script has had an effect. After
//! that, the server stops it only if another node has taken over, because its writes can then be discarded.

use std::mem;
use std::time::{Duration, Instant};

use cache::command::table::{self, Spec};
use cache::command::{CommandError, number, shown};
use cache::reply;
use cache::store::FULL;

use super::permissions::denied_in_script;
use super::{Done, Turn, Unit, error, has_effects, is};
use crate::lua::{Host, Script, Scripts};

/// How often a long script pauses to check for a failover, and to serve other clients.
const PAUSE_INTERVAL: Duration = Duration::from_millis(10);

/// The state of a long-running script, as other clients see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Busy {
    Reading,
    /// The script has written, so killing it would leave partial changes.
    HasWritten,
    Killed,
}

/// True if other clients may run this command while a slow script is running. None of these commands touches
/// a key.
pub(super) fn is_allowed_meanwhile(spec: &Spec, words: &[&[u8]]) -> bool {
    spec.has(table::NO_AUTH)
        || matches!(spec.name, "multi" | "discard" | "unwatch")
        || spec.name == "script" && is(words[1], "kill")
}

impl Turn<'_> {
    pub(super) fn script_command(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        if spec.name == "script" && is(words[1], "kill") {
            return self.kill_script();
        }
        // Move the interpreter out of the server, because the script borrows the server mutably.
        let mut scripts =
            self.server.scripts.take().unwrap_or_else(|| Box::new(Scripts::new(rand::random())));
        let done = if spec.name == "script" {
            self.manage(&mut scripts, words)
        } else {
            self.eval(&mut scripts, spec, words)
        };
        self.server.scripts = Some(scripts);
        done
    }

    fn kill_script(&mut self) -> Done {
        match &mut self.server.busy_script {
            None => return Err(error("NOTBUSY No scripts in execution right now.")),
            Some(Busy::HasWritten) => {
                return Err(error(
                    "UNKILLABLE The script has already written. Wait for it to finish, or kill the server process.",
                ));
            }
            Some(busy) => *busy = Busy::Killed,
        }
        self.status("OK")
    }

    fn manage(&mut self, scripts: &mut Scripts, words: &[&[u8]]) -> Done {
        let out = &mut self.connection.replies;
        match (&*shown(words[1]).to_ascii_lowercase(), &words[2..]) {
            ("load", [text]) => reply::text(out, scripts.load(text, true).map_err(error)?.sha.as_bytes()),
            ("exists", shas @ [_, ..]) => {
                reply::list(out, shas.len());
                for sha in shas {
                    reply::integer(out, scripts.get(sha).is_some().into());
                }
            }
            ("flush", how @ ([] | [_])) if how.iter().all(|how| is(how, "sync") || is(how, "async")) => {
                *scripts = Scripts::new(rand::random());
                reply::status(out, "OK");
            }
            ("flush", _) => return Err(error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
            ("help", []) => table::help(b"script").into_iter().for_each(|help| help.write(out)),
            (name @ ("load" | "exists"), _) => {
                return Err(error(CommandError::Count(format!("script|{name}"))));
            }
            _ => return Err(error(CommandError::Subcommand(shown(words[1]), "SCRIPT"))),
        }
        Ok(())
    }

    fn eval(&mut self, scripts: &mut Scripts, spec: &Spec, words: &[&[u8]]) -> Done {
        let count = usize::try_from(number(words[2]).map_err(error)?)
            .map_err(|_| error("ERR Number of keys can't be negative"))?;
        let split = words[3..].split_at_checked(count);
        let (keys, arguments) =
            split.ok_or_else(|| error("ERR Number of keys can't be greater than number of args"))?;
        let outer = self.unit;
        let mut unit =
            outer.map_or_else(|| self.unit_for(keys.iter().copied(), !spec.has(table::READS)), Ok)?;
        let script = if spec.name.starts_with("evalsha") {
            scripts.get(words[1]).ok_or_else(|| error("NOSCRIPT No matching script. Please use EVAL."))?
        } else {
            scripts.load(words[1], false).map_err(error)?
        };
        let may_write = self.apply_flags(spec, &script, &mut unit)?;

        let run = |turn: &mut Turn<'_>| {
            let mut out = mem::take(&mut turn.connection.replies);
            let speaks_resp3 = turn.connection.speaks_resp3;
            let selected = (turn.connection.database, turn.connection.failed_select);
            let mut host = Running {
                turn,
                declared_keys: keys,
                has_tracked: false,
                may_write,
                began: Instant::now(),
                paused: Duration::ZERO,
            };
            scripts.run(&script, [keys, arguments], &mut host, speaks_resp3, &mut out);
            turn.connection.replies = out;
            turn.connection.speaks_resp3 = speaks_resp3;
            (turn.connection.database, turn.connection.failed_select) = selected;
        };
        self.unit = Some(unit);
        self.run_once(unit, run);
        self.unit = outer.zip(self.unit).map(|(outer, own)| {
            // Once a transaction has written, its later commands must not hit the memory limit either.
            let has_room = if own.has_written { own.has_room } else { outer.has_room };
            Unit { slot: own.slot, has_room, is_too_large: own.is_too_large, ..outer }
        });
        Ok(())
    }

    /// Applies the flags from a script's `#!lua` line. Returns true if the script may write, or an error if
    /// it may not run at all.
    fn apply_flags(
        &self,
        spec: &Spec,
        script: &Script,
        unit: &mut Unit,
    ) -> Result<bool, cache::replication::AdmissionError> {
        let Some(flags) = script.flags else { return Ok(!spec.has(table::READS)) };
        if flags.rejects_clusters && self.server.engine.is_sharded() {
            return Err(error("ERR Can not run script on cluster, 'no-cluster' flag is set."));
        }
        if !flags.never_writes && spec.has(table::READS) {
            return Err(error("ERR Can not execute a script with write flag using *_ro command."));
        }
        if flags.ignores_memory_limit {
            unit.has_room = Some(true);
        }
        if !flags.never_writes && unit.has_room == Some(false) {
            Err(error(FULL))
        } else {
            Ok(!flags.never_writes)
        }
    }

    /// Runs a script. If the test-only bug `repeat-script` is enabled, runs it again on a copy of the shard,
    /// and replicates the effects of that second run.
    fn run_once(&mut self, unit: Unit, run: impl Fn(&mut Turn<'_>)) {
        let before =
            unit.slot.and_then(|slot| Some((slot, self.server.engine.cluster()?.node.before_script(slot)?)));
        run(self);
        let Some((slot, mut copy)) = before else { return };
        let mut exchange = |turn: &mut Turn<'_>| {
            turn.server.engine.cluster().map(|cluster| cluster.node.exchange(slot, &mut copy))
        };
        let end = self.connection.replies.len();
        exchange(self);
        run(self);
        exchange(self);
        self.connection.replies.truncate(end);
    }
}

/// The `Host` for a running script.
struct Running<'a, 'b> {
    turn: &'a mut Turn<'b>,
    declared_keys: &'a [&'a [u8]],
    /// True if the script's `KEYS` have been registered for client-side caching since its last write.
    has_tracked: bool,
    may_write: bool,
    began: Instant,
    /// The script's elapsed time at the end of its last pause.
    paused: Duration,
}

impl Running<'_, '_> {
    /// Registers all of the script's `KEYS` for client-side caching when it executes a read command, as Redis
    /// 7.0 does.
    fn track_declared_keys(&mut self, spec: &Spec) {
        if spec.writes() {
            // A write stops the tracking of the keys that it changes, so the next read must register them
            // again.
            self.has_tracked = false;
        } else if spec.has(table::READS) && !self.has_tracked {
            self.has_tracked = true;
            self.turn.server.tracking.reads(self.turn.connection.number, self.declared_keys.iter().copied());
        }
    }
}

impl Host for Running<'_, '_> {
    fn call(&mut self, words: &[&[u8]], speaks_resp3: bool, out: &mut Vec<u8>) {
        let longest = self.turn.server.engine.longest();
        if words.iter().any(|word| word.len() > longest) {
            return reply::error(out, &format!("ERR an argument has {} MiB at most", longest >> 20));
        }
        let spec = match table::find(words) {
            Ok(spec) if spec.has(table::NO_SCRIPT) => {
                return reply::error(out, "ERR This Redis command is not allowed from script");
            }
            Ok(spec) if let Err(denied) = self.turn.connection.login.check(spec, words) => {
                return reply::error(out, &denied_in_script(denied));
            }
            Ok(spec) if spec.writes() && !self.may_write => {
                return reply::error(out, "ERR Write commands are not allowed from read-only scripts.");
            }
            Ok(spec) if spec.has(table::STREAM) && spec.may_block(words) => {
                let name = words[0].escape_ascii();
                return reply::error(
                    out,
                    &format!("ERR {name} command is not allowed with BLOCK option from scripts"),
                );
            }
            Ok(spec) => spec,
            Err(CommandError::Count(_)) => {
                return reply::error(out, "ERR Wrong number of args calling Redis command from script");
            }
            Err(CommandError::Unknown { .. }) => {
                return reply::error(out, "ERR Unknown Redis command called from script");
            }
            Err(other) => return reply::error(out, &other.to_string()),
        };
        let turn = &mut *self.turn;
        turn.server.counts.commands += 1;
        turn.connection.speaks_resp3 = speaks_resp3;
        mem::swap(&mut turn.connection.replies, out);
        // Time is frozen during a script, so that no key expires. But `TIME` must advance, as in Redis, or a
        // script that waits for it would never end.
        let frozen = turn.now;
        if spec.name == "time" {
            turn.now = turn.server.now();
        }
        turn.execute_within(spec, words);
        turn.now = frozen;
        mem::swap(&mut turn.connection.replies, out);
        if let Some(unit) = &mut turn.unit
            && !out.starts_with(b"-")
        {
            unit.must_finish |= has_effects(spec);
            if spec.writes() {
                unit.has_written = true;
                unit.has_room = Some(true);
            }
        }
        self.track_declared_keys(spec);
    }

    fn is_allowed(&self, words: &[&[u8]]) -> bool {
        let login = &self.turn.connection.login;
        login.is_unrestricted() || table::find(words).is_ok_and(|spec| login.check(spec, words).is_ok())
    }

    fn must_finish(&self) -> bool {
        self.turn.unit.is_some_and(|unit| unit.must_finish)
    }

    fn may_go_on(&mut self) -> Result<(), &'static str> {
        let unit = self.turn.unit.expect("a script runs in a unit");
        let lasted = self.began.elapsed();
        let server = &mut *self.turn.server;
        let is_over = |limit: i64| limit > 0 && lasted >= Duration::from_millis(limit.unsigned_abs());
        if !unit.must_finish && is_over(server.settings.script_time_limit) {
            return Err("ERR Script ended at the script-time-limit, before it wrote anything.");
        }
        if lasted < self.paused + PAUSE_INTERVAL {
            return Ok(());
        }
        self.paused = lasted;

        // Without this check, an infinite loop would keep the node out of its cluster forever.
        if unit.must_finish
            && let (Some(slot), Some(cluster)) = (unit.slot, server.engine.cluster())
            && cluster.abandon_if_replaced(slot)
        {
            tracing::warn!(
                ?lasted,
                "stopped a slow script and discarded its writes, because another node took over"
            );
            server.published.clear();
            server.published_bytes = 0;
            return Err("ERR Script ended because another node took over; its writes were discarded.");
        }
        if is_over(server.settings.busy_reply_threshold) {
            server.busy_script = Some(if unit.has_written { Busy::HasWritten } else { Busy::Reading });
            server.serve_others(self.turn.now);
            self.paused = self.began.elapsed();
            if server.busy_script.take() == Some(Busy::Killed) {
                return Err("ERR Script killed by user with SCRIPT KILL...");
            }
        }
        Ok(())
    }

    fn log(&mut self, line: &str) {
        tracing::info!(?line, "a script logs");
    }
}
