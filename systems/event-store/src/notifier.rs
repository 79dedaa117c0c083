//! Wakes subscriptions when there are new events for them.
//!
//! Each event is examined once, when it is applied. An ordinary event wakes only the subscriptions to its
//! stream, unfiltered subscriptions to `$all`, and subscriptions whose filter matches. This keeps thousands
//! of idle subscriptions cheap.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use events::cursor::Source;
use events::group::STREAM_PREFIX;
use events::{Event, Filter, Store};
use tokio::sync::watch;

/// The maximum number of new events to examine individually. If there are more, for example after a snapshot
/// is installed, all subscriptions are woken.
const MAX_EXAMINED: u64 = 10_000;
/// If more events than this are applied in one batch, all filtered subscriptions are woken. That is cheaper
/// than testing every event against every filter.
const MAX_FILTERED: usize = 256;

/// Notifies waiting subscriptions of new events. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Notifier {
    all: watch::Sender<()>,
    streams: Arc<Mutex<HashMap<Bytes, watch::Sender<()>>>>,
    filtered: Arc<Mutex<Filtered>>,
}

/// The subscriptions that have an event filter.
#[derive(Debug, Default)]
struct Filtered {
    /// The subscriptions, grouped by filter string because many clients use the same filter.
    groups: HashMap<String, Group>,
    /// The minimum of `Member::due` over all subscriptions. Before this position, only a matching event wakes
    /// a subscription.
    due: Arc<AtomicU64>,
}

/// The subscriptions with the same filter.
#[derive(Debug)]
struct Group {
    filter: Filter,
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    /// The subscription is woken when the store's next position reaches this value, even if no event matches.
    due: Arc<AtomicU64>,
    waiting: watch::Sender<()>,
}

/// A subscription that waits for events.
#[derive(Debug)]
pub(crate) struct Listener {
    news: watch::Receiver<()>,
    /// Set only for a filtered subscription: the position at which to wake it even if no event matches
    /// (`Member::due`), and the minimum of that position over all subscriptions (`Filtered::due`).
    due: Option<[Arc<AtomicU64>; 2]>,
}

impl Listener {
    /// Marks all events so far as seen, so that only later events end the next wait.
    pub(crate) fn mark_unchanged(&mut self) {
        self.news.mark_unchanged();
        // Wake on any new event, even one that doesn't match, until `changed` sets the real wakeup position.
        self.set_due(0);
    }

    fn set_due(&self, position: u64) {
        if let Some([own, first]) = &self.due {
            own.store(position, Ordering::SeqCst);
            first.fetch_min(position, Ordering::SeqCst);
        }
    }

    /// Waits until there may be new events. With a filter, also returns when the store's next position
    /// reaches `position`, even if no event matched.
    pub(crate) async fn changed(&mut self, position: u64) {
        self.set_due(position);
        // This can't fail, because the sender outlives the receiver.
        let _ = self.news.changed().await;
    }
}

impl Notifier {
    pub(crate) fn new() -> Notifier {
        Notifier { all: watch::Sender::new(()), streams: Arc::default(), filtered: Arc::default() }
    }

    /// Returns a watch receiver that is notified when `source` may have new events.
    pub(crate) fn of(&self, source: &Source) -> watch::Receiver<()> {
        match source {
            Source::All => self.all.subscribe(),
            Source::Stream(name) => {
                let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
                // Before the map grows, remove the streams that have no subscribers left. Otherwise, a stream
                // that gets no more events would stay in the map forever.
                if streams.len() == streams.capacity() {
                    streams.retain(|_, waiting| waiting.receiver_count() > 0);
                }
                streams.entry(name.clone()).or_insert_with(|| watch::Sender::new(())).subscribe()
            }
        }
    }

    /// Returns a listener that is woken by new events in `source`, or by events that match `filter` if one is
    /// given.
    pub(crate) fn listen(&self, source: &Source, filter: Option<&Filter>) -> Listener {
        let Some(filter) = filter else { return Listener { news: self.of(source), due: None } };
        let (waiting, news) = watch::channel(());
        let due = Arc::new(AtomicU64::new(u64::MAX));
        let mut filtered = self.filtered.lock().unwrap_or_else(PoisonError::into_inner);
        filtered.add(filter, Member { due: Arc::clone(&due), waiting });
        Listener { news, due: Some([due, Arc::clone(&filtered.due)]) }
    }

    /// Wakes the subscriptions that are affected by the events after position `after`.
    pub(crate) fn spread(&self, store: &Store, after: u64) {
        self.all.send_replace(());
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        let mut filtered = self.filtered.lock().unwrap_or_else(PoisonError::into_inner);
        if streams.is_empty() && filtered.groups.is_empty() {
            return;
        }
        // If the new events can't be examined individually, wake every subscription.
        let Some(events) = new_events(store, after) else {
            drop((streams, filtered));
            self.wake_all();
            return;
        };
        let mut wakes_all_filters = events.len() > MAX_FILTERED;
        for Event { stream, .. } in &events {
            // New metadata may revoke a subscriber's permission, so wake the subscribers of its stream too.
            let described = stream.strip_prefix(b"$$");
            for name in std::iter::once(&stream[..]).chain(described) {
                if streams.get(name).is_some_and(|waiting| waiting.send(()).is_err()) {
                    streams.remove(name);
                }
            }
            // New metadata for a system stream, such as `$all` or `$ce-order`, may revoke access. Subscribers
            // of those streams are registered by filter instead of by name, so wake all filtered
            // subscriptions.
            wakes_all_filters |= described
                .is_some_and(|name| name.starts_with(b"$") && !name.starts_with(STREAM_PREFIX.as_bytes()));
        }
        filtered.wake(store.position() + 1, |filter| {
            wakes_all_filters || events.iter().any(|event| filter.wants(event))
        });
    }

