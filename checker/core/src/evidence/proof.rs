//! Checks that a history has enough successful ops to make a *valid* verdict meaningful.
//!
//! A history with no acknowledged ops has no contradiction, but says nothing about the system. Its verdict is
//! therefore *unknown*. Real runs, simulated runs and recorded histories must all meet these conditions:
//!
//! * Some op was acknowledged. If clients invoked writes, a write succeeded, and likewise for reads. Rejected
//!   ops don't count, and a transaction is classified by its steps: see [`Operation::is_write`].
//! * If clients hid events in an event store, a read of all events returned, because it includes hidden
//!   events.
//! * If faults overlapped client activity, some op was invoked and acknowledged during a fault.
//!
//! Some faults are allowed to stop all service: faults that together remove a quorum or a
//! [dependency](CallGraph), faults no longer than an election, membership changes, and user-defined commands.
//! For these, it is enough that one write was acknowledged before the fault and another after it. That is
//! also enough if clients only ran [commands](COMMAND_OPS) during the fault, because a test suite may need
//! every node, or outlast the fault.
//!
//! The times of faults are read from the nemesis lines that our runs write. For other histories only the
//! first two conditions apply.

mod excerpt;

use std::collections::BTreeSet;

use history::{Attempt, History, NemesisOp, Operation};
use nemesis::{CallGraph, Fault, Link, NodeId, Nodes};
use serde_json::Value;

use crate::events::ALL;
pub use excerpt::Excerpt;

/// Returns the reason why a history is inconclusive, such as "no write returned". Returns `None` if enough
/// ops succeeded for a *valid* verdict to be meaningful.
pub fn unproven<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    missing_successes(history).or_else(|| hidden_events(history)).or_else(|| idle_under_faults(history))
}

/// Like [`unproven`], but skips the check for hidden events, which would mistake any `delete` op for the
/// deletion of an event stream.
pub fn unproven_ignoring_events<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    missing_successes(history).or_else(|| idle_under_faults(history))
}

fn missing_successes<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    let mut tally = Tally::default();
    for attempt in &history.attempts {
        tally.asked(&attempt.op);
        if let Some(ret) = attempt.ret() {
            tally.answered(&attempt.op, ret);
        }
        if tally.is_complete() {
            break;
        }
    }
    tally.missing()
}

/// Returns a reason why an event store's history is inconclusive, if clients deleted streams or set their
/// metadata, and no read of `$all` returned. Those ops can hide events from every other read.
fn hidden_events<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    for attempt in &history.attempts {
        let is_of_all = matches!(&attempt.key, Some(key) if key.as_str() == ALL);
        if is_of_all && attempt.ret().is_some() && attempt.op.invocation().value.is_null() {
            return None;
        }
    }
    for attempt in &history.attempts {
        match attempt.op.invocation().f.as_str() {
            "append" | "read" => {}
            change @ ("delete" | "set-metadata") => {
                return Some(format!(
                    "`{change}` can hide events, and no read of `{ALL}`, which shows them, returned"
                ));
            }
            // This is not the history of an event store.
            _ => return None,
        }
    }
    None
}

/// The kinds of op seen so far.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct OpKinds {
    any: bool,
    read: bool,
    write: bool,
}

impl OpKinds {
    fn add<O: Operation>(&mut self, op: &O) {
        self.any = true;
        self.read = self.read || op.is_read();
        self.write = self.write || op.is_write();
    }
}

/// Tracks which kinds of op were invoked and which were acknowledged, to detect a history in which no read or
/// no write succeeded. To check all conditions of [`unproven`] incrementally, use [`Excerpt`].
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    asked: OpKinds,
    acknowledged: OpKinds,
    /// The kinds of op that returned a rejection.
    rejected: OpKinds,
}

impl Tally {
    /// Records an invoked op.
    fn asked<O: Operation>(&mut self, op: &O) {
        self.asked.add(op);
    }

    /// Counts an op that was acknowledged.
    fn acknowledged<O: Operation>(&mut self, op: &O) {
        self.acknowledged.add(op);
    }

    fn answered<O: Operation>(&mut self, op: &O, ret: &O::Ret) {
        if op.is_rejected(ret) { self.rejected.add(op) } else { self.acknowledged(op) }
    }

