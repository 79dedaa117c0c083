//! Formats of other tools: EDN (Jepsen, Knossos, Elle), Jepsen's logs, Porcupine's histories, and the lines
//! of PolySI, Plume and IsoVista.
//!
//! Each parser only extracts the fields of a line ([`line::LineFields`]). The history is then validated by
//! the same [`rules`](crate::rules) as our own format.

pub(crate) mod detect;
pub(crate) mod edn;
pub(crate) mod jepsen_edn;
pub(crate) mod jepsen_log;
pub(crate) mod line;
pub(crate) mod porcupine_json;
pub(crate) mod porcupine_kv;
pub(crate) mod reading;
pub(crate) mod step_lines;
