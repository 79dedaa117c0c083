//! Rules: specialized algorithms that decide linearizability without a search, if the history satisfies an
//! assumption. See [`Rule`].
//!
//! | rule | data type | assumption |
//! |---|---|---|
//! | [`zones`] | register | every value is written once, and there is no compare-and-set |
//! | [`chains`] | register | every value is written once, by a write or cas, and no cas finds a mismatch |
//! | [`tokens`] | map of strings | every string that is put or appended identifies its op |
//! | [`offsets`] | log | every value is appended once |
//!
//! All rules but the last are based on [`zone`], which orders the intervals during which a key held each
//! value.
//!
//! If no rule applies, a [`Precheck`] looks for simple contradictions before the search.

mod chain;
pub(crate) mod chains;
pub(crate) mod offsets;
mod precheck;
mod rule;
pub(crate) mod tokens;
mod values;
mod zone;
pub(crate) mod zones;

pub(crate) use self::precheck::{Precheck, Violation};
pub(crate) use self::rule::{Clash, OwnSearch, Rule, Ruling};
use crate::kv::Kv;
use crate::log::Log;
use crate::register::Register;

/// The rules for registers, the simplest first.
pub(crate) static REGISTER: [Rule<Register>; 2] = [zones::RULE, chains::RULE];

/// The rules for maps of strings.
pub(crate) static KV: [Rule<Kv>; 1] = [tokens::RULE];

/// The rules for logs.
pub(crate) static LOG: [Rule<Log>; 1] = [offsets::RULE];

/// The sentinel index for "no span" or "no value".
const NONE: u32 = u32::MAX;
