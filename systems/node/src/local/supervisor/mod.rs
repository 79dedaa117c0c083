//! Owns the nodes of a local cluster, and starts and stops their processes.

mod actions;
mod describe;
mod observe;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

pub(super) use self::actions::{Changed, PendingChange};
use super::error::ClusterError;
use super::layout::Layout;
use super::process::Process;
use super::server::Server;
use super::slot::{Slot, State};

/// Nodes that haven't exited this long after SIGTERM are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of lines to show from the end of a node's log if the node fails to start.
const STARTUP_LOG_LINES: usize = 8;

pub(super) struct Supervisor<'a> {
    server: &'a dyn Server,
    program: PathBuf,
    extra_flags: Vec<OsString>,
    /// Declared before `layout`, so that the processes are killed before a temporary directory is deleted.
    slots: Vec<Slot>,
    layout: Layout,
    /// Incremented whenever a process starts, stops or pauses. Responses to earlier polls are ignored.
    epoch: u64,
    /// The last logged messages about the leader and the primary, kept to avoid repeating them.
    announced: [Option<String>; 2],
    /// The leader's note about the whole cluster, as of the last time that the cluster became ready.
    note: String,
    /// Status messages, such as "n2 was killed", that haven't been displayed yet.
    events: Vec<String>,
    /// True until the cluster first becomes ready, or the user runs an action on a node.
    is_starting: bool,
}

impl<'a> Supervisor<'a> {
    /// Starts all members.
    pub(super) fn start(
        server: &'a dyn Server,
        layout: Layout,
        extra_flags: Vec<OsString>,
    ) -> Result<Supervisor<'a>, ClusterError> {
        let mut supervisor = Supervisor {
            server,
            program: std::env::current_exe()?,
            extra_flags,
            slots: layout.members().iter().cloned().map(Slot::new).collect(),
            layout,
            epoch: 0,
            announced: [None, None],
            note: String::new(),
            events: Vec::new(),
            is_starting: true,
        };
        for index in 0..supervisor.slots.len() {
            supervisor.spawn(index)?;
        }
        Ok(supervisor)
    }

    fn spawn(&mut self, index: usize) -> Result<(), ClusterError> {
        let member = &self.slots[index].member;
        let mut flags = self.layout.flags(member);
        flags.extend(self.server.address_flags(&member.node).into_iter().map(OsString::from));
        flags.extend(self.extra_flags.iter().cloned());
        let log = self.layout.log_file(&member.node);
        let process = Process::spawn(&self.program, self.server.name(), &flags, log)?;

        let event = format!("started at {} (PID {})", member.node.client_address(), process.id());
        self.slots[index].process = Some(process);
        self.transition(index, State::Starting, &event);
        Ok(())
    }

    fn signal(&mut self, index: usize, signal: Signal) {
        if let Some(process) = &mut self.slots[index].process {
            process.signal(signal);
        }
    }

    fn transition(&mut self, index: usize, state: State, event: &str) {
        self.slots[index].set_state(state);
        self.events.push(format!("{} {event}", self.slots[index].name()));
        self.next_epoch();
    }

    fn next_epoch(&mut self) {
        self.epoch += 1;
        for slot in &mut self.slots {
            slot.is_current = false;
        }
    }

    /// Marks nodes whose processes have exited as down, and forgets removed nodes. Fails if a node exits with
    /// an error during startup.
    pub(super) fn reap(&mut self) -> Result<(), ClusterError> {
        for index in 0..self.slots.len() {
            let slot = &mut self.slots[index];
            let node = slot.name();
            let Some(process) = &mut slot.process else { continue };
            let Some(exit) = process.exit() else { continue };
            if self.is_starting && exit.is_error() {
                return Err(ClusterError::Startup {
                    node,
                    exit,
                    log: process.last_output(STARTUP_LOG_LINES),
                });
            }
            let event = if exit.is_error() {
                format!("{exit}: {}", process.last_output(1))
            } else {
                exit.to_string()
            };
            self.transition(index, State::Down, &event);
        }

        let has_left = |slot: &mut Slot| slot.member.is_leaving && slot.state == State::Down;
        for slot in self.slots.extract_if(.., has_left) {
            self.events.push(format!("{} has left the cluster", slot.name()));
            self.layout.remove(slot.node())?;
        }
        Ok(())
    }

    /// Stops all nodes. If their data is kept, they get time to close their files.
    pub(super) async fn stop(mut self) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !self.layout.is_temporary() && Instant::now() < deadline {
            let mut is_running = false;
            for process in self.slots.iter_mut().filter_map(|slot| slot.process.as_mut()) {
                is_running |= process.exit().is_none();
                // Send SIGTERM on every iteration. After a single SIGTERM, `cache-server` would wait to hand
                // over its shards. SIGCONT wakes paused nodes.
                process.signal(Signal::SIGTERM);
                process.signal(Signal::SIGCONT);
            }
            if !is_running {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
