//! A set of configurations, which are the states of the frontier search.
//!
//! A configuration records which open ops took effect (its bits), the model state, and which unanswered ops
//! it used. Configurations form a group if they have the same state, and the same bits apart from those for
//! read-only ops. Within a group, A *dominates* B if A has applied all of B's read-only ops and used a subset
//! of B's unanswered ops. A hash table finds the group on insertion, so B is pruned immediately.

use std::hash::Hasher;

use hashbrown::HashTable;
use rustc_hash::FxHasher;

use super::conditions;
use super::open::{clear, with, without};
use super::used::{UsedId, UsedSets};
use crate::engine::meter::{Meter, Reserved, Stop, table_bytes};
use crate::engine::numbering::StateId;
use crate::testing::Mutant;

/// The index of a configuration in its set.
type At = u32;

/// Terminates the linked list formed by `Entry::next_in_group`.
const END_OF_GROUP: At = At::MAX;

/// A state of the search: the model state, and which of the ops still in flight have taken effect. The `W`
/// words hold one bit per concurrently open op.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Config<const W: usize> {
    /// Which of the open ops took effect.
    pub(crate) bits: [u64; W],
    pub(crate) state: StateId,
    pub(crate) used: UsedId,
    /// This configuration's node in the trace tree, which records the order of the applied ops. Only
    /// meaningful while reconstructing a linearization.
    pub(crate) node: u32,
}

/// A configuration, as a node in its group's linked list.
#[derive(Clone, Copy, Debug)]
struct Entry<const W: usize> {
    config: Config<W>,
    /// The next entry of the same group.
    next_in_group: At,
    /// True if the entry is redundant, because another entry in its group dominates it.
    dominated: bool,
}

/// The policy for pruning redundant configurations from a `Configs` set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Keep {
    /// Whether to drop dominated configurations.
    pub(crate) dominance: bool,
    /// The maximum number of configurations with the same bits and state. Further ones are rejected.
    pub(crate) max: usize,
    pub(crate) mutant: Mutant,
}

pub(crate) struct Configs<'m, const W: usize> {
    reserved: Reserved<'m>,
    keep: Keep,
    all: Vec<Entry<W>>,
    /// The first entry of each group.
    groups: HashTable<At>,
    /// The bits of the open read-only ops. Configurations that differ only in these bits share a group.
    read_only: [u64; W],
    live: usize,
}

impl<'m, const W: usize> Configs<'m, W> {
    pub(crate) fn new(meter: &'m Meter, keep: Keep) -> Configs<'m, W> {
        Configs {
            reserved: Reserved::none(meter),
            keep,
            all: Vec::new(),
            groups: HashTable::new(),
            read_only: [0; W],
            live: 0,
        }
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

    /// Iterates over the trace nodes of the configurations, so that they can be renumbered.
    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut u32> {
        self.all.iter_mut().map(|entry| &mut entry.config.node)
    }

    /// Clears a bit if every configuration has it, and returns whether it did. This outdates the hash table,
    /// so the set must be cleared before the next insertion.
    pub(crate) fn clear_if_common(&mut self, bit: usize) -> bool {
        let is_common = self.iter().all(|config| with(config.bits, bit) == config.bits);
        if is_common {
            self.all.iter_mut().for_each(|entry| clear(&mut entry.config.bits, bit));
        }
        is_common
    }

    /// Removes all configurations.
    pub(crate) fn clear(&mut self) {
        self.reset([0; W]);
    }

    /// Removes all configurations, and sets the bits of the open ops that are read-only.
    pub(crate) fn reset(&mut self, read_only: [u64; W]) {
        if self.keep.dominance {
            self.read_only = read_only;
        }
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

    /// Inserts a configuration. Returns false if it is dominated by another one, or exceeds `Keep::max`.
    pub(crate) fn insert(&mut self, config: Config<W>, used_sets: &UsedSets<'_>) -> Result<bool, Stop> {
        let all = &self.all;
        let read_only = self.read_only;
        let hash = hash_of(&config, read_only);
        let same = |&at: &At| {
            let other = &all[at as usize].config;
            other.state == config.state && without(other.bits, read_only) == without(config.bits, read_only)
        };
        let head = self.groups.find(hash, same).copied();
        let mut at = head.unwrap_or(END_OF_GROUP);
        let mut kept = 0;
        let mut dominates_others = false;
        while at != END_OF_GROUP {
            let other = &all[at as usize];
            at = other.next_in_group;
            if other.dominated {
                continue;
            }
            if self.keep.dominates(&other.config, &config, used_sets) {
                return Ok(false);
            }
            if self.keep.dominates(&config, &other.config, used_sets) {
                dominates_others = true;
            } else if other.config.bits == config.bits {
                kept += 1;
            }
        }
        if kept >= self.keep.max {
            return Ok(false);
        }
        // Prune only now, so that a rejected configuration displaces nothing.
        if dominates_others && let Some(head) = head {
            self.prune_group(head, &config, used_sets);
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
            self.groups.insert_unique(hash, new, |&at| hash_of(&all[at as usize].config, self.read_only));
        }
        Ok(true)
    }

    /// Marks the entries that `config` dominates, in the group that starts at index `at`.
    fn prune_group(&mut self, mut at: At, config: &Config<W>, used_sets: &UsedSets<'_>) {
        while at != END_OF_GROUP {
            let other = &mut self.all[at as usize];
            at = other.next_in_group;
            if !other.dominated && self.keep.dominates(config, &other.config, used_sets) {
                other.dominated = true;
                self.live -= 1;
            }
        }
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
            self.groups
                .reserve(new - self.groups.len(), |&at| hash_of(&all[at as usize].config, self.read_only));
            self.reserved.release(table_bytes::<At>(old));
        }
        Ok(())
    }
}

impl Keep {
    /// True if configuration `one` makes `two` redundant. That holds if `one` has applied every open op that
    /// `two` has, and has used a subset of the unanswered ops that `two` has used. Both must have the same
    /// model state, and their bits may differ only for read-only ops.
    #[inline]
    fn dominates<const W: usize>(self, one: &Config<W>, two: &Config<W>, used_sets: &UsedSets<'_>) -> bool {
        let within = |one, two| one == two || (self.dominance && used_sets.within(one, two));
        without(two.bits, one.bits) == [0; W]
            && conditions::dominates(one.used, two.used, within, self.mutant)
    }
}

fn hash_of<const W: usize>(config: &Config<W>, read_only: [u64; W]) -> u64 {
    let mut hasher = FxHasher::default();
    hasher.write_u32(config.state);
    for word in without(config.bits, read_only) {
        hasher.write_u64(word);
    }
    hasher.finish()
}
