//! The bank model: transfers move money between accounts, and a read returns all balances atomically.
//!
//! Transfers are atomic, so the total balance never changes. This classic test of transactions needs no
//! search, because a read with the wrong total is wrong in any order. But a stale read, or a read that misses
//! an acknowledged transfer, still has the right total. So the total is only a precheck, and histories are
//! then checked against the full model. See `unanswered` for the specialized search that handles many
//! unanswered transfers.
//!
//! A transfer that would overdraw an account returns `false`. This result is checked too, like a
//! compare-and-set mismatch.
//!
//! In JSON, accounts are numbered from 0:
//!
//! - A transfer is `"f":"transfer","value":{"from":0,"to":2,"amount":5}`. The response repeats the value, and
//!   adds `"result":true` or `false`. A missing result means true.
//! - A read is `"f":"read","value":null`. The response has every account's balance, either as
//!   `"value":[5,10,15]` or as `"value":{"0":5,"1":10,"2":15}`.
//!
//! In our own banks every account opens with the same balance. A store that keeps accounts in a map can treat
//! an absent account as one with that balance, and needs no setup.
//!
//! In an imported history, the number of accounts and the opening balances may be unknown
//! ([`Bank::UNKNOWN`]). The first read then determines them, and later reads must be consistent with it.
//! Before that read, the model tracks only each account's net change ([`Balances::Gained`]). Witness
//! reduction uses the same state when it ignores the start of a history.

mod explain;
#[cfg(test)]
mod tests;
mod unanswered;

use std::sync::Arc;

use history::{Completion, Invocation, Operation, Unreadable};
use serde_json::{Value, json};

use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::{OwnSearch, Precheck, Violation};
use crate::evidence::explain::{Explanation, Refuted};
use crate::interface::{Interval, Model};
use crate::linearizable::Linearizable;
use crate::models::{bad, fields};
use crate::span::Span;
use crate::verdict::By;

/// An op on a bank.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Op {
    /// Moves money.
    Transfer {
        /// The account to debit.
        from: u16,
        /// The account to credit.
        to: u16,
        /// The amount to move.
        amount: u32,
    },
    /// Returns all balances.
    Read,
}

/// The result of a bank op.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Ret {
    /// True if the account had enough money and the transfer was executed.
    Moved(bool),
    /// The balance of each account, in order.
    Balances(Arc<[i64]>),
}

impl Operation for Op {
    type Ret = Ret;