    /// True if a read and a write have succeeded, so further ops can't change the result.
    fn is_complete(self) -> bool {
        self.acknowledged.read && self.acknowledged.write
    }

    /// Returns the reason why the ops so far are inconclusive, such as "no write returned", or `None` if
    /// enough kinds of op succeeded.
    fn missing(self) -> Option<String> {
        let Tally { asked, acknowledged, rejected } = self;
        let what = if !asked.any {
            "the history has no op of any client"
        } else if !acknowledged.any && !rejected.any {
            "no op was acknowledged"
        } else if asked.read && !acknowledged.read {
            if rejected.read { "no read returned any data" } else { "no read returned" }
        } else if asked.write && !acknowledged.write {
            if rejected.write { "every write that returned was rejected" } else { "no write returned" }
        } else if !asked.read && !asked.write {
            "no op reads or writes any data"
        } else {
            return None;
        };
        Some(format!("nothing to check: {what}"))
    }
}

/// The properties of an op that are needed to check whether clients were served during faults. This type
/// isn't generic, so that the check is compiled only once.
struct Timing {
    node: Option<history::NodeId>,
    invoked: u64,
    /// The line that ends the op, or `u64::MAX` if there is none.
    completed: u64,
    is_acknowledged: bool,
    has_written: bool,
    is_command: bool,
}

impl Timing {
    fn from_attempt<O: Operation>(attempt: &Attempt<O, O::Ret>, commands: &[String]) -> Timing {
        let mut timing = Timing {
            node: attempt.node,
            invoked: attempt.invoked.index,
            completed: u64::MAX,
            is_acknowledged: false,
            has_written: false,
            is_command: !commands.is_empty() && commands.contains(&attempt.op.invocation().f),
        };
        let Some(end) = attempt.completed else { return timing };
        timing.completed = end.index;
        if let Some(ret) = attempt.ret() {
            timing.is_acknowledged = true;
            timing.has_written = attempt.op.is_write() && !attempt.op.is_rejected(ret);
        }
        timing
    }
}

/// The lines of a history during which a fault was active.
pub struct Window {
    cause: Fault,
    /// The line on which the fault took effect.
    pub from: u64,
    /// The line that requested the heal.
    pub to: u64,
    /// The times of the lines `from` and `to`, in nanoseconds.
    began: u64,
    ended: u64,
    /// The last line of the fault's heal. Restarted nodes count as down until then.
    healed: u64,
}

/// Parses the fault that a nemesis line injects or heals. A maintenance command is read as a custom fault,
/// because the effect of both is unknown.
fn cause(line: &NemesisOp) -> Option<Fault> {
    if line.value.get("by").is_none_or(|by| by != BY_COMMAND) {
        return fault(line);
    }
    let name = line.f.strip_prefix(HEAL).unwrap_or(&line.f);
    let nodes = serde_json::from_value(line.value.get("nodes")?.clone()).ok()?;
    Some(Fault::Custom { name: name.to_owned(), nodes })
}

/// Returns the fault if its effect on availability is predictable. Returns `None` for membership changes and
/// custom faults, which may stop all service even when a quorum remains.
fn predictable(fault: &Fault) -> Option<&Fault> {
    if matches!(fault, Fault::Membership { .. } | Fault::Custom { .. }) { None } else { Some(fault) }
}

/// The value of the `by` field in the nemesis lines of a user-defined fault.
pub const BY_COMMAND: &str = "command";

/// How long a cluster may need to notice that its leader is gone and to elect another one, in nanoseconds.
const ELECTION_TIME: u64 = 2_000_000_000;

fn idle_under_faults<O: Operation>(history: &History<O, O::Ret>) -> Option<String> {
    let windows = windows(&history.nemesis, history.lines);
    if windows.is_empty() {
        return None;
    }
    let commands = command_ops(&history.nemesis).unwrap_or_default();
    let mut ops = Vec::with_capacity(history.attempts.len());
    for attempt in &history.attempts {
        ops.push(Timing::from_attempt(attempt, &commands));
    }
    idle_in_windows(&ops, &history.nemesis, windows)
}

