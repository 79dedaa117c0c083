//! Rules: fast decisions for histories that satisfy an assumption. See [`Rule`].
//!
//! | rule | data type | assumption |
//! |---|---|---|
//! | [`zones`] | register | every value is written once, and there is no compare-and-set |
//! | [`chains`] | register | every value is put in once, by a write or by a cas that found what it expected |
//! | [`tokens`] | map of texts | every text that is put or appended shows which op it came from |
//! | [`offsets`] | log | every value is appended once |
//!
//! All but the last are based on [`zone`], which orders the stretches of time in which values were present.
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

/// The rules for maps of texts.
pub(crate) static KV: [Rule<Kv>; 1] = [tokens::RULE];

/// The rules for logs.
pub(crate) static LOG: [Rule<Log>; 1] = [offsets::RULE];

/// Stands for "no span" and "no value" where these are numbers.
const NONE: u32 = u32::MAX;