    fn invocation(&self) -> Invocation {
        let (f, value) = match *self {
            Op::Transfer { from, to, amount } => {
                ("transfer", json!({ "from": from, "to": to, "amount": amount }))
            }
            Op::Read => ("read", Value::Null),
        };
        Invocation { f: f.to_owned(), value }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Op, Unreadable> {
        let Invocation { f, value } = invocation;
        match f.as_str() {
            "transfer" => transfer(value).ok_or_else(|| {
                bad(
                    "value",
                    f,
                    "an object with the numbers `from` and `to` (accounts from 0 to 4095) and `amount`",
                    value,
                )
            }),
            "read" if value.is_null() => Ok(Op::Read),
            "read" => Err(bad("value", f, "null in its invocation", value)),
            other => Err(Unreadable::UnknownF { f: other.to_owned(), known: "transfer, read" }),
        }
    }

    fn completion(&self, ret: &Ret) -> Completion {
        match ret {
            Ret::Moved(moved) => Completion { value: self.invocation().value, result: Some(json!(moved)) },
            Ret::Balances(balances) => Completion { value: json!(**balances), result: None },
        }
    }

    fn read_completion(&self, completion: &Completion) -> Result<Ret, Unreadable> {
        let Completion { value, result } = completion;
        match self {
            Op::Transfer { .. } if !value.is_null() && transfer(value) != Some(*self) => {
                Err(bad("value", "transfer", "the same as in its invocation, or null", value))
            }
            Op::Transfer { .. } => match result {
                Some(Value::Bool(moved)) => Ok(Ret::Moved(*moved)),
                None | Some(Value::Null) => Ok(Ret::Moved(true)),
                other => Err(bad("result", "transfer", "true or false", &json!(other))),
            },
            Op::Read => match balances(value) {
                Some(balances) => {
                    fields::result_in_value("read", completion).map(|()| Ret::Balances(balances))
                }
                None => {
                    Err(bad("value", "read", "the balance of each account, numbered from 0 to 4095", value))
                }
            },
        }
    }

    fn is_impossible(&self, completion: &Completion) -> bool {
        let number_or_null = |balance: &Value| balance.is_number() || balance.is_null();
        *self == Op::Read
            && fields::result_in_value("read", completion).is_ok()
            && match &completion.value {
                Value::Array(all) => all.iter().all(number_or_null),
                Value::Object(all) => all.values().all(number_or_null),
                _ => false,
            }
    }

    fn is_write(&self) -> bool {
        matches!(*self, Op::Transfer { from, to, amount } if from != to && amount > 0)
    }

    fn is_read(&self) -> bool {
        *self == Op::Read
    }

    fn is_rejected(&self, ret: &Ret) -> bool {
        *ret == Ret::Moved(false)
    }
}

fn transfer(value: &Value) -> Option<Op> {
    let number = |name| match value.get(name)? {
        Value::String(text) => text.parse().ok(),
        number => number.as_u64(),
    };
    let account = |name| u16::try_from(number(name)?).ok().filter(|&account| account < MAX_ACCOUNTS);
    let amount = u32::try_from(number("amount")?).ok()?;
    Some(Op::Transfer { from: account("from")?, to: account("to")?, amount })
}

/// Parses a list of balances, or a map from account to balance. Accounts missing from the map have balance 0.
fn balances(value: &Value) -> Option<Arc<[i64]>> {
    match value {
        Value::Array(all) => all.iter().map(Value::as_i64).collect(),
        Value::Object(all) => {
            let mut balances = Vec::new();
            for (account, balance) in all {
                let account: u16 = account.parse().ok().filter(|&account| account < MAX_ACCOUNTS)?;
                let account = usize::from(account);
                balances.resize(balances.len().max(account + 1), 0);
                balances[account] = balance.as_i64()?;
            }
            Some(balances.into())
        }
        _ => None,
    }
}

/// The limit on account numbers, which index into a list of balances.
const MAX_ACCOUNTS: u16 = 4096;

/// The model of a bank.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bank {
    /// The number of accounts, which are numbered from 0.
    pub accounts: u16,
    /// The balance with which each account opens.
    pub opening: u32,
    /// Whether a balance may be negative. If not, a transfer that would overdraw an account is rejected.
    pub overdraft: bool,
}

/// The state of the bank model.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Balances {
    /// The balance of each account.
    Known(Arc<[i64]>),
    /// The net change of each account, used until the first read reveals the balances.
    Gained(Arc<[Gain]>),
}

/// The net change of an account with an unknown opening balance, and the bounds on that balance.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Gain {
    /// The net change so far, which may be negative.
    pub(crate) now: i64,
    /// The lowest value that `now` has had. Without overdrafts, the opening balance was at least `-min`.
    pub(crate) min: i64,
    /// An exclusive upper bound on the opening balance, implied by rejected transfers.
    pub(crate) below: Option<i64>,
}

impl Bank {
    /// A bank whose accounts and balances are inferred from its reads. Overdrafts are not allowed.
    pub const UNKNOWN: Bank = Bank { accounts: 0, opening: 0, overdraft: false };

    fn is_unknown(self) -> bool {
        self.accounts == 0
    }

    /// The total of all accounts, which never changes.
    fn total(self) -> i128 {
        i128::from(self.accounts) * i128::from(self.opening)
    }

