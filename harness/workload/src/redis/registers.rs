//! A register is a Redis string. Redis 7 has no compare-and-set command, so that op uses a script.

use checker::register::{Op, Ret};
use history::Key;

use super::{Command, Commands, Dialect, InvalidResponse, Reply};
use crate::Registers;
use crate::store::object;

const CAS: &str =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('SET', KEYS[1], ARGV[2]) return 1";

impl Commands for Registers {
    fn command(&self, op: &Op, key: Option<&Key>, dialect: Dialect) -> Command {
        let key = object(key);
        match op {
            Op::Read => Command::reading(["GET", key]),
            Op::Write(value) => Command::changing(["SET", key, &value.to_string()]),
            Op::Cas { from, to } if dialect == Dialect::Cache => {
                Command::changing(["SET", key, &to.to_string(), "IFEQ", &from.to_string()])
            }
            Op::Cas { from, to } => Command::script(CAS, &[key], [from, to].map(ToString::to_string)),
        }
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        Ok(match op {
            Op::Read => Ret::Value(reply.number()?),
            Op::Write(_) => reply.ok().map(|()| Ret::Written)?,
            Op::Cas { .. } => Ret::Swapped(reply.done()?),
        })
    }
}
