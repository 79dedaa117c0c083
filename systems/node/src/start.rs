//! Starting a node: recover its log, then open its listeners and links.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use replica::{Effects, Replica};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wal::{DataDirectoryError, DirectoryDisk, Disk, Hardware, LossyDisk};

use crate::accept::{Accept, Other, Share, raise_descriptor_limit};
use crate::admin::{self, More};
use crate::batching::Batch;
use crate::clock::Clock;
use crate::config::{Config, DiskKind, Listeners};
use crate::event_loop::{Callers, EventLoop};
use crate::handle::{Handle, Machine};
use crate::levels::Levels;
use crate::operators::{Ids, Operators};
use crate::peers::{self, Incoming, Links};
use crate::publish::publish;
use crate::security::{RejectedError, Security, admission, handshakes, transition};
use crate::shared::{DiskMetrics, Shared};
use crate::shutdown::End;
use crate::timers::Timers;

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DataDirectoryError),
    /// The replica cannot be recovered from the stored data.
    #[error(transparent)]
    Replica(#[from] replica::OpenError),
    /// A listener cannot be used.
    #[error("listening: {0}")]
    Listen(#[from] std::io::Error),
    /// The fault injection directory cannot be used.
    #[error("--fault-dir: {0}")]
    FaultDir(std::io::Error),
    /// The running cluster doesn't accept this node's credentials.
    #[error(transparent)]
    Rejected(RejectedError),
}

/// Callbacks of the server that runs a node.
pub struct Hooks<M> {
    /// Called when entries were applied, and once when the node has started. It must not block.
    pub applied: Box<dyn FnMut(&M) + Send>,
    /// Receives each connection to the peer port that does not speak HTTP/2, so that the port can serve a
    /// second protocol.
    pub connected: Option<Arc<dyn Fn(Other) + Send + Sync>>,
    /// Whether a new node may add itself as a learner, through etcd's `Cluster` service on the peer port.
    pub admits: bool,
    /// Returns the server's own health and metrics, shown beside those of the node.
    pub more: Arc<dyn Fn() -> More + Send + Sync>,
}

impl<M> Default for Hooks<M> {
    fn default() -> Hooks<M> {
        Hooks { applied: Box::new(|_| {}), connected: None, admits: false, more: Arc::new(More::default) }
    }
}

/// Starts a node on the current runtime. Blocks until its log is recovered; after that it takes part in the
/// cluster.
///
/// With TLS, [`Hooks::connected`] must use [`Other::into_parts`], because [`Other::stream`] is the bare
/// socket.
///
/// # Errors
/// The node cannot start.
pub async fn start<M: Machine>(
    config: Config,
    security: &Security,
    listeners: Listeners,
    machine: M,
    hooks: Hooks<M>,
) -> Result<Handle<M>, StartError> {
    let (report, reports) = mpsc::unbounded_channel();
    let report = move |ticket, result| {
        // Ignore the error, which only means that the event loop has already stopped.
        let _ = report.send((ticket, result));
    };
    let directory = config.directory.clone();
    let is_new = !directory.join(wal::Identity::FILE).exists();
    let hardware = Hardware::new(config.sync_delay, config.fault_dir.as_deref())?;
    let (disk, figures): (Box<dyn Disk + Send>, DiskMetrics) = match config.disk {
        DiskKind::Real => {
            let disk = DirectoryDisk::open_on(directory, hardware, report)?;
            let figures = DiskMetrics { syncs: disk.sync_times(), unsynced: None };
            (Box::new(disk), figures)
        }
        DiskKind::Lossy => {
            let disk = LossyDisk::open(directory, hardware, report)?;
            let figures = DiskMetrics { syncs: disk.sync_times(), unsynced: Some(disk.unsynced()) };
            tracing::warn!(
                lost = disk.lost_before(),
                "lossy disk, for tests only: unsynced writes are lost when this process ends"
            );
            (Box::new(disk), figures)
        }
    };
    let clock = Clock::open(config.fault_dir.as_deref()).map_err(StartError::FaultDir)?;
    let clock = if config.ignores_jumps { clock.without_jumps() } else { clock };
    let mut effects = Effects::default();
    let level = machine.level();
    let replica = Replica::open(config.replica.clone(), machine, disk, clock.now(), &mut effects)?;
    let status = replica.status();
    tracing::info!(identity = %config.replica.identity, last = %status.last, term = %status.term, "opened");
    transition::resume(security.transition.as_deref(), &config.directory, is_new);

    let stop = CancellationToken::new();
    let tasks = Tasks::new(stop.clone());
    let links = Arc::new(Links::new(&config, security, tasks.clone()));
    let shared =
        Arc::new(Shared::new(status, Arc::clone(&replica.members().now), links, figures, clock.clone()));
    let (queue, requests) = mpsc::channel(config.queue);
    let event_loop = EventLoop {
        replica,
        queue: requests,
        reports,
        timers: Timers::new(rand::random()),
        clock,
        shared: Arc::clone(&shared),
        stop: stop.clone(),
        callers: Callers::new(),
        reclaiming: Vec::new(),
        writes: Batch::new(),
        followed: None,
        levels: Levels::new(config.id()),
        applied: (None, hooks.applied),
    };
    let descriptors = raise_descriptor_limit();
    let incoming: Incoming<M> = Incoming::new(&config, queue.clone(), Arc::clone(&shared), tasks.clone());
    let (ended, end) = watch::channel(None);
    let peer_port = security.check_peer_port(listeners.peers.local_addr()?);
    let handle = Handle { queue, shared: Arc::clone(&shared), stop: stop.clone(), end, peer_port };
    let operators = hooks.admits.then(|| {
        let ids = Ids::for_cluster(&config.replica.identity.cluster[..]);
        Operators::new(handle.clone(), config.id(), ids, env!("CARGO_PKG_VERSION"))
    });
    let tls = security.peers.as_ref();
    if let Some(tls) = tls {
        tls.warn_if_peers_reject(&config.about.peer_urls);
    }
    let share = Share::of_peers(descriptors, handshakes(tls, descriptors));
    tasks.spawn(peers::listen(
        Accept::for_peers(listeners.peers, share, security)?,
        hooks.connected,
        tasks.clone(),
        (incoming, operators),
        stop.clone(),
    ));
    if let Some(admin) = listeners.admin {
        let accept = admin::accept(admin, security.metrics.as_ref())?;
        tasks.spawn(admin::listen(accept, Arc::clone(&shared), hooks.more, stop.clone()));
    }
    tasks.spawn(publish(handle.clone(), config.id(), config.about.clone(), level));
    tokio::spawn(supervise(event_loop.run(effects), tasks.clone(), ended));
    join_peers(&handle, &config, security, &tasks).await.map_err(StartError::Rejected)?;
    Ok(handle)
}

/// Stops the node if its peers reject its credentials. Otherwise, starts the tasks that keep watching them.
async fn join_peers<M: Machine>(
    handle: &Handle<M>,
    config: &Config,
    security: &Security,
    tasks: &Tasks,
) -> Result<(), RejectedError> {
    // Wait for the event loop's first iteration, which opens the links.
    handle.inspect(|_| ()).await;
    if let Err(error) = admission::check_first_responses(&handle.shared, &security.admission).await {
        tasks.fail(End::Rejected(error.clone()));
        handle.ended().await;
        return Err(error);
    }
    let watching = admission::watch(Arc::clone(&handle.shared), Arc::clone(&security.admission), config.id());
    let node = tasks.clone();
    tasks.spawn(async move {
        if let Err(error) = watching.await {
            node.fail(End::Rejected(error));
        }
    });
    if let Some(transition) = security.transition.clone() {
        tasks.spawn(transition::finish(transition, handle.clone(), config.id(), config.directory.clone()));
    }
    Ok(())
}

/// The node's background tasks. They end with the node, and the node stops if one of them panics.
#[derive(Clone)]
pub(crate) struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
    /// The reason why a task has stopped the node, if one has.
    failure: Arc<OnceLock<End>>,
}