    /// Wakes every subscription, for example so that it checks its permissions again.
    pub(crate) fn wake_all(&self) {
        self.all.send_replace(());
        self.streams
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|_, waiting| waiting.send(()).is_ok());
        self.filtered.lock().unwrap_or_else(PoisonError::into_inner).wake(u64::MAX, |_| true);
    }
}

impl Filtered {
    fn add(&mut self, filter: &Filter, member: Member) {
        let has_ended = |member: &Member| member.waiting.receiver_count() == 0;
        if self.groups.len() == self.groups.capacity() {
            self.groups.retain(|_, group| !group.members.iter().all(has_ended));
        }
        let new = || Group { filter: filter.clone(), members: Vec::new() };
        let members = &mut self.groups.entry(format!("{filter:?}")).or_insert_with(new).members;
        if members.len() == members.capacity() {
            members.retain(|member| !has_ended(member));
        }
        members.push(member);
    }

    /// Wakes the subscriptions whose filter matches, and those that asked to be woken at or before `next`,
    /// the store's next position.
    fn wake(&mut self, next: u64, is_concerned: impl Fn(&Filter) -> bool) {
        let are_due = self.due.load(Ordering::SeqCst) <= next;
        if are_due {
            self.due.store(u64::MAX, Ordering::SeqCst);
        }
        self.groups.retain(|_, Group { filter, members }| {
            let is_concerned = is_concerned(filter);
            if is_concerned || are_due {
                members.retain(|member| {
                    let due = member.due.load(Ordering::SeqCst);
                    if !is_concerned && due > next {
                        self.due.fetch_min(due, Ordering::SeqCst);
                        return true;
                    }
                    // Clear the wakeup position. The subscription sets a new one before it waits again.
                    member.due.store(u64::MAX, Ordering::SeqCst);
                    member.waiting.send(()).is_ok()
                });
            }
            !members.is_empty()
        });
    }
}

/// The events after this position. None if there are too many to examine, or some are not in memory.
fn new_events(store: &Store, after: u64) -> Option<Vec<Event>> {
    let last = store.position();
    if last < after || last - after > MAX_EXAMINED {
        return None;
    }
    let view = store.view();
    (after + 1..=last).map(|position| view.event(position)).collect()
}

#[cfg(test)]
mod tests {
    use events::filter::Field;
    use events::{Append, Command, EventId, Expected, NewEvent, Write};
    use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

    use super::*;

    /// Appends events to a stream, and wakes the subscriptions.
    fn append(store: &mut Store, news: &Notifier, stream: &'static str, count: u64) {
        let before = store.position();
        let event = |number: u64| NewEvent {
            id: EventId(u128::from(before + number).to_le_bytes()),
            kind: "t".into(),
            ..NewEvent::default()
        };
        let events = (1..=count).map(event).collect();
        let write = Write { stream: stream.into(), expected: Expected::Any, events };
        let command = Command::Append(Append { writes: vec![write], checks: Vec::new() });
        let id = EntryId::new(before + 1, 1);
        store.apply(
            &Entry { id, stamp: Wall(1), request: None, payload: Payload::Noop },
            &command.encode(None),
        );
        assert_eq!(store.position(), before + count);
        news.spread(store, before);
    }

    #[test]
    fn append_wakes_only_matching_subscriptions() {
        let (news, mut store) = (Notifier::new(), Store::new());
        let filter = |prefix: &'static str| Filter::prefixes(Field::Stream, vec![prefix.into()]);
        let stream = |name: &'static str| Source::Stream(name.into());
        let mut all = [
            news.listen(&Source::All, None),
            news.listen(&stream("orders"), None),
            news.listen(&stream("mails"), None),
            news.listen(&Source::All, Some(&filter("ord"))),
            news.listen(&Source::All, Some(&filter("mai"))),
        ];
        let mut woken = |store: &mut Store, count| {
            for one in &mut all {
                one.mark_unchanged();
                one.set_due(10);
            }
            append(store, &news, "orders", count);
            all.each_ref().map(|one| one.news.has_changed().unwrap())
        };
        assert_eq!(woken(&mut store, 1), [true, true, false, true, false]);
        assert_eq!(woken(&mut store, 7), [true, true, false, true, false]);
        // The next position reaches 10, the value passed to `set_due`, so the non-matching filter is woken
        // too.
        assert_eq!(woken(&mut store, 1), [true, true, false, true, true]);
        assert_eq!(woken(&mut store, MAX_EXAMINED + 1), [true; 5], "a large batch wakes every subscription");
    }

    #[test]
    fn subscriptions_that_have_ended_are_forgotten() {
        let news = Notifier::new();
        let kept = news.of(&Source::Stream("kept".into()));
        let filter = Filter::prefixes(Field::Stream, vec!["kept".into()]);
        let filtered = news.listen(&Source::All, Some(&filter));
        for number in 0..10_000 {
            drop(news.of(&Source::Stream(format!("s{number}").into())));
            drop(news.listen(&Source::All, Some(&filter)));
            let other = Filter::prefixes(Field::Stream, vec![format!("{number}").into()]);
            drop(news.listen(&Source::All, Some(&other)));
        }
        let streams = news.streams.lock().unwrap();
        assert!(streams.len() < 100, "{} streams", streams.len());
        assert!(streams[&b"kept"[..]].receiver_count() == 1 && !kept.has_changed().unwrap());
        let count = news.filtered.lock().unwrap().groups.values().next().unwrap().members.len();
        assert!(count < 100 && !filtered.news.has_changed().unwrap(), "{count} subscriptions");
    }
}
