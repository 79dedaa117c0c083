//! Waiting for files: `poll`, `select`, `epoll_wait`, and reads and writes that would block.
//!
//! The tracer polls its copies of the descriptors without blocking. All threads that could make them ready
//! are stopped, so the result doesn't depend on real time.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;

use super::call::{Call, CallResult, Reply, SUCCESS, int, size};
use super::clocks::{MICROSECOND, MILLISECOND, NANOSECOND, read_time, write_time};
use super::files::FileId;
use super::signals::has_signal;
use super::waits::Wait;
use super::{Tracer, forks};
use crate::network::SocketId;
use crate::scheduler::{ThreadId, Time, Wakeup};
use crate::sys;

/// The maximum number of files per call. The tracer needs a descriptor for each.
const MAX_FILES: usize = 1024;
/// For each of the three `select` sets: the events to poll for, and the unrequested events to ignore.
const SELECT_EVENTS: [(PollFlags, PollFlags); 3] = [
    (PollFlags::POLLIN, PollFlags::empty()),
    (PollFlags::POLLOUT, PollFlags::POLLHUP),
    (PollFlags::POLLPRI, PollFlags::POLLHUP.union(PollFlags::POLLERR)),
];

pub(super) struct Watched {
    file: OwnedFd,
    events: PollFlags,
    ignored: PollFlags,
}

impl Watched {
    pub(super) fn new(file: OwnedFd, events: PollFlags) -> Watched {
        Watched { file, events, ignored: PollFlags::empty() }
    }

    fn entry(&self) -> libc::pollfd {
        libc::pollfd { fd: self.file.as_raw_fd(), events: self.events.bits(), revents: 0 }
    }

    fn reported(&self, entry: libc::pollfd) -> PollFlags {
        PollFlags::from_bits_retain(entry.revents).difference(self.ignored)
    }
}

/// The kind of call that is waiting for files, with the data needed to write its result.
pub(super) enum WaitKind {
    Transfer,
    /// A call in a cluster on the socket with this inode, or a write to the pipe with this inode.
    Socket(SocketId),
    /// A read of this `signalfd`.
    Signal(FileId),
    Epoll,
    /// The program's array of `pollfd`, and the position in it of each watched file.
    Poll {
        entries: Vec<[u8; 8]>,
        positions: Vec<usize>,
    },
    /// A `select` call, with the set index (read, write or except) and the descriptor of each watched file.
    Select {
        members: Vec<(usize, usize)>,
    },
}

pub(super) struct FileWait {
    kind: WaitKind,
    files: Vec<Watched>,
    deadline: Option<Time>,
    /// The signal mask that a call such as `ppoll` installs while it waits.
    pub(super) blocked: Option<u64>,
}

impl FileWait {
    pub(super) fn new(kind: WaitKind, files: Vec<Watched>) -> FileWait {
        FileWait { kind, files, deadline: None, blocked: None }
    }
}

/// Returns the current events of each file.
fn events(files: &[Watched]) -> Result<Vec<PollFlags>, Errno> {
    let mut entries: Vec<_> = files.iter().map(Watched::entry).collect();
    poll(&mut entries)?;
    Ok(files.iter().zip(&entries).map(|(watched, entry)| watched.reported(*entry)).collect())
}

fn poll(entries: &mut [libc::pollfd]) -> Result<(), Errno> {
    while !entries.is_empty() {
        // Let concurrent program starts finish first. Their forked children hold copies of our pipes, which
        // would hide an end of file.
        forks::wait_for_exec();
        match sys::poll_now(entries) {
            Err(Errno::EINTR) => {}
            result => return result,
        }
    }
    Ok(())
}

/// Returns the signal mask that a call installs while it waits.
fn signal_mask(call: &Call) -> Result<Option<u64>, Errno> {
    let [_, _, _, fourth, fifth, sixth] = call.arguments();
    let address = match call.number() {
        libc::SYS_ppoll => fourth,
        libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2 => fifth,
        libc::SYS_pselect6 if sixth != 0 => call.read_words::<1>(sixth)?[0],
        _ => 0,
    };
    if address == 0 {
        return Ok(None);
    }
    Ok(Some(call.read_words::<1>(address)?[0]))
}

fn any_ready(events: &[PollFlags]) -> bool {
    events.iter().any(|events| !events.is_empty())
}

