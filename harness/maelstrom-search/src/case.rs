//! One run in virtual time, and all that determines it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use maelstrom_core::{
    Ending, Finding, MILLISECOND, Notice, Observer, Record, Results, Script, Settings, Verdict,
};
use tempfile::TempDir;
use virtual_time::{End, Program};

use crate::place::{Ended, Meter, VirtualPlace};

/// Starting an interpreter costs about as much as this many traced calls.
const START_COST: u64 = 5_000;

/// The budget of a run: so much at its start, for each second, and for each op. Calls count for each node, and allow for
/// a thread that polls every 100 µs. Messages count for each pair of nodes.
const CALLS: [u64; 3] = [100_000, 40_000, 100];
const MESSAGES: [u64; 3] = [1_000, 100, 5];
/// A run in real time costs as much as this many traced calls for each millisecond.
const REAL_TIME_COST: u64 = 25;

/// Runs a case in real time.
type RealRun<'a> = &'a (dyn Fn(&Case) -> io::Result<Record> + Sync);

/// What stays the same in all runs of a search.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    program: &'a Program,
    scratch: &'a Path,
    check: &'a (dyn Fn(&Settings, &Record) -> Results + Sync),
    stop: &'a AtomicBool,
    has_budget: bool,
    pub(crate) real_run: Option<RealRun<'a>>,
}

impl<'a> Subject<'a> {
    /// The nodes run `program`. Each run has an empty working directory in `scratch`, so that no run finds the files of
    /// another. `check` gives the verdict on a run, and `stop` ends all runs when it is raised.
    pub fn new(
        program: &'a Program,
        scratch: &'a Path,
        check: &'a (dyn Fn(&Settings, &Record) -> Results + Sync),
        stop: &'a AtomicBool,
    ) -> Subject<'a> {
        Subject { program, scratch, check, stop, has_budget: false, real_run: None }
    }

    /// Ends each run in virtual time that takes far more work than usual, so that it cannot hold up the others.
    #[must_use]
    pub fn with_budget(self) -> Subject<'a> {
        Subject { has_budget: true, ..self }
    }

    /// Lets this function make the runs, in real time.
    #[must_use]
    pub fn in_real_time(self, run: RealRun<'a>) -> Subject<'a> {
        Subject { real_run: Some(run), ..self }
    }

    /// An empty directory for the nodes of one run, which is removed when it is dropped.
    pub fn working_directory(&self) -> io::Result<TempDir> {
        tempfile::tempdir_in(self.scratch)
    }
}

/// Ends a run when the search is stopped.
impl Observer for Subject<'_> {
    fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Also ends a run that has used up its budget.
struct Budget<'a> {
    subject: Subject<'a>,
    meter: &'a Cell<Meter>,
    nodes: u64,
    ops: u64,
    messages: u64,
}

impl Budget<'_> {
    fn is_spent(&self) -> bool {
        let Meter { calls, now } = self.meter.get();
        let allowance = |[at_start, per_second, per_op]: [u64; 3]| {
            at_start + per_second * (now / MILLISECOND) / 1000 + per_op * self.ops
        };
        // Even a single node talks to clients and services.
        let pairs = self.nodes.max(3).pow(2);
        let is_over = calls > self.nodes * allowance(CALLS) || self.messages > pairs * allowance(MESSAGES);
        self.subject.has_budget && is_over
    }
}

impl Observer for Budget<'_> {
    fn notice(&mut self, _: u64, notice: Notice<'_>) {
        self.ops += u64::from(matches!(notice, Notice::Invoked));
        self.messages += u64::from(matches!(notice, Notice::Sent(_)));
    }

    fn is_interrupted(&self) -> bool {
        self.subject.is_interrupted() || self.is_spent()
    }
}

/// The settings, ops and faults of a run.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Case {
    /// They include the seed.
    pub settings: Settings,
    /// The ops and faults.
    pub script: Script,
}