fn idle_in_windows(ops: &[Timing], nemesis: &[NemesisOp], mut windows: Vec<Window>) -> Option<String> {
    let roles = roles(nemesis).unwrap_or_else(|| vec![nodes(ops, nemesis)]);
    let graph = CallGraph::new(roles, &nodes(ops, &[]), &calls(nemesis).unwrap_or_default());
    // Ignore maintenance commands. They break nothing, so an op that succeeds during one doesn't show that
    // the system tolerates faults.
    for line in nemesis.iter().filter(|line| line.f == "maintenance" && line.value.get("command").is_some()) {
        windows.retain(|window| window.from != line.index);
    }
    // Ignore faults during which no op was in flight, because they say nothing about availability.
    windows.retain(|window| ops.iter().any(|op| op.invoked < window.to && op.completed > window.from));
    if windows.is_empty() {
        return None;
    }
    // Count only ops that were invoked during the fault. An earlier op may have been served before the fault
    // took effect.
    let served = |window: &Window| {
        ops.iter().any(|op| op.is_acknowledged && op.invoked > window.from && op.completed < window.to)
    };
    if windows.iter().any(served) {
        return None;
    }
    let could_serve = |window: &&Window| {
        let at_same_time = |other: &&Window| other.from < window.to && window.from < other.healed;
        let faults: Option<Vec<&Fault>> =
            windows.iter().filter(at_same_time).map(|other| predictable(&other.cause)).collect();
        window.ended - window.began > ELECTION_TIME && faults.is_some_and(|faults| graph.can_serve(&faults))
    };
    // Commands may occupy all clients, so check that some other op had a chance.
    let has_commands = ops.iter().any(|op| op.is_command);
    let had_to_serve = |window: &&Window| {
        !has_commands || ops.iter().any(|op| !op.is_command && (window.from..window.to).contains(&op.invoked))
    };
    if let Some(Window { cause: fault, .. }) = windows.iter().filter(had_to_serve).find(could_serve) {
        return Some(format!(
            "no op was acknowledged while a fault lasted, though `{fault}` left a majority of the nodes"
        ));
    }
    let writes = || ops.iter().filter(|op| op.has_written).map(|op| op.completed);
    let between_writes =
        |window: &Window| writes().any(|at| at < window.from) && writes().any(|at| at > window.to);
    let outage = windows.last().filter(|_| !windows.iter().any(between_writes))?;
    let (when, what) = if writes().any(|at| at < outage.from) {
        ("after", "nothing shows that the system worked again")
    } else {
        ("before", "no data could have been lost; let faults begin later (`harness run --interval`)")
    };
    let fault = &outage.cause;
    Some(format!("no op was acknowledged during `{fault}`, and no write {when} it: {what}"))
}

/// The name of the nemesis line that lists the nodes of each role, in a cluster with several roles.
pub const ROLES: &str = "roles";

/// The name of the nemesis line that lists which nodes have called each other, in a cluster with several
/// roles.
pub const CALLS: &str = "observed-calls";

/// The name of the nemesis line that lists the ops that run a command, such as a test suite.
pub const COMMAND_OPS: &str = "command-ops";

/// The name of the nemesis line that says how many percent too fast a simulated clock runs without a fault.
pub const CLOCK_RATE: &str = "clock-rate";

/// The name of the nemesis lines with the results of a user's invariants.
pub const INVARIANTS: &str = "invariants";

/// The name of the nemesis line with which a run records that it was interrupted before the end of its final
/// reads.
pub const INTERRUPTED: &str = "run-interrupted";

fn roles(nemesis: &[NemesisOp]) -> Option<Vec<Nodes>> {
    let line = nemesis.iter().find(|line| line.f == ROLES)?;
    line.value.as_object()?.values().map(|nodes| serde_json::from_value(nodes.clone()).ok()).collect()
}

fn command_ops(nemesis: &[NemesisOp]) -> Option<Vec<String>> {
    let line = nemesis.iter().find(|line| line.f == COMMAND_OPS)?;
    serde_json::from_value(line.value.clone()).ok()
}

fn calls(nemesis: &[NemesisOp]) -> Option<Vec<Link>> {
    let line = nemesis.iter().find(|line| line.f == CALLS)?;
    serde_json::from_value(line.value.clone()).ok()
}

