//! The interface through which faults act on a running node.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use nemesis_net::Process;
use nemesis_net::process::Ending;
use nix::sys::signal::Signal;

/// A running node, which is either a process group or a container. See [`Process`] for the methods that have
/// no docs here.
pub(crate) trait NodeProcess: Send + Sync {
    fn pid(&self) -> u32;

    fn ended(&mut self) -> io::Result<Option<ExitStatus>>;

    /// True if the node turned out to be a one-time job, and has done its work. That doesn't count as an
    /// exit, and faults skip the node.
    fn has_finished(&self) -> bool {
        false
    }

    fn halt(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn strike(&mut self) -> io::Result<bool>;

    fn strike_immediately(&mut self) -> io::Result<bool> {
        self.strike()
    }

    fn wait(&mut self, earlier: bool) -> io::Result<Ending>;

    fn kill(&mut self) -> io::Result<Ending> {
        let earlier = self.strike()?;
        self.wait(earlier)
    }

    fn stop_with(&mut self, signal: Signal, timeout: Duration) -> io::Result<Ending>;

    /// Stops the node at the end of the run.
    fn shut_down(&mut self, signal: Signal, timeout: Duration) -> io::Result<Ending> {
        self.stop_with(signal, timeout)
    }

    fn suspend(&mut self) -> io::Result<()> {
        self.pause()
    }

    fn pause(&mut self) -> io::Result<()>;

    fn await_standstill(&mut self) -> io::Result<Option<char>>;

    fn state(&mut self) -> io::Result<Option<char>>;

    fn resume(&mut self) -> io::Result<Option<char>>;
}

impl NodeProcess for Process {
    fn pid(&self) -> u32 {
        Process::pid(self)
    }

    fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        Process::ended(self)
    }

    fn halt(&mut self) -> io::Result<()> {
        Process::halt(self)
    }

    fn strike(&mut self) -> io::Result<bool> {
        Process::strike(self)
    }

    fn strike_immediately(&mut self) -> io::Result<bool> {
        Process::strike_immediately(self)
    }

    fn wait(&mut self, earlier: bool) -> io::Result<Ending> {
        Process::wait(self, earlier)
    }

    fn stop_with(&mut self, signal: Signal, timeout: Duration) -> io::Result<Ending> {
        Process::stop_with(self, signal, timeout)
    }

    fn suspend(&mut self) -> io::Result<()> {
        Process::suspend(self)
    }

    fn pause(&mut self) -> io::Result<()> {
        Process::pause(self)
    }

    fn await_standstill(&mut self) -> io::Result<Option<char>> {
        Process::await_standstill(self)
    }

    fn state(&mut self) -> io::Result<Option<char>> {
        Process::state(self)
    }

    fn resume(&mut self) -> io::Result<Option<char>> {
        Process::resume(self)
    }
}
