//! `schedule.toml`, the file format of schedules. `docs/testing/faults.md` lists all fields.
//!
//! ```toml
//! [[step]]
//! at = "2s"                          # or after = 400 (ops), or when = "leader-changed"
//! until = "7s"                       # or lasting = "5s", or lasting = "~5s": random, with this mean
//! fault = "partition"
//! blocks = [["n1"], ["n2", "n3"]]    # or links = ["n1→n2"], or shape = "ring"
//! sever = "hold"                     # or "cut"
//!
//! [[step]]
//! when = "leader-changed"
//! every = "~5s"                      # repeats until the run ends
//! lasting = "800ms"
//! fault = "kill"                     # or pause, restart, power, full-disk, failed-sync, bit-flip, wipe
//! nodes = "leader"                   # or one, minority, majority, all, or a list of nodes
//!
//! [[step]]
//! after = 400
//! lasting = "3s"
//! fault = "packets"
//! links = "leader"                   # or all, one-node, one-link, or a list of links
//! conditions = { delay = "40ms", jitter = "10ms", loss = 5, duplicate = 1, reorder = 2 }
//!
//! [[step]]
//! at = "20s"
//! lasting = "5s"
//! fault = "clock"
//! nodes = "minority"
//! skew = { jump = "+2.5s" }          # or { drift = -20 }, or { strobe = "+200ms", every = "20ms" }
//!
//! [[step]]
//! at = "22s"
//! lasting = "2s"
//! fault = "slow-disk"
//! nodes = "one"
//! pace = "stuck"                     # or the additional time of each sync: "40ms"
//!
//! [[step]]
//! at = "25s"
//! lasting = "2s"
//! fault = "membership"
//! nodes = "leader"                   # or one, or a list of one node
//! ```
//!
//! With `on = { sync = "*.wal", nth = 3 }`, a step that is due waits for a [moment](crate::Moment) inside a
//! node. With `on = { response = "COMMIT *", peer = "db" }`, it injects a [fault at a
//! request](crate::RequestFault).
//!
//! With `when = "serving"` and `heal-when = "failover"`, a step starts and ends on [events](crate::StartCue)
//! instead of at fixed times.
//!
//! In a cluster with [roles](Roles), `nodes`, `shape` and `links` can name a role: `"etcd.majority"`,
//! `"etcd.halves"`, `["app->db"]`. In lists, a role stands for all of its nodes, and `"db.2"` for its second
//! node.
//!
//! Random faults, in alternating calm and fault phases:
//!
//! ```toml
//! until = "60s"                      # nothing repeats or is drawn after this
//! [random]
//! kinds = "kill,partition"           # or "all"
//! calm = "~5s"                       # random if not given, and so is faulty
//! faulty = "~5s"
//! [weights]
//! kill = 3                           # relative to the other kinds
//! ```
//!
//! A schedule recorded by a run uses the same clock as the run's history. The `begins` key holds the
//! schedule's start time on that clock, and is subtracted from all times when the file is read.
//!
//! A recorded schedule mostly contains exact times, nodes and links. Triggers, roles and shapes are resolved
//! when the step starts.
//!
//! An invalid schedule is rejected with a line number when the file is read, not during a run. That includes
//! two faults that are certain to overlap on a node or link. If an overlap only turns up during the run, the
//! later fault waits, or is skipped with a message.

mod by_role;
mod cue;
mod entry;
mod moment;
mod node_fault;
mod reader;
mod request;
mod write;

use std::collections::BTreeMap;
use std::ops::Range;

use entry::{Entry, Field};
use reader::Reader;
use serde::Deserialize;
use strum::VariantNames as _;
use toml::Spanned;

use crate::aim::Aim;
use crate::fault::Fault;
use crate::fault::kind::Kind;
use crate::fault::names::unknown_fault;
use crate::ids::{Nodes, Time};
use crate::request::FaultList;
use crate::roles::Roles;
use crate::schedule::cue::Trigger;
use crate::schedule::random::{RandomFaults, Weights};
use crate::schedule::{End, Happening, Schedule, Start, Step};
use crate::span::{Span, Wait};

