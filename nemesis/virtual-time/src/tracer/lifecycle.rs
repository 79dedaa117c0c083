//! Tracks the creation and exit of a program's processes and threads.
#![expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]

use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, CallResult, Reply, int};
use super::returns::Return;
use super::signals::has_signal;
use super::unsupported::MissingFeature;
use super::vdso::Clock;
use super::waits::Wait;
use crate::process::End;
use crate::scheduler::{Futex, ThreadId, Time};
use crate::sys;

/// A traced process.
pub(super) struct Member {
    pub(super) id: ThreadId,
    pub(super) parent: Option<ThreadId>,
    /// The process's ancestors, including those that have exited.
    pub(super) ancestors: Vec<ThreadId>,
    /// The virtual host that the process runs on. Outside a cluster, this is localhost.
    pub(super) host: Ipv4Addr,
    pub(super) clock: Option<Clock>,
    pub(super) cpu_time: Time,
    pub(super) missing_features: Vec<MissingFeature>,
    pub(super) handle: OwnedFd,
    /// The thread that created this process with `vfork`. It is suspended until this process execs or exits.
    suspended_parent: Option<ThreadId>,
}

pub(super) struct Thread {
    pub(super) id: ThreadId,
    pub(super) process: ThreadId,
    pub(super) stopped_in: Option<(Call, Wait)>,
    /// True if the thread's wait was interrupted by a signal.
    pub(super) is_signalled: bool,
    /// True if only this thread is exiting, rather than its whole process.
    pub(super) is_exiting: bool,
    /// The call that the kernel is executing, if the tracer must act when it returns.
    pub(super) followed: Option<(Call, Return)>,
    /// The number of calls for which the thread wasn't charged virtual time.
    pub(super) free_calls: u32,
    /// True from `exec` until [`Tracer::trap_cpuid`].
    pub(super) needs_cpuid_trap: bool,
    pub(super) cpuid_queries: u64,
    /// The address of the futex that other threads use to join this thread.
    join_address: u64,
}

impl Tracer {
    pub(super) fn is_traced(&self, id: ThreadId) -> bool {
        self.threads.iter().any(|thread| thread.id == id)
    }

    pub(super) fn thread(&mut self, id: ThreadId) -> &mut Thread {
        let thread = &mut self.threads[self.scheduler.position(id)];
        assert_eq!(thread.id, id, "the scheduler has the same threads");
        thread
    }

    pub(super) fn member(&self, id: ThreadId) -> &Member {
        self.members.iter().find(|member| member.id == id).expect("the process is traced")
    }

    pub(super) fn member_mut(&mut self, id: ThreadId) -> &mut Member {
        self.members.iter_mut().find(|member| member.id == id).expect("the process is traced")
    }

    pub(super) fn with_descendants(&self, process: ThreadId) -> Vec<ThreadId> {
        // One pass is enough, because `members` lists parents before their children.
        let mut family = vec![process];
        for member in &self.members {
            if member.parent.is_some_and(|parent| family.contains(&parent)) {
                family.push(member.id);
            }
        }
        family
    }

    pub(super) fn add_thread(&mut self, id: ThreadId, process: ThreadId, join_address: u64) {
        let thread = Thread {
            id,
            process,
            stopped_in: None,
            is_signalled: false,
            is_exiting: false,
            followed: None,
            free_calls: 0,
            needs_cpuid_trap: false,
            cpuid_queries: 0,
            join_address,
        };
        self.threads.push(thread);
        self.scheduler.add(id);
    }

    pub(super) fn add_member(
        &mut self,
        id: ThreadId,
        parent: Option<ThreadId>,
    ) -> Result<&mut Member, Errno> {
        let handle = sys::open_process(id)?;
        let host = parent.map_or(Ipv4Addr::LOCALHOST, |parent| self.member(parent).host);
        let clock = parent.and_then(|parent| self.member(parent).clock);
        let ancestors =
            parent.map_or_else(Vec::new, |parent| [&self.member(parent).ancestors[..], &[parent]].concat());
        if self.hosts.is_none() {
            self.name_process(id);
        }
        Ok(self.members.push_mut(Member {
            id,
            parent,
            ancestors,
            host,
            clock,
            cpu_time: 0,
            missing_features: Vec::new(),
            handle,
            suspended_parent: None,
        }))
    }

