//! Extends a run with faults at every request until each write has had each of them.
//!
//! The run gets more time in small steps, as long as the gaps are still closing. A run whose time the user
//! has limited is never extended.

use std::mem;
use std::time::Duration;

use history::text::count;
use nemesis::Time;
use report::RequestTable;

use super::{Played, Player};
use crate::cluster::plan::Plan;

/// The time that each extension adds.
const STEP: Duration = Duration::from_secs(20);
/// How long before the end of the run an extension is decided. Faults stop shortly before the end.
const LEAD: Duration = Duration::from_secs(5);
/// The run ends if no gap has closed for this long.
const MAX_STALL: Duration = Duration::from_secs(80);
/// The maximum length of an extended run.
const MAX_LENGTH: Duration = Duration::from_mins(15);

/// Decides whether a run gets more time.
pub(crate) struct Extension {
    /// The requests of earlier runs, whose faults count too.
    earlier: RequestTable,
    /// The last observed value of [`RequestTable::progress`], and when it was first observed.
    progress: Option<(u64, Time)>,
    /// The end of the run at the last decision.
    decided: Time,
    /// True if gaps were left at the last decision.
    has_gaps: bool,
}

impl Extension {
    /// Returns `None` if a run with this plan is never extended.
    pub(in crate::execution) fn new(plan: &Plan) -> Option<Extension> {
        let options = &plan.injection;
        let may_extend = plan.faults.sweeps_requests() && options.may_extend_run && !options.shares_requests;
        may_extend.then(|| Extension {
            earlier: options.earlier_requests.clone(),
            progress: None,
            decided: Time::default(),
            has_gaps: false,
        })
    }

    /// True if a run that would otherwise finish at `end` should continue.
    fn is_worthwhile(&mut self, table: &RequestTable, end: Time) -> bool {
        let progress = table.progress();
        self.progress.take_if(|(earlier, _)| progress > *earlier);
        let (_, since) = self.progress.get_or_insert((progress, end));
        // Add one more step after the last gap, which usually is a kill. That step repeats the network
        // faults, whose damage a restart may have repaired.
        let has_gaps = !table.required_gaps().is_empty();
        let had_gaps = mem::replace(&mut self.has_gaps, has_gaps);
        (has_gaps || had_gaps) && end.since(*since) < MAX_STALL && end.since(Time::default()) < MAX_LENGTH
    }
}

impl Player {
    /// Gives the run more time if it is about to end with untested writes.
    pub(super) fn extend_for_gaps(&mut self, played: &mut Played) {
        let Some(extension) = &mut played.extension else { return };
        let end = self.nemesis.horizon();
        if self.recorder.schedule_time().after(LEAD) < end || extension.decided == end {
            return;
        }
        extension.decided = end;
        let mut table = extension.earlier.clone();
        table.merge(&self.cluster.with_traps(|traps| traps.counts()).unwrap_or_default());
        if !extension.is_worthwhile(&table, end) {
            return;
        }

        self.nemesis.extend_to(end.after(STEP));
        self.cluster.with_traps(|traps| traps.extend_to(end.after(STEP)));
        self.recorder.add_overtime(STEP);
        let purpose = match table.required_gaps().len() {
            0 => "repeat the network faults".to_owned(),
            gaps => format!("try {} that writes haven't had", count(gaps, "fault")),
        };
        self.report(&format!("running {} s longer, to {purpose}", STEP.as_secs()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a table of `writes` common writes, of which the first `tested` have had their fault.
    fn table(tested: u64, writes: u64) -> RequestTable {
        let row = |number: u64| {
            json!({
                "from": "api", "to": "db", "name": format!("SET {number:03}"), "seen": 50,
                "faults": { "lose-request": u64::from(number < tested) },
                "occasions": { "request": 50, "response": 50, "empty_response": 0 },
            })
        };
        serde_json::from_value((0..writes).map(row).collect()).unwrap()
    }

    /// Returns the length in seconds of a run that has tested `tested(step)` of 100 writes after each step.
    fn length(tested: impl Fn(u64) -> u64) -> u64 {
        let mut extension =
            Extension { earlier: RequestTable::default(), progress: None, decided: Time(0), has_gaps: false };
        let seconds = |step| 120 + step * STEP.as_secs();
        let mut steps = 0..;
        let last = steps
            .find(|step| !extension.is_worthwhile(&table(tested(*step), 100), Time::seconds(seconds(*step))));
        seconds(last.unwrap())
    }

    #[test]
    fn run_continues_while_gaps_close() {
        assert_eq!(length(|_| 100), 120, "no gaps");
        assert_eq!(length(|step| 90 + step), 340, "the last gap closes");
        assert_eq!(length(|step| step.min(2)), 240, "the progress stalls");
        assert_eq!(length(|step| step), 900, "the limit is reached");
    }
}
