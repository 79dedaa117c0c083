//! Reads and writes histories. A history records the clients' requests and responses, and the faults injected
//! during a run.
//!
//! Every verdict is based on a history, so histories must be readable without special tools. The format has
//! one JSON object per line:
//!
//! ```text
//! {"index":0,"time":102,"process":2,"type":"invoke","f":"write","key":"x","value":3,"node":"n2"}
//! {"index":1,"time":198,"process":0,"type":"invoke","f":"read","key":"x","value":null,"node":"n1"}
//! {"index":2,"time":200,"process":"nemesis","type":"info","f":"partition","value":{"blocks":[[1],[2,3]]}}
//! {"index":3,"time":231,"process":0,"type":"ok","f":"read","key":"x","value":3,"node":"n1"}
//! {"index":4,"time":602,"process":2,"type":"info","f":"write","key":"x","value":3,"error":"timeout"}
//! ```
//!
//! The terminology comes from Jepsen. An op ends with `ok` (it happened), `fail` (it definitely didn't
//! happen) or `info` (the outcome is unknown, so the op stays open until the end of the history). [`Writer`]
//! and [`Reader`] enforce the same well-formedness rules (see [`Breach`]). [`History`] pairs each invocation
//! with its completion, and is the input to the checkers.
//!
//! Workloads define their ops by implementing [`Operation`]. This crate provides three implementations:
//! [`MutexOp`] for locks, [`Txn`] for transactions, and [`Plain`] for arbitrary ops.
//!
//! This crate also reads histories from other tools. [`Format`] selects the file format, and [`Reading`]
//! controls how ambiguous lines are interpreted. See [`Untimed`] for transaction histories without
//! timestamps. [`Writer::edn`] and [`write_porcupine`] export histories.
//!
//! Jepsen's binary `test.jepsen` files can't be read. Use the `history.edn` from the same test, which has the
//! same ops. The JSON export for Porcupine can't be read back either, because it omits errors and nemesis
//! events.
#![forbid(unsafe_code)]

mod ahead;
mod attempt;
mod details;
mod fields;
mod flat_edn;
mod flat_json;
mod flat_steps;
mod formats;
mod input;
mod interner;
mod json;
mod keys;
mod lines;
mod modifiers;
mod names;
mod observation;
mod ops;
mod printable;
mod reader;
mod records;
mod rules;
pub mod text;
mod times;
mod untimed;
mod untyped;
mod writer;

pub use attempt::{Attempt, History, Pairing, Torn};
pub use details::{Extras, with_details};
pub use fields::meant_by;
pub use formats::detect::{Format, Opening, WorkloadHints};
pub use formats::edn::{Edn, EdnError, NotEdn};
pub use formats::line::NotALine;
pub use formats::porcupine_json::write_porcupine;
pub use formats::reading::Reading;
pub use interner::Interner;
pub use modifiers::{FINAL_READ, SEEK_TO_BEGINNING};
pub use names::{Key, Moment, NodeId, NotANode, Process};
pub use observation::{Kind, Line, NemesisOp, Observation, Outcome};
pub use ops::confirmation::only_confirms;
pub use ops::mutex::{MutexDone, MutexOp};
pub use ops::plain::Plain;
pub use ops::txn::{MicroOp, Seen, Txn, TxnRead};
pub use ops::values::{null_number, show_value, value_number};
pub use ops::{Completion, Invocation, Operation, Unreadable};
pub use printable::{printable, printable_lines};
pub use reader::{Flaw, MixedKeys, ReadError, Reader};
pub use rules::Breach;
pub use text::read_text;
pub use times::TimeUnit;
pub use untimed::Untimed;
pub use untyped::Untyped;
pub use writer::{WriteError, Writer};