/// Returns every node that received an op or that a fault names.
fn nodes(ops: &[Timing], nemesis: &[NemesisOp]) -> Nodes {
    let asked: BTreeSet<_> = ops.iter().filter_map(|op| op.node).collect();
    let asked = asked.iter().filter_map(|node| node.to_string().parse::<NodeId>().ok());
    let named = nemesis.iter().filter_map(fault).flat_map(|fault| fault.nodes());
    asked.chain(named).collect()
}

/// Pairs nemesis lines into fault windows. A fault logs one line when it is requested, and another with the
/// evidence once it has taken effect. Its heal logs two lines in the same way.
pub fn windows(nemesis: &[NemesisOp], lines: u64) -> Vec<Window> {
    let mut windows: Vec<Window> = Vec::new();
    for line in nemesis {
        let Some(cause) = cause(line) else { continue };
        let known = windows.iter_mut().rfind(|window| window.cause == cause && window.to == lines);
        match known {
            Some(window) if line.f.starts_with(HEAL) => {
                window.to = line.index;
                window.ended = line.time;
                window.healed = line.index;
            }
            Some(window) => (window.from, window.began) = (line.index, line.time),
            None if line.f.starts_with(HEAL) => {
                if let Some(window) = windows.iter_mut().rfind(|window| window.cause == cause) {
                    window.healed = line.index;
                }
            }
            None => {
                let (from, began) = (line.index, line.time);
                windows.push(Window { cause, from, to: lines, began, ended: u64::MAX, healed: lines });
            }
        }
    }
    windows
}

/// The name prefix of nemesis lines that heal a fault.
pub const HEAL: &str = "heal-";

/// Parses the generic fault that a nemesis line injects or heals.
pub fn fault(line: &NemesisOp) -> Option<Fault> {
    let mut fields = line.value.as_object()?.clone();
    fields.remove("evidence");
    let name = line.f.strip_prefix(HEAL).unwrap_or(&line.f);
    fields.insert("fault".to_owned(), name.into());
    serde_json::from_value(Value::Object(fields)).ok()
}

#[cfg(test)]
mod tests {
    use history::{Line, MicroOp, Outcome, Pairing, Process, Seen, Txn, TxnRead, Writer};
    use rand::{RngExt as _, SeedableRng as _};
    use serde_json::json;

    use super::*;
    use crate::register::{Op, Ret};
    use crate::testing::random::history;

