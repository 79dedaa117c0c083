//! A lock is a key with the number of its hold, which expires. What it protects is another key, with the number of the last
//! write.

use checker::lock::{Op, Ret};
use history::Key;

use super::{Locks, register};
use crate::redis::{Command, Commands, Dialect, Reply};
use crate::store::{InvalidResponse, object};

/// Deletes the lock if it still has the number of this hold.
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])";

/// Takes the lock, and returns the next number; 0 if it is held.
const ACQUIRE: &str = "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then \
    return redis.call('INCR', KEYS[2]) end return 0";

/// Writes to a register, unless it has seen a greater number.
const WRITE: &str = "if tonumber(redis.call('GET', KEYS[1]) or 0) > tonumber(ARGV[1]) then return 0 end \
    redis.call('SET', KEYS[1], ARGV[1]) return 1";

impl Commands for Locks {
    fn command(&self, op: &Op, key: Option<&Key>, dialect: Dialect) -> Command {
        let key = object(key);
        match op {
            Op::Acquire(hold) if self.fencing => {
                // The tag puts both keys into one slot of a cluster.
                let keys = [key, &format!("{{{key}}}-holders")];
                Command::script(ACQUIRE, &keys, [hold.to_string(), self.expiry_ms.to_string()])
            }
            Op::Write(token) => Command::script(WRITE, &[&register(key)], [token.to_string()]),
            Op::Acquire(hold) => {
                Command::changing(["SET", key, &hold.to_string(), "NX", "PX", &self.expiry_ms.to_string()])
            }
            // The lock expires at once.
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
        reply.done().map(Ret::of)
    }
}
