//! The seccomp filter. It stops a thread at the calls that the tracer answers, and lets all others pass at full speed.

use nix::libc::{self, c_long, sock_filter};

use super::calls::{ANSWERED, LEAKS};
use super::disk::LOCK_COMMANDS;
use super::hosts::CLUSTER_CALLS;
use super::ids::ID_CALLS;

/// Calls that fail as on an old kernel, so that libraries fall back to others which the tracer understands.
const MISSING: &[c_long] = &[
    libc::SYS_clone3,
    libc::SYS_copy_file_range,
    libc::SYS_futex_waitv,
    libc::SYS_io_uring_setup,
    libc::SYS_pidfd_open,
    libc::SYS_rseq,
    libc::SYS_sendfile,
    libc::SYS_splice,
];
/// Without it, databases use threads for their files.
const MISSING_IN_CLUSTERS: &[c_long] = &[libc::SYS_io_setup];

/// Calls that succeed and do nothing: the program stays on its core, and outside of a cluster in its process group.
const IGNORED: &[c_long] = &[libc::SYS_sched_setaffinity];
const OF_GROUPS: &[c_long] = &[libc::SYS_setpgid, libc::SYS_setsid];
/// The offset of the second argument in the filter's input.
const SECOND_ARGUMENT: u32 = 24;

pub(super) fn program(is_cluster: bool) -> Vec<sock_filter> {
    // The ids in a cluster's own namespace are the same in each run.
    let (own_calls, of_groups) = if is_cluster { (CLUSTER_CALLS, &[][..]) } else { (ID_CALLS, OF_GROUPS) };
    let is_real = |call: &&c_long| is_cluster && [libc::SYS_getpid, libc::SYS_getppid].contains(call);
    let answered = ANSWERED.iter().chain(own_calls).map(|(call, _)| call);
    let traced = answered.filter(|call| !is_real(call) && **call != libc::SYS_fcntl);
    let traced = traced.chain(LEAKS.iter().map(|(call, _)| call)).map(|call| (call, libc::SECCOMP_RET_TRACE));
    let missing = MISSING.iter().chain(MISSING_IN_CLUSTERS.iter().filter(|_| is_cluster));
    let missing = missing.map(|call| (call, libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned()));
    let ignored = IGNORED.iter().chain(of_groups).map(|call| (call, libc::SECCOMP_RET_ERRNO));

    // The number of the call is the first word of the filter's input.
    let mut program = vec![instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0)];
    for (call, action) in traced.chain(missing).chain(ignored) {
        program.extend(if_equal(*call, action));
    }

    // Most commands of `fcntl` are frequent and harmless.
    if is_cluster {
        let [is_fcntl, allow] = if_equal(libc::SYS_fcntl, libc::SECCOMP_RET_ALLOW);
        program.extend([sock_filter { jt: 1, jf: 0, ..is_fcntl }, allow]);
        program.push(instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, SECOND_ARGUMENT));
        for (command, _) in LOCK_COMMANDS {
            program.extend(if_equal(command.into(), libc::SECCOMP_RET_TRACE));
        }
    }
    program.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW));
    program
}

/// Ends the filter with this action if the word that it has loaded has this value.
fn if_equal(value: c_long, action: u32) -> [sock_filter; 2] {
    let value = u32::try_from(value).expect("numbers of calls and commands are small");
    [
        sock_filter { jf: 1, ..instruction(libc::BPF_JMP | libc::BPF_JEQ, value) },
        instruction(libc::BPF_RET, action),
    ]
}

fn instruction(code: u32, operand: u32) -> sock_filter {
    sock_filter { code: u16::try_from(code).expect("codes have 16 bits"), jt: 0, jf: 0, k: operand }
}
