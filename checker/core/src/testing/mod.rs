//! Test support for the checkers: brute-force oracles and planted checker bugs.

#[cfg(test)]
pub(crate) mod brute_force;
#[cfg(test)]
pub(crate) mod kv;
pub(crate) mod linearization;
mod mutant;
#[cfg(test)]
mod online;
#[cfg(test)]
pub(crate) mod prechecks;
#[cfg(test)]
pub(crate) mod random;
#[cfg(test)]
mod rules;
#[cfg(test)]
pub(crate) mod shrink;

pub(crate) use self::mutant::Mutant;