/// Converts a timeout in milliseconds. A negative value means no timeout.
fn milliseconds(argument: u64) -> Option<Time> {
    Time::try_from(int(argument)).ok().map(|count| count * MILLISECOND)
}

fn select_unit(call: &Call) -> Time {
    if call.number() == libc::SYS_select { MICROSECOND } else { NANOSECOND }
}

/// The size of each `select` set, in bytes.
fn set_size(call: &Call) -> usize {
    usize::try_from(int(call.arguments()[0])).unwrap_or(0).min(MAX_FILES).div_ceil(64) * 8
}

impl Tracer {
    pub(super) fn epoll_wait(&mut self, call: &Call) -> CallResult {
        let [descriptor, _, _, timeout, ..] = call.arguments();
        let timeout = match call.number() {
            libc::SYS_epoll_pwait2 => read_time(call, timeout, NANOSECOND)?,
            _ => milliseconds(timeout),
        };
        let watched = Watched::new(self.copy_descriptor(call, int(descriptor))?, PollFlags::POLLIN);
        self.wait_for_files(call, FileWait::new(WaitKind::Epoll, vec![watched]), timeout)
    }

    pub(super) fn poll(&mut self, call: &Call) -> CallResult {
        let [address, count, timeout, ..] = call.arguments();
        let timeout = match call.number() {
            libc::SYS_ppoll => read_time(call, timeout, NANOSECOND)?,
            _ => milliseconds(timeout),
        };
        if size(count) > MAX_FILES {
            return Err(Errno::EINVAL);
        }
        let mut entries = vec![[0; size_of::<libc::pollfd>()]; size(count)];
        call.read(address, entries.as_flattened_mut())?;

        let (mut files, mut positions) = (Vec::new(), Vec::new());
        for (position, entry) in entries.iter_mut().enumerate() {
            let descriptor = i32::from_ne_bytes([entry[0], entry[1], entry[2], entry[3]]);
            let events = PollFlags::from_bits_retain(i16::from_ne_bytes([entry[4], entry[5]]));
            entry[6..].fill(0);
            if descriptor >= 0 {
                let file = match self.copy_descriptor(call, descriptor) {
                    // Let the kernel run the `poll`. With a closed descriptor, the call returns without
                    // blocking.
                    Err(Errno::EBADF) => return Ok(Reply::Kernel),
                    copy => copy?,
                };
                files.push(Watched::new(file, events));
                positions.push(position);
            }
        }
        self.wait_for_files(call, FileWait::new(WaitKind::Poll { entries, positions }, files), timeout)
    }

    pub(super) fn select(&mut self, call: &Call) -> CallResult {
        let [count, readable, writable, urgent, timeout, _] = call.arguments();
        let timeout = read_time(call, timeout, select_unit(call))?;
        let (mut files, mut members) = (Vec::new(), Vec::new());
        for (set, address) in [readable, writable, urgent].into_iter().enumerate() {
            if address == 0 {
                continue;
            }
            let mut bits = vec![0; set_size(call)];
            call.read(address, &mut bits)?;
            for (descriptor, bit) in (0..int(count)).zip(0..8 * bits.len()) {
                if bits[bit / 8] & (1 << (bit % 8)) != 0 {
                    let file = self.copy_descriptor(call, descriptor)?;
                    let (events, ignored) = SELECT_EVENTS[set];
                    files.push(Watched { file, events, ignored });
                    members.push((set, bit));
                }
            }
        }
        self.wait_for_files(call, FileWait::new(WaitKind::Select { members }, files), timeout)
    }

    pub(super) fn wait_for_files(
        &mut self,
        call: &Call,
        mut wait: FileWait,
        timeout: Option<Time>,
    ) -> CallResult {
        if !self.signal_files.is_empty()
            && matches!(wait.kind, WaitKind::Poll { .. } | WaitKind::Select { .. })
        {
            for watched in &wait.files {
                self.claim_signal_file(call.process, FileId::from_file(&watched.file)?);
            }
        }
        wait.deadline = timeout.map(|delay| self.after(delay));
        let mut events = events(&wait.files)?;
        if let WaitKind::Socket(id) = wait.kind
            && wait.files[0].events == PollFlags::POLLOUT
            && !any_ready(&events)
        {
            let now = self.scheduler.now();
            self.hosts().network.make_room(id, now)?;
            events = self::events(&wait.files)?;
        }
        if any_ready(&events) {
            return self.report(call, wait, &events);
        }
        if timeout != Some(0) {
            // A pending signal that the call unblocks interrupts it immediately.
            wait.blocked = signal_mask(call)?;
            if wait.blocked.is_some() && has_signal(call.thread, wait.blocked) {
                return Ok(Reply::Kernel);
            }
            self.scheduler.wait(call.thread, wait.deadline);
        } else if self.scheduler.record_empty_poll(call.thread) {
            // The thread is busy-polling, so make it sleep. Input still wakes it immediately.
            self.scheduler.force_sleep(call.thread, 0);
        } else {
            return self.report(call, wait, &events);
        }
        Ok(Reply::Wait(Wait::Files(wait)))
    }

