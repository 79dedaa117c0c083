//! Drives a run through its phases.
//!
//! 1. The nodes start and reply to `init`, and to `topology` if the workload uses it.
//! 2. Until the time limit, clients invoke ops while faults are injected and healed. Clients then continue
//!    until the cluster has [recovered](recovery), and pending ops get time to complete. A generated case
//!    ends this phase early if its history is already invalid.
//! 3. If the workload has final reads, the healed nodes get time to settle, and every client reads.
//!
//! A single-threaded event loop delivers messages, handles deadlines, and waits for the nodes. The remaining
//! methods of [`Run`] are in `nodes`, `network`, `ops` and `faults`.

mod chase;
mod comeback;
mod faults;
mod network;
mod nodes;
mod ops;
mod recovery;

use std::io;

use history::{Completion, Pairing, Plain};

use self::faults::Faults;
use self::nodes::Node;
use self::ops::Source;
use self::recovery::Recovery;
use crate::driver::SECOND;
use crate::driver::activity::Activity;
use crate::driver::check::is_already_invalid;
use crate::driver::check::progress::RECOVERY_TIME;
use crate::driver::clients::Client;
use crate::driver::journal::Journal;
use crate::driver::message::{Directory, Message};
use crate::driver::place::{Notice, Observer, Place};
use crate::driver::random::Stream;
use crate::driver::record::{Ending, ErrorCodes, Finding, ProtocolError, Record};
use crate::driver::router::Router;
use crate::driver::script::Script;
use crate::driver::services::Services;
use crate::driver::settings::DriverSettings;
use crate::driver::workloads::{Ends, Workload};

/// The minimum time between two checks of the history during a run.
const CHECK_INTERVAL: u64 = 2 * SECOND;

/// Runs a test. The same settings, script and events from `place` always produce the same record.
///
/// # Errors
/// Fails only if `place` fails. Misbehavior by the nodes is reported in the record.
pub(crate) fn run(
    settings: &DriverSettings,
    script: &Script,
    place: &mut dyn Place,
    observer: &mut dyn Observer,
) -> io::Result<Record> {
    let mut run = Run {
        settings,
        now: place.now(),
        place,
        observer,
        phase: Phase::Setup,
        began: 0,
        checked: 0,
        directory: Directory::new(&settings.nodes),
        router: Router::new(settings),
        activity: Activity::new(settings.nodes.len()),
        services: Services::new(Stream::Services.of(settings.seed)),
        nodes: Vec::new(),
        clients: Vec::new(),
        source: Source::new(settings, script),
        ends: Ends::default(),
        recovery: Recovery::new(settings.nodes.len().min(settings.concurrency)),
        outage: None,
        faults: Faults::new(settings, script),
        history: Pairing::default(),
        lines: 0,
        ops: 0,
        answer_bytes: 0,
        journal: Journal::default(),
        played: Script { ops: Some(Vec::new()), faults: Vec::new() },
        protocol_errors: Vec::new(),
        error_codes: ErrorCodes::new(),
    };
    let ending = match run.play() {
        Ok(()) => Ending::Complete,
        Err(Stop::Broken(finding)) => Ending::Broken(finding),
        Err(Stop::Limit(why)) => Ending::Stopped(why),
        Err(Stop::Place(error)) => return Err(error),
    };
    for node in 0..run.nodes.len() {
        run.flush_log(node);
    }
    let Run { history, journal, played, began, protocol_errors, error_codes, outage, .. } = run;
    Ok(Record {
        history: history.finish(),
        journal,
        script: played,
        began,
        ending,
        protocol_errors,
        error_codes,
        outage,
    })
}

struct Run<'a> {
    settings: &'a DriverSettings,
    place: &'a mut dyn Place,
    observer: &'a mut dyn Observer,
    /// The latest reading of the clock of `place`.
    now: u64,
    phase: Phase,
    /// When the setup ended.
    began: u64,
    /// The time at which the partial history was last checked for violations, relative to `began`.
    checked: u64,

    directory: Directory,
    router: Router<'a>,
    activity: Activity,
    services: Services,
    nodes: Vec<Node>,
    clients: Vec<Client>,
    source: Source<'a>,
    ends: Ends,
    recovery: Recovery,
    outage: Option<String>,
    faults: Faults<'a>,

    history: Pairing<Plain, Completion>,
    /// The number of lines in the history.
    lines: u64,
    ops: u64,
    answer_bytes: usize,
    journal: Journal,
    played: Script,
    protocol_errors: Vec<ProtocolError>,
    error_codes: ErrorCodes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Setup,
    Ops {
        until: u64,
    },
    /// Ops continue without faults, until the cluster has recovered.
    Recovery {
        until: u64,
    },
    /// Pending ops complete, and no new ops are invoked.
    Drain,
    Settle {
        until: u64,
    },
    FinalReads {
        until: u64,
    },
    Done,
}

/// Why a run ends early.
enum Stop {
    Broken(Finding),
    Limit(String),
    Place(io::Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Place(error)
    }
}

