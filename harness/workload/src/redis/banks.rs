//! Maps bank ops to Redis commands. A bank is a hash with a field for each account that has changed, and a
//! transfer is a Lua script.

use checker::bank::{Op, Ret};
use history::Key;

use super::{Command, Commands, Dialect, InvalidResponse, Reply, string_banks};
use crate::Banks;
use crate::store::object;

/// The transfer script. Its arguments are the source, the destination, the amount, the opening balance, and 1
/// if overdrafts are allowed.
const TRANSFER: &str = "\
local function balance(account) return tonumber(redis.call('HGET', KEYS[1], account) or ARGV[4]) end
local from, to, amount = ARGV[1], ARGV[2], tonumber(ARGV[3])
if ARGV[5] == '0' and balance(from) < amount then return 0 end
if from ~= to then redis.call('HSET', KEYS[1], from, balance(from) - amount, to, balance(to) + amount) end
return 1";

impl Commands for Banks {
    fn command(&self, op: &Op, key: Option<&Key>, _: Dialect) -> Command {
        if self.as_strings {
            return string_banks::command(self.bank, op, key);
        }
        match op {
            Op::Read => Command::reading(["HGETALL", object(key)]),
            Op::Transfer { from, to, amount } => {
                let (opening, overdraft) = (self.bank.opening.into(), self.bank.overdraft.into());
                let arguments: [i64; 5] =
                    [(*from).into(), (*to).into(), (*amount).into(), opening, overdraft];
                Command::script(TRANSFER, &[object(key)], arguments.map(|number| number.to_string()))
            }
        }
    }

    fn transaction(
        &self,
        op: &Op,
        key: Option<&Key>,
        watched: &Reply,
    ) -> Result<Vec<Command>, InvalidResponse> {
        string_banks::transaction(self.bank, op, key, watched)
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        if self.as_strings {
            return string_banks::replied(self.bank, op, &reply);
        }
        if let Op::Transfer { .. } = op {
            return Ok(Ret::Moved(reply.truth()?));
        }
        let mut balances = vec![i64::from(self.bank.opening); self.bank.accounts.into()];
        for field in reply.list()?.chunks(2) {
            let [account, balance] = field else { return Err(reply.is_not("a balance for each account")) };
            let there = balances.get_mut(account.written::<usize>()?);
            *there.ok_or_else(|| account.is_not("an account"))? = balance.written()?;
        }
        Ok(Ret::Balances(balances.into()))
    }
}
