//! Lets a cluster's programs read clocks without a traced system call. Clock reads would otherwise be two
//! thirds of all traced calls.
//!
//! Programs read clocks through the vDSO, a small library that the kernel maps into each process. The tracer
//! replaces it with code that reads the time from a *time word* at the top of the process's stack. The tracer
//! updates that word before the process runs.
//!
//! Each read adds a few nanoseconds to the word, so no two results are equal. When the word reaches the next
//! multiple of [`STRIDE`], the code makes the real system call, so the tracer still sees a thread that spins
//! on a clock.

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, size, write_memory};
use super::clocks::origin;
use crate::scheduler::{ThreadId, Time};
use crate::sys::{CLOCK_CODE_SIZE, clock_code};

/// How many nanoseconds the vDSO clock can advance before it falls back to a system call. This must be less
/// than half the cost of a call, so that time never goes backwards. The assembly in `sys.rs` hard-codes it.
const STRIDE: Time = 128;
/// A time value that forces the replacement vDSO to make a system call on the next read.
const USED_UP: Time = STRIDE - 4;
/// Frequent calls whose results contain no time, so the tracer can skip updating the vDSO clock after them.
pub(super) const REVEALS_NO_TIME: &[libc::c_long] = &[
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_wait,
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_futex,
    libc::SYS_recvfrom,
    libc::SYS_sendto,
    libc::SYS_writev,
];
/// The functions of the replacement vDSO, with their offsets from `CODE`.
const FUNCTIONS: [(&str, u64); 2] = [("__vdso_clock_gettime", 0), ("__vdso_gettimeofday", 64)];

/// The byte offsets of the parts of the replacement vDSO's ELF image.
const SEGMENTS: u64 = 64;
const DYNAMIC: u64 = 176;
const HASH: u64 = 304;
const VERSION: u64 = 328;
const SYMBOL_VERSIONS: u64 = 360;
const SYMBOLS: u64 = 368;
const NAMES: u64 = 440;
const CODE: u64 = 512;
/// The offset of the data that follows the code: the address of the current time, then each clock's value at
/// time 0.
const DATA: u64 = CODE + CLOCK_CODE_SIZE as u64;
const CLOCKS: i32 = 8;
const END: u64 = DATA + 8 + 8 * CLOCKS as u64;

/// The memory location from which a process's replacement vDSO reads the time.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    address: u64,
    /// The last value that the tracer wrote to `address`.
    written: Time,
}

/// Builds the replacement vDSO as a minimal ELF file, with only the parts that libc and Go need (see
/// `elf(5)`). `word` is the address from which it reads the time.
fn image(word: u64) -> Vec<u8> {
    let mut image = vec![0; size(END)];
    let mut put = |offset: u64, bytes: &[u8]| image[size(offset)..][..bytes.len()].copy_from_slice(bytes);
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();

    // Write the header of an x86-64 shared object, and its two program headers.
    put(0, b"\x7fELF\x02\x01\x01");
    put(16, &[3, 0, 62, 0, 1]);
    put(32, &SEGMENTS.to_le_bytes());
    put(52, &[64, 0, 56, 0, 2]);
    let segment = |kind: u32, flags: u32, start, length| {
        words(&[u64::from(kind) | u64::from(flags) << 32, start, start, start, length, length, 8])
    };
    put(SEGMENTS, &segment(libc::PT_LOAD, libc::PF_R | libc::PF_X, 0, END));
    put(SEGMENTS + 56, &segment(libc::PT_DYNAMIC, libc::PF_R, DYNAMIC, HASH - DYNAMIC));

    // Write the dynamic section: `DT_HASH`, `DT_STRTAB`, `DT_SYMTAB`, `DT_STRSZ` and `DT_SYMENT`, then
    // `DT_VERDEF` and `DT_VERSYM`.
    put(DYNAMIC, &words(&[4, HASH, 5, NAMES, 6, SYMBOLS, 10, CODE - NAMES, 11, 24]));
    put(DYNAMIC + 80, &words(&[0x6fff_fffc, VERSION, 0x6fff_fff0, SYMBOL_VERSIONS]));
    // The hash table has one bucket, which chains both symbols.
    put(HASH, [1_u32, 3, 1, 0, 2, 0].map(u32::to_le_bytes).as_flattened());

    // Give both symbols version index 2, and define that version as `LINUX_2.6` (hash `0x3ae75f6`).
    put(SYMBOL_VERSIONS, &[0, 0, 2, 0, 2, 0]);
    put(VERSION, &[1, 0, 0, 0, 2, 0, 1, 0]);
    put(VERSION + 8, [0x3ae_75f6_u32, 20, 0, 1].map(u32::to_le_bytes).as_flattened());
    put(NAMES + 1, b"LINUX_2.6");
    let mut name_offset = 11;
    for ((name, start), number) in FUNCTIONS.into_iter().zip(1..) {
        // Add a symbol for a global function (`0x12`) in section 1.
        put(SYMBOLS + 24 * number, &words(&[name_offset | 0x12 << 32 | 1 << 48, CODE + start]));
        put(NAMES + name_offset, name.as_bytes());
        name_offset += name.len() as u64 + 1;
    }

    put(CODE, clock_code());
    put(DATA, &word.to_le_bytes());
    put(DATA + 8, &words(&(0..CLOCKS).map(origin).collect::<Vec<_>>()));
    image
}

impl Tracer {
    /// Replaces the vDSO of a program right after its `exec`. `file_name` is the address of the topmost
    /// string on its stack. The kernel leaves one unused word above that string, which will hold the time.
    pub(super) fn replace_vdso(&mut self, stopped: &Call, vdso: u64, file_name: u64) -> Result<(), Errno> {
        let address = (file_name + 1).next_multiple_of(4096) - 8;
        for (bytes, target) in image(address).as_chunks().0.iter().zip((size(vdso)..).step_by(8)) {
            // The vDSO is mapped read-only, so write it through ptrace, one word at a time.
            let target = std::ptr::without_provenance_mut(target);
            ptrace::write(Pid::from_raw(stopped.thread), target, i64::from_le_bytes(*bytes))?;
        }
        self.member_mut(stopped.process).clock = Some(Clock { address, written: 0 });
        Ok(())
    }

    /// Writes the current virtual time to a process's vDSO clock, before `thread` is resumed.
    pub(super) fn set_clock(&mut self, process: ThreadId, thread: ThreadId) -> Result<(), Errno> {
        // If the clock is skewed, force a system call for each read, so that the tracer can add the offset
        // and count the read.
        let now = match self.clock_offset(process) {
            0 => self.scheduler.now().next_multiple_of(STRIDE),
            _ => USED_UP,
        };
        let Some(clock) = self.member_mut(process).clock.as_mut().filter(|clock| clock.written != now) else {
            return Ok(());
        };
        clock.written = now;
        write_memory(thread, clock.address, &now.to_ne_bytes())
    }
}
