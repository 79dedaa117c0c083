//! Stores each bank account as a key whose value is the balance in decimal. An account without a key has the
//! opening balance.
//!
//! The store cannot do arithmetic, so a transfer takes two calls:
//! 1. Read all accounts linearizably. If the funds are insufficient, the transfer ends here.
//! 2. Write both balances in one transaction, on the condition that neither account has changed since.
//!
//! The other accounts don't affect the transfer, so they need no condition. If a condition does not hold, the
//! transaction has no effect and the transfer *fails*. Transactions are never retried, because the first
//! attempt may have taken effect. If the store executes a transaction twice, the conditions fail the second
//! time: the money moves once, but the client may be told that the transfer failed.

use checker::bank::{Op, Ret};
use history::{Key, Outcome};

use super::request::{object, part, parts, text, unchanged};
use super::{
    InvalidResponse, KeyValue, NextStep, OVERTAKEN, Put, Reply, Request, Revision, Step, StoreOps, Txn,
};
use crate::Banks;

/// The store call that a bank op is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Open {
    /// Reads all accounts.
    Looking,
    /// Writes the two accounts of the transfer.
    Moving,
}

/// An account's state, as read at the start of a bank op.
#[derive(Clone, Copy)]
struct Account {
    balance: i64,
    /// The revision of its last change, or 0 if it was never written.
    modified: Revision,
}

impl StoreOps for Banks {
    type Open = Open;

    fn begin(&self, _: &Op, key: Option<&Key>) -> (Request, Open) {
        (Request::Range(parts(object(key))), Open::Looking)
    }

    fn advance(
        &self,
        op: &Op,
        key: Option<&Key>,
        open: Open,
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        if open == Open::Moving {
            let moved = reply.txn()?.succeeded;
            let overtaken = || Outcome::Fail(OVERTAKEN.to_owned());
            return Ok(NextStep::Over(if moved { Outcome::Ok(Ret::Moved(true)) } else { overtaken() }));
        }
        let bank = object(key);
        let accounts = accounts(self, bank, &reply.range()?)?;
        Ok(match *op {
            Op::Read => {
                let balances = accounts.iter().map(|account| account.balance).collect();
                NextStep::Over(Outcome::Ok(Ret::Balances(balances)))
            }
            Op::Transfer { from, to, amount } => transfer(self, bank, &accounts, (from, to), amount.into()),
        })
    }
}

/// Builds the list of all accounts from the keys in `found`. Missing accounts get the opening balance.
fn accounts(banks: &Banks, bank: &str, found: &[KeyValue]) -> Result<Vec<Account>, InvalidResponse> {
    let unchanged = Account { balance: banks.bank.opening.into(), modified: Revision(0) };
    let mut accounts = vec![unchanged; banks.bank.accounts.into()];
    for kv in found {
        let number: u16 = kv.part(bank)?;
        let account = accounts.get_mut(usize::from(number));
        let account = account.ok_or_else(|| InvalidResponse(format!("there is no account {number}")))?;
        *account = Account { balance: kv.number()?, modified: kv.modified };
    }
    Ok(accounts)
}

/// Returns the transaction that moves the money. Completes the op instead if an account does not exist, the
/// funds are insufficient, or both accounts are the same.
fn transfer(
    banks: &Banks,
    bank: &str,
    accounts: &[Account],
    (from, to): (u16, u16),
    amount: i64,
) -> NextStep<Banks> {
    let seen = |number: u16| accounts.get(usize::from(number)).copied();
    let (Some(giver), Some(taker)) = (seen(from), seen(to)) else {
        return NextStep::Over(Outcome::Ok(Ret::Moved(false)));
    };
    let enough = banks.bank.overdraft || giver.balance >= amount;
    if !enough || from == to {
        return NextStep::Over(Outcome::Ok(Ret::Moved(enough)));
    }
    let (giver_key, taker_key) = (part(bank, from), part(bank, to));
    let txn = Txn {
        conditions: vec![
            unchanged(giver_key.clone(), giver.modified),
            unchanged(taker_key.clone(), taker.modified),
        ],
        steps: vec![
            Step::Put(Put { key: giver_key, value: text(giver.balance - amount) }),
            Step::Put(Put { key: taker_key, value: text(taker.balance + amount) }),
        ],
    };
    NextStep::Again(Request::Txn(txn), Open::Moving)
}
