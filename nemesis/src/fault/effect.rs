//! Decides from the evidence whether a fault had an effect.

use std::time::Duration;

use itertools::Itertools as _;

use crate::fault::evidence::{
    ClockReading, ConnectionCounts, DiskCounts, Evidence, Joining, Loss, PacketCounts, ProcessExit,
    ProcessState, Removal,
};
use crate::fault::{Fault, Grudge, Skew};
use crate::ids::NodeId;

/// The client activity during a fault, from when it took effect until its heal was requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Met {
    /// The number of ops that overlapped the fault.
    pub ops: u64,
    /// The number of ops on the target nodes that were still in flight when the fault ended, or had an
    /// unknown outcome.
    pub outlived: u64,
    /// How long the fault lasted.
    pub lasted: Duration,
}

/// The shortest pause that counts as an effect. A busy machine can stall a process this long without any
/// fault.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// Whether a fault had an effect, with the reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The fault had an effect, which the string describes.
    Observed(String),
    /// There is no evidence of an effect. The string explains why.
    NotObserved(String),
}

impl Effect {
    /// Whether the fault had an effect.
    pub fn is_observed(&self) -> bool {
        matches!(self, Effect::Observed(_))
    }

    /// Returns the description of the effect, or the reason why there is none.
    pub fn reason(&self) -> &str {
        let (Effect::Observed(reason) | Effect::NotObserved(reason)) = self;
        reason
    }
}

/// Decides whether a fault had an effect, from the evidence of its injection and its heal, and from the
/// client activity in between.
///
/// Most faults test nothing without an active client: a partition that only affected heartbeats does not
/// count. A fault that replaces a process is different. Every later op goes to the new process, however short
/// the outage was.
pub fn effect_of(fault: &Fault, injected: &Evidence, healed: &Evidence, met: Met) -> Effect {
    if met.ops == 0 && !fault.restarts_nodes() {
        return Effect::NotObserved("no client was active while it lasted".to_owned());
    }
    (fault.kind().properties().evidence)(&Observation { fault, injected, healed, met })
}

/// The facts from which the effect of a fault is judged.
pub(crate) struct Observation<'a> {
    fault: &'a Fault,
    injected: &'a Evidence,
    healed: &'a Evidence,
    met: Met,
}

pub(super) fn partition(&Observation { fault, healed, .. }: &Observation<'_>) -> Effect {
    let strangers = healed.links.values().map(|counts| counts.strangers).max().unwrap_or(0);
    if strangers > 0 {
        return Effect::NotObserved(format!(
            "{strangers} connections of unknown origin may have passed the cut"
        ));
    }
    let cut = healed.links.values().filter(|counts| counts.had_effect());
    let (links, rejected, bytes) = cut.fold((0_u64, 0_u64, 0_u64), |(links, rejected, bytes), counts| {
        (links + 1, rejected + counts.rejected, bytes + counts.bytes)
    });
    if links == 0 {
        return Effect::NotObserved("no traffic tried to cross the partition".to_owned());
    }
    let smallest_side = match fault {
        Fault::Partition { grudge: Grudge::Blocks(blocks), .. } if blocks.len() == 2 => {
            blocks.iter().min_by_key(|block| block.len())
        }
        _ => None,
    };
    let mut facts = vec![match smallest_side {
        Some(nodes) if nodes.len() == 1 => format!("{} was cut off", nodes.iter().join("")),
        Some(nodes) => format!("{} were cut off", nodes.iter().join(" and ")),
        None if links == 1 => "1 link in use was cut".to_owned(),
        None => format!("{links} links in use were cut"),
    }];
    if rejected > 0 {
        facts.push(format!(
            "{rejected} {} refused",
            if rejected == 1 { "connection was" } else { "connections were" }
        ));
    }
    if bytes > 0 {
        facts.push(format!("{bytes} {} held back", if bytes == 1 { "byte was" } else { "bytes were" }));
    }
    Effect::Observed(facts.join("; "))
}

pub(super) fn packets(&Observation { healed, .. }: &Observation<'_>) -> Effect {
    let all = healed.packets.values().fold(PacketCounts::default(), |all, link| PacketCounts {
        lost: all.lost + link.lost,
        duplicated: all.duplicated + link.duplicated,
        delayed: all.delayed + link.delayed,
        overtaken: all.overtaken + link.overtaken,
    });
    let counts = [
        (all.lost, "lost"),
        (all.duplicated, "duplicated"),
        (all.delayed, "delayed"),
        (all.overtaken, "reordered"),
    ];
    let affected = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, what)| format!("{count} {what}"))
        .join(", ");
    if affected.is_empty() {
        return connections_effect(healed);
    }
    Effect::Observed(format!("messages affected: {affected}"))
}