/// An error in a schedule.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct BadSchedule {
    /// The line number, starting at 1.
    pub(crate) line: usize,
    /// A description of the problem.
    pub problem: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    begins: Option<Spanned<String>>,
    until: Option<Spanned<String>>,
    random: Option<Spanned<Random>>,
    weights: Option<Spanned<WeightEntries>>,
    #[serde(default)]
    step: Vec<Spanned<Entry>>,
}

type WeightEntries = BTreeMap<Spanned<String>, u32>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Random {
    kinds: Spanned<String>,
    #[serde(alias = "day")]
    calm: Option<Spanned<String>>,
    #[serde(alias = "night")]
    faulty: Option<Spanned<String>>,
}

/// The keyword in `nodes = "previous"`, which targets the node that the previous fault hit.
const PREVIOUS: &str = "previous";

/// Old field names that schedule files may still use as aliases.
const FORMER_NAMES: [&str; 3] = ["day", "night", "weather"];

/// The minimum repeat interval, and the minimum length of a calm or fault phase. A shorter value is probably
/// a mistake.
const MIN_INTERVAL: Span = Span::millis(10);

/// The default for `lasting` in a step that waits for a request.
const REQUEST_FAULT_DURATION: Span = Span::seconds(1);

/// Rewrites the TOML parser's message for an error at byte offset `at`, to explain common mistakes in plain
/// words.
fn problem(message: &str, text: &str, at: usize) -> String {
    let begin = text.get(..at).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    if text.get(begin..).is_some_and(|line| line.trim_start().starts_with("[step]")) {
        return "a step begins with `[[step]]`, with double brackets".to_owned();
    }
    let message = message.replace("expected a string", "expected a value in quotes, such as \"2s\"");
    let numbers = [
        ("i8", "an integer from -128 to 127, without quotes"),
        ("i64", "an integer without quotes"),
        ("u8", "an integer from 0 to 255, without quotes"),
        ("u32", "a non-negative integer, without quotes"),
        ("u64", "a non-negative integer, without quotes"),
    ];
    let message = numbers.iter().fold(message, |message, (kind, plain)| {
        message.replace(&format!("expected {kind}"), &format!("expected {plain}"))
    });
    // Leave the old aliases out of the list of valid fields.
    FORMER_NAMES.iter().fold(message, |message, name| message.replace(&format!(", `{name}`"), ""))
}

impl Schedule {
    /// Parses a TOML schedule for a cluster with these roles.
    pub fn parse(text: &str, roles: &Roles) -> Result<Schedule, BadSchedule> {
        Schedule::read(text, roles, false)
    }

    /// Parses a TOML schedule for a simulated cluster of these nodes. Rejects the steps that need real
    /// processes.
    pub fn parse_simulated(text: &str, nodes: &Nodes) -> Result<Schedule, BadSchedule> {
        Schedule::read(text, &Roles::single(nodes.clone()), true)
    }

    fn read(text: &str, roles: &Roles, is_simulated: bool) -> Result<Schedule, BadSchedule> {
        let reader = Reader { text, roles, nodes: &roles.nodes() };
        let document: Document = toml::from_str(text).map_err(|error| {
            let span = error.span().unwrap_or_default();
            reader.error(&span, problem(error.message(), text, span.start))
        })?;
        let mut steps = Vec::new();
        for entry in &document.step {
            let on = entry.get_ref().on.as_ref();
            if is_simulated && let Some(on) = on {
                return Err(reader.error(&on.span(), "`on` needs real processes: use `harness run`"));
            }
            let mut step = reader.step(entry)?;
            step.moment = on.map(|on| reader.moment(on)).transpose()?;
            reader.complete_request_step(entry, &mut step)?;
            if is_simulated && (step.needs_processes() || !step.aim.kind().is_simulated()) {
                return Err(reader.error(&entry.span(), "this step needs real processes: use `harness run`"));
            }
            steps.push(step);
        }
        reader.check_overlaps(&document.step, &steps)?;
        let random = match (&document.random, &document.weights) {
            (None, Some(weights)) => {
                return Err(reader.error(&weights.span(), "[weights] needs a [random] section"));
            }
            (None, None) => None,
            (Some(random), weights) => Some(reader.random(random, weights.as_ref())?),
        };
        if is_simulated
            && let Some((section, random)) = document.random.as_ref().zip(random.as_ref())
            && let Some(kind) = random.kinds.iter().find(|kind| !kind.is_simulated())
        {
            return Err(
                reader.error(&section.span(), format!("`{kind}` needs real processes: use `harness run`"))
            );
        }
        let until = document.until.as_ref().map(|until| reader.read::<Time>(until)).transpose()?;

        // Subtract `begins` last, so that error messages quote times as they appear in the file.
        let begins = reader.begins(&document)?;
        let mut schedule = Schedule { steps, random, until };
        schedule.convert_times(|time| Time(time.0 - begins.0));
        Ok(schedule)
    }
}

