//! Maps list-append transactions to Redis commands. Each list is a Redis list, and each transaction is a Lua
//! script.

use history::{Key, MicroOp, Seen, Txn, TxnRead};

use super::{Command, Commands, Dialect, InvalidResponse, Reply};
use crate::ListAppend;

/// The transaction script, which takes one key and one argument per step. The argument is the element to
/// append, or an empty string for a read.
const TRANSACTION: &str = "\
local read = {}
for step, key in ipairs(KEYS) do
  if ARGV[step] == '' then table.insert(read, redis.call('LRANGE', key, 0, -1))
  else redis.call('RPUSH', key, ARGV[step]) end
end
return read";

impl Commands for ListAppend {
    fn command(&self, op: &Txn, _: Option<&Key>, dialect: Dialect) -> Command {
        // For `cache-server`, give all keys the same hash tag, because a script's keys must be in one slot.
        let tag = if dialect == Dialect::Cache { "{lists}" } else { "" };
        let steps = op.0.iter().map(|step| match step {
            MicroOp::Append(key, element) => (format!("{tag}{}", key.as_str()), element.to_string()),
            MicroOp::Read(key) => (format!("{tag}{}", key.as_str()), String::new()),
            MicroOp::Write(..) => unreachable!("lists are appended to, and never written"),
        });
        let (keys, arguments): (Vec<String>, Vec<String>) = steps.unzip();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let changes = op.0.iter().any(|step| matches!(step, MicroOp::Append(..)));
        Command { changes, ..Command::script(TRANSACTION, &keys, arguments) }
    }

    fn replied(&self, _: &Txn, reply: Reply) -> Result<TxnRead, InvalidResponse> {
        let seen = reply.list()?.iter().map(|list| match list.list()? {
            [] => Ok(Seen::Nothing),
            elements => Ok(Seen::List(elements.iter().map(Reply::written).collect::<Result<_, _>>()?)),
        });
        Ok(TxnRead(seen.collect::<Result<_, _>>()?))
    }
}
