//! The metrics of the event store at `/metrics`, in addition to those of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use events::Store;
use node::{Figure, More};

/// The metrics that are counted here, in the order of [`NAMES`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Metric {
    Position,
    Streams,
    Files,
    Subscriptions,
    StoppedProjections,
    Appended,
    Rejected,
    Read,
    SecondsAhead,
}

const NAMES: [(&str, &str); 9] = [
    ("event_store_position", "Position of the last event on this node"),
    ("event_store_streams", "Streams, including deleted ones"),
    ("event_store_files", "Stored event files"),
    ("event_store_subscriptions", "Subscriptions on this node"),
    ("event_store_stopped_projections", "Projections that cannot apply an event"),
    ("event_store_appended_total", "Events appended by clients of this node, including retries"),
    ("event_store_refused_total", "Appends and deletions that the store rejected"),
    ("event_store_read_total", "Events sent to clients of this node"),
    ("event_store_seconds_ahead", "How far the timestamp of the last event was ahead of this node's clock"),
];

/// The metrics of a store. Clones share their values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures(Arc<[AtomicU64; NAMES.len()]>);

impl Figures {
    pub(crate) fn add(&self, metric: Metric, more: usize) {
        self.0[metric as usize].fetch_add(more as u64, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, metric: Metric, value: usize) {
        self.0[metric as usize].store(value as u64, Ordering::Relaxed);
    }

    /// The position of the last event that this node has.
    pub(crate) fn position(&self) -> u64 {
        self.0[Metric::Position as usize].load(Ordering::Relaxed)
    }

    /// The number of event files that this node has stored.
    pub(crate) fn files(&self) -> u64 {
        self.0[Metric::Files as usize].load(Ordering::Relaxed)
    }

    /// Updates the metrics after a change of the store.
    pub(crate) fn update(&self, store: &Store) {
        self.0[Metric::Position as usize].store(store.position(), Ordering::Relaxed);
        self.set(Metric::Streams, store.streams());
        self.set(Metric::Files, store.files());
    }

    /// Returns the current values of all metrics. `damaged` is the number of event files that are known to be
    /// damaged.
    pub(crate) fn read(&self, damaged: usize) -> More {
        let values = self.0.iter().map(|value| value.load(Ordering::Relaxed));
        let figure = |((name, help), value)| Figure { name, help, value };
        let mut figures: Vec<Figure> = NAMES.into_iter().zip(values).map(figure).collect();
        figures.push(Figure {
            name: "event_store_damaged_files",
            help: "Event files that a read has found damaged or missing since the start",
            value: damaged as u64,
        });
        More { health_error: None, figures }
    }

    /// Counts a subscription until the returned value is dropped.
    pub(crate) fn subscription(&self) -> Subscription {
        self.add(Metric::Subscriptions, 1);
        Subscription(self.clone())
    }
}

/// A guard that decrements the subscription gauge when dropped.
#[derive(Debug)]
pub(crate) struct Subscription(Figures);

impl Drop for Subscription {
    fn drop(&mut self) {
        let Subscription(Figures(all)) = self;
        all[Metric::Subscriptions as usize].fetch_sub(1, Ordering::Relaxed);
    }
}
