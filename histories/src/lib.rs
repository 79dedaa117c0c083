//! Histories: what clients asked of a system, what they were answered, and the faults meanwhile.
//!
//! A history is the only evidence behind a verdict, so it must be readable without tools: one JSON object per
//! line.
//!
//! ```text
//! {"index":0,"time":1023045,"process":2,"type":"invoke","f":"write","key":"x","value":3,"node":"n2"}
//! {"index":1,"time":1980022,"process":0,"type":"invoke","f":"read","key":"x","value":null,"node":"n1"}
//! {"index":2,"time":2000000,"process":"nemesis","type":"info","f":"partition","value":{"blocks":[[1],[2,3]]}}
//! {"index":3,"time":2310409,"process":0,"type":"ok","f":"read","key":"x","value":3,"node":"n1"}
//! {"index":4,"time":6023049,"process":2,"type":"info","f":"write","key":"x","value":3,"error":"no answer within 5s","node":"n2"}
//! ```
//!
//! Terms and names are Jepsen's. An op ends with `ok` (it happened), `fail` (it certainly did not happen) or
//! `info` (unknown: it stays open to the end of the history). [`Writer`] and [`Reader`] enforce the same
//! rules ([`Breach`]). [`History`] pairs each op with its end and is the input of checkers.
//!
//! Workloads define their ops through [`Operation`]. This crate has three more: [`MutexOp`], [`Txn`], and
//! [`Plain`], which accepts any op.
//!
//! Histories of other tools are read, too: [`Format`] is how they are written, [`Reading`] how ambiguous
//! lines are interpreted. Some files of transactions have no real time: see [`Untimed`]. [`Writer::edn`] and
//! [`write_porcupine`] export histories.
//!
//! Not here: Jepsen's binary files (`test.jepsen`), which hold the same ops as the `history.edn` beside them;
//! and reading back the JSON written for Porcupine, which lacks the errors and the nemesis.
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
mod times;
mod untimed;
mod untyped;
mod writer;

pub use attempt::{Attempt, History, Pairing, Torn};
pub use details::{DETAILS, Extras, with_details};
pub use fields::meant_by;
pub use formats::detect::{Format, Glimpse, Opening};
pub use formats::edn::{Edn, EdnError, NotEdn};
pub use formats::line::NotALine;
pub use formats::porcupine_json::write_porcupine;
pub use formats::reading::Reading;
pub use input::read_text;
pub use interner::Interner;
pub use modifiers::{FINAL_READ, SEEK_TO_BEGINNING};
pub use names::{Key, Moment, NodeId, NotANode, Process};
pub use observation::{Kind, Line, NemesisOp, Observation, Outcome};
pub use ops::confirmation::only_confirms;
pub use ops::mutex::{MutexDone, MutexOp};
pub use ops::plain::Plain;
pub use ops::txn::{MicroOp, Seen, Txn, TxnRead};
pub use ops::values::{null_number, show_value, value_number};
pub use ops::{Answered, Asked, Operation, Unreadable};
pub use printable::{printable, printable_lines};
pub use reader::{Flaw, MixedKeys, ReadError, Reader};
pub use rules::Breach;
pub use times::TimeUnit;
pub use untimed::Untimed;
pub use untyped::Untyped;
pub use writer::{WriteError, Writer};
