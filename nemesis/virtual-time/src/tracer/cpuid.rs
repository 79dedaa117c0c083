//! Hides the CPU's sources of randomness from the programs of a cluster.
//!
//! The `rdrand` and `rdseed` instructions can't be intercepted, but programs ask `cpuid` whether they exist,
//! and fall back to a system call if they don't. For example, C++'s `std::random_device` does that, and
//! `mongod` uses it to shuffle its startup code. So the tracer makes `cpuid` trap, and removes these features
//! from its result.
//!
//! Not every CPU can trap `cpuid`. On the others, programs see the real features.

use std::arch::x86_64::{__cpuid_count, CpuidResult};

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, CallResult, int};
use super::returns::Return;
use crate::scheduler::ThreadId;

const CPUID: [u8; 2] = [0x0f, 0xa2];
/// The `arch_prctl(2)` operation that enables or disables the `cpuid` instruction.
const ARCH_SET_CPUID: u64 = 0x1012;
const FREE_QUERIES: u64 = 5_000;

const RDRAND: u32 = 1 << 30;
const RDSEED: u32 = 1 << 18;
/// The feature bit for transactional memory. It is hidden because any interrupt aborts a transaction, which
/// isn't deterministic.
const TRANSACTIONS: u32 = 1 << 11;
/// `RDPID` and `APIC_ID` are hidden because they reveal which core the program runs on.
const RDPID: u32 = 1 << 22;
const APIC_ID: u32 = 0xff << 24;

impl Tracer {
    /// Makes `cpuid` trap, by injecting an `arch_prctl` call before the program's first traced call. Only the
    /// program itself can change this setting, and `exec` resets it.
    pub(super) fn trap_cpuid(&mut self, call: &Call) -> CallResult {
        let orig_rax = libc::SYS_arch_prctl.cast_unsigned();
        let registers = user_regs_struct { orig_rax, rdi: ARCH_SET_CPUID, rsi: 0, ..call.registers() };
        self.follow(call, registers, Return::Injected)
    }

    /// Emulates `cpuid` for a thread that got SIGSEGV. Returns false if the thread stopped at a different
    /// instruction.
    pub(super) fn emulate_cpuid(&mut self, thread: ThreadId) -> Result<bool, Errno> {
        let stopped = Call::from_thread(self.thread(thread).process, thread)?;
        let mut registers = stopped.registers();
        let mut code = [0; CPUID.len()];
        if stopped.read(registers.rip, &mut code).is_err() || code != CPUID {
            return Ok(false);
        }
        // The first `FREE_QUERIES` queries take no virtual time, because their number depends on the CPU
        // model. Later queries do, so that a loop around `cpuid` still advances the clock.
        let queries = &mut self.thread(thread).cpuid_queries;
        *queries += 1;
        if *queries > FREE_QUERIES {
            self.charge(&stopped);
        }
        let result = masked_cpuid(int(registers.rax).cast_unsigned(), int(registers.rcx).cast_unsigned());
        registers.rax = result.eax.into();
        registers.rbx = result.ebx.into();
        registers.rcx = result.ecx.into();
        registers.rdx = result.edx.into();
        registers.rip += CPUID.len() as u64;
        ptrace::setregs(Pid::from_raw(thread), registers)?;
        Ok(true)
    }
}

fn masked_cpuid(leaf: u32, subleaf: u32) -> CpuidResult {
    let mut result = __cpuid_count(leaf, subleaf);
    match (leaf, subleaf) {
        (1, _) => {
            result.ebx &= !APIC_ID;
            result.ecx &= !RDRAND;
        }
        (7, 0) => {
            result.ebx &= !(RDSEED | TRANSACTIONS);
            result.ecx &= !RDPID;
        }
        // Hide the core's ID in the CPU topology leaves.
        (0xb | 0x1f, _) => result.edx = 0,
        _ => {}
    }
    result
}
