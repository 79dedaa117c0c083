//! Emitted events on their way to the output stream of a projection.
//!
//! Every node computes the same events. Event number n is appended as revision n, so a second attempt is refused, also from
//! another node. To save log entries, the nodes take [`Turns`].

use std::collections::VecDeque;
use std::time::Duration;

use events::{Append, Archive, Bug, Bugs, Damaged, Event, Expected, Files, NewEvent, View, Write};
use raft::Mono;

use crate::mutants;
use crate::version::Version;

/// How long a node waits before it tries again.
const AGAIN: Duration = Duration::from_secs(1);
/// After this time without progress, a node that does not lead tries as well,
const SILENCE: Duration = Duration::from_secs(5);
/// and continues for this time: the leader may have no working disk for projections.
const DEPUTY: Duration = Duration::from_mins(1);
/// If so many events wait, or so many bytes, the projection waits, too.
const MOST: usize = 10_000;
const MOST_BYTES: usize = 64 << 20;
/// An append has at most this many events, and ends with the one that reaches this size, in bytes.
const AT_ONCE: usize = 1_000;
const ENOUGH: usize = 256 << 10;

/// Decides which node appends now: the leader, or another one if nothing moves.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turns {
    /// Since when nothing has moved, and whether this node has tried since then.
    since: Option<(Mono, bool)>,
    /// Until when this node acts like a leader.
    deputy: Option<Mono>,
}

impl Turns {
    /// Whether this node has to append now. There is something to append.
    pub(crate) fn is_due(&mut self, now: Mono, is_leader: bool) -> bool {
        let (since, has_tried) = *self.since.get_or_insert((now, false));
        let is_deputy = self.deputy.is_some_and(|until| now < until);
        let pause = match (is_leader || is_deputy, has_tried) {
            (true, false) => Duration::ZERO,
            (true, true) => AGAIN,
            (false, _) => SILENCE,
        };
        let is_due = now.since(since) >= pause;
        if is_due {
            self.since = Some((now, true));
            if !is_leader && !is_deputy {
                self.deputy = Some(now.after(DEPUTY));
            }
        }
        is_due
    }

    /// Something was appended, by this node or another.
    pub(crate) fn moved(&mut self) {
        self.since = None;
    }
}

/// The emitted events of a version that are not known to be stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    /// The revision of the first one in the output stream.
    first: u64,
    waiting: VecDeque<NewEvent>,
    /// The size of all that wait, in bytes.
    size: usize,
    turns: Turns,
    /// The output stream has an event from elsewhere, so nothing can follow. The projection stops at that event.
    is_blocked: bool,
}

/// The approximate size of an event in memory, in bytes.
fn size(event: &NewEvent) -> usize {
    64 + event.kind.len() + event.metadata.len() + event.data.len()
}

impl Outbox {
    /// Begins after this many events, all of which are stored.
    pub(crate) fn after(emitted: u64) -> Outbox {
        Outbox { first: emitted, ..Outbox::default() }
    }

    pub(crate) fn add(&mut self, events: Vec<NewEvent>) {
        if !self.is_blocked {
            self.size += events.iter().map(size).sum::<usize>();
            self.waiting.extend(events);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= MOST || self.size >= MOST_BYTES
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Removes the events that the output stream has.
    ///
    /// # Errors
    /// An event of the stream cannot be read.
    pub(crate) fn confirm(
        &mut self,
        version: &Version,
        view: &View,
        archive: &Archive<impl Files>,
    ) -> Result<(), Damaged> {
        while !self.waiting.is_empty() {
            let stored = view.events_from(archive, version.output().as_bytes(), self.first)?;
            if stored.is_empty() {
                break;
            }
            for event in stored {
                let Some(own) = self.waiting.front() else { break };
                if event.sent.id != own.id && !view.bugs().has(Bug::EmitWithoutRevision) {
                    self.block(version, &event);
                    return Ok(());
                }
                self.size -= size(own);
                self.waiting.pop_front();
                self.first += 1;
                self.turns.moved();
            }
        }
        Ok(())
    }

    fn block(&mut self, version: &Version, event: &Event) {
        let (stream, position, lost) = (version.output(), event.position, self.waiting.len());
        tracing::error!(
            stream,
            position,
            lost,
            "the output stream of a projection contains an event that it did not emit, so it stops emitting"
        );
        self.is_blocked = true;
        self.size = 0;
        self.waiting.clear();
    }

    /// The next append, if this node has to make it now.
    pub(crate) fn next(
        &mut self,
        version: &Version,
        now: Mono,
        is_leader: bool,
        bugs: Bugs,
    ) -> Option<Append> {
        if self.waiting.is_empty() || !self.turns.is_due(now, is_leader) {
            return None;
        }
        let mut sum = 0;
        let fits = |event: &&NewEvent| {
            let fits = sum < ENOUGH;
            sum += size(event);
            fits
        };
        let events = self.waiting.iter().take(AT_ONCE).take_while(fits).cloned().collect();
        let expected = self.first.checked_sub(1).map_or(Expected::NoStream, Expected::Exactly);
        let write = Write { stream: version.output().into(), expected, events };
        Some(mutants::appended(Append { writes: vec![write], checks: Vec::new() }, now, bugs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_node_appends_after_silence() {
        let at = |milliseconds: u64| Mono(milliseconds * 1_000_000);
        let mut leader = Turns::default();
        assert!(
            leader.is_due(at(0), true) && !leader.is_due(at(999), true) && leader.is_due(at(1_000), true)
        );
        leader.moved();
        assert!(leader.is_due(at(1_001), true), "the next events follow at once");

        let mut other = Turns::default();
        assert!(
            !other.is_due(at(0), false) && !other.is_due(at(4_999), false) && other.is_due(at(5_000), false)
        );
        other.moved();
        assert!(other.is_due(at(5_001), false), "it continues");
        other.moved();
        assert!(!other.is_due(at(65_001), false), "then the leader has to do it again");
        assert!(other.is_due(at(70_001), false));
    }
}
