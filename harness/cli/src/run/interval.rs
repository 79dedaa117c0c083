//! Shortens the faults of a run whose `--time-limit` has no room for each kind that `--nemesis` names.
//!
//! With the default interval of 5 s, `--nemesis partition,kill --time-limit 10` would never get to the kill,
//! and the verdict would be *unknown*. The shorter interval is stored in the case, like a flag that a search
//! has sampled. A saved case without it therefore replays with its original timing.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::Rhythm;
use report::exit::CliError;

use crate::case::Case;
use crate::plan::resolve;

/// The intervals to try are multiples of this duration. Shorter faults rarely have an effect.
const STEP: Duration = Duration::from_millis(500);

/// Sets the longest `--interval` at which each named kind of fault gets its turn, if the default is too long.
pub(super) fn fit_to_time_limit(case: &mut Case) -> Result<(), CliError> {
    let common = case.flags().common;
    if !common.is_limited() || common.nemesis().entries.len() < 2 {
        return Ok(());
    }
    let plan = resolve(case)?;
    let faults = &plan.faults;
    // Keep the durations that the user has chosen, and those that a failover needs.
    let awaits_failover = plan.layout.failover_timeout().is_some();
    if !faults.are_drawn() || plan.injection.keeps_durations || awaits_failover {
        return Ok(());
    }

    // A kind needs one round for each of its entries, as in `kill:api,kill:db`.
    let entries = plan.injection.entries.iter().counts_by(|entry| &entry.name);
    let rounds = u32::try_from(entries.into_values().max().unwrap_or(1)).unwrap_or(u32::MAX);
    let time_for = |rhythm: Rhythm| {
        let round = runner::time_for_faults(&*plan.system, faults, rhythm).saturating_sub(rhythm.calm);
        round.saturating_mul(rounds).saturating_add(rhythm.calm)
    };
    // The default also does if the run ends right after the last fault.
    let default = plan.injection.rhythm;
    if time_for(default).saturating_sub(default.off) <= plan.load.time_limit {
        return Ok(());
    }
    let intervals = (1..).map(|steps: u32| STEP * steps).take_while(|interval| *interval < default.on);
    let fits = |on: &Duration| time_for(Rhythm { on: *on, off: *on, ..default }) <= plan.load.time_limit;
    if let Some(interval) = intervals.filter(fits).max() {
        case.generated.interval = Some(interval.as_secs_f64().to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::RunArgs;

    fn interval(flags: &str) -> Option<String> {
        let words: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
        let mut case = Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap();
        fit_to_time_limit(&mut case).unwrap();
        case.flags().interval
    }

    #[test]
    fn interval_shrinks_until_each_named_kind_fits() {
        assert_eq!(interval("--nemesis partition,kill --time-limit 10").unwrap(), "2");
        assert_eq!(interval("--nemesis partition,kill,pause --time-limit 12").unwrap(), "1.5");
        assert_eq!(interval("--nemesis partition,kill --time-limit 10 --interval 7").unwrap(), "7");
        assert_eq!(interval("--nemesis kill:node.leader,kill:node.one --time-limit 10").unwrap(), "2");
        for unchanged in [
            "--nemesis partition,kill",
            "--nemesis partition,kill --time-limit 17",
            "--nemesis partition,kill --time-limit 3",
            "--nemesis partition,kill --time-limit 10 --chain 2",
            "--nemesis partition,kill --time-limit 10 --failover-timeout 9",
            "--nemesis all --time-limit 10",
        ] {
            assert_eq!(interval(unchanged), None, "{unchanged}");
        }
    }
}
