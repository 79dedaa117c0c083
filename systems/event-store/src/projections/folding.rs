//! Applies new events to all projections. This runs on a separate thread, so it never blocks the node's event
//! loop.

use std::thread;
use std::time::{Duration, Instant};

use events::access::AuthStore;
use events::cursor::Source;
use events::{Append, Reply, View};
use node::Handle;
use projections::{Options, Runner};
use replica::CallOutcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::snapshots::SnapshotRequest;
use super::{Projections, StateFiles};
use crate::files::EventFiles;
use crate::metrics::{Figures, Metric};
use crate::notifier::Notifier;
use crate::writing::Writer;

/// How often to poll for new events when no notification arrives.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum time that the thread holds one view of the store. Views are copy-on-write, so holding one
/// slows down appends.
const TIME_SLICE: Duration = Duration::from_millis(100);
/// The pause after each round of applying events, so that events are processed in larger batches under load.
const BATCH_DELAY: Duration = Duration::from_millis(2);
/// The capacity of the queue for appending emitted events.
const APPENDS: usize = 16;
/// The capacity of the queue of projection snapshot requests.
const SNAPSHOTS: usize = 16;

/// The parts of the node that the projection thread uses.
pub(crate) struct Node {
    pub(crate) handle: Handle<AuthStore>,
    pub(crate) news: Notifier,
    pub(crate) event_files: EventFiles,
    pub(crate) writer: Writer,
    pub(crate) figures: Figures,
}

/// The projection thread's request for a new view of the store.
struct ViewRequest {
    /// Delay the reply until the store has events after this position, or until the thread is woken for
    /// another reason.
    after: u64,
    /// True if there are no projections, so the view isn't urgent.
    is_idle: bool,
    /// True if emitted events are waiting to be stored, or a replaced projection version is waiting to be
    /// removed. The thread then wakes periodically, even without new events.
    has_output: bool,
    reply: oneshot::Sender<View>,
}

/// Starts the projection thread. `max_memory` limits each projection's state, in bytes.
///
/// # Errors
/// Fails if the thread can't be spawned.
pub(crate) fn start(
    node: Node,
    files: StateFiles,
    options: Options,
    max_memory: u64,
) -> std::io::Result<Projections> {
    let (snapshots, snapshot_requests) = mpsc::channel(SNAPSHOTS);
    let projections = Projections::new(snapshots);
    let (wants, wanted) = mpsc::channel(1);
    let (appends, appended) = mpsc::channel(APPENDS);
    let Node { handle, news, event_files, writer, figures } = node;
    let outputs = writer.outputs.clone();
    tokio::spawn(send_views(handle.clone(), news, projections.clone(), wanted));
    tokio::spawn(append(writer, appended));
    let shared = projections.clone();
    let runner = Runner::new(files, options).with_max_memory(max_memory);
    thread::Builder::new().name("projections".to_owned()).spawn(move || {
        run(runner, &shared, (&handle, &event_files), (&wants, &appends), snapshot_requests, |runner| {
            outputs.update(runner.registry());
            let stopped = runner.folds().filter(|fold| fold.failure().is_some()).count();
            figures.set(Metric::StoppedProjections, stopped);
        });
    })?;
    Ok(projections)
}

/// Replies to each view request from the projection thread, once there are new events or the thread is woken.
async fn send_views(
    handle: Handle<AuthStore>,
    news: Notifier,
    projections: Projections,
    mut wanted: mpsc::Receiver<ViewRequest>,
) {
    let mut all = news.of(&Source::All);
    // Wait for a current view. In a stale view, a projection could be missing and its files would look
    // obsolete.
    handle.caught_up().await;
    while let Some(ViewRequest { after, is_idle, has_output, reply }) = wanted.recv().await {
        let mut is_due = false;
        let view = loop {
            // If there are no projections, poll instead of waking on every event, so that appends aren't
            // slowed down.
            if is_idle && after > 0 && !is_due {
                is_due = timeout(POLL_INTERVAL, projections.wake.notified()).await.is_ok();
            }
            // Reset the receiver before taking the view, so that no later event is missed.
            all.mark_unchanged();
            match handle.stale(()).await {
                CallOutcome::Done(Ok(Reply::View(view))) if view.position() > after || is_due => break view,
                // There are no new events, or the read failed. Wait for an event, a wakeup or the next poll.
                _ => {
                    is_due |= tokio::select! {
                        () = projections.wake.notified() => true,
                        changed = timeout(POLL_INTERVAL, all.changed()) => changed.is_err() && has_output,
                    }
                }
            }
        };
        // Ignore a send error, which means that the projection thread has exited.
        let _ = reply.send(view);
    }
}

/// Appends emitted events. Failures are only logged, because the thread resends events that are missing from
/// the stream.
async fn append(writer: Writer, mut appends: mpsc::Receiver<Append>) {
    while let Some(append) = appends.recv().await {
        for write in append.writes {
            let stream = String::from_utf8_lossy(&write.stream).into_owned();
            if let Err(why) = writer.append_own(write.stream, write.expected, write.events).await {
                tracing::debug!(stream, ?why, "emitted events were not appended");
            }
        }
    }
}

fn run(
    mut runner: Runner<StateFiles>,
    projections: &Projections,
    (handle, event_files): (&Handle<AuthStore>, &EventFiles),
    (wants, appends): (&mpsc::Sender<ViewRequest>, &mpsc::Sender<Append>),
    mut snapshots: mpsc::Receiver<SnapshotRequest>,
    report: impl Fn(&Runner<StateFiles>),
) {
    let mut seen = 0;
    let mut last_error = None;
    let mut too_large = 0;
    loop {
        let (reply, view) = oneshot::channel();
        let is_idle = runner.registry().versions().next().is_none();
        let wanted = ViewRequest { after: seen, is_idle, has_output: runner.has_output(), reply };
        // Exit if either channel is closed, which means that the node is stopping.
        if wants.blocking_send(wanted).is_err() {
            return;
        }
        let Ok(view) = view.blocking_recv() else { return };
        let now = handle.clock().now().wall;
        let end = Instant::now() + TIME_SLICE;
        projections.free_records();
        let advanced = runner.advance(&view, event_files.archive(), now, || Instant::now() < end);
        seen = runner.behind().unwrap_or(u64::MAX).min(view.position());
        drop(view);
        report(&runner);
        let before =
            std::mem::replace(&mut too_large, runner.folds().filter(|fold| fold.is_too_large()).count());
        if too_large > before {
            // A projection has exceeded its memory limit. Publish the states again, which frees the published
            // copy of its records.
            projections.ask(u64::MAX);
        }
        projections.publish(&runner);
        while let Ok(SnapshotRequest { id, reply }) = snapshots.try_recv() {
            // Ignore a send error, which means that the client has disconnected.
            let _ = reply.send(runner.snapshot(&id));
        }
        let status = handle.status().replica;
        let now = handle.clock().now().mono;
        for append in runner.appends(now, status.leader == Some(status.id), appends.capacity()) {
            // The channel can't be full, because `runner.appends` was given its free capacity and this thread
            // is the only sender.
            let _ = appends.try_send(append);
        }
        match advanced {
            Ok(()) => {
                last_error = None;
                thread::sleep(BATCH_DELAY);
            }
            Err(why) => {
                if last_error.as_ref() != Some(&why) {
                    tracing::error!(%why, "some projections cannot continue until these events can be read");
                }
                last_error = Some(why);
                // Pause only briefly after a read error, because the unaffected projections must keep
                // applying new events.
                thread::sleep(TIME_SLICE);
            }
        }
    }
}