    /// A step in a sequential test history.
    #[derive(Clone, Copy)]
    enum Event {
        Wrote(bool),
        Read(bool),
        Begin(&'static [&'static str]),
        End(&'static [&'static str]),
    }
    use Event::{Begin, End, Read, Wrote};

    fn reason_for(events: &[Event]) -> String {
        reason_for_events_apart(events, 2 * ELECTION_TIME)
    }

    /// Runs `unproven` on events that are `apart` nanoseconds apart.
    fn reason_for_events_apart(events: &[Event], apart: u64) -> String {
        reason_with(events, apart, |event| match event {
            Wrote(_) => (Op::Write(1), Ret::Written),
            _ => (Op::Read, Ret::Value(Some(1))),
        })
    }

    /// Runs `unproven` on the events, using `op_of` to create the op and result for each write and read.
    fn reason_with<O: Operation>(
        events: &[Event],
        apart: u64,
        op_of: impl Fn(Event) -> (O, O::Ret),
    ) -> String {
        let (mut writer, mut pairing) = (Writer::new(std::io::sink()), Pairing::default());
        for (event, process) in events.iter().zip(0..) {
            let (process, node, time) = (Process(process), "n1".parse().ok(), process * apart);
            let ((op, ret), ok) = match event {
                Wrote(ok) | Read(ok) => (op_of(*event), ok),
                Begin(nodes) | End(nodes) => {
                    let f = if matches!(event, Begin(_)) { "kill" } else { "heal-kill" };
                    for evidence in [json!({ "nodes": nodes }), json!({ "nodes": nodes, "evidence": {} })] {
                        pairing.push(Line::Nemesis(writer.nemesis(time, f, evidence, None).unwrap()));
                    }
                    continue;
                }
            };
            let outcome = if *ok { Outcome::Ok(ret) } else { Outcome::Info("timeout".to_owned()) };
            pairing.push(Line::Client(writer.invoke(time, process, node, None, op).unwrap()));
            pairing.push(Line::Client(writer.complete(time, process, outcome).unwrap()));
        }
        let history: History<O, O::Ret> = pairing.finish();
        unproven(&history).unwrap_or_default()
    }

    #[test]
    fn transaction_is_classified_by_its_steps() {
        let reason = |lines: &str| unproven(&history::<Txn>(lines)).unwrap_or_default();
        let (read, write) = (r#"[["r",1,null]]"#, r#"[["w",1,2]]"#);
        let both = r#"[["r",1,null],["append",2,3]]"#;
        let then = |done: &str, other: &str, end: &str| {
            reason(&format!("0 txn {done}\n0 ! {done}\n0 txn {other}\n0 {end}"))
        };
        assert_eq!(then(read, write, "x"), "nothing to check: no write returned");
        assert_eq!(then(read, both, "?"), "nothing to check: no write returned");
        assert_eq!(then(write, both, "x"), "nothing to check: no read returned");
        assert_eq!(then("[]", "[]", "x"), "nothing to check: no op reads or writes any data");
        assert_eq!(then(both, write, "x"), "");
        assert_eq!(then(read, read, "x"), "");
    }

    #[test]
    fn only_ops_that_wrote_show_the_end_of_an_outage() {
        let outage = [Wrote(true), Begin(&["n1"]), Wrote(false), End(&["n1"]), Read(true)];
        let key = || history::Key::new("x");
        let as_txn = |event| match event {
            Wrote(_) => (Txn(vec![MicroOp::Append(key(), 1)]), TxnRead(Vec::new())),
            _ => (Txn(vec![MicroOp::Read(key())]), TxnRead(vec![Seen::Nothing])),
        };
        let with_rejections = |event| match event {
            Wrote(_) => (Op::Write(1), Ret::Written),
            _ => (Op::Cas { from: 7, to: 8 }, Ret::Swapped(false)),
        };
        for reason in [reason_with(&outage, 1, as_txn), reason_with(&outage, 1, with_rejections)] {
            assert!(reason.contains("and no write after it"), "{reason}");
        }
    }

    #[test]
    fn excerpt_has_the_same_reason_as_its_history() {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let (mut reasons, mut left_out) = (BTreeSet::new(), 0);
        for _ in 0..2000 {
            let lines = random_lines(&mut rng);
            let (mut pairing, mut excerpt) = (Pairing::default(), Excerpt::small());
            for line in lines {
                excerpt.push(&line);
                pairing.push(line);
            }
            let (history, excerpt) = (pairing.finish(), excerpt.finish());
            assert_eq!(unproven(&excerpt), unproven(&history), "{history:?}");
            reasons.insert(unproven(&history));
            left_out += history.attempts.len() - excerpt.attempts.len();
        }
        assert!(reasons.len() > 10 && left_out > 1000, "{left_out} ops were left out; {reasons:?}");
    }

    /// Generates ops of three clients that overlap each other and the faults. Most ops fail.
    fn random_lines(rng: &mut rand_chacha::ChaCha8Rng) -> Vec<Line<Op, Ret>> {
        let (mut writer, mut lines) = (Writer::new(std::io::sink()), Vec::new());
        let (mut open, mut is_down) = ([None; 3], [false; 3]);
        let mut time = 0;
        for _ in 0..rng.random_range(0..60) {
            time += ELECTION_TIME / 4;
            let slot = rng.random_range(0..3_usize);
            let (process, node) = (Process(slot as u64), format!("n{}", slot + 1));
            if rng.random_bool(0.08) {
                is_down[slot] = !is_down[slot];
                let f = if is_down[slot] { "kill" } else { "heal-kill" };
                lines.push(Line::Nemesis(writer.nemesis(time, f, json!({ "nodes": [node] }), None).unwrap()));
                continue;
            }
            let line = if let Some(ret) = open[slot].take() {
                let outcome =
                    if rng.random_bool(0.3) { Outcome::Ok(ret) } else { Outcome::Fail(String::new()) };
                writer.complete(time, process, outcome)
            } else {
                let rejected = (Op::Cas { from: 1, to: 2 }, Ret::Swapped(false));
                let ops = [(Op::Read, Ret::Value(None)), (Op::Write(1), Ret::Written), rejected];
                let (op, ret) = ops[rng.random_range(0..3)];
                open[slot] = Some(ret);
                writer.invoke(time, process, node.parse().ok(), None, op)
            };
            lines.push(Line::Client(line.unwrap()));
        }
        lines
    }

    #[test]
    fn unproven_without_acknowledged_ops_of_each_sort() {
        assert_eq!(reason_for(&[]), "nothing to check: the history has no op of any client");
        assert_eq!(reason_for(&[Wrote(false), Read(false)]), "nothing to check: no op was acknowledged");
        assert_eq!(reason_for(&[Wrote(false), Read(true)]), "nothing to check: no write returned");
        assert_eq!(reason_for(&[Wrote(true), Read(false)]), "nothing to check: no read returned");
        assert_eq!(reason_for(&[Wrote(true), Read(true)]), "");
        assert_eq!(reason_for(&[Read(true)]), "", "clients asked for no write");
    }

    #[test]
    fn unproven_when_a_quorum_was_left_and_did_not_serve() {
        let (begin, end) = (Begin(&["n2"]), End(&["n2"]));
        let idle =
            [Wrote(true), Read(true), Begin(&["n3"]), End(&["n3"]), begin, Wrote(false), end, Wrote(true)];
        let reason =
            "no op was acknowledged while a fault lasted, though `kill n2` left a majority of the nodes";
        assert_eq!(reason_for(&idle), reason);
        assert_eq!(
            reason_for_events_apart(&idle, ELECTION_TIME / 4),
            "",
            "there was hardly time for an election"
        );
        let two =
            [Wrote(true), Read(true), Begin(&["n3"]), begin, Wrote(false), end, End(&["n3"]), Wrote(true)];
        assert_eq!(reason_for(&two), "", "together they left no quorum");
        assert_eq!(reason_for(&[Wrote(true), Begin(&["n3"]), End(&["n3"]), begin, Read(true), end]), "");
    }

    /// Runs `unproven` on a write, a 5 s kill of n3, and another write. A read completes during the kill, and
    /// is invoked either before or during it.
    fn reason_for_kill(layout: &[(&str, Value)], read_begins_during: bool) -> Option<String> {
        let (mut writer, mut pairing) = (Writer::new(std::io::sink()), Pairing::<Op, Ret>::default());
        let kill = json!({ "nodes": ["n3"] });
        let mut lines = Vec::new();
        for (f, value) in layout {
            lines.push(Line::Nemesis(writer.nemesis(0, *f, value.clone(), None).unwrap()));
        }
        let (writing, reading) = (Process(0), Process(1));
        let (n1, n2) = ("n1".parse().ok(), "n2".parse().ok());

        lines.push(Line::Client(writer.invoke(0, writing, n1, None, Op::Write(1)).unwrap()));
        lines.push(Line::Client(writer.complete(0, writing, Outcome::Ok(Ret::Written)).unwrap()));
        if !read_begins_during {
            lines.push(Line::Client(writer.invoke(0, reading, n2, None, Op::Read).unwrap()));
        }
        lines.push(Line::Nemesis(writer.nemesis(0, "kill", kill.clone(), None).unwrap()));
        if read_begins_during {
            lines.push(Line::Client(writer.invoke(0, reading, n2, None, Op::Read).unwrap()));
        }
        lines.push(Line::Client(writer.complete(0, reading, Outcome::Ok(Ret::Value(Some(1)))).unwrap()));
        let end = 5_000_000_000;
        lines.push(Line::Nemesis(writer.nemesis(end, "heal-kill", kill, None).unwrap()));
        lines.push(Line::Client(writer.invoke(end, writing, n1, None, Op::Write(2)).unwrap()));
        lines.push(Line::Client(writer.complete(end, writing, Outcome::Ok(Ret::Written)).unwrap()));

        for line in lines {
            pairing.push(line);
        }
        unproven(&pairing.finish())
    }

    #[test]
    fn outage_by_a_users_command_needs_a_write_after_it() {
        let reason = |ops: u64| {
            let (mut writer, mut pairing) = (Writer::new(std::io::sink()), Pairing::<Op, Ret>::default());
            let steps = [(true, "drain"), (false, "heal-drain"), (true, "await-health")];
            for (process, (is_ok, f)) in (0..ops).zip(steps) {
                let (time, process) = (process * 2 * ELECTION_TIME, Process(process));
                let outcome =
                    if is_ok { Outcome::Ok(Ret::Written) } else { Outcome::Fail("down".to_owned()) };
                pairing.push(Line::Client(writer.invoke(time, process, None, None, Op::Write(1)).unwrap()));
                pairing.push(Line::Client(writer.complete(time, process, outcome).unwrap()));
                let value = if f.ends_with("drain") {
                    json!({ "nodes": ["n1"], "by": BY_COMMAND })
                } else {
                    Value::Null
                };
                pairing.push(Line::Nemesis(writer.nemesis(time, f, value, None).unwrap()));
            }
            unproven(&pairing.finish()).unwrap_or_default()
        };
        assert_eq!(reason(3), "");
        assert!(reason(2).starts_with("no op was acknowledged during `drain n1`, and no write after it"));
    }

    #[test]
    fn op_that_was_in_flight_shows_no_service_during_a_fault() {
        assert_eq!(reason_for_kill(&[], true), None);
        assert!(reason_for_kill(&[], false).unwrap().contains("left a majority"));
    }

    #[test]
    fn service_may_stop_when_a_role_has_no_quorum() {
        assert_eq!(reason_for_kill(&[(ROLES, json!({ "app": ["n1", "n2"], "db": ["n3"] }))], false), None);
    }

    #[test]
    fn only_commands_need_not_succeed_during_a_fault() {
        // A write succeeds before and after a kill of n3, and a read fails during it.
        let reason = |command: &str| {
            let mut writer = Writer::new(std::io::sink());
            let mut pairing = Pairing::<Op, Ret>::default();
            let kill = json!({ "nodes": ["n3"] });
            let steps = [
                (COMMAND_OPS, json!([command]), Op::Write(1), Outcome::Ok(Ret::Written)),
                ("kill", kill.clone(), Op::Read, Outcome::Fail("down".to_owned())),
                ("heal-kill", kill, Op::Write(2), Outcome::Ok(Ret::Written)),
            ];
            for ((f, value, op, outcome), step) in steps.into_iter().zip(0..) {
                let time = step * 2 * ELECTION_TIME;
                let node = if op == Op::Read { "n2" } else { "n1" }.parse().ok();
                pairing.push(Line::Nemesis(writer.nemesis(time, f, value, None).unwrap()));
                pairing.push(Line::Client(writer.invoke(time, Process(step), node, None, op).unwrap()));
                pairing.push(Line::Client(writer.complete(time, Process(step), outcome).unwrap()));
            }
            idle_under_faults(&pairing.finish())
        };
        assert_eq!(reason("read"), None);
        assert!(reason("write").unwrap().contains("left a majority"));
    }

    #[test]
    fn killing_an_unused_node_does_not_justify_an_outage() {
        let roles = json!({ "app": ["n1", "n2"], "other": ["n3"], "db": ["n4"] });
        let reason = |calls| reason_for_kill(&[(ROLES, roles.clone()), (CALLS, calls)], false);
        assert!(reason(json!(["n1→n4"])).unwrap().contains("left a majority"));
        assert_eq!(reason(json!(["n1→n4", "n4→n3"])), None);
    }

    #[test]
    fn unproven_without_a_write_on_both_sides_of_an_outage() {
        let all: &[&str] = &["n1", "n2", "n3"];
        let (begin, end) = (Begin(all), End(all));
        let after = reason_for(&[Wrote(true), begin, Wrote(false), end, Read(true)]);
        assert!(
            after.ends_with("and no write after it: nothing shows that the system worked again"),
            "{after}"
        );
        let before = reason_for(&[Read(true), begin, Wrote(false), end, Wrote(true)]);
        assert!(before.ends_with("and no write before it: no data could have been lost; let faults begin later (`harness run --interval`)"), "{before}");
        assert_eq!(reason_for(&[Wrote(true), begin, Wrote(false), end, Wrote(true), Read(true)]), "");
    }
}
