//! Lets the programs of a cluster read their clocks without a stop. Otherwise, that is two thirds of all
//! their calls.
//!
//! Programs read clocks through the vDSO, a small library that the kernel maps into each process. The tracer
//! overwrites it with one that reads a word at the top of the process's stack, and writes the time there
//! before the process runs.
//!
//! Each reading adds a few nanoseconds to that word, so no two are equal. When the word reaches the next
//! multiple of [`STRIDE`], the library makes the system call. So a thread that spins on a clock still comes
//! to the tracer.

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::Tracer;
use super::call::{Call, size, write_memory};
use super::clocks::origin;
use crate::scheduler::{ThreadId, Time};
use crate::sys::{CLOCK_CODE_SIZE, clock_code};

/// Twice this is less than any call takes, so no reading is ahead of a later one. The library's code has it,
/// too.
const STRIDE: Time = 128;
/// A value of the word at which the library makes the system call.
const USED_UP: Time = STRIDE - 4;
/// Frequent calls after which the word isn't updated until the thread's next turn, because their results
/// contain no time.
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
/// The functions of the library, and where each begins in its code.
const FUNCTIONS: [(&str, u64); 2] = [("__vdso_clock_gettime", 0), ("__vdso_gettimeofday", 64)];

/// Where the parts of the library are.
const SEGMENTS: u64 = 64;
const DYNAMIC: u64 = 176;
const HASH: u64 = 304;
const VERSION: u64 = 328;
const SYMBOL_VERSIONS: u64 = 360;
const SYMBOLS: u64 = 368;
const NAMES: u64 = 440;
const CODE: u64 = 512;
/// The code finds its data right after itself: the address of the word, and what each clock shows at the
/// time 0.
const DATA: u64 = CODE + CLOCK_CODE_SIZE as u64;
const CLOCKS: i32 = 8;
const END: u64 = DATA + 8 + 8 * CLOCKS as u64;

/// The word from which a process reads the time.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    address: u64,
    /// What the tracer has written there last.
    written: Time,
}

/// The library as an ELF file, with no more than libc and Go look at. See elf(5).
fn image(word: u64) -> Vec<u8> {
    let mut image = vec![0; size(END)];
    let mut put = |offset: u64, bytes: &[u8]| image[size(offset)..][..bytes.len()].copy_from_slice(bytes);
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();

    // A shared object for x86-64, with one segment to load and the dynamic one.
    put(0, b"\x7fELF\x02\x01\x01");
    put(16, &[3, 0, 62, 0, 1]);
    put(32, &SEGMENTS.to_le_bytes());
    put(52, &[64, 0, 56, 0, 2]);
    let segment = |kind: u32, flags: u32, start, length| {
        words(&[u64::from(kind) | u64::from(flags) << 32, start, start, start, length, length, 8])
    };
    put(SEGMENTS, &segment(libc::PT_LOAD, libc::PF_R | libc::PF_X, 0, END));
    put(SEGMENTS + 56, &segment(libc::PT_DYNAMIC, libc::PF_R, DYNAMIC, HASH - DYNAMIC));

    // DT_HASH, DT_STRTAB, DT_SYMTAB, DT_STRSZ and DT_SYMENT, then DT_VERDEF and DT_VERSYM.
    put(DYNAMIC, &words(&[4, HASH, 5, NAMES, 6, SYMBOLS, 10, CODE - NAMES, 11, 24]));
    put(DYNAMIC + 80, &words(&[0x6fff_fffc, VERSION, 0x6fff_fff0, SYMBOL_VERSIONS]));
    // The hash table has one bucket, which chains both symbols.
    put(HASH, [1_u32, 3, 1, 0, 2, 0].map(u32::to_le_bytes).as_flattened());

    // Both have the version number 2, which is defined by its hash and by the first name.
    put(SYMBOL_VERSIONS, &[0, 0, 2, 0, 2, 0]);
    put(VERSION, &[1, 0, 0, 0, 2, 0, 1, 0]);
    put(VERSION + 8, [0x3ae_75f6_u32, 20, 0, 1].map(u32::to_le_bytes).as_flattened());
    put(NAMES + 1, b"LINUX_2.6");
    let mut name_offset = 11;
    for ((name, start), number) in FUNCTIONS.into_iter().zip(1..) {
        // A global function in the first section.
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
    /// Replaces the vDSO of a program that has just been executed. `file_name` is the address of the highest
    /// text on its stack, above which the kernel leaves one word unused.
    pub(super) fn replace_vdso(&mut self, stopped: &Call, vdso: u64, file_name: u64) -> Result<(), Errno> {
        let address = (file_name + 1).next_multiple_of(4096) - 8;
        for (bytes, target) in image(address).as_chunks().0.iter().zip((size(vdso)..).step_by(8)) {
            // Only a tracer can write to code, and only a word at a time.
            let target = std::ptr::without_provenance_mut(target);
            ptrace::write(Pid::from_raw(stopped.thread), target, i64::from_le_bytes(*bytes))?;
        }
        self.member_mut(stopped.process).clock = Some(Clock { address, written: 0 });
        Ok(())
    }

    /// Brings the clock of a process up to date, before this thread of it runs.
    pub(super) fn set_clock(&mut self, process: ThreadId, thread: ThreadId) -> Result<(), Errno> {
        // A wrong clock is read through the tracer, which adds the offset and counts the reading.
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