fn connections_effect(healed: &Evidence) -> Effect {
    let sum = |count: fn(&ConnectionCounts) -> u64| healed.connections.values().map(count).sum::<u64>();
    let (bytes, held) = (sum(|link| link.bytes), sum(|link| link.held));
    let (reset, ended_late) = (sum(|link| link.reset), sum(|link| link.ended_late));
    let facts = [
        (bytes, format!("{bytes} bytes arrived late or in pieces")),
        (held, format!("{held} bytes were on their way until the heal")),
        (reset, format!("{reset} {} reset", if reset == 1 { "connection was" } else { "connections were" })),
        (ended_late, format!("{ended_late} ends of streams arrived late")),
    ];
    let facts = facts.into_iter().filter(|(count, _)| *count > 0).map(|(_, fact)| fact).join(", ");
    if facts.is_empty() {
        return Effect::NotObserved("no message was affected".to_owned());
    }
    Effect::Observed(facts)
}

/// Finds a process that the fault killed, and whose node then either restarted or reported a startup failure.
/// If there is none, returns `Effect::NotObserved` as the error.
fn killed_process<'a>(injected: &'a Evidence, healed: &Evidence) -> Result<&'a ProcessExit, Effect> {
    let restarted = |death: &ProcessExit| {
        healed.births.iter().any(|birth| birth.node == death.node && birth.pid != death.pid)
    };
    let settled = |death: &ProcessExit| restarted(death) || startup_error(healed, death.node).is_some();
    let mut killed = injected.deaths.iter().filter(|death| death.killed).peekable();
    if killed.peek().is_none() {
        return Err(Effect::NotObserved("no process was killed by it".to_owned()));
    }
    let missed = || Effect::NotObserved("no killed node was restarted as a new process".to_owned());
    killed.find(|death| settled(death)).ok_or_else(missed)
}

fn startup_error(healed: &Evidence, node: NodeId) -> Option<&str> {
    healed
        .startup_errors
        .iter()
        .find(|startup_error| startup_error.node == node)
        .map(|startup_error| startup_error.words.as_str())
}

/// Returns a clause that describes why the node failed to restart, or an empty string if it reported no
/// failure.
fn failed_start(healed: &Evidence, node: NodeId) -> String {
    startup_error(healed, node).map_or_default(|words| format!(", and refused to start again: {words}"))
}

pub(super) fn kill(&Observation { injected, healed, .. }: &Observation<'_>) -> Effect {
    let ProcessExit { node, pid, status, .. } = match killed_process(injected, healed) {
        Ok(death) => death,
        Err(missed) => return missed,
    };
    let alike = injected.deaths.iter().filter(|death| death.node != *node && death.status == *status);
    let others: Vec<String> = alike.map(|death| death.node.to_string()).collect();
    let others = if others.is_empty() { String::new() } else { format!(", and so did {}", others.join(" ")) };
    Effect::Observed(format!(
        "{node} (process {pid}) ended by {status}{others}{}",
        failed_start(healed, *node)
    ))
}

/// Decides whether a graceful restart had an effect. A node that had to be killed after the timeout doesn't
/// count, because its shutdown wasn't tested.
pub(super) fn restart(&Observation { injected, healed, .. }: &Observation<'_>) -> Effect {
    if !injected.deaths.iter().any(|death| death.killed) {
        return Effect::NotObserved("no process stopped when it was asked to".to_owned());
    }
    let ProcessExit { node, pid, status, .. } = match killed_process(injected, healed) {
        Ok(death) => death,
        Err(missed) => return missed,
    };
    Effect::Observed(format!(
        "{node} (process {pid}) stopped when asked to ({status}){}",
        failed_start(healed, *node)
    ))
}

