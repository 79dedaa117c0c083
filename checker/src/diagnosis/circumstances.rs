//! Describes the faults and leader changes around the time of an anomaly.
//!
//! Faults are selected by their timing alone, so the descriptions never claim that a fault caused the
//! anomaly.

use std::time::Duration;

use checker_core::Names;
use history::{History, Operation};
use nemesis::{Capability, Kind};
use serde_json::Value;

use super::Leadership;
use super::clock::{Clock, Period};
use crate::draw::bands::{Band, bands};
use crate::synopsis::as_sentence;

/// The faults and leaders of one history.
pub struct Circumstances {
    faults: Vec<Band>,
    /// The observed leaders, or `None` for an imported history.
    leadership: Option<Leadership>,
    names: Names,
    clock: Clock,
}

impl Circumstances {
    /// Collects the faults of a history. Pass `Some` as `leadership` for a history that the harness recorded,
    /// even if it observed no leader, and `None` for an imported history.
    pub fn new<O: Operation>(
        history: &History<O, O::Ret>,
        leadership: Option<&Leadership>,
        names: &Names,
    ) -> Circumstances {
        let mut faults = bands(&history.nemesis);
        faults.retain(|fault| !fault.awaits);
        // Remove duplicates, because other tools log each fault twice: when it is requested, and when it has
        // taken effect.
        faults.dedup_by(|later, earlier| later.name == earlier.name && later.ended == earlier.ended);
        let clock = Clock::new(history, leadership.is_some());
        Circumstances { faults, leadership: leadership.cloned(), names: names.clone(), clock }
    }

    /// Describes the faults and leader changes between `from`, the earliest possible cause of a problem, and
    /// `to`, when the problem appeared.
    pub fn describe(&self, from: Duration, to: Duration) -> Vec<String> {
        let nanoseconds = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.describe_period(Period { from: nanoseconds(from), to: nanoseconds(to) })
    }

    /// Describes the fault of this kind that began at this time, for example
    /// `n1 was paused from 2.00 s to 7.00 s`. Returns `None` unless exactly one fault matches.
    pub fn describe_fault(&self, kind: &str, began: Duration) -> Option<String> {
        let mut matching = self
            .faults
            .iter()
            .filter(|fault| fault.kind == kind && Duration::from_nanos(fault.began) == began);
        let fault = matching.next()?;
        matching.next().is_none().then(|| self.clause(fault))
    }

    pub(super) fn with_clock(self, clock: Clock) -> Circumstances {
        Circumstances { clock, ..self }
    }

    pub(super) fn describe_period(&self, period: Period) -> Vec<String> {
        // Don't claim that no faults were injected in an imported history, which may just not record them.
        if self.faults.is_empty() && self.leadership.is_none() {
            return Vec::new();
        }
        let begun = self.faults.iter().filter(|fault| fault.began <= period.to);
        let (over, active): (Vec<&Band>, Vec<&Band>) =
            begun.partition(|fault| fault.ended.is_some_and(|end| end < period.from));
        let previous = over.into_iter().max_by_key(|fault| fault.ended);

        let mut sentences = match (&active[..], previous) {
            ([], Some(previous)) => vec![format!("No fault was active. Earlier, {}.", self.clause(previous))],
            ([], None) if self.faults.is_empty() => vec!["No faults were injected.".to_owned()],
            ([], None) => vec!["No fault had been injected yet.".to_owned()],
            ([first, between @ .., last], _) if !between.is_empty() => {
                let count = active.len();
                let first = format!("The first of {count} faults in that time: {}.", self.clause(first));
                vec![first, format!("The last one: {}.", self.clause(last))]
            }
            (few, _) => few.iter().map(|fault| as_sentence(&self.clause(fault))).collect(),
        };
        let since = active.first().copied().or(previous).map_or(period.from, |fault| fault.began);
        let changes = Period { from: since.min(period.from), to: period.to };
        sentences
            .extend(self.leadership.iter().filter_map(|all| all.changes(changes, &self.names, self.clock)));
        sentences
    }