    /// Wakes the threads whose files are ready.
    pub(super) fn wake_for_files(&mut self) -> Result<(), Errno> {
        let mut waiters: Vec<(ThreadId, &Watched)> = Vec::with_capacity(self.threads.len());
        let mut entries = Vec::with_capacity(self.threads.len());
        for thread in &self.threads {
            let Some((_, Wait::Files(wait))) = &thread.stopped_in else { continue };
            for watched in &wait.files {
                waiters.push((thread.id, watched));
                entries.push(watched.entry());
            }
        }
        poll(&mut entries)?;
        for ((thread, watched), entry) in waiters.iter().zip(&entries) {
            if entry.revents != 0 && !watched.reported(*entry).is_empty() {
                self.scheduler.wake(*thread);
            }
        }
        Ok(())
    }

    pub(super) fn end_file_wait(
        &mut self,
        call: &Call,
        wait: FileWait,
        wakeup: Wakeup,
        is_signalled: bool,
    ) -> CallResult {
        let events = events(&wait.files)?;
        if any_ready(&events) || wakeup == Wakeup::TimedOut {
            return self.report(call, wait, &events);
        }
        if is_signalled && has_signal(call.thread, wait.blocked) {
            // Let the kernel interrupt reads, writes and calls with a signal mask, because only it can apply
            // `SA_RESTART` and change the mask. The call won't block, since a signal is pending.
            return if matches!(wait.kind, WaitKind::Transfer | WaitKind::Socket(_) | WaitKind::Signal(_))
                && call.number() != libc::SYS_connect
                || wait.blocked.is_some()
            {
                Ok(Reply::Kernel)
            } else {
                Err(Errno::EINTR)
            };
        }
        // Keep waiting, because another thread has consumed the input or the signal.
        self.scheduler.wait(call.thread, wait.deadline);
        Ok(Reply::Wait(Wait::Files(wait)))
    }

    /// Completes a waiting call, given the events of each watched file. If there are no events, the call has
    /// timed out.
    fn report(&mut self, call: &Call, mut wait: FileWait, events: &[PollFlags]) -> CallResult {
        if events.iter().any(|events| events.contains(PollFlags::POLLIN)) {
            self.scheduler.got_input(call.thread);
        }
        let ready = events.iter().filter(|events| !events.is_empty()).count();
        let [first, readable, writable, urgent, timeout, _] = call.arguments();
        match wait.kind {
            WaitKind::Transfer | WaitKind::Epoll if ready > 0 => return Ok(Reply::Kernel),
            WaitKind::Socket(id) if ready > 0 => return self.use_socket(call, id, wait.files.remove(0).file),
            WaitKind::Signal(id) if ready > 0 => return self.read_signal(call, id),
            WaitKind::Transfer | WaitKind::Socket(_) | WaitKind::Signal(_) => return Err(Errno::EAGAIN),
            WaitKind::Epoll => return SUCCESS,
            WaitKind::Poll { mut entries, positions } => {
                for (position, events) in positions.into_iter().zip(events) {
                    entries[position][6..].copy_from_slice(&events.bits().to_ne_bytes());
                }
                call.write(first, entries.as_flattened())?;
            }
            WaitKind::Select { members } => {
                let mut sets = [(); 3].map(|()| vec![0; set_size(call)]);
                for ((set, bit), events) in members.into_iter().zip(events) {
                    sets[set][bit / 8] |= u8::from(!events.is_empty()) << (bit % 8);
                }
                for (address, set) in [readable, writable, urgent].into_iter().zip(sets) {
                    if address != 0 {
                        call.write(address, &set)?;
                    }
                }
                write_time(call, timeout, self.time_left(wait.deadline.unwrap_or(0)), select_unit(call))?;
            }
        }
        Ok(Reply::Value(ready as u64))
    }
}
