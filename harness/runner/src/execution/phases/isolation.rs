//! Adapts the isolation level that a run checks to the database, which is known only once it has started.

use workload::Isolation;

use super::Run;
use crate::cluster::interface::protocol::WeakerLevel;
use crate::error::Error;

impl Run {
    /// Lowers the checked level to what the database promises, unless the user chose a level to check.
    pub(super) fn check_promised_level(&mut self) -> Result<(), Error> {
        let plan = &mut self.plan;
        if plan.checks.expect.is_some() || plan.checked_level().is_none() {
            return Ok(());
        }
        let Some(transactions) = plan.system.protocol().transactions() else { return Ok(()) };
        let Some(WeakerLevel { level, why }) = transactions.weaker_level(plan.load.isolation) else {
            return Ok(());
        };

        // Only `repeatable-read` has a different meaning in each database. Any other name is a guarantee, and
        // a run that checked less must not pass for it.
        if plan.load.isolation != Isolation::RepeatableRead {
            return Err(Error::Plan(format!(
                "the database does not provide {requested}: {why}\n  hint: use --isolation repeatable-read, or \
                 add --expect {requested} to check that level anyway",
                requested = plan.load.isolation
            )));
        }
        plan.checks.expect = Some(level);
        let note = format!("this run is checked for {level}, because {why}");
        self.progress.announce(&note);
        self.record.details.notes.push(note);
        Ok(())
    }
}
