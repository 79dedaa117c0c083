//! Node faults and their parameters, independent of which nodes they target.

use std::fmt;
use std::str::FromStr;

use rand::Rng;
use serde::{Deserialize, Serialize};

use crate::aim::random;
use crate::fault::Fault;
use crate::fault::at_request::RequestFault;
use crate::fault::kind::Kind;
use crate::ids::{Malformed, Nodes, as_text};
use crate::span::{Shift, Span};

/// A kind of clock skew. A node has two clocks: the wall clock, which can be set to any time, and the
/// monotonic clock, which only measures elapsed time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum Skew {
    /// The wall clock jumps once.
    Jump {
        /// The offset.
        #[serde(rename = "jump")]
        by: Shift,
    },
    /// The monotonic clock runs fast or slow, and the wall clock with it.
    Drift {
        /// The deviation in percent, from -50 to 50: with 10, the clock advances 1.1 seconds per second.
        #[serde(rename = "drift")]
        percent: i8,
    },
    /// The wall clock jumps back and forth.
    Strobe {
        /// The offset.
        #[serde(rename = "strobe")]
        by: Shift,
        /// The time between two jumps.
        every: Span,
    },
}

impl Skew {
    /// The maximum drift, in percent.
    pub const MAX_DRIFT: i8 = 50;
}

impl fmt::Display for Skew {
    /// Formats the skew, as in `jump +2.5s`, `drift -20%` or `strobe +200ms every 20ms`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Skew::Jump { by } => write!(f, "jump {by}"),
            Skew::Drift { percent } => write!(f, "drift {percent:+}%"),
            Skew::Strobe { by, every } => write!(f, "strobe {by} every {every}"),
        }
    }
}

/// The slowdown of a disk, written as `40ms` or `stuck`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Pace {
    /// Each sync takes this much longer.
    Sync(Span),
    /// Requests hang until the heal.
    Stuck,
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pace::Sync(span) => span.fmt(f),
            Pace::Stuck => f.write_str("stuck"),
        }
    }
}

impl FromStr for Pace {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Pace, Malformed> {
        if text == "stuck" {
            return Ok(Pace::Stuck);
        }
        let span = text.parse::<Span>().ok().filter(|span| !span.is_zero());
        span.map(Pace::Sync).ok_or_else(|| {
            Malformed::new(text, "a pace: \"stuck\", or the additional time of each sync, such as \"40ms\"")
        })
    }
}

as_text!(Pace);

/// A node fault without its targets.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum NodeFault {
    /// See [`Fault::Kill`].
    Kill,
    /// See [`Fault::Pause`].
    Pause,
    /// See [`Fault::Power`].
    Power,
    /// See [`Fault::Clock`].
    Clock(Skew),
    /// See [`Fault::SlowDisk`].
    SlowDisk(Pace),
    /// See [`Fault::FullDisk`].
    FullDisk,
    /// See [`Fault::FailedSync`].
    FailedSync,
    /// See [`Fault::BitFlip`].
    BitFlip,
    /// See [`Fault::Wipe`].
    Wipe,
    /// See [`Fault::Restart`].
    Restart,
    /// See [`Fault::Transfer`].
    Transfer,
    /// See [`Fault::Maintenance`]. Holds the command's name, if the step has one.
    Maintenance(Option<String>),
    /// See [`Fault::Request`].
    Request(RequestFault),
    /// See [`Fault::Custom`]. Holds the fault's name.
    Custom(String),
}

