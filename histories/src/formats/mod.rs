//! Formats of other tools: EDN (Jepsen, Knossos, Elle), Jepsen's logs, Porcupine's histories, and the lines of
//! PolySI, Plume and IsoVista.
//!
//! Each reader only extracts the fields of a line ([`line::LineFields`]). Whether the lines together are a
//! history is checked by the same rules as for our own format, in [`rules`](crate::rules).

pub(crate) mod detect;
pub(crate) mod edn;
pub(crate) mod jepsen_edn;
pub(crate) mod jepsen_log;
pub(crate) mod line;
pub(crate) mod porcupine_json;
pub(crate) mod porcupine_kv;
pub(crate) mod reading;
pub(crate) mod step_lines;
