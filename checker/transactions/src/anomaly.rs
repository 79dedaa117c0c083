//! Isolation anomalies, their evidence, and the levels that forbid them.

use history::Process;

use crate::graph::{Node, Why};
use crate::isolation::Isolation;
use crate::search::Argument;

/// The kinds of anomalies, named as in Adya's work and in Elle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// A transaction read a value that no transaction wrote.
    Unwritten,
    /// A list contains an element more often than it was appended.
    Duplicate,
    /// Two reads of a list contradict each other about the order of its elements.
    IncompatibleOrder,
    /// A transaction read a write of an aborted transaction (G1a).
    AbortedRead,
    /// A transaction read a write that was not its writer's final write to that key (G1b).
    IntermediateRead,
    /// A transaction read a value that it wrote later.
    FutureRead,
    /// A transaction didn't see its own earlier write.
    LostOwnWrite,
    /// A cycle of write-write dependencies.
    G0,
    /// A cycle of write-read dependencies, possibly with write-write dependencies.
    G1c,
    /// Two reads of a transaction contradict each other.
    Internal,
    /// Two transactions read the same version of a key, and both wrote the next one.
    LostUpdate,
    /// A cycle with exactly one anti-dependency (read-write edge).
    GSingle,
    /// A cycle with several anti-dependencies, no two of which are adjacent.
    GNonadjacent,
    /// Two transactions wrote the same key, and neither can have ended before the other began (G-SI).
    GSi,
    /// A cycle with adjacent anti-dependencies, such as write skew.
    G2Item,
    /// A cycle that depends on the order of transactions within a process.
    Process(Cycle),
    /// A cycle that depends on real-time order.
    RealTime(Cycle),
}

/// The class of a cycle according to its data dependencies, not counting process and real-time edges.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[expect(missing_docs, reason = "`Kind` has the same names")]
pub enum Cycle {
    G0,
    G1c,
    GSingle,
    GNonadjacent,
    G2Item,
}

/// An isolation anomaly found in a history: its kind, and the transactions that prove it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Anomaly {
    pub(crate) kind: Kind,
    pub(crate) evidence: Evidence,
}

/// The transactions that show an anomaly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Evidence {
    /// A dependency cycle: each transaction precedes the next, and the last precedes the first.
    Cycle(Vec<Step>),
    /// A proof by cases that every possible order of some writes leads to a cycle. The first element states
    /// the contradiction, and the rest justify its premises.
    Cases(Vec<Argument>),
    /// A read contains `element`, but not preceded by the writer's previous append to the same list.
    Partial { key: u32, element: i64, reader: Node, writer: Node },
    /// An invalid read of `key`. The first of the `transactions` made the read, and the rest accessed the
    /// same key.
    Reads {
        key: u32,
        /// The offending value or list element, if the explanation mentions one.
        element: Option<i64>,
        transactions: Vec<Node>,
    },
}

/// A transaction of a cycle, and why it comes before the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Step {
    pub(crate) transaction: Node,
    pub(crate) why: Why,
    pub(crate) key: u32,
}

impl Kind {
    /// Returns the weakest isolation level that forbids this anomaly.
    pub fn refutes(self) -> Isolation {
        match self {
            Kind::Unwritten
            | Kind::Duplicate
            | Kind::IncompatibleOrder
            | Kind::AbortedRead
            | Kind::IntermediateRead
            | Kind::FutureRead
            | Kind::LostOwnWrite
            | Kind::G0
            | Kind::G1c => Isolation::ReadCommitted,
            Kind::Internal | Kind::LostUpdate | Kind::GSingle | Kind::GNonadjacent | Kind::GSi => {
                // Repeatable read is equivalent to snapshot isolation here, and sorts first.
                Isolation::RepeatableRead
            }
            Kind::G2Item => Isolation::Serializable,
            Kind::Process(_) | Kind::RealTime(_) => Isolation::StrictSerializable,
        }
    }