impl Fault {
    /// Splits a node fault into its action and its targets. Returns `None` for network and membership faults.
    pub fn node_fault(&self) -> Option<(NodeFault, &Nodes)> {
        Some(match self {
            Fault::Partition { .. } | Fault::Packets { .. } | Fault::Membership { .. } => return None,
            Fault::Kill { nodes } => (NodeFault::Kill, nodes),
            Fault::Pause { nodes } => (NodeFault::Pause, nodes),
            Fault::Power { nodes } => (NodeFault::Power, nodes),
            Fault::Clock { nodes, skew } => (NodeFault::Clock(*skew), nodes),
            Fault::SlowDisk { nodes, pace } => (NodeFault::SlowDisk(*pace), nodes),
            Fault::FullDisk { nodes } => (NodeFault::FullDisk, nodes),
            Fault::FailedSync { nodes } => (NodeFault::FailedSync, nodes),
            Fault::BitFlip { nodes } => (NodeFault::BitFlip, nodes),
            Fault::Wipe { nodes } => (NodeFault::Wipe, nodes),
            Fault::Restart { nodes } => (NodeFault::Restart, nodes),
            Fault::Transfer { nodes } => (NodeFault::Transfer, nodes),
            Fault::Maintenance { nodes, command } => (NodeFault::Maintenance(command.clone()), nodes),
            Fault::Request { kind, nodes, .. } => (NodeFault::Request(*kind), nodes),
            Fault::Custom { name, nodes } => (NodeFault::Custom(name.clone()), nodes),
        })
    }
}

impl NodeFault {
    /// Returns the built-in node fault of this kind, with its default parameters.
    pub(crate) fn default_for(kind: Kind) -> NodeFault {
        kind.properties().node_fault.expect("the kind is a built-in node fault")
    }

    /// Returns the built-in node fault of this kind, with random parameters.
    pub(crate) fn random(kind: Kind, rng: &mut impl Rng) -> NodeFault {
        match kind {
            Kind::Clock => NodeFault::Clock(random::skew(rng)),
            Kind::SlowDisk => NodeFault::SlowDisk(random::pace(rng)),
            _ => NodeFault::default_for(kind),
        }
    }

    /// The kind of fault.
    pub fn kind(&self) -> Kind {
        match self {
            NodeFault::Kill => Kind::Kill,
            NodeFault::Pause => Kind::Pause,
            NodeFault::Power => Kind::Power,
            NodeFault::Clock(_) => Kind::Clock,
            NodeFault::SlowDisk(_) => Kind::SlowDisk,
            NodeFault::FullDisk => Kind::FullDisk,
            NodeFault::FailedSync => Kind::FailedSync,
            NodeFault::BitFlip => Kind::BitFlip,
            NodeFault::Wipe => Kind::Wipe,
            NodeFault::Restart => Kind::Restart,
            NodeFault::Transfer => Kind::Transfer,
            NodeFault::Maintenance(_) => Kind::Maintenance,
            NodeFault::Request(fault) => fault.kind(),
            NodeFault::Custom(_) => Kind::Custom,
        }
    }

    /// The fault's name in `--nemesis` and schedules.
    pub(crate) fn name(&self) -> &str {
        if let NodeFault::Custom(name) = self { name } else { self.kind().name() }
    }

    /// Returns the concrete fault that targets `nodes`.
    pub fn on(&self, nodes: Nodes) -> Fault {
        match self.clone() {
            NodeFault::Kill | NodeFault::Request(RequestFault::Kill) => Fault::Kill { nodes },
            NodeFault::Pause => Fault::Pause { nodes },
            NodeFault::Power => Fault::Power { nodes },
            NodeFault::Clock(skew) => Fault::Clock { nodes, skew },
            NodeFault::SlowDisk(pace) => Fault::SlowDisk { nodes, pace },
            NodeFault::FullDisk => Fault::FullDisk { nodes },
            NodeFault::FailedSync => Fault::FailedSync { nodes },
            NodeFault::BitFlip => Fault::BitFlip { nodes },
            NodeFault::Wipe => Fault::Wipe { nodes },
            NodeFault::Restart => Fault::Restart { nodes },
            NodeFault::Transfer => Fault::Transfer { nodes },
            NodeFault::Maintenance(command) => Fault::Maintenance { nodes, command },
            NodeFault::Request(kind) => Fault::Request { kind, nodes, hit: None },
            NodeFault::Custom(name) => Fault::Custom { name, nodes },
        }
    }
}

impl fmt::Display for NodeFault {
    /// Formats the parameters that follow the nodes in a fault's description, such as ` (jump +2.5s)`, if
    /// there are any.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeFault::Clock(skew) => write!(f, " ({skew})"),
            NodeFault::SlowDisk(Pace::Sync(span)) => write!(f, " (+{span} a sync)"),
            NodeFault::SlowDisk(Pace::Stuck) => f.write_str(" (stuck)"),
            _ => Ok(()),
        }
    }
}