/// Decides whether a member replacement had an effect. The old member must have been removed, and the new
/// member must have become a voter.
pub(super) fn membership(&Observation { fault, injected, healed, .. }: &Observation<'_>) -> Effect {
    let node = fault.nodes().pop_first().expect("a replacement has one node");
    let Some(Removal { member, led, rejected, .. }) = injected.removals.get(&node) else {
        return Effect::NotObserved(format!("no request to remove {node} was sent"));
    };
    if let Some(why) = rejected {
        return Effect::NotObserved(format!("{node} stayed a member: {why}"));
    }
    let Some(Joining { member: successor, learned, votes, .. }) = healed.joinings.get(&node) else {
        return Effect::NotObserved(format!("no new member replaced member {member} on {node}"));
    };
    if !votes {
        return Effect::NotObserved(format!("member {successor} joined on {node} and never got a vote"));
    }
    let leading = if *led { ", which led," } else { "" };
    let learned = learned.map_or_default(|span| format!(" after {span} as a learner"));
    Effect::Observed(format!(
        "member {member}{leading} was removed from {node}, and member {successor} became a voter{learned}"
    ))
}

pub(super) fn transfer(&Observation { healed, .. }: &Observation<'_>) -> Effect {
    match healed.successors.first_key_value() {
        Some((node, successor)) => {
            Effect::Observed(format!("{node} transferred its leadership to {successor}"))
        }
        None => Effect::NotObserved("no leader transferred its leadership".to_owned()),
    }
}

pub(super) fn power(&Observation { injected, healed, .. }: &Observation<'_>) -> Effect {
    let nothing = "no data was lost: every write was synced, or happened to reach the disk";
    loss_effect(injected, healed, "in the power failure", nothing)
}

pub(super) fn wipe(&Observation { injected, healed, .. }: &Observation<'_>) -> Effect {
    loss_effect(injected, healed, "when its disk was wiped", "the disks were empty: no data was lost")
}

/// Decides whether a power failure or wipe had an effect. Some data must have been lost, because otherwise
/// the fault tests no more than a kill does.
fn loss_effect(injected: &Evidence, healed: &Evidence, how: &str, nothing: &str) -> Effect {
    if let Err(missed) = killed_process(injected, healed) {
        return missed;
    }
    let lost = |loss: &Loss| loss.bytes > 0 || loss.names > 0;
    match injected.lost.iter().find(|(_, loss)| lost(loss)) {
        None => Effect::NotObserved(nothing.to_owned()),
        Some((node, Loss { bytes, names })) => {
            let after = failed_start(healed, *node);
            let amounts =
                [(*bytes, "byte"), (*names, "file name")].into_iter().filter(|(count, _)| *count > 0);
            let lost = amounts
                .map(|(count, unit)| format!("{count} {unit}{}", if count == 1 { "" } else { "s" }))
                .join(" and ");
            Effect::Observed(format!("{node} lost {lost} {how}{after}"))
        }
    }
}

pub(super) fn bit_flip(&Observation { injected, healed, .. }: &Observation<'_>) -> Effect {
    if let Err(missed) = killed_process(injected, healed) {
        return missed;
    }
    if injected.flipped_bits.is_empty() {
        return Effect::NotObserved("no disk held any data to corrupt".to_owned());
    }
    let found = |node: &NodeId| startup_error(healed, *node).is_some();
    let met = injected
        .flipped_bits
        .iter()
        .filter(|(node, _)| found(node) || healed.flipped_bits.contains_key(node));
    let Some((node, flipped_bit)) = met.max_by_key(|(node, _)| found(node)) else {
        return Effect::NotObserved("no flipped bit was read".to_owned());
    };
    let after = match startup_error(healed, *node) {
        Some(words) => format!("the node detected it and exited: {words}"),
        None => "the node read it and kept running".to_owned(),
    };
    Effect::Observed(format!(
        "bit {} of byte {} of `{}` on {node} was flipped; {after}",
        flipped_bit.bit, flipped_bit.byte, flipped_bit.file
    ))
}

