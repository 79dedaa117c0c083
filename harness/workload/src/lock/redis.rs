//! Locks on Redis. A lock is an expiring key whose value is the unique ID of the `acquire` op that took it.
//! The protected resource is a second key, which stores the fencing token of the latest write.

use checker::lock::{Op, Ret};
use history::Key;

use super::{Locks, register};
use crate::redis::{Command, Commands, Dialect, Reply};
use crate::store::{InvalidResponse, object};

/// A script that deletes the lock if its value is still the caller's ID.
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])";

/// Takes the lock and returns the next fencing token, or returns 0 if the lock is already held.
const ACQUIRE: &str = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then \
    return redis.call('INCR', KEYS[2]) end return 0";

/// Writes a fencing token to the register, unless the register holds a greater token.
const WRITE: &str = "if tonumber(redis.call('GET', KEYS[1]) or 0) > tonumber(ARGV[1]) then return 0 end \
    redis.call('SET', KEYS[1], ARGV[1]) return 1";

impl Commands for Locks {
    fn command(&self, op: &Op, key: Option<&Key>, dialect: Dialect) -> Command {
        let key = object(key);
        match op {
            Op::Acquire(hold) if self.fencing => {
                // The hash tag puts both keys in the same cluster slot.
                let keys = [key, &format!("{{{key}}}-holders")];
                Command::script(ACQUIRE, &keys, [hold.to_string(), self.expiry_ms.to_string()])
            }
            Op::Write(token) => Command::script(WRITE, &[&register(key)], [token.to_string()]),
            Op::Acquire(hold) => {
                Command::changing(["SET", key, &hold.to_string(), "NX", "PX", &self.expiry_ms.to_string()])
            }
            // Emulate a conditional delete by making the lock expire in 1 ms.
            Op::Release(hold) if dialect == Dialect::Cache => {
                Command::changing(["SET", key, "0", "IFEQ", &hold.to_string(), "PX", "1"])
            }
            Op::Release(hold) => Command::script(RELEASE, &[key], [hold.to_string()]),
        }
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        if self.fencing && matches!(op, Op::Acquire(_)) {
            let token = u64::try_from(reply.integer()?).map_err(|_| reply.is_not("a non-negative number"))?;
            return Ok(if token == 0 { Ret::Refused } else { Ret::Token(token) });
        }
        reply.done().map(Ret::from_done)
    }
}
