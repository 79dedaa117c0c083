//! The thread that moves frames between the sockets of the hosts and the [`Switch`].
//!
//! Frames are only sent while the state is locked, so no host's IP packet can cross a link after the call
//! that cuts it returns.

use std::collections::BTreeMap;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nemesis::NodeId;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::unistd;

use crate::capture::Capture;
use crate::switch::{Output, Switch};
use crate::sys;

/// The maximum number of frames to read from one host in a row, so that it can't starve the others.
const BATCH: usize = 32;
/// The size of the read buffer. It fits any frame, because the MTU is 1,500 bytes.
const MAX_FRAME_LEN: usize = 2048;

/// The running switch. Its thread ends when this is dropped.
pub(crate) struct Forwarder {
    shared: Arc<Shared>,
    wake: PipeWriter,
}

struct Shared {
    started: Instant,
    state: Mutex<State>,
    /// A mutex that is held while waiting for `state`, so that a busy thread can't keep reacquiring `state`
    /// and starve other threads.
    turn: Mutex<()>,
}

pub(crate) struct State {
    pub(crate) switch: Switch,
    pub(crate) ports: Ports,
    /// The error that stopped the forwarding thread, if any.
    pub(crate) failure: Option<String>,
}

/// The ports of the switch.
pub(crate) struct Ports {
    /// A packet socket or a TAP device for each host.
    sockets: Arc<BTreeMap<NodeId, OwnedFd>>,
    pub(crate) capture: Option<Capture>,
    overflows: u64,
}

impl Forwarder {
    pub(crate) fn start(
        switch: Switch,
        sockets: BTreeMap<NodeId, OwnedFd>,
        capture: Option<Capture>,
    ) -> io::Result<Forwarder> {
        let ports = Ports { sockets: Arc::new(sockets), capture, overflows: 0 };
        let state = Mutex::new(State { switch, ports, failure: None });
        let shared = Arc::new(Shared { started: Instant::now(), state, turn: Mutex::default() });
        let (woken, wake) = io::pipe()?;
        let forwarder = Forwarder { shared: Arc::clone(&shared), wake };
        thread::Builder::new().name("switch".to_owned()).spawn(move || {
            let failure = shared.forward(&woken).err();
            shared.lock().failure = failure.map(|error| error.to_string());
        })?;
        Ok(forwarder)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.lock()
    }

    /// Calls `change` with the switch and the current time, and then wakes the forwarding thread.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Switch, Duration) -> T) -> io::Result<T> {
        self.change_state(|state, now| change(&mut state.switch, now))
    }

    /// Like [`Forwarder::change`], but `change` also gets access to the ports, so that it can send frames.
    pub(crate) fn change_state<T>(&self, change: impl FnOnce(&mut State, Duration) -> T) -> io::Result<T> {
        let changed = change(&mut self.lock(), self.shared.started.elapsed());
        // Wake the forwarding thread, because the change may have made queued frames due.
        (&self.wake).write_all(&[0]).map_err(crate::cannot("reach the switch"))?;
        Ok(changed)
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.state.lock().expect("the switch does not panic")
    }

    fn forward(&self, mut woken: &PipeReader) -> io::Result<()> {
        let sockets = Arc::clone(&self.lock().ports.sockets);
        let sources = sockets.values().map(OwnedFd::as_fd).chain([woken.as_fd()]);
        let mut sources: Vec<PollFd<'_>> = sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        let is_ready = |source: &PollFd<'_>| source.any() != Some(false);
        let mut buffer = [0; MAX_FRAME_LEN];
        let mut due = None::<Duration>;
        loop {
            match ppoll(&mut sources, due.map(|due| due.saturating_sub(self.started.elapsed()).into()), None)
            {
                Err(Errno::EINTR) => continue,
                polled => polled?,
            };
            if sources.last().is_some_and(is_ready) && woken.read(&mut buffer)? == 0 {
                return Ok(());
            }
            let State { switch, ports, .. } = &mut *self.lock();
            for ((host, socket), _) in sockets.iter().zip(&sources).filter(|(_, source)| is_ready(source)) {
                for _ in 0..BATCH {
                    match unistd::read(socket, &mut buffer) {
                        Ok(length) => switch.receive(self.started.elapsed(), *host, &buffer[..length], ports),
                        Err(Errno::EAGAIN) => break,
                        Err(error) => return Err(error.into()),
                    }
                }
            }
            due = switch.advance(self.started.elapsed(), ports);
        }
    }
}

impl Ports {
    /// Returns the number of frames dropped because kernel buffers were full.
    pub(crate) fn overflows(&mut self) -> u64 {
        self.overflows += self.sockets.values().flat_map(sys::overflows).map(u64::from).sum::<u64>();
        self.overflows
    }
}

impl Output for Ports {
    fn deliver(&mut self, to: NodeId, frame: &[u8], remark: Option<&str>) {
        self.overflows += u64::from(unistd::write(&self.sockets[&to], frame).is_err());
        if let Some(capture) = &mut self.capture {
            capture.frame(frame, remark);
        }
    }

    fn discard(&mut self, to: NodeId, frame: &[u8], why: &str) {
        if let Some(capture) = &mut self.capture {
            capture.frame(frame, Some(&format!("{why}, on its way to {to}")));
        }
    }
}
