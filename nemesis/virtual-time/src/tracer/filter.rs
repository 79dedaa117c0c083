//! The seccomp filter. It stops a thread at the calls that the tracer handles, and lets others run at full
//! speed.

use nix::libc::{self, c_long, sock_filter};

use super::calls::{EMULATED, LEAKS, UNSUPPORTED};
use super::hosts::CLUSTER_CALLS;
use super::ids::ID_CALLS;
use super::sockets::INTERFACE_REQUESTS;
use super::storage::LOCK_COMMANDS;

/// Calls that fail as on an old kernel. libc probes them in every program and always falls back, so they
/// aren't reported.
const PROBES: &[c_long] = &[libc::SYS_clone3, libc::SYS_rseq];
/// System calls that report success without doing anything. Ignoring `sched_setaffinity` keeps the program on
/// the tracer's core. Outside a cluster, `PROCESS_GROUP_CALLS` are ignored too.
const IGNORED: &[c_long] = &[libc::SYS_sched_setaffinity];
const PROCESS_GROUP_CALLS: &[c_long] = &[libc::SYS_setpgid, libc::SYS_setsid];
/// The offset of the first argument in the filter's input.
const ARGUMENTS: u32 = 16;
/// The number of events that Go asks `epoll_pwait` for.
const GO_POLL_EVENTS: u32 = 128;
const MISSING: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned();

pub(super) fn program(is_cluster: bool) -> Vec<sock_filter> {
    // Load the system call number, which is the first word of the filter's input. The first matching rule
    // wins.
    let mut program = vec![load(0)];
    if is_cluster {
        program.extend(rules_on_arguments());
    }
    let mut add = |calls: &mut dyn Iterator<Item = c_long>, action| {
        program.extend(calls.flat_map(|call| rule(libc::BPF_JEQ, operand(call), action)));
    };
    let mut unsupported = UNSUPPORTED.iter().map(|(call, _)| *call);
    if is_cluster {
        // Don't emulate these calls, because a cluster's PID namespace already makes IDs reproducible.
        add(&mut [libc::SYS_getpid, libc::SYS_getppid].into_iter(), libc::SECCOMP_RET_ALLOW);
        add(&mut CLUSTER_CALLS.iter().map(|(call, _)| *call).chain(unsupported), libc::SECCOMP_RET_TRACE);
    } else {
        add(&mut ID_CALLS.iter().map(|(call, _)| *call), libc::SECCOMP_RET_TRACE);
        add(&mut PROCESS_GROUP_CALLS.iter().copied(), libc::SECCOMP_RET_ERRNO);
        // Fail these calls in the filter. Tracing them would take virtual time, which would change how saved
        // test cases replay.
        add(&mut unsupported, MISSING);
        add(&mut [libc::SYS_sendfile].into_iter(), MISSING);
    }
    add(&mut EMULATED.iter().map(|(call, _)| *call), libc::SECCOMP_RET_TRACE);
    add(&mut LEAKS.iter().map(|(call, _)| *call), libc::SECCOMP_RET_TRACE);
    add(&mut PROBES.iter().copied(), MISSING);
    add(&mut IGNORED.iter().copied(), libc::SECCOMP_RET_ERRNO);
    program.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW));
    program
}

/// Returns seccomp rules for frequent system calls that only need tracing for certain arguments.
fn rules_on_arguments() -> Vec<sock_filter> {
    let changes_file = [(libc::O_CREAT | libc::O_TRUNC).cast_unsigned()];
    [
        pass_polls_of_go(),
        only_if(
            libc::SYS_fcntl,
            1,
            libc::BPF_JEQ,
            &LOCK_COMMANDS.map(|(command, _)| command.cast_unsigned()),
        ),
        only_if(libc::SYS_ioctl, 1, libc::BPF_JEQ, &INTERFACE_REQUESTS.map(operand)),
        only_if(libc::SYS_open, 1, libc::BPF_JSET, &changes_file),
        only_if(libc::SYS_openat, 2, libc::BPF_JSET, &changes_file),
        only_if(libc::SYS_mmap, 3, libc::BPF_JSET, &[libc::MAP_SHARED.cast_unsigned()]),
    ]
    .concat()
}

/// Returns a rule that doesn't trace the Go runtime's nonblocking `epoll_pwait` (zero timeout, 128 events).
/// This saves a sixth of all ptrace stops in etcd. Other polls are still traced, because they may be the only
/// call in a busy loop.
fn pass_polls_of_go() -> Vec<sock_filter> {
    let mut block = vec![load(ARGUMENTS + 8 * 3)];
    block.extend(rule(libc::BPF_JGT, 0, libc::SECCOMP_RET_TRACE));
    block.push(load(ARGUMENTS + 8 * 2));
    block.extend(rule(libc::BPF_JEQ, GO_POLL_EVENTS, libc::SECCOMP_RET_ALLOW));
    block.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_TRACE));
    for_call(libc::SYS_epoll_pwait, block)
}

/// Traces a call only if comparing its argument at `position` with one of the values succeeds.
fn only_if(call: c_long, position: u32, comparison: u32, values: &[u32]) -> Vec<sock_filter> {
    let mut block = vec![load(ARGUMENTS + 8 * position)];
    block.extend(values.iter().flat_map(|value| rule(comparison, *value, libc::SECCOMP_RET_TRACE)));
    block.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW));
    for_call(call, block)
}

/// Prefixes `block` with a jump, so that it only runs for the system call `call`.
fn for_call(call: c_long, mut block: Vec<sock_filter>) -> Vec<sock_filter> {
    let length = u8::try_from(block.len()).expect("the block is short");
    block.insert(0, sock_filter { jf: length, ..instruction(libc::BPF_JMP | libc::BPF_JEQ, operand(call)) });
    block
}

/// Returns the BPF instructions for `if accumulator <comparison> value { return action }`.
fn rule(comparison: u32, value: u32, action: u32) -> [sock_filter; 2] {
    [
        sock_filter { jf: 1, ..instruction(libc::BPF_JMP | comparison, value) },
        instruction(libc::BPF_RET, action),
    ]
}

fn load(offset: u32) -> sock_filter {
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset)
}

fn operand(value: impl TryInto<u32>) -> u32 {
    value.try_into().ok().expect("numbers of calls and commands are small")
}

fn instruction(code: u32, operand: u32) -> sock_filter {
    sock_filter { code: u16::try_from(code).expect("codes have 16 bits"), jt: 0, jf: 0, k: operand }
}
