//! The seccomp filter. It stops a thread at the calls that the tracer answers, and lets all others pass at full speed.

use nix::libc::{self, c_long, sock_filter};

use super::calls::{ANSWERED, LEAKS};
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

/// Calls that succeed and do nothing: the program stays in its process group, and on its core.
const IGNORED: &[c_long] = &[libc::SYS_setpgid, libc::SYS_setsid, libc::SYS_sched_setaffinity];

pub(super) fn program() -> Vec<sock_filter> {
    let traced =
        ANSWERED.iter().chain(ID_CALLS).map(|(call, _)| call).chain(LEAKS.iter().map(|(call, _)| call));
    let traced = traced.map(|call| (call, libc::SECCOMP_RET_TRACE));
    let missing = MISSING.iter().map(|call| (call, libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned()));
    let ignored = IGNORED.iter().map(|call| (call, libc::SECCOMP_RET_ERRNO));

    // The number of the call is the first word of the filter's input.
    let mut program = vec![instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0)];
    for (call, action) in traced.chain(missing).chain(ignored) {
        let call = u32::try_from(*call).expect("numbers of calls are small");
        program.push(sock_filter { jf: 1, ..instruction(libc::BPF_JMP | libc::BPF_JEQ, call) });
        program.push(instruction(libc::BPF_RET, action));
    }
    program.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW));
    program
}

fn instruction(code: u32, operand: u32) -> sock_filter {
    sock_filter { code: u16::try_from(code).expect("codes have 16 bits"), jt: 0, jf: 0, k: operand }
}
