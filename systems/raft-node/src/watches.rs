//! Connects client tasks to this node's [watches](kv::watch).
//!
//! The event loop wakes a task when its stream has events. The task only fetches them once the client has
//! consumed the previous batch, so a slow client holds just one batch in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kv::auth::{Access, AuthStore};
use kv::watch::{BadWatch, Notice, StreamId, Watch, WatchId, Watchers};
use kv::{Revision, Store};
use node::Handle;
use tokio::sync::Notify;
use tonic::Status;

use crate::rejection;

/// All watches of a node.
#[derive(Default)]
pub(crate) struct Watches(Mutex<State>);

#[derive(Default)]
struct State {
    watchers: Watchers,
    open: BTreeMap<StreamId, Arc<Notify>>,
    opened: u64,
}

impl Watches {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Advances the watches and wakes their tasks. Call this after applying entries.
    pub(crate) fn applied(&self, store: &Store) {
        let State { watchers, open, .. } = &mut *self.state();
        watchers.advance(store);
        watchers.woken().filter_map(|stream| open.get(&stream)).for_each(|task| task.notify_one());
    }

    /// Returns the number of open streams and the number of watches.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let state = self.state();
        (state.open.len(), state.watchers.count())
    }

    pub(crate) fn open(self: &Arc<Watches>, node: Handle<AuthStore>) -> WatchStream {
        let mut state = self.state();
        let woken = Arc::new(Notify::new());
        state.opened += 1;
        let id = StreamId(state.opened);
        state.open.insert(id, Arc::clone(&woken));
        WatchStream { watches: Arc::clone(self), node, id, woken }
    }
}

/// The watches of one client. They end when this is dropped.
pub(crate) struct WatchStream {
    watches: Arc<Watches>,
    node: Handle<AuthStore>,
    id: StreamId,
    woken: Arc<Notify>,
}

impl WatchStream {
    /// Runs `work` on the watchers directly, without access to the store.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Watchers, StreamId) -> T) -> T {
        work(&mut self.watches.state().watchers, self.id)
    }

    /// Runs `work` in the event loop, with access to the store. Returns its result and the store's revision.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Watchers, &AuthStore, StreamId) -> T + Send + 'static,
    ) -> Result<(T, Revision), Status> {
        let watches = Arc::clone(&self.watches);
        let id = self.id;
        let work = move |machine: &AuthStore| {
            let revision = machine.store().revision();
            let mut state = watches.state();
            // Skip the work if the client closed the stream while this closure was queued.
            state.open.contains_key(&id).then(|| (work(&mut state.watchers, machine, id), revision))
        };
        self.node.inspect(work).await.flatten().ok_or_else(rejection::stopped)
    }

    pub(crate) async fn create(
        &self,
        id: Option<WatchId>,
        watch: Watch,
    ) -> Result<(Result<WatchId, BadWatch>, Revision), Status> {
        self.with_store(move |watchers, machine, stream| watchers.create(machine.store(), stream, id, watch))
            .await
    }

    /// Waits until the stream is ready for `take`. This method is cancel safe.
    pub(crate) async fn due(&self) {
        while !self.with(|watchers, stream| watchers.is_due(stream)) {
            self.woken.notified().await;
        }
    }

    /// Returns the next messages, possibly none, and the permissions as of their revision. The messages are
    /// lost if this is cancelled.
    pub(crate) async fn take(&self) -> Result<(Vec<Notice>, Access), Status> {
        let take = |watchers: &mut Watchers, machine: &AuthStore, stream| {
            (watchers.take(machine.store(), stream), machine.access().clone())
        };
        Ok(self.with_store(take).await?.0)
    }

    /// Waits for the next messages.
    pub(crate) async fn next(&self) -> Result<Vec<Notice>, Status> {
        loop {
            self.due().await;
            let (notices, _) = self.take().await?;
            if !notices.is_empty() {
                return Ok(notices);
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut state = self.watches.state();
        state.open.remove(&self.id);
        state.watchers.close(self.id);
    }
}
