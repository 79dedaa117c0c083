//! A deterministic simulator: whole clusters in one thread, with a virtual clock, network and disks.
//!
//! Tests with real processes are slow and never repeat exactly. Here nodes are values, messages are entries of an event
//! queue, and a minute of virtual time takes about a tenth of a second. All random choices come from a seed, so a
//! failure can be repeated to the byte, on any machine.
//!
//! The nodes run the code that ships: `replica` with `raft`, `wal`, recovery, sessions and pending calls, and `kv` or
//! `events` on top. Only sockets and the event loop of `node` are replaced.
//!
//! * [`mod@run`]: one run: clients and faults, healing, progress, checks;
//! * `cluster`: nodes, links, [disks](disk), clocks, the faults that act on them, and the operator who changes members;
//! * `clients`: how ops become calls, and what the replies mean;
//! * `checks`: invariants after every step, the outcome of a run, and what it covered;
//! * [`mod@sweep`]: many seeds; `shrink`: minimizing a failure; [`bug_search`]: does the simulator find known bugs?
//!
//! # What it does not cover
//! Real disks and sockets, the event loop of `node`, threads, exhausted memory, and any behaviour of the environment
//! that is not simulated.
#![forbid(unsafe_code)]

pub mod bug_search;
mod checks;
mod clients;
mod cluster;
mod durations;
// The model checker has the same module, and neither crate depends on the other.
#[path = "../../model/src/panics.rs"]
mod panics;
mod random;
pub mod run;
mod shrink;
mod sweep;
mod system;

pub use checks::coverage::{Coverage, CoverageTable, SITUATIONS};
pub use checks::failure::Failure;
pub use checks::outcome::{Breach, Missing, OutcomeKind, RunOutcome};
pub use clients::Counts;
pub use clients::cache::CacheSettings;
pub use clients::event_store::EventStoreSettings;
pub use cluster::network::LinkDelay;
pub use cluster::{disk, rot};
pub use run::any_plan::AnyPlan;
pub use run::options::RunOptions;
pub use run::plan::Plan;
pub use run::settings::{Limits, OperatorRequest, Settings};
pub use run::variant::OptionError;
pub use run::{CheckedRun, MOST_OPS, PowerCut, RunConfig, RunResult};
pub use shrink::NotShrunk;
pub use shrink::recorded_ops::ReplayOp;
pub use shrink::replay_file::{RecordedRun, ReplayError, ReplayFile, Shrunk, bugs_of};
pub use shrink::script::NoScript;
pub use sweep::{NoVerdict, SweepResult, sweep};
pub use system::{System, bugs_named, names_of, supports};

/// Names of earlier releases, which programs may still use.
#[doc(hidden)]
pub use {
    CoverageTable as Table, LinkDelay as Pace, Missing as Lack, NoVerdict as Doubt, NotShrunk as NotSmall,
    OperatorRequest as Wish, OutcomeKind as Sort, PowerCut as Cut, RecordedRun as Story,
    ReplayError as BadLife, ReplayFile as LifeFile, ReplayOp as WrittenAsk, RunConfig as Frame,
    RunOptions as Audience, RunOutcome as Ending, RunResult as Life, SITUATIONS as MARKS,
    SweepResult as Swept, bug_search as hunt, run as life,
};
