//! Checks the history during the run, so that the run can end at the first violation.
//!
//! Each history line is also sent to the checker threads. They lag behind by the duration of the oldest
//! in-flight op, and end the run as soon as they find a violation. The verdict still comes from a check of
//! the whole history after the run.
//!
//! Lines wait in a bounded queue. If a checker can't keep up, recording blocks. This slows the clients down,
//! but loses no lines.

use std::any::Any;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use checker::{Verdict, Witness};
use tokio_util::sync::CancellationToken;

/// The capacity of each checker's queue, in lines.
const QUEUE_CAPACITY: usize = 1 << 16;

/// A type-erased history line. Erasing its type avoids compiling the channel code once per workload.
pub(crate) type AnyLine = Box<dyn Any + Send>;

/// The channels to the running checks. Dropping them tells the checks that the history is complete.
#[derive(Default)]
pub(crate) struct Feeds(Vec<SyncSender<AnyLine>>);

impl Feeds {
    /// Sends a copy of a line to each check.
    pub(crate) fn send(&mut self, copy_line: &dyn Fn() -> AnyLine) {
        // Drop the checks that have closed their channel, which they do after finding a violation.
        self.0.retain(|check| check.send(copy_line()).is_ok());
    }
}

/// Runs each checker that can detect a violation early on its own thread.
pub(crate) struct OnlineCheck {
    /// Cancelled at the first violation.
    ending: CancellationToken,
    /// The first violation.
    found: Arc<OnceLock<Witness>>,
    threads: Vec<JoinHandle<()>>,
}

impl OnlineCheck {
    /// Creates an empty set of checks. The first violation will cancel `ending`.
    pub(crate) fn new(ending: CancellationToken) -> OnlineCheck {
        OnlineCheck { ending, found: Arc::default(), threads: Vec::new() }
    }

    /// Runs `check` on a new thread, and adds its channel to `feeds`. It ends at a violation or after the
    /// last history line.
    pub(crate) fn add(
        &mut self,
        feeds: &mut Feeds,
        check: Box<dyn FnOnce(Receiver<AnyLine>) -> Verdict + Send>,
    ) {
        let (sender, lines) = sync_channel(QUEUE_CAPACITY);
        feeds.0.push(sender);
        let found = Arc::clone(&self.found);
        let ending = self.ending.clone();
        self.threads.push(std::thread::spawn(move || {
            if let Verdict::Invalid { witness } = check(lines) {
                // If two checkers find a violation, the first one counts.
                let _ = found.set(*witness);
                ending.cancel();
            }
        }));
    }

    /// Returns a token that is cancelled at the first violation, or when the run is cancelled.
    pub(crate) fn ending(&self) -> &CancellationToken {
        &self.ending
    }

    /// The violation, if one was found so far.
    pub(crate) fn found(&self) -> Option<&Witness> {
        self.found.get()
    }

    /// Waits for the checks to finish, and describes the first violation. The [`Feeds`] must be dropped
    /// first.
    pub(crate) fn conclude(self) -> Option<String> {
        for thread in self.threads {
            thread.join().expect("checkers do not panic");
        }
        self.found.get().map(|witness| witness.sentence.clone())
    }
}