    /// Registers a newly created thread or process. Returns true if its creator keeps running.
    pub(super) fn on_clone(&mut self, creator: ThreadId) -> Result<bool, Errno> {
        let call = Call::from_thread(self.thread(creator).process, creator)?;
        let child = int(ptrace::getevent(Pid::from_raw(creator))?.cast_unsigned());
        let [flags, _, _, join_address, ..] = call.arguments();
        let flags = match call.number() {
            libc::SYS_clone => int(flags),
            libc::SYS_vfork => libc::CLONE_VFORK,
            _ => 0,
        };

        // Wait for the child's initial ptrace stop, unless it has already been reported.
        while !self.early_threads.contains(&child) {
            match sys::wait(self.group)? {
                (thread, status) if libc::WIFSTOPPED(status) => self.early_threads.push(thread),
                (thread, _) if thread == child => return Err(Errno::ESRCH),
                (thread, status) => self.on_exit(thread, status),
            }
        }
        self.early_threads.retain(|thread| *thread != child);

        let has_virtual_ids = self.hosts.is_none();
        self.thread(creator).followed = has_virtual_ids.then(|| (call.clone(), Return::Id));
        if flags & libc::CLONE_THREAD != 0 {
            if has_virtual_ids {
                self.ids.name_thread(child);
            }
            self.add_thread(child, call.process, join_address);
            return Ok(true);
        }
        let suspends = flags & libc::CLONE_VFORK != 0;
        self.add_member(child, Some(call.process))?.suspended_parent = suspends.then_some(creator);
        self.add_thread(child, child, 0);
        if suspends {
            self.scheduler.wait(creator, None);
        }
        Ok(!suspends)
    }

    /// Handles a successful `exec`. The calling thread is now the only thread of its process, and its thread
    /// ID equals the PID.
    pub(super) fn on_exec(&mut self, thread: ThreadId) -> Result<(), Errno> {
        let process = self.thread(thread).process;
        self.forget_threads(process);
        self.add_thread(process, process, 0);
        self.resume_parent(process);
        self.prepare_program(process)
    }

    pub(super) fn exit_thread(&mut self, call: &Call) -> CallResult {
        // Delay the main thread's exit until it is the last thread. The kernel wouldn't report the exit
        // before then, so the tracer would hang waiting for it.
        let threads = self.threads.iter().filter(|thread| thread.process == call.process).count();
        if call.thread == call.process && threads > 1 {
            self.scheduler.wait(call.thread, None);
            return Ok(Reply::Wait(Wait::LastThread));
        }
        self.thread(call.thread).is_exiting = true;
        Ok(Reply::Kernel)
    }

    /// Handles the report that a thread has ended.
    pub(super) fn on_exit(&mut self, id: ThreadId, status: i32) {
        let Some(position) = self.threads.iter().position(|thread| thread.id == id) else { return };
        let Thread { process, join_address, is_exiting, .. } = self.threads.remove(position);
        self.scheduler.remove(id);
        if id == process {
            self.on_process_exit(process, status);
        } else if is_exiting {
            for futex in
                [Futex { process: Some(process), address: join_address }, Futex::shared(join_address)]
            {
                self.scheduler.wake_futex(futex, usize::MAX);
            }
            self.wake_for_dead_owner();
            self.wake_waiters(process, |wait| matches!(wait, Wait::LastThread));
        }
    }

    fn on_process_exit(&mut self, process: ThreadId, status: i32) {
        self.check_missing_features(process, ExitStatus::from_raw(status));
        self.forget_threads(process);
        self.resume_parent(process);
        self.timers.retain(|timer| timer.process != process);
        self.hand_over_signal_files(process);
        self.wake_for_dead_owner();
        self.notify_orphans(process);
        let parent = self.member(process).parent;
        self.members.retain(|member| member.id != process);
        self.reap_orphans(process);
        match parent {
            Some(parent) => {
                self.zombies.push((parent, process));
                self.wake_waiters(parent, |wait| matches!(wait, Wait::Child));
                self.interrupt_wait(parent, None);
            }
            None => self.record.end = Some(End::Exited(ExitStatus::from_raw(status))),
        }
    }

