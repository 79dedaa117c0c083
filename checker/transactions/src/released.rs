//! Adapters for programs written against earlier releases.

use std::time::Duration;

use checker::{Assessment, Budget, Checker, Verdict};
use history::{History, Line, Txn, TxnRead};

use crate::{Check, Findings, Isolation};

/// The older form of [`Check`], which takes only an isolation level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transactions(pub Isolation);

impl Transactions {
    /// Checks a complete history with no time or memory limit.
    pub fn find(self, history: &History<Txn, TxnRead>) -> Findings {
        let budget = Budget { time: Duration::MAX, memory: usize::MAX, steps: u64::MAX };
        Check::new(self.0).find(history, &budget)
    }
}

impl Checker<Txn, TxnRead> for Transactions {
    fn name(&self) -> &'static str {
        Check::new(self.0).name()
    }

    fn check(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> Verdict {
        Check::new(self.0).check(history, budget)
    }

    fn check_with_remarks(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> (Verdict, Vec<String>) {
        Check::new(self.0).check_with_remarks(history, budget)
    }

    fn assess(&self, history: &History<Txn, TxnRead>, budget: &Budget) -> Assessment {
        Check::new(self.0).assess(history, budget)
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Verdict {
        Check::new(self.0).watch(lines, budget, checked)
    }

    fn watch_with_remarks(
        &self,
        lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> (Verdict, Vec<String>) {
        Check::new(self.0).watch_with_remarks(lines, budget, checked)
    }
}
