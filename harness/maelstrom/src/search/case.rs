//! Defines a test case, and runs it in virtual time.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;
use virtual_time::{End, Program};

use crate::driver::{
    DriverSettings, DriverVerdict, Ending, Finding, MILLISECOND, Notice, Observer, Record, Results, Script,
};
use crate::search::place::{Ended, Meter, VirtualPlace};

/// The cost of starting a node's interpreter, expressed as an equivalent number of traced system calls.
const START_COST: u64 = 5_000;

/// The limits on a run's system calls and messages, each as `[initial, per second, per op]`. `CALLS` is per
/// node, and allows for a thread that polls every 100 µs. `MESSAGES` is per pair of nodes.
const CALLS: [u64; 3] = [100_000, 40_000, 100];
const MESSAGES: [u64; 3] = [1_000, 100, 5];
/// The cost of one millisecond of a real-time run, expressed as an equivalent number of traced system calls.
const REAL_TIME_COST: u64 = 25;

/// Runs a case in real time.
type RealRun<'a> = &'a (dyn Fn(&Case) -> io::Result<Record> + Sync);

/// The program under test, and the configuration that all runs of a search share.
#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    program: &'a Program,
    scratch: &'a Path,
    check: &'a (dyn Fn(&DriverSettings, &Record) -> Results + Sync),
    stop: &'a AtomicBool,
    has_budget: bool,
    pub(crate) real_run: Option<RealRun<'a>>,
}

impl<'a> Subject<'a> {
    /// Creates a subject whose nodes run `program`. Each run gets an empty working directory in `scratch`, so
    /// that runs can't see each other's files. `check` computes a run's verdict. Setting `stop` interrupts
    /// all runs.
    pub(crate) fn new(
        program: &'a Program,
        scratch: &'a Path,
        check: &'a (dyn Fn(&DriverSettings, &Record) -> Results + Sync),
        stop: &'a AtomicBool,
    ) -> Subject<'a> {
        Subject { program, scratch, check, stop, has_budget: false, real_run: None }
    }

    /// Limits the system calls and messages of each virtual-time run, so that one expensive run can't stall a
    /// search.
    #[must_use]
    pub(crate) fn with_budget(self) -> Subject<'a> {
        Subject { has_budget: true, ..self }
    }

    /// Executes runs in real time, by calling `run`.
    #[must_use]
    pub(crate) fn in_real_time(self, run: RealRun<'a>) -> Subject<'a> {
        Subject { real_run: Some(run), ..self }
    }

    /// Creates an empty working directory for the nodes of one run. Dropping the result removes the
    /// directory.
    pub(crate) fn working_directory(&self) -> io::Result<TempDir> {
        tempfile::tempdir_in(self.scratch)
    }
}

/// Ends a run when the search is stopped.
impl Observer for Subject<'_> {
    fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// An observer that stops a run when its budget is used up or the search is stopped.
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
        // Budget for at least three nodes, because even a single node exchanges messages with clients and
        // services.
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
pub(crate) struct Case {
    /// The settings, including the seed.
    pub(crate) settings: DriverSettings,
    /// The ops and faults.
    pub(crate) script: Script,
}

/// A finished run.
pub(crate) struct Run {
    /// The record of the run.
    pub(crate) record: Record,
    /// The verdict and statistics.
    pub(crate) results: Results,
    /// How often the nodes used each source of nondeterminism that virtual time can't control, such as
    /// `socket`.
    pub(crate) leaks: BTreeMap<&'static str, u64>,
    /// The number of traced system calls.
    pub(crate) calls: u64,
    /// The run's cost, measured in traced calls so that it doesn't depend on the machine's speed.
    pub(crate) cost: u64,
    /// True if the system call tracer killed a stuck node. The verdict is then unknown. Detecting a stuck
    /// node takes seconds of real time.
    pub(crate) was_stuck: bool,
    /// True if the run was stopped for exceeding its budget. Such a run has no verdict.
    pub(crate) was_too_costly: bool,
}

impl Case {
    /// Generates the case for a seed. The seed picks a mix of the configured faults, and values for the
    /// settings that aren't fixed.
    pub(crate) fn of_seed(settings: &DriverSettings, seed: u64) -> Case {
        let mut settings = settings.clone();
        settings.seed = seed;
        let settings = settings.varied();
        Case { script: Script::draw_mixed(&settings), settings }
    }

    /// A case with exactly these settings, ops and faults.
    pub(crate) fn new(settings: DriverSettings, script: Script) -> Case {
        Case { settings, script }
    }

    /// Runs the case on this thread.
    pub(crate) fn run(&self, subject: Subject<'_>) -> io::Result<Run> {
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
        let mut record = crate::driver::run(&self.settings, &self.script, &mut place, &mut budget)?;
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

        // A node that the tracer killed looks like a crash. Don't report it as one, because it might have
        // worked in real time.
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
    /// Creates a `Run` for a real-time execution, which has no tracer statistics.
    pub(crate) fn untraced(record: Record, results: Results) -> Run {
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

    /// Returns the violation behind the verdict, or `None` if the run is not invalid.
    pub(crate) fn finding(&self) -> Option<&Finding> {
        match &self.results.verdict {
            DriverVerdict::Invalid(finding) => Some(finding),
            _ => None,
        }
    }

    /// Returns the finding with this signature.
    pub(crate) fn finding_named(&self, signature: &str) -> Option<&Finding> {
        self.results.findings().find(|finding| finding.signature() == signature)
    }
}
