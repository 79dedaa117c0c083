//! Projections on one node: their state, and the services `Projections` and `Queries`.
//!
//! Events in the `$projections` stream define the projections, so all nodes have the same set. Each node
//! computes their state on a separate thread (`folding`), saves it periodically (`state_files`), and serves
//! queries from it (`service`). `rebuilds` and `snapshots` serve the subcommands of those names.

mod definitions;
mod folding;
mod listings;
mod rebuilds;
mod service;
mod snapshots;
mod state_files;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use projections::registry::Entry;
use projections::{Fold, Id, RebuildState, Registry, Runner, Storage};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::timeout;
use tonic::Status;

use self::rebuilds::WatchNode;
use self::snapshots::SnapshotRequest;
use crate::admin::{self, Call as _};

pub(crate) use definitions::Outputs;
pub(crate) use folding::{Node, start};
pub(crate) use listings::Listings;
pub(crate) use rebuilds::{NodeProgress, StartRebuild};
pub(crate) use service::Service;
pub(crate) use snapshots::{ListSnapshots, Snapshot, TakeSnapshot};
pub(crate) use state_files::StateFiles;

/// The maximum time to wait for the projection thread to publish its latest states.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);

/// The projection states that are published to request handlers. Clones share them.
#[derive(Clone)]
pub(crate) struct Projections {
    known: Arc<Mutex<Published>>,
    /// True if a request is waiting for updated states.
    is_asked: Arc<AtomicBool>,
    /// The lowest position at which a waiting request needs records. Projections that haven't reached it are
    /// published without records, because sharing records forces later events to copy them on write.
    needed: Arc<AtomicU64>,
    /// Changes whenever there are new states.
    progress: watch::Sender<()>,
    /// Wakes the projection thread.
    wake: Arc<Notify>,
    snapshots: mpsc::Sender<SnapshotRequest>,
}

/// A copy of the definitions and states of all projections, which the projection thread publishes for request
/// handlers.
#[derive(Clone, Default)]
struct Published {
    registry: Registry,
    /// The state of each version that the registry has.
    folds: BTreeMap<Id, PublishedState>,
    /// The registry includes all events up to this position.
    position: u64,
}

/// The published state of a projection version.
#[derive(Clone)]
struct PublishedState {
    /// The state without its records.
    fold: Fold,
    /// The most recently published copy of the state that includes its records. It is only made on request,
    /// so it may be older than `fold`.
    whole: Option<Fold>,
    /// The number of records.
    records: usize,
    /// The number of emitted events that haven't yet been seen in the output stream.
    waiting: usize,
    /// The latest rebuild: the position of its request, and its progress.
    rebuild: Option<(u64, RebuildState)>,
}

impl Published {
    /// The version of a projection that answers queries, and its state.
    fn current(&self, name: &str) -> Option<(&Entry, &PublishedState)> {
        let entry = self.registry.entries().get(name)?;
        Some((entry, self.folds.get(&entry.current.id())?))
    }
}

impl Service {
    /// Adds the routes for rebuilds and snapshots.
    pub(crate) fn add_routes(self: &Arc<Self>, router: Router) -> Router {
        let router = admin::route(router, self, |service, caller, call| async move {
            service.start_rebuild(&caller, call).await
        });
        let router =
            admin::route(router, self, |service, _, call| async move { service.watch_rebuild(call).await });
        let router = admin::route(router, self, |service, caller, call| async move {
            service.take_snapshot(&caller, call).await
        });
        admin::route(router, self, |service, caller, call| async move {
            service.list_snapshots(&caller, call).await
        })
    }

    /// Executes another node's request for this node's rebuild progress. Returns `None` if `topic` names a
    /// different RPC.
    pub(crate) async fn answer_peer(&self, topic: &str, call: &Bytes) -> Option<Result<Bytes, Status>> {
        if topic != WatchNode::NAME {
            return None;
        }
        Some(admin::execute(call, |call| self.own_progress(call)).await)
    }
}

impl Projections {
    fn new(snapshots: mpsc::Sender<SnapshotRequest>) -> Projections {
        Projections {
            known: Arc::default(),
            is_asked: Arc::default(),
            needed: Arc::default(),
            progress: watch::Sender::default(),
            wake: Arc::default(),
            snapshots,
        }
    }

    fn known(&self) -> MutexGuard<'_, Published> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the thread to publish its states, with records for the projections that have reached position
    /// `needed`. `progress` signals when they are ready.
    fn ask(&self, needed: u64) {
        self.needed.fetch_min(needed, Ordering::AcqRel);
        self.is_asked.store(true, Ordering::Release);
        self.wake.notify_one();
    }

    /// Returns the published states once the registry has reached `position`, or older states after a
    /// timeout. States that have reached `needed` include their records.
    async fn latest(&self, position: u64, needed: u64) -> Published {
        let mut progress = self.progress.subscribe();
        let changed = async {
            loop {
                self.ask(needed);
                if progress.changed().await.is_err() || self.known().position >= position {
                    break;
                }
            }
        };
        let _ = timeout(PUBLISH_TIMEOUT, changed).await;
        self.known().clone()
    }

    /// Frees the published records, unless a request is waiting. Otherwise, new events would have to copy the
    /// records that they change, and even one record can be large.
    fn free_records(&self) {
        if self.progress.receiver_count() > 0 {
            return;
        }
        let all: Vec<Fold> = self.known().folds.values_mut().filter_map(|shown| shown.whole.take()).collect();
        // Free the records after releasing the lock, because freeing them can be slow.
        drop(all);
    }

    /// Publishes the latest states, if a request has asked for them.
    fn publish(&self, runner: &Runner<impl Storage>) {
        if !self.is_asked.swap(false, Ordering::AcqRel) {
            return;
        }
        let needed = self.needed.swap(u64::MAX, Ordering::AcqRel);
        let shown = |fold: &Fold| {
            let id = fold.version().id();
            let (records, waiting) = (fold.records().len(), runner.waiting(&id));
            let whole = (fold.position() >= needed).then(|| fold.clone());
            let rebuild = runner.rebuild(&id);
            (id, PublishedState { fold: fold.without_records(), whole, records, waiting, rebuild })
        };
        let folds = runner.folds().map(shown).collect();
        let mut latest =
            Published { registry: runner.registry().clone(), folds, position: runner.position() };
        let mut known = self.known();
        for (id, shown) in &mut latest.folds {
            // Carry over the previously published records, which another request may still need. Drop them if
            // the projection has failed or was just rebuilt.
            let Some(before) = known.folds.get_mut(id) else { continue };
            let was_rebuilt =
                matches!(shown.rebuild, Some((_, RebuildState::Done))) && shown.rebuild != before.rebuild;
            if shown.whole.is_none() && shown.fold.failure().is_none() && !was_rebuilt {
                shown.whole = before.whole.take();
            }
        }
        let before = std::mem::replace(&mut *known, latest);
        drop(known);
        self.progress.send_replace(());
        // Free the previous states outside the lock, because freeing a large state is slow.
        drop(before);
    }
}