    /// Executes a transfer if both accounts exist and the funds allow it. Returns whether it succeeded.
    fn transfer(self, balances: &mut Arc<[i64]>, from: u16, to: u16, amount: u32) -> bool {
        let (amount, from, to) = (i64::from(amount), usize::from(from), usize::from(to));
        if self.is_unknown() {
            extend(balances, from.max(to));
        }
        let enough = |balance: &i64| self.overdraft || *balance >= amount;
        let known = to < balances.len() && balances.get(from).is_some_and(enough);
        if known && from != to {
            let balances = Arc::make_mut(balances);
            balances[from] -= amount;
            balances[to] += amount;
        }
        known
    }

    /// Moves money between accounts whose balances are not known.
    fn gain(self, gains: &mut Arc<[Gain]>, from: u16, to: u16, amount: u32) {
        let (amount, from, to) = (i64::from(amount), usize::from(from), usize::from(to));
        extend(gains, from.max(to));
        let gains = Arc::make_mut(gains);
        gains[from].now -= amount;
        if !self.overdraft {
            gains[from].min = gains[from].min.min(gains[from].now);
        }
        gains[to].now += amount;
    }

    /// Returns the reason why this bank can never have these balances, if there is one.
    fn impossibility(self, balances: &[i64]) -> Option<String> {
        let accounts = usize::from(self.accounts);
        if balances.len() != accounts && !self.is_unknown() {
            return Some(format!("{} accounts, but there are {accounts}", balances.len()));
        }
        let sum = sum(balances);
        if sum != self.total() && !self.is_unknown() {
            let total = self.total();
            return Some(format!("{sum} in all, but transfers do not change the total, which was {total}"));
        }
        let overdrawn = balances.iter().position(|&balance| balance < 0).filter(|_| !self.overdraft)?;
        let balance = balances[overdrawn];
        Some(format!("{balance} in account {overdrawn}, but no transfer may overdraw an account"))
    }
}

fn sum(balances: &[i64]) -> i128 {
    balances.iter().copied().map(i128::from).sum()
}

/// Pads `accounts` with defaults so that `account` is a valid index.
fn extend<T: Clone + Default>(accounts: &mut Arc<[T]>, account: usize) {
    if account >= accounts.len() {
        let more = std::iter::repeat_n(T::default(), account + 1 - accounts.len());
        *accounts = accounts.iter().cloned().chain(more).collect();
    }
}

/// Compares two lists of balances, treating missing accounts as 0.
fn same(one: &[i64], two: &[i64]) -> bool {
    let both = one.len().min(two.len());
    one[..both] == two[..both] && one[both..].iter().chain(&two[both..]).all(|&balance| balance == 0)
}

impl Model for Bank {
    type Op = Op;
    type State = Balances;

    fn init(&self) -> Balances {
        if self.is_unknown() {
            return Balances::Gained(Arc::default());
        }
        Balances::Known(vec![i64::from(self.opening); usize::from(self.accounts)].into())
    }

    fn advance(&self, state: &mut Balances, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        Some(match (state, *op, ret) {
            (_, Op::Read, None) => true,
            (Balances::Gained(gains), Op::Transfer { from, to, amount }, Some(Ret::Moved(false))) => {
                // The rejection shows that the payer had less than `amount`, which bounds its opening
                // balance. If overdrafts are allowed, it only means that an account doesn't exist, which
                // reads can't verify.
                if !self.overdraft {
                    extend(gains, usize::from(from.max(to)));
                    let gain = &mut Arc::make_mut(gains)[usize::from(from)];
                    let below = i64::from(amount) - gain.now;
                    gain.below = Some(gain.below.map_or(below, |known| known.min(below)));
                }
                true
            }
            (_, Op::Read, Some(Ret::Moved(_))) | (_, Op::Transfer { .. }, Some(Ret::Balances(_))) => false,
            (Balances::Known(known), Op::Read, Some(Ret::Balances(shown))) => same(shown, known),
            (Balances::Known(known), Op::Transfer { from, to, amount }, _) => {
                let moved = self.transfer(known, from, to, amount);
                ret.is_none_or(|given| *given == Ret::Moved(moved))
            }
            (Balances::Gained(gains), Op::Transfer { from, to, amount }, _) => {
                self.gain(gains, from, to, amount);
                true
            }
            (state @ Balances::Gained(_), Op::Read, Some(Ret::Balances(shown))) => {
                let Balances::Gained(gains) = &*state else { return Some(false) };
                let mut shown = Arc::clone(shown);
                extend(&mut shown, gains.len().saturating_sub(1));
                let enough = |(balance, gain): (&i64, &Gain)| {
                    let opening = balance - gain.now;
                    self.overdraft
                        || opening + gain.min >= 0 && gain.below.is_none_or(|below| opening < below)
                };
                let possible = shown.iter().zip(gains.iter()).all(enough);
                *state = Balances::Known(shown);
                possible
            }
        })
    }

