//! Banks: ops move money between the accounts of a bank, or read all of its balances.
//!
//! Each key is a separate bank, so keys can be checked independently and retired after a fixed number of ops.
//! There are few accounts and balances are small, so that transfers conflict and some have insufficient
//! funds.

use checker::Checker;
use checker::bank::{self, Bank, Op, Ret};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{Subject, per_key};
use crate::registry::{DataType, Definition};
use crate::sql::Table;

/// A workload over banks.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Banks {
    /// The accounts and rules of each bank.
    pub bank: Bank,
    /// The maximum amount of a transfer. The minimum is 1.
    pub greatest: u8,
    /// How ops are spread over keys.
    pub spread: Spread,
    /// The op limits at which a key is retired and replaced by a new key.
    pub share: Share,
    /// Whether Redis stores each account as a string, instead of each bank as a hash.
    pub as_strings: bool,
}

impl Default for Banks {
    fn default() -> Banks {
        Banks {
            bank: Bank { accounts: 4, opening: 10, overdraft: false },
            greatest: 5,
            spread: Spread::Halves { hot: 2, quiet: 8 },
            share: Share { ops: 96, unanswered: 4 },
            as_strings: false,
        }
    }
}

pub(crate) fn bank() -> Definition<Banks> {
    let description = "transfers between accounts in rotating banks, and reads of all balances; checks linearizability \
         per bank";
    let data_type = DataType {
        help: "Transfers between accounts that are never overdrawn, and reads of all balances",
        description: "transfers between accounts that are never overdrawn; a read returns all balances",
    };
    Definition::new("bank", description, |_| Banks::default())
        .for_programs()
        .for_stores()
        .for_redis()
        .for_sql(|banks| Table::Accounts(banks.bank))
        .with_data_type(data_type)
}

pub(crate) fn cache_transactions() -> Definition<Banks> {
    let description = "like bank, with one key per account, using WATCH and MULTI or a script; checks linearizability \
         per bank";
    Definition::new("cache-transactions", description, |_| Banks { as_strings: true, ..Banks::default() })
        .for_redis()
        .checked_as("bank")
}

impl Workload for Banks {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let ops = BankOps { accounts: self.bank.accounts.max(1), greatest: u32::from(self.greatest.max(1)) };
        Box::new(per_key(ops, Keys::new(self.spread, self.share), seed))
    }

    fn retires_keys(&self) -> bool {
        true
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![bank::bank(self.bank).into()]
    }
}

#[derive(Clone, Debug)]
struct BankOps {
    accounts: u16,
    greatest: u32,
}

impl Subject for BankOps {
    type Op = Op;
    type Ret = Ret;

    /// Generates a transfer between two different accounts, unless the bank has only one.
    fn change(&mut self, rng: &mut ChaCha8Rng) -> Op {
        let from = rng.random_range(0..self.accounts);
        let steps = if self.accounts == 1 { 0 } else { rng.random_range(1..self.accounts) };
        // Compute `(from + steps) % accounts` without overflow. Every other account is equally likely.
        let room = self.accounts - from;
        let to = if steps < room { from + steps } else { steps - room };
        Op::Transfer { from, to, amount: rng.random_range(1..=self.greatest) }
    }

    fn read() -> Op {
        Op::Read
    }
}
