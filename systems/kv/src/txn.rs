//! Transactions: evaluate the conditions, check the steps, execute them.
//!
//! All conditions, including nested ones, are evaluated before the first step. The result is a [`Plan`],
//! which is then checked as a whole. If any step is invalid, the transaction is rejected before anything
//! changes. Executing a checked plan cannot fail, so there is no need for rollback.

use std::cmp::Ordering;

use crate::command::{Condition, DeleteRange, LeaseId, Operand, Put, Range, ReadOnly, Revision, Step, Txn};
use crate::history::Live;
use crate::reply::{Answer, KvError, TxnAnswer};
use crate::store::{Store, Write};

/// A transaction whose conditions have been evaluated.
struct Plan<'a> {
    succeeded: bool,
    steps: Vec<Planned<'a>>,
}

enum Planned<'a> {
    Range(&'a Range),
    Put(&'a Put),
    Delete(&'a DeleteRange),
    Txn(Plan<'a>),
}

impl Plan<'_> {
    fn reads_before(&self, revision: Revision) -> bool {
        self.steps.iter().any(|step| match step {
            Planned::Range(range) => range.revision < revision,
            Planned::Txn(inner) => inner.reads_before(revision),
            Planned::Put(_) | Planned::Delete(_) => false,
        })
    }
}

impl Store {
    pub(crate) fn txn(&mut self, txn: &Txn) -> Result<TxnAnswer, KvError> {
        let plan = self.plan(txn);
        self.check_plan(&plan)?;
        let mut write = self.write();
        let answer = write.run(&plan);
        write.finish();
        Ok(answer)
    }

    pub(crate) fn read_txn(&self, txn: &ReadOnly) -> Result<TxnAnswer, KvError> {
        let plan = self.plan(txn.txn());
        self.check_plan(&plan)?;
        // As in etcd, reject a negative revision that is below the compacted revision. Only read-only
        // transactions do this. A transaction that writes reads the latest revision instead, because existing
        // logs must replay with the same results.
        if plan.reads_before(self.compacted().min(Revision(0))) {
            return Err(KvError::Compacted);
        }
        Ok(self.answer(&plan))
    }

    fn plan<'a>(&self, txn: &'a Txn) -> Plan<'a> {
        let succeeded = txn.conditions.iter().all(|condition| self.holds(condition));
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let steps = branch
            .iter()
            .map(|step| match step {
                Step::Range(range) => Planned::Range(range),
                Step::Put(put) => Planned::Put(put),
                Step::DeleteRange(delete) => Planned::Delete(delete),
                Step::Txn(inner) => Planned::Txn(self.plan(inner)),
            })
            .collect();
        Plan { succeeded, steps }
    }

    fn holds(&self, condition: &Condition) -> bool {
        let mut existing =
            self.histories(&condition.keys).filter_map(|(_, history)| history.now()).peekable();
        if existing.peek().is_none() {
            return absent_holds(condition);
        }
        existing
            .all(|(modified, live)| condition.comparison.holds(compare(&condition.operand, modified, live)))
    }

    fn check_plan(&self, plan: &Plan<'_>) -> Result<(), KvError> {
        plan.steps.iter().try_for_each(|step| match step {
            Planned::Range(range) => self.check_revision(range.revision, self.revision()),
            Planned::Put(put) => self.check_put(put),
            Planned::Delete(_) => Ok(()),
            Planned::Txn(inner) => self.check_plan(inner),
        })
    }

    /// Executes a plan that does not write.
    fn answer(&self, plan: &Plan<'_>) -> TxnAnswer {
        let now = self.revision();
        let step = |step: &Planned<'_>| match step {
            Planned::Range(range) => {
                (now, Answer::Range(self.range(range, now).expect("check_plan has checked the revision")))
            }
            Planned::Txn(inner) => (now, Answer::Txn(self.answer(inner))),
            Planned::Put(_) | Planned::Delete(_) => unreachable!("ReadOnly let a write through"),
        };
        TxnAnswer { succeeded: plan.succeeded, answers: plan.steps.iter().map(step).collect() }
    }
}

impl Write<'_> {
    /// Executes a plan that [`Store::check_plan`] has accepted.
    fn run(&mut self, plan: &Plan<'_>) -> TxnAnswer {
        let answers = plan.steps.iter().map(|step| self.step(step)).collect();
        TxnAnswer { succeeded: plan.succeeded, answers }
    }

    fn step(&mut self, step: &Planned<'_>) -> (Revision, Answer) {
        let answer = match step {
            Planned::Range(range) => {
                let kvs = self.store.range(range, self.revision());
                Answer::Range(kvs.expect("its revision was checked, and reading does not compact"))
            }
            Planned::Put(put) => Answer::Put(self.put(put)),
            Planned::Delete(delete) => Answer::DeleteRange(self.delete(delete)),
            Planned::Txn(inner) => Answer::Txn(self.run(inner)),
        };
        (self.revision(), answer)
    }
}

/// Evaluates a condition for a key that doesn't exist. Its version, revisions and lease count as 0, and any
/// condition on its value is false.
fn absent_holds(condition: &Condition) -> bool {
    let found = match &condition.operand {
        Operand::Value(_) => return false,
        Operand::Version(number) => 0.cmp(number),
        Operand::Create(revision) | Operand::Mod(revision) => Revision(0).cmp(revision),
        Operand::Lease(lease) => LeaseId::NONE.cmp(lease),
    };
    condition.comparison.holds(found)
}

fn compare(operand: &Operand, modified: Revision, live: &Live) -> Ordering {
    match operand {
        Operand::Version(number) => live.version.cmp(number),
        Operand::Create(revision) => live.create.cmp(revision),
        Operand::Mod(revision) => modified.cmp(revision),
        Operand::Value(value) => live.value.cmp(value),
        Operand::Lease(lease) => live.lease.cmp(lease),
    }
}
