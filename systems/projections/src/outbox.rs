//! Queues a projection's emitted events until they are stored in its output stream.
//!
//! Every node computes the same events. Event n is appended at revision n, so no node can append it a second
//! time. To avoid redundant log entries, normally only the leader appends (see [`AppendSchedule`]).

use std::collections::VecDeque;
use std::time::Duration;

use events::{Append, Archive, Bug, Damaged, Event, Expected, Files, NewEvent, View, Write};
use raft::{Bugs, Mono};

use crate::mutants;
use crate::version::Version;

/// The delay before retrying an append.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a follower waits without progress before it appends the events itself.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a follower keeps appending after it has taken over from a leader that made no progress. The
/// leader's problem may persist, for example if the disk for its projections has failed.
const TAKEOVER_DURATION: Duration = Duration::from_mins(1);
/// The number of queued events at which the projection pauses. It also pauses at `MAX_QUEUED_BYTES` bytes.
const MAX_QUEUED_EVENTS: usize = 10_000;
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// The maximum number of events per append. A batch also ends once it reaches `TARGET_BATCH_BYTES` bytes.
const MAX_BATCH_EVENTS: usize = 1_000;
const TARGET_BATCH_BYTES: usize = 256 << 10;

/// Decides when this node appends. Normally the leader appends, but a follower takes over if progress stalls.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AppendSchedule {
    /// The start of the current wait, and whether this node has attempted an append since the last progress.
    since: Option<(Mono, bool)>,
    /// The time until which this node appends in the leader's place.
    deputy: Option<Mono>,
}

impl AppendSchedule {
    /// True if this node should append now. Call this only when there is something to append.
    pub(crate) fn is_due(&mut self, now: Mono, is_leader: bool) -> bool {
        let (since, has_tried) = *self.since.get_or_insert((now, false));
        let is_deputy = self.deputy.is_some_and(|until| now < until);
        let pause = match (is_leader || is_deputy, has_tried) {
            (true, false) => Duration::ZERO,
            (true, true) => RETRY_INTERVAL,
            (false, _) => TAKEOVER_TIMEOUT,
        };
        let is_due = now.since(since) >= pause;
        if is_due {
            self.since = Some((now, true));
            if !is_leader && !is_deputy {
                self.deputy = Some(now.after(TAKEOVER_DURATION));
            }
        }
        is_due
    }

    /// Records that an append by any node has succeeded.
    pub(crate) fn moved(&mut self) {
        self.since = None;
    }
}

/// The events that a projection version has emitted, but that this node hasn't seen in the output stream yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    /// The output stream revision of the first queued event.
    first: u64,
    waiting: VecDeque<NewEvent>,
    /// The total size of the queued events, in bytes.
    size: usize,
    schedule: AppendSchedule,
    /// True if the output stream contains an event that the projection didn't emit. Nothing more is appended,
    /// and the projection stops at that event.
    is_blocked: bool,
}

/// The approximate size of an event in memory, in bytes.
fn size(event: &NewEvent) -> usize {
    64 + event.kind.len() + event.metadata.len() + event.data.len()
}

impl Outbox {
    /// Creates an empty outbox for a version whose first `emitted` events are already stored.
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
        self.waiting.len() >= MAX_QUEUED_EVENTS || self.size >= MAX_QUEUED_BYTES
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Removes the queued events that have been stored in the output stream.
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
                self.schedule.moved();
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

    /// Returns the next batch of events to append, or `None` if the outbox is empty or this node should wait.
    pub(crate) fn next(
        &mut self,
        version: &Version,
        now: Mono,
        is_leader: bool,
        bugs: Bugs,
    ) -> Option<Append> {
        if self.waiting.is_empty() || !self.schedule.is_due(now, is_leader) {
            return None;
        }
        let mut sum = 0;
        let fits = |event: &&NewEvent| {
            let fits = sum < TARGET_BATCH_BYTES;
            sum += size(event);
            fits
        };
        let events = self.waiting.iter().take(MAX_BATCH_EVENTS).take_while(fits).cloned().collect();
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
        let mut leader = AppendSchedule::default();
        assert!(
            leader.is_due(at(0), true) && !leader.is_due(at(999), true) && leader.is_due(at(1_000), true)
        );
        leader.moved();
        assert!(leader.is_due(at(1_001), true), "the next append follows immediately");

        let mut other = AppendSchedule::default();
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
