//! Golden scripts, which drive a small cluster command by command and record its output.
//!
//! A script shows the essential steps of a scenario, without real clocks, disks, clients or randomness. A
//! reader can follow it line by line, and a test fails if a code change alters its output.
//!
//! A script consists of paragraphs. Each has a comment, commands, `---`, and the output. The output lists the
//! nodes that changed (`before ⇨ after`), sent messages, responses to clients, and the first violated
//! property. Messages are delivered and timers fire only on command.
//!
//! - `cluster nodes=N [OPTION...]` starts N nodes with empty disks.
//! - `join N` starts node N with an empty disk and an empty membership.
//! - `timeout N` lets 300 ms pass, and then fires N's election timer.
//! - `timeout N at once` fires N's election timer immediately.
//! - `wait [MS]` lets MS milliseconds pass (300 by default) without firing a timer.
//! - `heartbeat N` fires N's heartbeat timer.
//! - `deliver` delivers messages, including replies, until none is in flight.
//! - `deliver N→M` delivers the messages that are now in flight from N to M.
//! - `deliver N→M #K` delivers the K-th oldest message from N to M, and `lose N→M #K` drops it.
//! - `repeat N→M` delivers the last delivered message from N to M again.
//! - `drop N` drops all messages in flight from or to N.
//! - `isolate N` cuts all of N's links, and `heal` restores all links.
//! - `persist N [K]` completes N's K oldest writes (1 by default) with one sync. Use it with slow disks.
//! - `crash N [K]` stops N. Its K oldest pending writes (0 by default) reach the disk.
//! - `restart N` stops N if it is running, and starts it from its disk.
//! - `propose N COMMAND` and `read N` send a client request to N.
//! - `change N CHANGE...` asks N to change the membership: `+voter`, `+learner`, `promote=M`, `demote=M` or
//!   `-M`. `describe=M` clears M's context, and `since=I` requires the membership from log index I.
//! - `transfer N [M]` asks N to transfer leadership, optionally to M. `abandon N` fires N's transfer timer.
//! - `snapshot N` takes a snapshot of N's applied state.
//! - `fetch N` makes N fetch the snapshot that it was offered.
//! - `hurry N MS` advances only N's clock.
//! - `log N` shows N's log.
//!
//! The options of `cluster` are `append=BYTES`, `window=MESSAGES`, `tail=ENTRIES`, `lease=DRIFT`,
//! `disks=slow` and `bugs=a,b`. See [`Shape`].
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
