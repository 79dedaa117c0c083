//! Lists all workloads, and looks them up by name.
//!
//! Each workload has its own operation and result types, so a lookup by name can't return the workload
//! itself. It returns an [`Entry`], which has no type parameters. Code that needs the concrete types
//! implements [`Visitor`], and [`Entry::visit`] calls it with the definition of that entry's workload.
//!
//! To add a workload, create a directory with its [`Definition`], and add a line to [`register_all`].

mod choice;
mod definition;
mod flag;
mod translations;

use std::sync::LazyLock;

pub use self::choice::Choice;
pub use self::definition::{DataType, Definition, Entry, OtherChecker, Via};
pub use self::flag::{Flag, Form};
pub use self::translations::{Exchange, Translations};
use crate::generator::Workload;
use crate::{
    application, async_sets, banks, cached_reads, counters, events, eventual, lease, list_append, lock,
    queue, registers, sets, topic, transfers, unique_ids, watch,
};

fn register_all(registry: &mut impl Registry) {
    registry.add(registers::register());
    registry.add(registers::cas_register());
    registry.add(sets::definition());
    registry.add(counters::definition());
    registry.add(unique_ids::definition());
    registry.add(banks::bank());
    registry.add(list_append::definition());
    registry.add(lock::definition());
    registry.add(events::events());
    registry.add(events::subscription());
    registry.add(transfers::definition());
    registry.add(cached_reads::definition());
    registry.add(async_sets::definition());
    registry.add(banks::cache_transactions());
    registry.add(watch::definition());
    registry.add(lease::definition());
    registry.add(queue::definition());
    registry.add(queue::pops::list_definition());
    registry.add(queue::pops::set_definition());
    registry.add(topic::definition());
    registry.add(eventual::set());
    registry.add(eventual::counter());
    registry.add(application::definition());
}

/// Returns all workloads.
pub fn entries() -> &'static [Entry] {
    static ENTRIES: LazyLock<Vec<Entry>> = LazyLock::new(|| {
        let mut entries = Vec::new();
        register_all(&mut entries);
        entries
    });
    &ENTRIES
}

/// Returns the workload with this name.
pub fn find(name: &str) -> Option<&'static Entry> {
    entries().iter().find(|entry| entry.name() == name)
}

/// Returns the workload with this name, which must be a constant. Use [`find`] for a user's input.
///
/// # Panics
/// There is no such workload.
pub fn get(name: &str) -> &'static Entry {
    find(name).unwrap_or_else(|| panic!("the registry has no workload `{name}`"))
}

/// Returns the workload that runs if neither the user nor the system chooses one.
pub fn default() -> &'static Entry {
    get("register")
}

/// Returns the flags of all workloads, sorted by name and without duplicates.
pub fn flags() -> Vec<Flag> {
    let mut flags: Vec<Flag> = entries().iter().flat_map(Entry::flags).copied().collect();
    flags.sort_by_key(|flag| flag.name());
    flags.dedup_by_key(|flag| flag.name());
    flags
}

/// A callback that is generic over the workload type. A closure can't be generic, so this is a trait.
pub trait Visitor {
    /// The type that the visitor returns.
    type Out;

    /// Runs the visitor with the definition of the selected workload.
    fn visit<W: Workload>(self, definition: Definition<W>) -> Self::Out;
}

impl Entry {
    /// Calls the visitor with the definition of this entry's workload.
    pub fn visit<V: Visitor>(&self, visitor: V) -> V::Out {
        let mut search = Search { name: self.name(), visitor: Some(visitor), out: None };
        register_all(&mut search);
        search.out.expect("every entry comes from the registry")
    }
}

/// Receives the definition of each workload.
trait Registry {
    fn add<W: Workload>(&mut self, definition: Definition<W>);
}

impl Registry for Vec<Entry> {
    fn add<W: Workload>(&mut self, definition: Definition<W>) {
        self.push(definition.entry);
    }
}

/// Finds a workload by name. `Search` receives every definition from `register_all`, and runs the visitor on
/// the definition whose name matches.
struct Search<V: Visitor> {
    name: &'static str,
    visitor: Option<V>,
    out: Option<V::Out>,
}

impl<V: Visitor> Registry for Search<V> {
    fn add<W: Workload>(&mut self, definition: Definition<W>) {
        if let Some(visitor) = self.visitor.take_if(|_| definition.entry.name() == self.name) {
            self.out = Some(visitor.visit(definition));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    struct CountCheckers(Choice);

    impl Visitor for CountCheckers {
        type Out = usize;

        fn visit<W: Workload>(self, definition: Definition<W>) -> usize {
            definition.build(&self.0).checkers().len()
        }
    }

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<&str> = entries().iter().map(Entry::name).collect();
        assert_eq!(names.len(), entries().len());
    }

    /// A workload must have exactly one checker, because `harness check` reports a single verdict per
    /// history.
    #[test]
    fn each_workload_has_one_checker() {
        for entry in entries() {
            assert_eq!(entry.visit(CountCheckers(Choice::new(entry))), 1, "{entry}");
        }
    }

    #[test]
    fn workload_knows_only_its_custom_ops() {
        let watch = find("watch").unwrap();
        assert_eq!((watch.has_op("compact"), watch.has_op("acquire")), (true, false));
    }
}
