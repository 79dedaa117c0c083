//! Maps the isolation level that clients request to the level that the database promises.
//!
//! PostgreSQL's `REPEATABLE READ` is snapshot isolation. In MySQL, updates and locking reads see the newest
//! committed rows instead of the snapshot, so read committed is the strongest level that we can check. The
//! same holds for MariaDB, unless `innodb_snapshot_isolation` is on.

use workload::Isolation;

use super::Sql;
use super::dialect::Dialect;
use crate::cluster::interface::protocol::WeakerLevel;
use crate::settings::plan::Plan;

impl Sql {
    /// Returns the level that the server provides, if it is weaker than the `requested` level.
    pub(super) fn find_weaker_level(&self, requested: Isolation) -> Option<WeakerLevel> {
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

    /// Explains a violation of a level that the user expected, but that the server doesn't promise.
    pub(super) fn unpromised_level(&self, plan: &Plan) -> Option<String> {
        let WeakerLevel { why, .. } = self.find_weaker_level(plan.isolation)?;
        is_snapshot(plan.expect?).then(|| {
            format!("{why}: updates and locking reads see the newest committed rows, not the snapshot")
        })
    }
}

fn is_snapshot(level: Isolation) -> bool {
    matches!(level, Isolation::RepeatableRead | Isolation::SnapshotIsolation)
}
