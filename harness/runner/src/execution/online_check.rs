//! Checks the history while the run goes on, so that the run can end at the first violation.
//!
//! Every line also goes to the threads of this check. They lag behind by the longest open op, and end the run as
//! soon as a result cannot be explained. The verdict of the run comes from the whole history afterwards, with
//! all the evidence, as without this check.
//!
//! Lines wait in a queue of bounded length. If the check cannot keep up, recording waits for it: that slows the
//! clients down and loses nothing.

use std::any::Any;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use checker::{Verdict, Witness};
use tokio_util::sync::CancellationToken;

/// How many lines may wait to be checked.
const WAITING: usize = 1 << 16;

/// A line of any workload. Erasing its type avoids compiling the channel code once per workload.
pub(crate) type AnyLine = Box<dyn Any + Send>;

/// The channels to the running checks. Dropping them tells the checks that the history is complete.
#[derive(Default)]
pub(crate) struct Feeds(Vec<SyncSender<AnyLine>>);

impl Feeds {
    /// Sends a copy of a line to each check.
    pub(crate) fn send(&mut self, copy_line: &dyn Fn() -> AnyLine) {
        // A check closes its channel when it finds a violation.
        self.0.retain(|check| check.send(copy_line()).is_ok());
    }
}

/// One thread for each checker of the workload.
pub(crate) struct OnlineCheck {
    /// Cancelled at the first violation.
    ending: CancellationToken,
    /// That violation.
    found: Arc<OnceLock<Witness>>,
    threads: Vec<JoinHandle<()>>,
}

impl OnlineCheck {
    /// No check so far. The first violation will cancel `ending`.
    pub(crate) fn new(ending: CancellationToken) -> OnlineCheck {
        OnlineCheck { ending, found: Arc::default(), threads: Vec::new() }
    }

    /// Starts a check, which ends at a violation or after the last line.
    pub(crate) fn add(
        &mut self,
        feeds: &mut Feeds,
        check: Box<dyn FnOnce(Receiver<AnyLine>) -> Verdict + Send>,
    ) {
        let (sender, lines) = sync_channel(WAITING);
        feeds.0.push(sender);
        let (found, ending) = (Arc::clone(&self.found), self.ending.clone());
        self.threads.push(std::thread::spawn(move || {
            if let Verdict::Invalid { witness } = check(lines) {
                // If two checkers find a violation, the first one counts.
                let _ = found.set(*witness);
                ending.cancel();
            }
        }));
    }

    /// Is cancelled at the first violation, and when the run is.
    pub(crate) fn ending(&self) -> &CancellationToken {
        &self.ending
    }

    /// The violation, if one was found so far.
    pub(crate) fn found(&self) -> Option<&Witness> {
        self.found.get()
    }

    /// Waits until the last lines are checked. All senders of lines must be gone.
    pub(crate) fn conclude(self) -> Option<String> {
        for thread in self.threads {
            thread.join().expect("checkers do not panic");
        }
        self.found.get().map(|witness| witness.sentence.clone())
    }
}