    /// Describes a fault and its times, for example `n1 was paused from 2.00 s to 7.00 s`.
    fn clause(&self, fault: &Band) -> String {
        let began = self.clock.time(fault.began);
        let span = match fault.healing {
            Some(end) => format!("from {began} to {}", self.clock.time(end)),
            None => format!("from {began} on"),
        };
        if let Some(sentence) = fault.on["request"]["sentence"].as_str() {
            let when = if fault.kind == "delay-request" { span } else { format!("at {began}") };
            return format!("{when}, {}", history::printable(sentence));
        }
        let restart = fault
            .healing
            .map(|time| format!(" and restarted {}", self.when(time, fault.ended.unwrap_or(time))));
        let restart = restart.unwrap_or_default();

        let ids = if fault.on.is_array() { &fault.on } else { &fault.on["nodes"] };
        let nodes = self.list(ids);
        let is_one = ids.as_array().is_some_and(|ids| ids.len() == 1);
        let were = if is_one { "was" } else { "were" };
        let kind = Kind::find(&fault.kind);
        let is_on_links = kind.is_some_and(|kind| kind.needs(Capability::Links));
        let target = if is_on_links { links(&fault.on["links"], &self.names) } else { nodes.clone() };
        match (fault.kind.as_str(), kind.and_then(Kind::diagnosis)) {
            ("partition", _) if !self.list(&fault.on["blocks"][1]).is_empty() => {
                format!("{span}, {}", self.split(&fault.on["blocks"]))
            }
            ("restart-all", _) => format!("all nodes were killed at {began} and restarted"),
            // Substitute `{target}` last, so that braces in a node's name aren't mistaken for a placeholder.
            (_, Some(template)) if !target.is_empty() => template
                .replace("{were}", were)
                .replace("{when}", &self.when(fault.began, fault.confirmed))
                .replace("{began}", &began)
                .replace("{confirmed}", &self.clock.time(fault.confirmed))
                .replace("{restart}", &restart)
                .replace("{span}", &span)
                .replace("{target}", &target),
            _ if nodes.is_empty() => format!("the fault `{}` was active {span}", fault.label),
            (kind, _) => format!("the fault `{kind}` was active on {nodes} {span}"),
        }
    }

    /// Formats the time of a nemesis action as `at …`, or as `between … and …` if it was slow. The range
    /// matters because, for example, a process may serve requests until its kill completes.
    fn when(&self, requested: u64, completed: u64) -> String {
        if Duration::from_nanos(completed.saturating_sub(requested)) < SLOW_ACTION {
            return format!("at {}", self.clock.time(completed));
        }
        format!("between {} and {}", self.clock.time(requested), self.clock.time(completed))
    }

    fn split(&self, blocks: &Value) -> String {
        let mut blocks: Vec<&Value> = blocks.as_array().into_iter().flatten().collect();
        blocks.sort_by_key(|block| block.as_array().map(Vec::len));
        if let [smaller, larger] = blocks[..] {
            return format!("a partition cut {} off from {}", self.list(smaller), self.list(larger));
        }
        let groups: Vec<String> = blocks.iter().map(|block| format!("[{}]", self.list(block))).collect();
        format!("a partition split the nodes into {}", enumerate(&groups))
    }

    /// Names the nodes in a JSON array.
    fn list(&self, ids: &Value) -> String {
        let name = |id: &Value| match id {
            Value::String(id) => Some(self.names.node(id)),
            Value::Number(number) => Some(format!("node {number}")),
            _ => None,
        };
        enumerate(&ids.as_array().into_iter().flatten().filter_map(name).collect::<Vec<_>>())
    }
}

/// A nemesis action that takes less time than this is shown with its completion time instead of a range.
const SLOW_ACTION: Duration = Duration::from_millis(100);

/// The maximum number of network links to list by name. Above that, only their count is shown.
const MAX_LINKS: usize = 4;

fn links(links: &Value, nodes: &Names) -> String {
    let with_roles = |link: &str| match link.split_once('→') {
        Some((from, to)) => format!("{}→{}", nodes.node(from), nodes.node(to)),
        None => link.to_owned(),
    };
    let names = links.as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<String> = names.map(with_roles).collect();
    match names.len() {
        0 => String::new(),
        1 => format!("the link {}", names[0]),
        2..=MAX_LINKS => format!("the links {}", enumerate(&names)),
        count => format!("{count} links"),
    }
}

/// Joins items into an English list, such as `a, b and c`.
fn enumerate(items: &[String]) -> String {
    match items {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}
