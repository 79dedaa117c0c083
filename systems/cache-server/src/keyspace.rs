//! Turns the store's keyspace events into notifications, and wakes the clients that are blocked on their
//! keys.

use std::mem;
use std::time::Duration;

use cache::events::{Classes, Event};
use cache::replication::{Progress, Wait};

use crate::commands::Turn;
use crate::engine::Engine;
use crate::pubsub::{Kind, Publication};
use crate::server::Server;

impl Server {
    /// Tells the store which keyspace events to record: only those needed for notifications or blocked
    /// clients, because recording slows writes down.
    pub(crate) fn select_events(&mut self) {
        let mut classes = self.settings.notifications;
        if self.waiters.len() > 0 {
            classes = classes.union(Classes::UNBLOCKING);
        }
        self.needs_dispatch = classes != Classes::default() || !self.published.is_empty();
        match &mut self.engine {
            Engine::Alone(store) => store.record_events(classes),
            Engine::Cluster(cluster) => cluster.node.record_events(classes),
        }
    }

    /// Handles all recorded events, including the events of the blocked commands that they wake.
    pub(crate) fn dispatch_events(&mut self) {
        if mem::take(&mut self.has_swapped_databases) {
            self.wake_all();
        }
        loop {
            let events: Vec<(Event, Option<Wait>)> = match &mut self.engine {
                Engine::Alone(store) => store.take_events().into_iter().map(|event| (event, None)).collect(),
                Engine::Cluster(cluster) => {
                    cluster.node.take_events().into_iter().map(|(event, wait)| (event, Some(wait))).collect()
                }
            };
            if events.is_empty() {
                return;
            }
            for (event, wait) in events {
                for (channel, message) in event.notifications(self.settings.notifications) {
                    self.post(Publication { kind: Kind::Channel, channel, message }, wait.clone());
                }
                self.wake(event.database, &event.key);
            }
        }
    }

    fn post(&mut self, publication: Publication, wait: Option<Wait>) {
        let now = self.engine.cluster().map_or(Duration::ZERO, |cluster| cluster.now());
        self.outbox.push(publication, wait, now);
    }
}

impl Turn<'_> {
    /// Handles the events and the published messages of a request. A transaction or a script is a single
    /// request, so blocked clients never see its intermediate states.
    #[cold]
    pub(crate) fn dispatch(&mut self) {
        // Do nothing while another client's slow script is running. Its events must not be dispatched until
        // it ends.
        if self.server.busy_script.is_some() {
            return;
        }
        self.server.dispatch_events();

        if !self.server.published.is_empty() {
            self.post_published();
        }
        self.server.release_messages(Some(self.connection));
        self.server.select_events();
    }

    /// Moves the request's pub/sub messages to the outbox. They wait there until all of the publisher's
    /// earlier writes are replicated, because a message may refer to any of them.
    fn post_published(&mut self) {
        let published = mem::take(&mut self.server.published);
        self.server.published_bytes = 0;
        let mut wait = None;
        if let Engine::Cluster(cluster) = &self.server.engine {
            for earlier in self.connection.held_waits().chain(&self.wait) {
                // Drop the messages if an earlier write may have been lost. Check this before merging the
                // waits, which would hide the loss.
                if cluster.node.progress(earlier) == Progress::Void {
                    return;
                }
                Wait::add(&mut wait, Some(earlier.for_another()));
            }
        }
        for publication in published {
            self.server.post(publication, wait.clone());
        }
    }
}
