//! Node faults and their parameters, independent of which nodes they target.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::fault::kind::Kind;
use crate::fault::spec::Outage;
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
    pub const MOST_DRIFT: i8 = 50;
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
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Harm {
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
}

impl Harm {
    /// The kind of fault.
    pub fn kind(self) -> Kind {
        match self {
            Harm::Kill => Kind::Kill,
            Harm::Pause => Kind::Pause,
            Harm::Power => Kind::Power,
            Harm::Clock(_) => Kind::Clock,
            Harm::SlowDisk(_) => Kind::SlowDisk,
            Harm::FullDisk => Kind::FullDisk,
            Harm::FailedSync => Kind::FailedSync,
            Harm::BitFlip => Kind::BitFlip,
            Harm::Wipe => Kind::Wipe,
            Harm::Restart => Kind::Restart,
            Harm::Transfer => Kind::Transfer,
        }
    }

    /// True if the fault terminates nodes or may make them exit, so that its heal must restart them.
    pub fn ends_nodes(self) -> bool {
        matches!(self.kind().spec().outage, Outage::MayExit | Outage::Restarted)
    }

    /// True if the nodes are down during the fault, and must work again after the heal.
    pub(crate) fn only_stops_nodes(self) -> bool {
        let spec = self.kind().spec();
        spec.outage != Outage::None && !spec.may_need_repair
    }

    /// Returns the concrete fault that targets `nodes`.
    pub fn on(self, nodes: Nodes) -> Fault {
        match self {
            Harm::Kill => Fault::Kill { nodes },
            Harm::Pause => Fault::Pause { nodes },
            Harm::Power => Fault::Power { nodes },
            Harm::Clock(skew) => Fault::Clock { nodes, skew },
            Harm::SlowDisk(pace) => Fault::SlowDisk { nodes, pace },
            Harm::FullDisk => Fault::FullDisk { nodes },
            Harm::FailedSync => Fault::FailedSync { nodes },
            Harm::BitFlip => Fault::BitFlip { nodes },
            Harm::Wipe => Fault::Wipe { nodes },
            Harm::Restart => Fault::Restart { nodes },
            Harm::Transfer => Fault::Transfer { nodes },
        }
    }
}

impl fmt::Display for Harm {
    /// Formats the parameters that follow the nodes in a fault's description, such as ` (jump +2.5s)`, if
    /// there are any.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Harm::Clock(skew) => write!(f, " ({skew})"),
            Harm::SlowDisk(Pace::Sync(span)) => write!(f, " (+{span} a sync)"),
            Harm::SlowDisk(Pace::Stuck) => f.write_str(" (stuck)"),
            _ => Ok(()),
        }
    }
}