/// A finished run.
#[non_exhaustive]
pub struct Run {
    /// What happened.
    pub record: Record,
    /// The verdict and the figures.
    pub results: Results,
    /// What may have let real time or chance in, by name, and how often.
    pub leaks: BTreeMap<&'static str, u64>,
    /// The number of traced system calls.
    pub calls: u64,
    /// The work, in traced calls. Unlike seconds, that is the same on any machine.
    pub(crate) cost: u64,
    /// Whether a node was killed at a limit of virtual time. Such a run has no verdict, and takes seconds.
    pub was_stuck: bool,
    /// Whether it was ended because it had used up its budget. Such a run has no verdict either.
    pub was_too_costly: bool,
}

impl Case {
    /// The case of a seed, which draws its own mix of the faults that the settings name, and the settings that they
    /// leave open.
    pub fn of_seed(settings: &Settings, seed: u64) -> Case {
        let mut settings = settings.clone();
        settings.seed = seed;
        let settings = settings.varied();
        Case { script: Script::draw_mixed(&settings), settings }
    }

    /// A case with exactly these settings, ops and faults.
    pub fn new(settings: Settings, script: Script) -> Case {
        Case { settings, script }
    }

    /// Runs the case on this thread.
    pub fn run(&self, subject: Subject<'_>) -> io::Result<Run> {
        if let Some(real_run) = subject.real_run {
            let record = real_run(self)?;
            let results = (subject.check)(&self.settings, &record);
            let cost =
                record.journal.entries.last().map_or(0, |last| last.time() / MILLISECOND) * REAL_TIME_COST;
            return Ok(Run { cost, ..Run::untraced(record, results) });
        }

        let directory = subject.working_directory()?;
        let program = subject.program.clone().in_directory(directory.path());
        let meter = Cell::default();
        let nodes = self.settings.nodes.len();
        let mut place = VirtualPlace::new(program, self.settings.seed, nodes, &meter);
        let mut budget = Budget { subject, meter: &meter, nodes: nodes as u64, ops: 0, messages: 0 };
        let mut record = maelstrom_core::run(&self.settings, &self.script, &mut place, &mut budget)?;
        let usage = place.finish();
        let was_too_costly = budget.is_spent() && matches!(record.ending, Ending::Stopped(_));
        if was_too_costly {
            let Meter { calls, now } = meter.get();
            record.ending = Ending::Stopped(format!(
                "the nodes made {calls} system calls and sent {} messages in the first {} ms, which is beyond the \
                 budget of a run in a search: look for a storm of messages or a thread that spins; `--seed {}` runs \
                 it to its end, and --max-messages lifts the budget",
                record.journal.servers.sent,
                now / MILLISECOND,
                self.settings.seed
            ));
        }

        // The run takes a node that the tracer has killed for one that crashed. In real time, it might have worked.
        let stuck = usage.ended.filter(|ended| !matches!(ended.end, End::Exited(_)));
        let was_stuck = stuck.is_some();
        if let Some(Ended { position, end, last_input }) = stuck {
            let name = self.settings.nodes[position];
            record.ending = Ending::Stopped(format!(
                "{name} {end}, which virtual time cannot follow; its last input was `{last_input}`: try \
                 `--seed {} --real-time`",
                self.settings.seed
            ));
        }

        let results = (subject.check)(&self.settings, &record);
        let cost = usage.calls + usage.starts * START_COST;
        Ok(Run { record, results, leaks: usage.leaks, calls: usage.calls, cost, was_stuck, was_too_costly })
    }
}

impl Run {
    /// A run that was made in real time.
    pub fn untraced(record: Record, results: Results) -> Run {
        Run {
            record,
            results,
            leaks: BTreeMap::new(),
            calls: 0,
            cost: 0,
            was_stuck: false,
            was_too_costly: false,
        }
    }

    /// Why the run is invalid, if it is.
    pub fn finding(&self) -> Option<&Finding> {
        match &self.results.verdict {
            Verdict::Invalid(finding) => Some(finding),
            _ => None,
        }
    }

    /// Returns the finding with this signature.
    pub fn finding_named(&self, signature: &str) -> Option<&Finding> {
        self.results.findings().find(|finding| finding.signature() == signature)
    }
}
