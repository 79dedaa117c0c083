//! `harness suite bugs-raft --method model-checker`.
//!
//! Searches for each bug of the Raft core in the `ci` profiles. The control test checks the same profiles
//! without a bug.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use frontend::Board;
use frontend::flags::{count, program};
use frontend::signals::stop_on_signal;
use frontend::threads;
use model::{CI, End, Limit, Limits, Row, Unknown, Verdict, check};
use raft::{Bug, Bugs};
use serde_json::{Value, json};

use super::report::shortened;
use super::summary::Tally;
use super::{Findings, case_of_bug, case_of_control, verdict_of};

/// The model checker's results for each bug, and for the control test with no bug enabled.
pub(super) struct Outcome {
    rows: Vec<Row>,
    /// The control test's result, as (profiles that weren't valid, number of finished profiles).
    control: (Vec<&'static str>, usize),
    took: Duration,
    all: bool,
    stopped: bool,
}

/// Searches for these bugs, and then runs the control test if `controlled` is true.
pub(super) fn bugs_raft(bugs: &[Bug], controlled: bool) -> Outcome {
    let board = Board::new();
    let stop = stop_on_signal();
    let limits = Limits { threads: threads::count(), stop, ..Limits::default() };
    let mut rows = Vec::new();
    for bug in bugs {
        board.state(|| format!("{bug}: {} of {}", rows.len() + 1, bugs.len()));
        rows.push(model::detect(*bug, CI, limits));
    }
    let began = Instant::now();
    let profiles = if controlled { CI } else { &[] };
    let mut failed = Vec::new();
    let mut finished = 0;
    for profile in profiles {
        board.state(|| format!("control: {}", profile.name));
        match check(*profile, Bugs::none(), limits, &|_| {}).verdict {
            Verdict::Valid => {}
            // An interrupted profile has neither passed nor failed.
            Verdict::Unknown(Unknown::Stopped(Limit::Interrupted)) => break,
            Verdict::Invalid { .. } | Verdict::Unknown(_) => failed.push(profile.name),
        }
        finished += 1;
    }
    board.end();
    let stopped = stop.load(std::sync::atomic::Ordering::Relaxed);
    let all = rows.len() == model::within().len();
    Outcome { rows, control: (failed, finished), took: began.elapsed(), all, stopped }
}

/// The bugs that the model checker cannot find, and why.
fn undetectable() -> impl Iterator<Item = (Bug, String)> {
    let others = Bug::ALL.into_iter().filter(|bug| !model::shows(*bug));
    others.map(|bug| {
        (bug, format!("it is in the crate {}, which the model checker does not run", bug.crate_name()))
    })
}

/// Returns the short label for a failure in the results table.
fn kind(end: &End) -> &'static str {
    match end {
        End::Broken(_) => "invariant",
        End::Halted(..) => "fenced",
        End::Asserted(..) => "assertion",
        End::NotLinearizable(_) => "history",
        End::Stuck(_) => "stuck",
    }
}

impl Outcome {
    fn found_count(&self) -> usize {
        self.rows.iter().filter(|row| row.found.is_some()).count()
    }

    fn missed(&self) -> Vec<&'static str> {
        self.rows.iter().filter(|row| row.found.is_none()).map(|row| row.bug.name()).collect()
    }

    fn verdict(&self) -> engine::Verdict {
        verdict_of(!self.control.0.is_empty(), self.stopped || !self.missed().is_empty())
    }

    pub(super) fn findings(&self) -> Findings {
        let mut cases = Vec::new();
        for row in &self.rows {
            let result = if row.found.is_some() { "" } else { "not found" };
            cases.push(case_of_bug(row.bug.name(), row.found.is_some(), result, Duration::ZERO));
        }
        let failed = self.control.0.join(", ");
        cases.push(case_of_control(Some(failed.as_str()).filter(|failed| !failed.is_empty()), self.took));
        let details = format!("the control test took {:.1} s\n", self.took.as_secs_f64());
        Findings { tally: self.tally(), table: self.table(), details, object: self.object(), cases }
    }

    fn table(&self) -> String {
        let mut out = String::new();
        for row in &self.rows {
            let number = row.bug.number().unwrap_or("");
            let (kind, profile, steps, sentence) = match &row.found {
                Some(found) => {
                    (kind(&found.end), found.profile, found.steps, shortened(&found.end.to_string()))
                }
                None => ("not found", "", 0, String::new()),
            };
            let line = format!(
                "{number:4} {:25} {kind:10} {profile:20} {steps:>3} {:>10} states {:>7.2} s  {sentence}",
                row.bug.name(),
                row.states,
                row.took.as_secs_f64()
            );
            let _ = writeln!(out, "{}", line.trim_end());
        }
        if self.all {
            for (bug, why) in undetectable() {
                let (number, name) = (bug.number().unwrap_or(""), bug.name());
                let _ = writeln!(out, "{number:4} {name:25} not detectable by this method: {why}");
            }
        }
        out
    }

    fn tally(&self) -> Tally {
        let (failed, profiles) = &self.control;
        let missed = self.missed();
        let mut doubts = Vec::new();
        if !missed.is_empty() {
            doubts.push(format!("not found: {}", missed.join(", ")));
        }
        if self.stopped {
            doubts.push("stopped early".to_owned());
        }
        let verdict = self.verdict();
        let false_alarm =
            (verdict == engine::Verdict::Invalid).then(|| format!("failed profiles: {}", failed.join(", ")));
        Tally {
            verdict,
            found: self.found_count(),
            searched: self.rows.len(),
            control: (*profiles > failed.len()).then(|| count((profiles - failed.len()) as u64, "profile")),
            command: false_alarm.as_ref().map(|_| format!("{} model --profile {}", program(), failed[0])),
            false_alarm,
            doubts,
        }
    }

    fn object(&self) -> Value {
        let bugs: Vec<Value> = self.rows.iter().map(object).collect();
        let undetectable: Vec<Value> = undetectable()
            .map(|(bug, why)| json!({ "number": bug.number(), "bug": bug.name(), "why": why }))
            .collect();
        json!({
            "suite": "bugs-raft",
            "method": "model-checker",
            "world": "model",
            "bounds": "ci",
            "bugs": bugs,
            "undetectable": undetectable,
            "not_in_this_world": undetectable,
            "bugs_found": self.found_count(),
            "killed": self.found_count(),
            "bugs_searched": self.rows.len(),
            "hunted": self.rows.len(),
            "control": {
                "profiles": self.control.1,
                "not_valid": self.control.0,
                "seconds": super::report::rounded(self.took),
            },
            "verdict": self.verdict(),
        })
    }
}

fn object(row: &Row) -> Value {
    let found = row.found.as_ref().map(|found| {
        json!({
            "as": kind(&found.end),
            "sentence": found.end.to_string(),
            "profile": found.profile,
            "steps": found.steps,
        })
    });
    json!({
        "number": row.bug.number(),
        "bug": row.bug.name(),
        "found": found,
        "states": row.states,
        "seconds": super::report::rounded(row.took),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupt_does_not_hide_a_failed_control() {
        let interrupted = |failed| Outcome {
            rows: Vec::new(),
            control: (failed, 1),
            took: Duration::ZERO,
            all: false,
            stopped: true,
        };
        assert_eq!(interrupted(vec!["election"]).verdict(), engine::Verdict::Invalid);
        assert_eq!(interrupted(Vec::new()).verdict(), engine::Verdict::Unknown);
    }
}