/// Decides whether a clock fault had an effect. The node must have used the skewed clock.
///
/// A jump or drift must also have moved the clock in the right direction, by at least half of the intended
/// offset. The tolerance allows for the time between readings.
pub(super) fn clock(&Observation { fault, injected, healed, met }: &Observation<'_>) -> Effect {
    let moved = |node: &NodeId, begun: &ClockReading| -> Option<String> {
        let &Fault::Clock { skew, .. } = fault else { return None };
        let ended = healed.clocks.get(node).copied().unwrap_or_default();
        let ClockReading { stamps, timers, jumps, .. } = ended;
        match skew {
            Skew::Jump { by } => {
                let offset = begun.after.wall.saturating_sub(begun.before.wall);
                (stamps > 0 && moved_as_intended(offset, by.0)).then(|| {
                    format!(
                        "{node} used its wall clock {stamps} times after it had jumped by {} ms",
                        millis(offset)
                    )
                })
            }
            Skew::Drift { percent } => {
                let lasted = i64::try_from(met.lasted.as_nanos()).unwrap_or(i64::MAX);
                let meant = lasted / 100 * i64::from(percent);
                let mono = ended.before.mono.saturating_sub(begun.after.mono);
                let wall = ended.before.wall.saturating_sub(begun.after.wall);
                if timers > 0 && moved_as_intended(mono, meant) {
                    let by = millis(mono);
                    Some(format!("{timers} timers expired on {node}, whose clock had drifted by {by} ms"))
                } else {
                    (stamps > 0 && moved_as_intended(wall, meant)).then(|| {
                        let by = millis(wall);
                        format!("{node} used its wall clock {stamps} times while it drifted by {by} ms")
                    })
                }
            }
            Skew::Strobe { .. } => (stamps > 0 && jumps > 0)
                .then(|| format!("{node} used its wall clock {stamps} times while it jumped {jumps} times")),
        }
    };
    match injected.clocks.iter().find_map(|(node, begun)| moved(node, begun)) {
        Some(because) => Effect::Observed(because),
        None => Effect::NotObserved("no node used a clock that had moved as intended".to_owned()),
    }
}

fn moved_as_intended(offset: i64, meant: i64) -> bool {
    offset != 0 && offset.signum() == meant.signum() && offset.unsigned_abs() >= meant.unsigned_abs() / 2
}

fn millis(nanos: i64) -> i64 {
    nanos / 1_000_000
}

pub(super) fn slow_disk(&Observation { healed, .. }: &Observation<'_>) -> Effect {
    let how = |count| if count == 1 { "was delayed" } else { "were delayed" };
    disk_effect(healed, |disk| disk.slowed, "no sync was delayed", how)
}

pub(super) fn full_disk(&Observation { healed, .. }: &Observation<'_>) -> Effect {
    let nothing = "no write failed because of the full disk";
    disk_effect(healed, |disk| disk.errors, nothing, |_| "failed: disk full")
}

pub(super) fn failed_sync(&Observation { healed, .. }: &Observation<'_>) -> Effect {
    disk_effect(healed, |disk| disk.errors, "no sync was requested, so none failed", |_| "failed")
}

fn disk_effect(
    healed: &Evidence,
    count: impl Fn(&DiskCounts) -> u64,
    nothing: &str,
    how: impl Fn(u64) -> &'static str,
) -> Effect {
    let Some((node, disk)) = healed.disks.iter().find(|(_, disk)| count(disk) > 0) else {
        return Effect::NotObserved(nothing.to_owned());
    };
    let times = count(disk);
    let requests = if times == 1 { "1 request".to_owned() } else { format!("{times} requests") };
    Effect::Observed(format!(
        "{requests} to the disk of {node} {}{}",
        how(times),
        failed_start(healed, *node)
    ))
}

pub(super) fn pause(&Observation { injected, healed, met, .. }: &Observation<'_>) -> Effect {
    let seen = |states: &[ProcessState], pid, still| {
        states.iter().any(|state| state.pid == pid && state.still() == still)
    };
    let stopped: Vec<&ProcessState> = injected.states.iter().filter(|state| state.still()).collect();
    let stayed: Vec<_> = stopped.iter().filter(|stopped| seen(&healed.found, stopped.pid, true)).collect();
    let went_on = stayed.iter().find(|stayed| seen(&healed.states, stayed.pid, false));
    match went_on {
        _ if stopped.is_empty() => Effect::NotObserved("no process was stopped".to_owned()),
        _ if stayed.is_empty() => {
            Effect::NotObserved("no process was still stopped when the pause ended".to_owned())
        }
        None => Effect::NotObserved("no stopped process continued".to_owned()),
        Some(_) if met.lasted < MIN_PAUSE => Effect::NotObserved(format!(
            "{} ms is too short to tell from a busy machine",
            met.lasted.as_millis()
        )),
        Some(_) if met.outlived == 0 => {
            Effect::NotObserved("every op on the paused nodes was answered before the pause ended".to_owned())
        }
        Some(ProcessState { node, pid, .. }) => Effect::Observed(format!(
            "{node} (process {pid}) was stopped, and {} outlasted the pause",
            ops(met.outlived)
        )),
    }
}

fn ops(count: u64) -> String {
    if count == 1 { "1 client op".to_owned() } else { format!("{count} client ops") }
}
