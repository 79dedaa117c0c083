//! Maps the isolation level that clients request to the level that the database promises.
//!
//! PostgreSQL's `REPEATABLE READ` is snapshot isolation. In MySQL, updates and locking reads see the newest
//! committed rows instead of the snapshot, so read committed is the strongest level that we can check. The
//! same holds for MariaDB, unless `innodb_snapshot_isolation` is on.

use checker::{Standing, WitnessOp};
use history::{Invocation, Operation as _, Txn};
use serde_json::Value;
use workload::{Isolation, ListAppend, Workload as _};

use super::dialect::Dialect;
use super::{Sql, lists};
use crate::cluster::interface::protocol::{Transactions, WeakerLevel};
use crate::cluster::plan::Plan;
use crate::settings::options::LoadOptions;

impl Transactions for Sql {
    fn weaker_level(&self, requested: Isolation) -> Option<WeakerLevel> {
        if self.dialect != Dialect::MySql || !is_snapshot(requested) {
            return None;
        }
        let why = match self.server()?.snapshot_isolation {
            Some(true) => return None,
            Some(false) => {
                "MariaDB's REPEATABLE READ is snapshot isolation only with innodb_snapshot_isolation=ON"
            }
            None => "MySQL's REPEATABLE READ is not snapshot isolation",
        };
        Some(WeakerLevel { level: Isolation::ReadCommitted, why })
    }

    fn caveat(&self, requested: Isolation, checked: Isolation) -> Option<String> {
        let WeakerLevel { why, .. } = self.weaker_level(requested)?;
        is_snapshot(checked).then(|| {
            format!("{why}: updates and locking reads see the newest committed rows, not the snapshot")
        })
    }

    fn sent(&self, op: &WitnessOp, plan: &Plan) -> Vec<String> {
        let invocation = Invocation { f: op.f.clone(), value: op.value.clone() };
        match (Txn::read_invocation(&invocation), &op.value) {
            (Ok(txn), Value::Array(steps)) if op.standing == Standing::Acknowledged => {
                let LoadOptions { isolation, stay_open, .. } = plan.load;
                let stays_open = ListAppend { stay_open, ..ListAppend::default() }.stays_open(&txn);
                lists::statements(self.dialect, &self.shared.tables.lists, isolation, steps, stays_open)
            }
            _ => Vec::new(),
        }
    }
}

fn is_snapshot(level: Isolation) -> bool {
    matches!(level, Isolation::RepeatableRead | Isolation::SnapshotIsolation)
}
