//! Stores each bank account as a Redis string, with one hash tag per bank. An account's key is created on its
//! first write. A transfer is either a `WATCH` transaction or a script.
//!
//! A transfer with insufficient funds still performs a write. If it only read, a Redis replica could serve it
//! from stale balances.

use checker::bank::{Bank, Op, Ret};
use history::Key;

use super::{Command, InvalidResponse, Reply};
use crate::store::object;

/// The transfer script. Its keys are the source, the destination and a receipt. The script writes a random
/// number to the receipt key, so that replicas diverge if they rerun the script instead of copying its
/// writes. The arguments are the amount, the opening balance, and 1 if overdrafts are allowed.
const TRANSFER: &str = "\
local function balance(key) return tonumber(redis.call('GET', key) or ARGV[2]) end
local moves = ARGV[3] == '1' or balance(KEYS[1]) >= tonumber(ARGV[1])
if moves then redis.call('SET', KEYS[1], balance(KEYS[1]) - ARGV[1]) end
redis.call('SET', KEYS[3], math.random(1000000000))
if moves then redis.call('SET', KEYS[2], balance(KEYS[2]) + ARGV[1]) end
return moves and 1 or 0";

pub(super) fn command(bank: Bank, op: &Op, key: Option<&Key>) -> Command {
    let Op::Transfer { from, to, amount } = *op else {
        let mut read = Command::reading(["MGET"]);
        read.words.extend((0..bank.accounts).map(|account| tagged(key, account).into()));
        return read;
    };
    // About half of the transfers use `WATCH`. The choice depends only on the op, so it can be derived from
    // the history.
    let watches = from != to && (u32::from(from ^ to) ^ amount).is_multiple_of(2);
    let (from, to) = (tagged(key, from), tagged(key, to));
    if watches {
        return Command::reading(["WATCH", &from, &to]);
    }
    let arguments: [i64; 3] = [amount.into(), bank.opening.into(), bank.overdraft.into()];
    Command::script(
        TRANSFER,
        &[&from, &to, &tagged(key, "receipt")],
        arguments.map(|number| number.to_string()),
    )
}

/// Returns the commands of a `WATCH` transfer: two writes if the money moves, or one no-op write if it
/// doesn't.
pub(super) fn transaction(
    bank: Bank,
    op: &Op,
    key: Option<&Key>,
    watched: &Reply,
) -> Result<Vec<Command>, InvalidResponse> {
    let Op::Transfer { from, to, amount } = *op else { unreachable!("only transfers watch keys") };
    let old = balances(bank, watched, 2)?;
    let amount = i64::from(amount);
    let set = |account, balance: i64| Command::changing(["SET", &tagged(key, account), &balance.to_string()]);
    Ok(if bank.overdraft || old[0] >= amount {
        vec![set(from, old[0].saturating_sub(amount)), set(to, old[1].saturating_add(amount))]
    } else {
        vec![set(from, old[0])]
    })
}

pub(super) fn replied(bank: Bank, op: &Op, reply: &Reply) -> Result<Ret, InvalidResponse> {
    match (op, reply) {
        (Op::Read, _) => Ok(Ret::Balances(balances(bank, reply, bank.accounts)?.into())),
        (_, Reply::List(writes)) => {
            writes.iter().try_for_each(Reply::ok).map(|()| Ret::Moved(writes.len() == 2))
        }
        _ => reply.truth().map(Ret::Moved),
    }
}

fn tagged(key: Option<&Key>, name: impl std::fmt::Display) -> String {
    format!("{{{}}}{name}", object(key))
}

fn balances(bank: Bank, reply: &Reply, accounts: u16) -> Result<Vec<i64>, InvalidResponse> {
    let values = reply.list()?;
    if values.len() != usize::from(accounts) {
        return Err(reply.is_not("a balance for each account"));
    }
    values.iter().map(|value| Ok(value.number()?.unwrap_or(bank.opening.into()))).collect()
}
