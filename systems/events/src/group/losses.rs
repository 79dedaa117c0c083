//! Counts the events that a scavenge (an offline rewrite of a backup) erases before a consumer group has
//! processed them.
//!
//! A backup only has each group's checkpoint, so all of a group's events after the checkpoint count as
//! unfinished. The counting needs no index, because a scavenge must not write one into the backup that it
//! reads.

use bytes::Bytes;
use rustc_hash::FxHashMap;

use super::settings::FilterText;
use super::{GroupId, is_of_a_group};
use crate::cursor::Source;
use crate::event::Event;
use crate::filter::Filter;
use crate::links::{Resolver, Selection};
use crate::view::View;

/// Counts, for each consumer group, the unfinished events that a scavenge erases. Pass every event of the
/// store to [`add`](Losses::add), in order.
#[derive(Debug, Default)]
pub struct Losses {
    streams: FxHashMap<Bytes, Vec<Tally>>,
    link_streams: FxHashMap<Bytes, LinkStream>,
    all: Vec<(Option<Filter>, Tally)>,
}

/// A computed stream such as `$ce-order`, and the loss counters of the consumer groups that read it.
#[derive(Debug)]
struct LinkStream {
    selection: Selection,
    next_revision: u64,
    groups: Vec<Tally>,
}

#[derive(Debug)]
struct Tally {
    id: GroupId,
    /// The position or revision of the first unfinished event.
    next: u64,
    lost: u64,
}

impl Tally {
    fn add_erased(&mut self, place: u64) {
        self.lost += u64::from(place >= self.next);
    }
}

impl Losses {
    /// Starts counting for the groups of the store that is being scavenged.
    pub fn new(view: &View) -> Losses {
        let mut losses = Losses::default();
        for group in view.groups() {
            let tally = Tally { id: group.definition.id.clone(), next: group.next, lost: 0 };
            let source = group.definition.id.source();
            if let Some((name, selection)) = Resolver::new(&source, group.is_computed, false).computed {
                let empty = LinkStream { selection, next_revision: 0, groups: Vec::new() };
                losses.link_streams.entry(name).or_insert(empty).groups.push(tally);
            } else if let Source::Stream(name) = source {
                losses.streams.entry(name).or_default().push(tally);
            } else {
                // If the filter doesn't compile, treat it as matching everything. Overestimating the loss is
                // safer than underestimating it.
                let filter = group.definition.filter.as_ref().map(FilterText::compile).and_then(Result::ok);
                losses.all.push((filter, tally));
            }
        }
        losses
    }

    /// Counts the next event. `is_erased` is true if this scavenge erases it.
    pub fn add(&mut self, view: &View, event: &Event, is_erased: bool) {
        // Advance `next_revision` for every linked event, erased or not, because a link's revision is the
        // number of links before it.
        for links in self.link_streams.values_mut().filter(|links| links.selection.has_link_to(view, event)) {
            if is_erased {
                for tally in &mut links.groups {
                    tally.add_erased(links.next_revision);
                }
            }
            links.next_revision += 1;
        }
        if !is_erased {
            return;
        }
        for tally in self.streams.get_mut(&event.stream).into_iter().flatten() {
            tally.add_erased(event.revision);
        }
        for (filter, tally) in &mut self.all {
            if !is_of_a_group(event) && filter.as_ref().is_none_or(|filter| filter.wants(event)) {
                tally.add_erased(event.position);
            }
        }
    }

    /// Returns `(group ID, number of lost events)` for each group that loses events, sorted by ID.
    pub fn by_group(&self) -> Vec<(&GroupId, u64)> {
        let link_streams = self.link_streams.values().flat_map(|links| &links.groups);
        let all = self.all.iter().map(|(_, tally)| tally);
        let tallies = self.streams.values().flatten().chain(link_streams).chain(all);
        let mut losses: Vec<_> =
            tallies.filter(|tally| tally.lost > 0).map(|tally| (&tally.id, tally.lost)).collect();
        losses.sort_unstable();
        losses
    }
}
