//! A set of configurations, which are the states of the frontier search.
//!
//! A configuration records which open ops took effect (its bits), the model state, and which unanswered ops
//! it used. Configurations with the same bits and state form a group. Within a group, a configuration
//! *dominates* those that used a superset of its unanswered ops. A hash table finds the group on insertion,
//! so dominated configurations are pruned immediately.

use std::hash::Hasher;

use hashbrown::HashTable;
use rustc_hash::FxHasher;

use super::conditions;
use super::used::{UsedId, UsedSets};
use crate::engine::meter::{Meter, Reserved, Stop, table_bytes};
use crate::engine::numbering::StateId;
use crate::testing::Mutant;

/// The index of a configuration in its set.
type At = u32;

/// Terminates the linked list formed by `Entry::next_in_group`.
const END_OF_GROUP: At = At::MAX;

/// One possible configuration after the events so far. The `W` words hold one bit per concurrently open op.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Config<const W: usize> {
    /// Which of the open ops took effect.
    pub bits: [u64; W],
    pub state: StateId,
    pub used: UsedId,
    /// The trace node that leads to this configuration. Only meaningful while tracing.
    pub node: u32,
}

/// A configuration, as a node in the linked list of configurations with the same bits and state.
#[derive(Clone, Copy, Debug)]
struct Entry<const W: usize> {
    config: Config<W>,
    /// The next entry with the same bits and state.
    next_in_group: At,
    /// True if the entry is redundant, because another entry in its group used a subset of its unanswered
    /// ops.
    dominated: bool,
}

/// The policy for pruning configurations that have the same bits and state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Keep {
    /// Whether to drop dominated configurations.
    pub dominance: bool,
    /// The maximum size of a group. A full group rejects new configurations.
    pub most: usize,
    pub mutant: Mutant,
}

pub(crate) struct Configs<'m, const W: usize> {
    reserved: Reserved<'m>,
    keep: Keep,
    all: Vec<Entry<W>>,
    /// The first entry of each group. A group's configurations have the same bits and state.
    groups: HashTable<At>,
    live: usize,
}

impl<'m, const W: usize> Configs<'m, W> {
    pub(crate) fn new(meter: &'m Meter, keep: Keep) -> Configs<'m, W> {
        Configs { reserved: Reserved::none(meter), keep, all: Vec::new(), groups: HashTable::new(), live: 0 }
    }

    /// Returns the number of configurations, including dominated ones.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the number of configurations that are not dominated.
    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// The configuration at this index, unless it is dominated.
    pub(crate) fn get(&self, at: usize) -> Option<Config<W>> {
        let entry = &self.all[at];
        if entry.dominated { None } else { Some(entry.config) }
    }

    /// Iterates over the configurations that are not dominated.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Config<W>> {
        self.all.iter().filter(|entry| !entry.dominated).map(|entry| entry.config)
    }

    /// Removes all configurations.
    pub(crate) fn clear(&mut self) {
        // Clearing takes time in proportion to the capacity, so a table that was large once is replaced.
        if self.groups.capacity() > 64 && self.all.len() * 8 < self.groups.capacity() {
            let bytes = table_bytes::<At>(self.groups.capacity());
            self.groups = HashTable::new();
            self.reserved.release(bytes);
        }
        self.groups.clear();
        self.all.clear();
        self.live = 0;
    }

    /// Inserts a configuration. Returns false if it is dominated by another one, or its group is full.
    pub(crate) fn insert(&mut self, config: Config<W>, used_sets: &UsedSets<'_>) -> Result<bool, Stop> {
        let all = &mut self.all;
        let hash = hash_of(&config);
        let same = |&at: &At| {
            let other = &all[at as usize].config;
            other.state == config.state && other.bits == config.bits
        };
        let head = self.groups.find(hash, same).copied();
        let mut at = head.unwrap_or(END_OF_GROUP);
        let mut kept = 0;
        while at != END_OF_GROUP {
            let other = &mut all[at as usize];
            at = other.next_in_group;
            if other.dominated {
                continue;
            }
            if self.keep.dominates(other.config.used, config.used, used_sets) {
                return Ok(false);
            }
            if self.keep.dominates(config.used, other.config.used, used_sets) {
                other.dominated = true;
                self.live -= 1;
            } else {
                kept += 1;
            }
        }
        if kept >= self.keep.most {
            return Ok(false);
        }
        self.make_room()?;
        let new = At::try_from(self.all.len()).map_err(|_| Stop::out_of_memory())?;
        let next_in_group = match head {
            Some(head) => std::mem::replace(&mut self.all[head as usize].next_in_group, new),
            None => END_OF_GROUP,
        };
        self.all.push(Entry { config, next_in_group, dominated: false });
        self.live += 1;
        if head.is_none() {
            let all = &self.all;
            self.groups.insert_unique(hash, new, |&at| hash_of(&all[at as usize].config));
        }
        Ok(true)
    }

    /// Grows the buffers to fit one more configuration. The new size is charged before the old size is
    /// released, because both allocations exist while a buffer grows.
    fn make_room(&mut self) -> Result<(), Stop> {
        if self.all.len() == self.all.capacity() {
            let (old, new) = (self.all.capacity(), (2 * self.all.capacity()).max(16));
            self.reserved.charge(new * size_of::<Entry<W>>())?;
            self.all.reserve_exact(new - self.all.len());
            self.reserved.release(old * size_of::<Entry<W>>());
        }
        if self.groups.len() == self.groups.capacity() {
            let (old, new) = (self.groups.capacity(), (2 * self.groups.capacity()).max(28));
            self.reserved.charge(table_bytes::<At>(new))?;
            let all = &self.all;
            self.groups.reserve(new - self.groups.len(), |&at| hash_of(&all[at as usize].config));
            self.reserved.release(table_bytes::<At>(old));
        }
        Ok(())
    }
}

impl Keep {
    /// True if a configuration that used the ops in `one` dominates a configuration that used the ops in
    /// `two`.
    fn dominates(self, one: UsedId, two: UsedId, used_sets: &UsedSets<'_>) -> bool {
        let within = |one, two| one == two || (self.dominance && used_sets.within(one, two));
        conditions::dominates(one, two, within, self.mutant)
    }
}

fn hash_of<const W: usize>(config: &Config<W>) -> u64 {
    let mut hasher = FxHasher::default();
    hasher.write_u32(config.state);
    for &word in &config.bits {
        hasher.write_u64(word);
    }
    hasher.finish()
}