    /// Reads and rejected transfers normally leave the state unchanged. But if the opening balances are
    /// unknown, the first read determines them and a rejected transfer bounds them.
    fn only_looks(&self, op: &Op, ret: Option<&Ret>) -> bool {
        match *op {
            Op::Read => !self.is_unknown() || ret.is_none(),
            Op::Transfer { .. } if ret == Some(&Ret::Moved(false)) => !self.is_unknown() || self.overdraft,
            Op::Transfer { from, to, amount } => from == to || amount == 0,
        }
    }

    fn resumed(&self) -> Option<Bank> {
        Some(Bank { overdraft: self.overdraft, ..Bank::UNKNOWN })
    }

    fn heap(&self, state: &Balances) -> usize {
        match state {
            Balances::Known(known) => size_of_val(&**known),
            Balances::Gained(gains) => size_of_val(&**gains),
        }
    }

    fn show(&self, state: &Balances) -> String {
        match state {
            Balances::Known(known) => explain::shown(known),
            Balances::Gained(_) => "unknown balances".to_owned(),
        }
    }

    fn explain(&self, refuted: &Refuted<'_, Bank>) -> Explanation {
        explain::explain(refuted)
    }
}

/// Creates a linearizability checker for this bank.
pub fn bank(bank: Bank) -> Linearizable<Bank> {
    let by = By { engine: "flows".into(), since: "many transfers are unanswered".into() };
    Linearizable::new("bank", bank)
        .prechecked_by(&PRECHECK)
        .searching_by(OwnSearch { by, decide: unanswered::decide })
}

static PRECHECK: Precheck<Bank> = Precheck {
    name: "sums",
    since: "transfers do not change the total",
    property: "the balances of every read have the same total",
    find,
};

/// Finds the first read whose balances are impossible by themselves, or whose total differs from the first
/// read's total.
#[expect(
    clippy::trivially_copy_pass_by_ref,
    clippy::unnecessary_wraps,
    reason = "all prechecks have this signature"
)]
fn find(
    bank: &Bank,
    initial: &Balances,
    spans: &[Span<'_, Op>],
    _: &Meter,
) -> Result<Option<Violation>, Stop> {
    let reads = (0..).zip(spans).filter_map(|(number, span)| match span.ret() {
        Some(Ret::Balances(balances)) => Some((span.to()?, number, balances)),
        _ => None,
    });
    // Compare reads with the model's total only if the initial balances weren't overridden, because other
    // balances may have a different total.
    let is_impossible = |balances: &[i64]| *initial == bank.init() && bank.impossibility(balances).is_some();
    let impossible = reads.clone().filter(|(_, _, balances)| is_impossible(balances));
    let impossible = impossible.map(|(end, read, _)| (end, read, Vec::new())).min();
    let differing = reads.clone().min().and_then(|(_, first, balances)| {
        let total = sum(balances);
        let others = reads.filter(|(_, _, balances)| sum(balances) != total);
        others.map(|(end, read, _)| (end, read, vec![first])).min()
    });
    let earliest = impossible.into_iter().chain(differing).min();
    Ok(earliest.map(|(_, culprit, others)| Violation { culprit, others, since: None }))
}