impl Tasks {
    fn new(stop: CancellationToken) -> Tasks {
        Tasks { tracker: TaskTracker::new(), stop, failure: Arc::default() }
    }

    /// Stops the node, and makes it report `end` unless another task has failed first.
    fn fail(&self, end: End) {
        self.failure.get_or_init(|| end);
        self.stop.cancel();
    }

    /// Runs a task until it finishes or the node stops. A panic stops the node, which would otherwise look
    /// healthy while missing something essential, such as a peer link.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Boxing avoids compiling tokio's task code once for each kind of task in each server.
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        let tasks = self.clone();
        self.tracker.spawn(async move {
            let running = AssertUnwindSafe(task).catch_unwind();
            tokio::select! {
                end = running => if end.is_err() {
                    tasks.fail(End::Broken);
                },
                () = tasks.stop.cancelled() => {}
            }
        });
    }
}

/// Waits for the event loop to end, then ends all other tasks and reports how the node ended.
async fn supervise<F>(running: F, tasks: Tasks, ended: watch::Sender<Option<End>>)
where
    F: Future<Output = End> + Send + 'static,
{
    let end = tokio::spawn(running).await.unwrap_or(End::Broken);
    tasks.stop.cancel();
    tasks.tracker.close();
    tasks.tracker.wait().await;
    let end = tasks.failure.get().cloned().unwrap_or(end);
    tracing::info!(%end, "ended");
    ended.send_replace(Some(end));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_in_a_task_ends_the_node() {
        let stop = CancellationToken::new();
        let tasks = Tasks::new(stop.clone());
        tasks.spawn(std::future::pending());
        tasks.spawn(async { panic!("as a bug would") });
        let event_loop = async move {
            stop.cancelled().await;
            End::Stopped
        };
        let (ended, end) = watch::channel(None);
        supervise(event_loop, tasks, ended).await;
        assert_eq!(*end.borrow(), Some(End::Broken));
    }
}