impl Reader<'_> {
    /// Parses `begins`, and checks that no other time in the file is earlier.
    fn begins(&self, document: &Document) -> Result<Time, BadSchedule> {
        let Some(field) = &document.begins else { return Ok(Time::default()) };
        let begins = self.read::<Time>(field)?;
        let starts = document.step.iter().filter_map(|entry| entry.get_ref().at.as_ref());
        for field in starts.chain(&document.until) {
            let time = self.read::<Time>(field)?;
            if time < begins {
                return Err(
                    self.error(&field.span(), format!("{time} is earlier than `begins`, which is {begins}"))
                );
            }
        }
        Ok(begins)
    }

    fn random(
        &self,
        random: &Spanned<Random>,
        weights: Option<&Spanned<WeightEntries>>,
    ) -> Result<RandomFaults, BadSchedule> {
        let Random { kinds: names, calm, faulty } = random.get_ref();
        let Ok(list) = names.get_ref().parse::<FaultList>();
        // `all` selects the same kinds for every engine, so that a schedule has one meaning.
        let kinds = list.kinds(if list.is_all() { &Kind::SIMULATED } else { &Kind::GENERIC });
        let kinds = kinds.map_err(|error| self.error(&names.span(), error.to_string()))?;
        let mut known = Weights::new();
        for (name, weight) in weights.iter().flat_map(|weights| weights.get_ref()) {
            let kind = self.kind(name)?;
            if !kinds.contains(&kind) {
                let problem = format!("`{kind}` has a weight, but is not listed in `kinds` under [random]");
                return Err(self.error(&name.span(), problem));
            }
            known.insert(kind, *weight);
        }
        let wait = |field: &Option<Spanned<String>>| field.as_ref().map(|field| self.wait(field)).transpose();
        Ok(RandomFaults { kinds, weights: known, calm: wait(calm)?, faulty: wait(faulty)? })
    }

    fn wait(&self, field: &Spanned<String>) -> Result<Wait, BadSchedule> {
        let wait = self.read::<Wait>(field)?;
        if wait.mean() < MIN_INTERVAL {
            return Err(
                self.error(&field.span(), format!("{wait} is too short: the minimum is {MIN_INTERVAL}"))
            );
        }
        Ok(wait)
    }

    fn step(&self, entry: &Spanned<Entry>) -> Result<Step, BadSchedule> {
        let start = self.start(entry)?;
        let every = entry.get_ref().every.as_ref().map(|every| self.wait(every)).transpose()?;
        let end = self.end(entry, start, every)?;
        let name = &entry.get_ref().fault;
        let (target, aim) = if let Some(fault) = self.roles.definition(name.get_ref()) {
            (Some(self.defined_target(entry, &fault)?), fault.default_aim())
        } else {
            let kind = self.kind(name)?;
            (self.target(entry, kind)?, self.aim(entry, kind)?)
        };
        let start_cue = self.start_cue(entry.get_ref())?;
        let heal_cue = self.heal_cue(entry.get_ref())?;
        let favorite = self.favorite(entry.get_ref(), &aim)?;
        let mut step = Step { every, start_cue, heal_cue, favorite, ..Step::once(start, end, aim) };
        step.hits_previous = self.hits_previous(entry.get_ref(), &step.aim)?;
        if let Some(target) = target {
            target.apply(&mut step);
        }
        if step.aim.kind() == Kind::Maintenance {
            let field = entry.get_ref().command.as_ref();
            let command = field.map(|name| name.get_ref().as_str());
            let nodes = step.example_fault(self.roles).map_or_default(|fault| fault.nodes());
            let checked = self.roles.check_maintenance(&nodes, command);
            checked.map_err(|error| self.error(&field.unwrap_or(name).span(), error.to_string()))?;
            step.aim = step.aim.with_command(command);
        }
        Ok(step)
    }

    fn start(&self, entry: &Spanned<Entry>) -> Result<Start, BadSchedule> {
        let Entry { at, after, when, on, .. } = entry.get_ref();
        match (at, after, when) {
            (None, None, None) if on.is_some() => Ok(Start::After(0)),
            (Some(at), None, None) => Ok(Start::At(self.read(at)?)),
            (None, Some(after), None) => Ok(Start::After(*after.get_ref())),
            (None, None, Some(when)) if when.get_ref().parse::<Trigger>().is_ok() => Ok(Start::After(0)),
            (None, None, Some(when)) => {
                let found = Happening::ALL.into_iter().find(|happening| happening.name() == when.get_ref());
                found.map(Start::When).ok_or_else(|| {
                    let known = itertools::join(
                        Happening::ALL.map(Happening::name).iter().chain(Trigger::VARIANTS),
                        ", ",
                    );
                    let problem = format!("unknown event `{}`; known: {known}", when.get_ref());
                    self.error(&when.span(), problem)
                })
            }
            _ => Err(self.error(&entry.span(), "a step needs exactly one of `at`, `after` and `when`")),
        }
    }

    fn end(&self, entry: &Spanned<Entry>, start: Start, every: Option<Wait>) -> Result<End, BadSchedule> {
        let Entry { until, lasting, on, .. } = entry.get_ref();
        let until = match (until, lasting) {
            (Some(until), None) => until,
            (None, None) if on.as_ref().is_some_and(|on| on.get_ref().is_at_request()) => {
                return Ok(End::Lasting(Wait::Exactly(REQUEST_FAULT_DURATION)));
            }
            (None, Some(lasting)) => return Ok(End::Lasting(self.read(lasting)?)),
            _ => return Err(self.error(&entry.span(), "a step needs either `until` or `lasting`")),
        };
        let Start::At(at) = start else {
            return Err(self.error(&until.span(), "`until` needs a start with `at`; use `lasting` instead"));
        };
        if every.is_some() {
            return Err(self.error(&until.span(), "a step with `every` needs `lasting` instead of `until`"));
        }
        let end = self.read::<Time>(until)?;
        if end <= at {
            return Err(self.error(&until.span(), format!("the step ends at {end}, but starts at {at}")));
        }
        Ok(End::Until(end))
    }

    /// Rejects faults that are certain to overlap on a node or link.
    fn check_overlaps(&self, entries: &[Spanned<Entry>], steps: &[Step]) -> Result<(), BadSchedule> {
        let mut certain = Vec::new();
        for (entry, step) in entries.iter().zip(steps).filter(|(_, step)| !step.needs_processes()) {
            if let (Start::At(at), Some(until), Some(fault)) =
                (step.start, step.until(), step.aim.exact_fault())
            {
                certain.push((entry, at..until, fault));
            }
        }
        certain.sort_by_key(|(_, times, _)| times.start);

        let mut lasting: Vec<(&Range<Time>, &Fault)> = Vec::new();
        for (entry, times, fault) in &certain {
            lasting.retain(|(other_times, _)| other_times.end > times.start);
            let clashes = |other_times: &Range<Time>, other: &Fault| {
                other_times.start < times.end && other.clashes_with(fault)
            };
            if let Some((other_times, other)) = lasting.iter().find(|(times, other)| clashes(times, other)) {
                let (name, other, at) = (fault.name(), other.name(), other_times.start);
                let problem =
                    format!("this {name} overlaps with the {other} at {at} on the same node or link");
                return Err(self.error(&entry.span(), problem));
            }
            lasting.push((times, fault));
        }
        Ok(())
    }

    /// Parses a single fault kind. `all` and `none` are valid only in lists.
    fn kind(&self, field: &Spanned<String>) -> Result<Kind, BadSchedule> {
        let name = field.get_ref();
        name.parse().map_err(|_| self.error(&field.span(), unknown_fault(name, self.roles.custom_faults())))
    }

    fn aim(&self, entry: &Spanned<Entry>, kind: Kind) -> Result<Aim, BadSchedule> {
        self.check_fields(entry, kind, Field::for_kind(kind))?;
        match kind {
            Kind::Partition => self.partition(entry),
            Kind::Packets => self.packets(entry),
            Kind::Membership => self.membership(entry),
            _ => self.node_fault(entry, kind),
        }
    }
}
