//! Golden scripts, which drive a small cluster command by command and record its output.
//!
//! A script shows the essential steps of a scenario, without real clocks, disks, clients or randomness. A
//! reader can follow it line by line, and a test fails if a code change alters its output.
//!
//! A script consists of paragraphs. Each has a comment, commands, `---`, and the output. The output lists the
//! nodes that changed (`before ⇨ after`), sent messages, responses to clients, and the first violated
//! property. Messages are delivered and timers fire only on command.
//!
//! | Command | Effect |
//! |---|---|
//! | `cluster nodes=N [OPTION...]` | starts N nodes with empty disks |
//! | `join N` | starts node N with an empty disk, as a member of no cluster yet |
//! | `timeout N` | 300 ms pass, then N's election timer fires |
//! | `timeout N at once` | N's election timer fires, and no time passes |
//! | `wait [MS]` | this many milliseconds pass (300 by default), and no timer fires |
//! | `heartbeat N` | N's heartbeat timer fires |
//! | `deliver` | delivers all messages in flight, and those sent in reply, until there are none |
//! | `deliver N→M` | delivers the messages now in flight on that link |
//! | `deliver N→M #K` | delivers the K-th message in flight on that link, the oldest being the first |
//! | `lose N→M #K` | loses that message |
//! | `repeat N→M` | delivers the last message delivered on that link again |
//! | `drop N` | loses all messages in flight from or to N |
//! | `isolate N`, `heal` | cuts all links of N; restores all links |
//! | `persist N [K]` | with slow disks: completes the oldest write of N, or the K oldest with one sync |
//! | `crash N [K]` | stops N; the K oldest of its pending writes reach the disk, by default none |
//! | `restart N` | stops N if it runs, and starts it from its disk |
//! | `propose N COMMAND`, `read N` | a client of N sends a request |
//! | `change N CHANGE...` | a client of N changes the membership: `+voter`, `+learner`, `promote=M`, `demote=M`, `-M` |
//! | `transfer N [M]`, `abandon N` | asks N to transfer leadership, to M; N's timer for that fires |
//! | `snapshot N`, `fetch N` | N takes a snapshot of what it has applied; N fetches the one it was offered |
//! | `hurry N MS` | advances the clock of N alone: it runs fast |
//! | `log N` | shows N's log |
//!
//! The options of `cluster`: `append=BYTES`, `window=MESSAGES`, `tail=ENTRIES`, `lease=DRIFT`, `disks=slow`
//! and `bugs=a,b`; [`Shape`] explains them.
//!
//! [`play`] runs a script in a [`Cluster`]. [`export`] turns the recorded inputs of a longer run into a
//! minimal script.
//!
//! Scripts don't cover disks that lose or corrupt data, or layers above the core, such as sessions, replies
//! and clients. Use the simulator for those.

mod cluster;
mod command;
mod export;
mod play;

pub use cluster::{Cluster, Node};
pub use command::{Command, Disks, Link, Malformed, Shape};
pub use export::{Move, What, export};
pub use play::{Played, ScriptError, Wrong, play};

/// An alias kept for compatibility with earlier releases.
#[doc(hidden)]
pub use export::export as retell;