    /// The anomaly's name, taken from the literature where possible.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Unwritten => "garbage read",
            Kind::Duplicate => "duplicate element",
            Kind::IncompatibleOrder => "incompatible order",
            Kind::AbortedRead => "G1a (aborted read)",
            Kind::IntermediateRead => "G1b (intermediate read)",
            Kind::FutureRead => "future read",
            Kind::LostOwnWrite => "lost own write",
            Kind::G0 => "G0",
            Kind::G1c => "G1c",
            Kind::Internal => "internal",
            Kind::LostUpdate => "lost update",
            Kind::GSingle => "G-single",
            Kind::GNonadjacent => "G-nonadjacent",
            Kind::GSi => "G-SI",
            Kind::G2Item => "G2-item",
            Kind::Process(Cycle::G0) => "G0-process",
            Kind::Process(Cycle::G1c) => "G1c-process",
            Kind::Process(Cycle::GSingle) => "G-single-process",
            Kind::Process(Cycle::GNonadjacent) => "G-nonadjacent-process",
            Kind::Process(Cycle::G2Item) => "G2-item-process",
            Kind::RealTime(Cycle::G0) => "G0-realtime",
            Kind::RealTime(Cycle::G1c) => "G1c-realtime",
            Kind::RealTime(Cycle::GSingle) => "G-single-realtime",
            Kind::RealTime(Cycle::GNonadjacent) => "G-nonadjacent-realtime",
            Kind::RealTime(Cycle::G2Item) => "G2-item-realtime",
        }
    }

    /// True if the anomaly is defined as a cycle of dependencies.
    pub(crate) fn is_cycle(self) -> bool {
        matches!(
            self,
            Kind::G0
                | Kind::G1c
                | Kind::GSingle
                | Kind::GNonadjacent
                | Kind::GSi
                | Kind::G2Item
                | Kind::Process(_)
                | Kind::RealTime(_)
        )
    }

    /// True if a read that misses a committed write can cause this kind of anomaly.
    pub(crate) fn can_follow_from_missed_write(self) -> bool {
        !matches!(
            self,
            Kind::Unwritten
                | Kind::Duplicate
                | Kind::AbortedRead
                | Kind::IntermediateRead
                | Kind::FutureRead
                | Kind::G0
                | Kind::G1c
        )
    }

    /// Classifies a cycle. `process` maps a transaction to the process that ran it.
    pub(crate) fn from_cycle(cycle: &[Step], process: impl Fn(Node) -> Process) -> Kind {
        let step = |place: usize| cycle[place % cycle.len()];
        let replaced = |place: &usize| step(*place).why == Why::Replaced;
        let places = 0..cycle.len();
        let kind = match places.clone().filter(replaced).count() {
            0 if cycle.iter().any(|step| step.why == Why::Read) => Cycle::G1c,
            0 => Cycle::G0,
            1 => Cycle::GSingle,
            _ if places.clone().any(|place| replaced(&place) && replaced(&(place + 1))) => Cycle::G2Item,
            _ => Cycle::GNonadjacent,
        };
        let process = |place| process(step(place).transaction);
        let mut in_time =
            places.filter(|place| matches!(step(*place).why, Why::Session | Why::Time)).peekable();
        if in_time.peek().is_some() {
            let is_process = in_time.all(|place| process(place) == process(place + 1));
            return if is_process { Kind::Process(kind) } else { Kind::RealTime(kind) };
        }
        kind.into()
    }

    /// Returns the class of the cycle, or `None` if this anomaly is not a cycle.
    pub(crate) fn cycle(self) -> Option<Cycle> {
        let all = [Cycle::G0, Cycle::G1c, Cycle::GSingle, Cycle::GNonadjacent, Cycle::G2Item];
        all.into_iter().find(|cycle| Kind::from(*cycle) == self.without_time())
    }

    /// Removes the process or real-time qualifier. For example, `G0-realtime` becomes `G0`.
    pub(crate) fn without_time(self) -> Kind {
        if let Kind::Process(cycle) | Kind::RealTime(cycle) = self { cycle.into() } else { self }
    }
}

impl From<Cycle> for Kind {
    fn from(cycle: Cycle) -> Kind {
        match cycle {
            Cycle::G0 => Kind::G0,
            Cycle::G1c => Kind::G1c,
            Cycle::GSingle => Kind::GSingle,
            Cycle::GNonadjacent => Kind::GNonadjacent,
            Cycle::G2Item => Kind::G2Item,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Classifies a cycle, given each transaction's process and outgoing edge.
    fn kind(steps: &[(u64, Why)]) -> &'static str {
        let step = |(transaction, (_, why)): (Node, &(u64, Why))| Step { transaction, why: *why, key: 0 };
        let cycle: Vec<Step> = (0..).zip(steps).map(step).collect();
        Kind::from_cycle(&cycle, |transaction| Process(steps[transaction as usize].0)).name()
    }

    #[test]
    fn cycles_have_the_names_of_the_literature() {
        use Why::{Read, Replaced, Time, Write};
        for (steps, name) in [
            (&[(1, Write), (2, Write)][..], "G0"),
            (&[(1, Write), (2, Read)], "G1c"),
            (&[(1, Replaced), (2, Read)], "G-single"),
            (&[(1, Replaced), (2, Read), (3, Replaced), (4, Write)], "G-nonadjacent"),
            (&[(1, Replaced), (2, Read), (3, Replaced)], "G2-item"),
            (&[(1, Time), (1, Replaced)], "G-single-process"),
            (&[(1, Time), (2, Write)], "G0-realtime"),
            (&[(1, Time), (1, Replaced), (2, Time), (3, Read)], "G-single-realtime"),
        ] {
            assert_eq!(kind(steps), name, "{steps:?}");
        }
    }

    #[test]
    fn repeatable_read_and_snapshot_isolation_forbid_the_same() {
        for kind in
            [Kind::Internal, Kind::LostUpdate, Kind::GSingle, Kind::GNonadjacent, Kind::GSi, Kind::G2Item]
        {
            let forbids = |level| kind.refutes() <= level;
            assert_eq!(
                forbids(Isolation::RepeatableRead),
                forbids(Isolation::SnapshotIsolation),
                "{}",
                kind.name()
            );
        }
    }
}