impl Run<'_> {
    fn play(&mut self) -> Result<(), Stop> {
        self.observer.notice(self.now, Notice::Phase("starting the nodes"));
        self.start_nodes()?;
        loop {
            // Deliver replies before checking timeouts, so that a slow harness doesn't make a reply count as
            // late.
            self.deliver()?;
            self.initialize_late()?;
            self.expire_setups()?;
            self.expire_ops();
            self.play_faults()?;
            self.stop_at_violation()?;
            self.invoke_ops()?;
            if self.advance_phase()? {
                continue;
            }
            if self.phase == Phase::Done {
                return Ok(());
            }
            if self.observer.is_interrupted() {
                return Err(Stop::Limit("the run was interrupted".to_owned()));
            }

            self.deliver()?;
            let events = self.place.wait(self.next_deadline())?;
            self.now = self.place.now();
            for (node, event) in events {
                self.on_event(node, event)?;
            }
        }
    }

    /// Stops the ops and faults of a generated case if its history is already invalid.
    fn stop_at_violation(&mut self) -> Result<(), Stop> {
        // A partial history can't be checked if the workload needs final reads, or a reply to every op.
        let can_check = self.settings.reads_back
            && !self.settings.workload.has_final_reads()
            && self.settings.workload != Workload::Echo;
        // Check less often as the run gets longer, because each check reads the whole history.
        let elapsed = self.now - self.began;
        let is_due = elapsed >= self.checked + CHECK_INTERVAL.max(self.checked / 2);
        if !can_check || !is_due || !matches!(self.phase, Phase::Ops { .. }) || !self.source.is_generated() {
            return Ok(());
        }
        self.checked = elapsed;
        if is_already_invalid(self.settings, &self.history.clone().finish(), &self.error_codes) {
            self.end_faults()?;
            self.recovery = Recovery::default();
            self.phase = Phase::Ops { until: self.now };
        }
        Ok(())
    }

    /// Starts the next phase if the current phase is over. Returns true if the phase changed.
    fn advance_phase(&mut self) -> Result<bool, Stop> {
        let DriverSettings { time_limit, settle, workload, .. } = *self.settings;
        let is_idle = self.clients.iter().all(|client| client.open.is_none() && client.next_final.is_none());
        let drain = (Phase::Drain, "waiting for the last replies");
        let (phase, name) = match self.phase {
            Phase::Setup if self.nodes.iter().all(Node::is_ready) => {
                self.began = self.now;
                self.open_clients();
                (Phase::Ops { until: self.now + time_limit }, "running")
            }
            Phase::Ops { until } if self.now >= until && !self.recovery.is_complete() => (
                Phase::Recovery { until: self.now + RECOVERY_TIME },
                "waiting until each kind of op is served",
            ),
            Phase::Ops { until } if self.now >= until => drain,
            Phase::Recovery { until } if self.now >= until || self.recovery.is_complete() => {
                self.outage = self.recovery.outage(&self.settings.nodes);
                drain
            }
            Phase::Drain if is_idle && workload.has_final_reads() => {
                (Phase::Settle { until: self.now + settle }, "waiting for the nodes to settle")
            }
            Phase::Settle { until } if self.now >= until => {
                self.begin_final_reads()?;
                (Phase::FinalReads { until: self.now + ops::FINAL_POLLS }, "final reads")
            }
            Phase::Drain | Phase::FinalReads { .. } if is_idle => (Phase::Done, "checking"),
            _ => return Ok(false),
        };
        self.phase = phase;
        self.observer.notice(self.now, Notice::Phase(name));
        Ok(true)
    }

    /// Returns the next time at which the event loop must wake up, even if no node produces output.
    fn next_deadline(&self) -> u64 {
        let of_phase = match self.phase {
            Phase::Ops { until } => [Some(until), self.next_op(), self.next_fault()],
            Phase::Recovery { until } => [Some(until), self.next_op(), None],
            Phase::Settle { until } => [Some(until), None, None],
            _ => [None; 3],
        };
        let of_clients = self.clients.iter().map(|client| client.connection.deadline().or(client.next_final));
        let of_nodes = self.nodes.iter().map(Node::deadline);
        let all = of_phase.into_iter().chain(of_clients).chain(of_nodes).chain([self.router.next_arrival()]);
        all.flatten().min().unwrap_or(self.now)
    }

    /// Counts a protocol error that doesn't end the run. Only the first description for each rule is kept.
    fn complain(&mut self, rule: &'static str, sentence: String, message: &Message) {
        let op = self.op_of(message);
        match self.protocol_errors.iter_mut().find(|protocol_error| protocol_error.rule == rule) {
            Some(protocol_error) => {
                protocol_error.count += 1;
                protocol_error.ops.extend(op);
            }
            None => {
                self.protocol_errors.push(ProtocolError {
                    rule,
                    sentence,
                    count: 1,
                    ops: op.into_iter().collect(),
                });
            }
        }
    }

    /// Allocates the next history index.
    fn next_line(&mut self) -> u64 {
        self.lines += 1;
        self.lines - 1
    }
}
