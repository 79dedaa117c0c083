//! Formats the statistics of a *sweep* (one simulation per seed in a range) as text and as JSON.

use std::fmt::Write as _;
use std::time::Duration;

use report::series::Summary;
use serde_json::{Value, json};
use sim::{NoVerdict, SweepResult, System};

use super::arguments::Arguments;

/// The result of a sweep, and how long it took.
pub(super) struct Report<'a> {
    arguments: &'a Arguments,
    swept: &'a SweepResult,
    took: Duration,
    /// Requested kinds of faults that had no effect.
    without_effect: Vec<String>,
    /// The situations that coverage tracks, such as leader changes, that occurred in no run.
    never_met: Vec<String>,
    /// Why the verdict is unknown, although no run failed.
    unknown_reasons: Vec<String>,
}

/// Returns the simulated seconds per second of real time on one core.
fn speed(swept: &SweepResult, took: Duration) -> f64 {
    swept.virtual_time().as_secs_f64() / core_seconds(took)
}

fn core_seconds(took: Duration) -> f64 {
    took.as_secs_f64().max(1e-9) * approximately(rayon::current_num_threads() as u64)
}

#[expect(clippy::cast_precision_loss, reason = "only used for display")]
fn approximately(number: u64) -> f64 {
    number as f64
}

fn share(part: u64, of: u64) -> f64 {
    if of == 0 { 0.0 } else { 100.0 * approximately(part) / approximately(of) }
}

/// True if a coverage situation, such as a leader change, can occur in `system`. Situations about event files
/// apply only to the event store.
pub(super) fn applies_to(system: System, situation: &str) -> bool {
    system == System::EventStore || !situation.starts_with("event file")
}

impl<'a> Report<'a> {
    pub(super) fn new(
        arguments: &'a Arguments,
        swept: &'a SweepResult,
        took: Duration,
        summary: &Summary,
    ) -> Report<'a> {
        let table = &swept.table;
        let without_effect = arguments.kinds.as_slice().iter();
        let without_effect =
            without_effect.filter(|kind| table.faults.get(kind).is_none_or(|entry| entry.0 == 0));
        let without_effect: Vec<String> = without_effect.map(ToString::to_string).collect();
        let mut never_met = table.never_met(&[]);
        never_met.retain(|situation| applies_to(arguments.plan.system, situation));
        let unknown_reasons = summary.reasons_for_unknown();
        Report { arguments, swept, took, without_effect, never_met, unknown_reasons }
    }

    fn micros_per_event(&self) -> f64 {
        core_seconds(self.took) * 1e6 / approximately(self.swept.table.events.max(1))
    }

    /// The figures and tables for `--verbose`.
    pub(super) fn text(&self) -> String {
        let Report { swept, took, .. } = self;
        let mut out = String::new();
        let counts = swept.counts;
        let _ = writeln!(
            out,
            "runs: {}, {:.0} s of virtual time in {:.1} s",
            swept.table.runs,
            swept.virtual_time().as_secs_f64(),
            took.as_secs_f64()
        );
        let _ = writeln!(
            out,
            "ops: ok {}, fail {}, info {}; at least {} per run",
            counts.ok,
            counts.fail,
            counts.info,
            swept.fewest_ops.unwrap_or_default()
        );
        let _ = writeln!(
            out,
            "speed: {:.0} times real time per core, {:.1} µs per event",
            speed(swept, *took),
            self.micros_per_event()
        );
        out.push_str(&self.table());
        let is_injected = |name: &String| self.swept.table.faults.keys().any(|kind| kind.name() == name);
        let (without_effect, not_injected): (Vec<String>, Vec<String>) =
            self.without_effect.iter().cloned().partition(is_injected);
        for (what, names) in [
            ("no effect in any run", &without_effect),
            ("not injected in any run", &not_injected),
            ("did not occur", &self.never_met),
        ] {
            // List gaps in coverage only if all runs passed. The simulator stops at its first failure, so
            // gaps are then expected.
            if !names.is_empty() && swept.failed.is_none() {
                let _ = writeln!(out, "{what}: {}", names.join(", "));
            }
        }
        let _ = writeln!(out, "digest: {:016x}", swept.digest);
        out
    }

    /// Returns a table of how often each fault took effect and each situation occurred.
    fn table(&self) -> String {
        let table = &self.swept.table;
        let share = |runs: &u64| format!("{:.1}%", share(*runs, table.runs));
        let mut out = String::new();
        if !table.faults.is_empty() {
            let _ = writeln!(out, "{:21} {:>7} {:>9} {:>9}", "fault", "runs", "injected", "effective");
        }
        for (kind, (runs, injected, effective)) in &table.faults {
            let _ = writeln!(out, "{:21} {:>7} {injected:>9} {effective:>9}", kind.name(), share(runs));
        }
        let _ = writeln!(out, "{:21} {:>7} {:>9}", "situation", "runs", "times");
        // System-specific situations come last.
        let special = table.situations.keys().copied().filter(|name| !sim::SITUATIONS.contains(name));
        let all = sim::SITUATIONS.into_iter().chain(special);
        for situation in all.filter(|situation| applies_to(self.arguments.plan.system, situation)) {
            if let Some((runs, times)) = table.situations.get(situation).filter(|(runs, _)| *runs > 0) {
                let _ = writeln!(out, "{situation:21} {:>7} {times:>9}", share(runs));
            }
        }
        out
    }

    /// Returns the report as JSON.
    pub(super) fn object(&self) -> Value {
        let Report { arguments, swept, took, .. } = self;
        let table = &swept.table;
        let faults = table.faults.iter().map(|(kind, (runs, injected, effective))| {
            json!({
                "kind": kind.name(),
                "runs": runs,
                "injected": injected,
                "effective": effective,
            })
        });
        let situations = table.situations.iter().map(
            |(situation, (runs, times))| json!({ "situation": situation, "runs": runs, "times": times }),
        );
        let no_verdicts = swept.no_verdicts.iter();
        let no_verdicts = no_verdicts
            .map(|NoVerdict { why, runs, seeds }| json!({ "why": why, "runs": runs, "seeds": seeds }));
        let mut object = json!({
            "seeds": [arguments.seeds.start, arguments.seeds.end],
            "runs": table.runs,
            "ops": swept.counts,
            "fewest_ops": swept.fewest_ops,
            "events": table.events,
            "virtual_seconds": swept.virtual_time().as_secs_f64(),
            "seconds": took.as_secs_f64(),
            "threads": rayon::current_num_threads(),
            "times_real_time_per_core": speed(swept, *took),
            "micros_per_event": self.micros_per_event(),
            "faults": faults.collect::<Vec<_>>(),
            "situations": situations.collect::<Vec<_>>(),
            "no_effect": self.without_effect,
            "never_met": self.never_met,
            "unknown": no_verdicts.collect::<Vec<_>>(),
            "unknowns": swept.without_verdict,
            "doubts": self.unknown_reasons,
            "stopped": swept.stopped,
            "digest": format!("{:016x}", swept.digest),
        });
        for (key, value) in super::record::case(arguments).as_object().into_iter().flatten() {
            object[key] = value.clone();
        }
        object
    }
}