    /// Handles the parent-death signals (`PR_SET_PDEATHSIG`) that the kernel sent to the children of an
    /// exited process.
    fn notify_orphans(&mut self, parent: ThreadId) {
        let children = self.members.iter().filter(|member| member.parent == Some(parent));
        for child in children.map(|member| member.id).collect::<Vec<_>>() {
            // If ptrace can't reach a child that should be stopped, its parent-death signal was SIGKILL.
            let is_stopped =
                self.threads.iter().any(|thread| thread.id == child && thread.stopped_in.is_some());
            if is_stopped && ptrace::getregs(Pid::from_raw(child)) == Err(Errno::ESRCH) {
                self.dying.push(child);
            } else {
                self.interrupt_wait(child, None);
            }
        }
    }

    /// Reaps the zombie children of an exited process, which the tracer inherits in a cluster. Otherwise they
    /// would be reaped while another thread is running and possibly inspecting them.
    fn reap_orphans(&mut self, parent: ThreadId) {
        if self.hosts.is_some() {
            for (_, orphan) in self.zombies.extract_if(.., |(other, _)| *other == parent) {
                // Ignore errors, because the parent may have reaped this child before exiting.
                let _ = waitpid(Pid::from_raw(orphan), Some(WaitPidFlag::WNOHANG));
            }
        }
    }

    /// Waits for the process of a killed thread to exit.
    pub(super) fn await_end_of_process(&mut self, thread: ThreadId) -> Result<(), Errno> {
        let Some(thread) = self.threads.iter().find(|other| other.id == thread) else { return Ok(()) };
        let process = thread.process;
        while self.is_traced(process) {
            let (reported, status) = sys::wait(self.group)?;
            if !libc::WIFSTOPPED(status) {
                self.on_exit(reported, status);
            }
        }
        self.await_dying()
    }

    /// Waits for the processes that the kernel is killing because their parent died. Otherwise, other threads
    /// would see them disappear at a nondeterministic time.
    pub(super) fn await_dying(&mut self) -> Result<(), Errno> {
        while let Some(process) = self.dying.pop() {
            self.may_be_ready = true;
            self.await_end_of_process(process)?;
        }
        Ok(())
    }

    /// Kills every process of the program, and waits until all are gone.
    pub(super) fn kill_all(&mut self) {
        // Send no signal if all threads have exited, because the group's ID may have been reused.
        if self.threads.is_empty() {
            return;
        }
        let _ = sys::signal(-self.group, None, libc::SIGKILL);
        while sys::wait(self.group).is_ok() {}
        self.threads.clear();
    }

    /// Passes `wait4` or `waitid` to the kernel once it would not block.
    pub(super) fn await_child(&mut self, call: &Call) -> CallResult {
        let [first, second, third, fourth, ..] = call.arguments().map(int);
        let (only, options) = match call.number() {
            libc::SYS_wait4 => ((first > 0).then_some(first), third),
            _ => ((first.cast_unsigned() == libc::P_PID).then_some(second), fourth),
        };
        let only = only.map(|child| self.ids.to_real(child));
        let is_awaited =
            |parent, child| parent == Some(call.process) && only.is_none_or(|only| only == child);

        self.forget_reaped();
        let has_ended = self.zombies.iter().any(|(parent, child)| is_awaited(Some(*parent), *child));
        let is_running = self.members.iter().any(|member| is_awaited(member.parent, member.id));
        if options & libc::WNOHANG != 0 || has_ended || !is_running || has_signal(call.thread, None) {
            return self.pass_with_real_id(call);
        }
        self.scheduler.wait(call.thread, None);
        Ok(Reply::Wait(Wait::Child))
    }

    /// Removes the zombies that have been reaped.
    pub(super) fn forget_reaped(&mut self) {
        self.zombies.retain(|(_, child)| Path::new(&format!("/proc/{child}")).exists());
    }

    fn wake_waiters(&mut self, process: ThreadId, waits: impl Fn(&Wait) -> bool) {
        for thread in self.threads.iter().filter(|thread| thread.process == process) {
            if thread.stopped_in.as_ref().is_some_and(|(_, wait)| waits(wait)) {
                self.scheduler.wake(thread.id);
            }
        }
    }

    fn resume_parent(&mut self, process: ThreadId) {
        let member = self.members.iter_mut().find(|member| member.id == process);
        let parent = member.and_then(|member| member.suspended_parent.take());
        if let Some(parent) = parent.filter(|parent| self.is_traced(*parent)) {
            self.scheduler.wake(parent);
        }
    }

    fn forget_threads(&mut self, process: ThreadId) {
        for thread in self.threads.extract_if(.., |thread| thread.process == process) {
            self.scheduler.remove(thread.id);
        }
    }
}
