//! Patches one process to use the skewed clock.
//!
//! The process has just called `exec`, so it has one thread and hasn't resolved any symbols. No thread is
//! running the patched bytes, and no pointers to the kernel's functions exist. The first write gives the
//! process a private copy of the vDSO.
//!
//! Only the process itself can map the clock file, so patching takes two steps, and the process runs a stub
//! between them. The symbols are changed last, so an earlier failure leaves the process unaffected.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use nix::errno::Errno;
use nix::libc::user_regs_struct;
use nix::sys::ptrace;
use nix::unistd::Pid;

use super::vdso::Vdso;
use crate::cannot;
use crate::sys::stubs;

/// The vDSO functions to replace, each with the offset of its replacement in the injected code.
const REPLACED: [(&str, u64); 3] =
    [("clock_gettime", stubs::CLOCK_GETTIME), ("gettimeofday", stubs::GETTIMEOFDAY), ("time", stubs::TIME)];

/// The kernel's functions that the injected code calls, each with the offset of the slot that holds its
/// address.
const CALLED: [(&str, u64); 2] =
    [("clock_gettime", stubs::REAL_CLOCK_GETTIME), ("gettimeofday", stubs::REAL_GETTIMEOFDAY)];

/// The stack space reserved for the `MAP_CLOCK` stub, in bytes.
const STUB_STACK: u64 = 128;

/// A patch in progress, for a process that is running injected code to map the clock file.
pub(super) struct Patch {
    process: Pid,
    memory: File,
    vdso: Vdso,
    /// The address of the vDSO.
    base: u64,
    /// The position of the stubs in the vDSO.
    stubs_offset: u64,
    /// The registers with which the program starts.
    start: user_regs_struct,
}

impl Patch {
    /// Copies the stubs into a process that is stopped at `exec`. When the process is resumed, it maps the
    /// clock file and raises SIGTRAP.
    pub(super) fn begin(process: Pid, clock: &Path) -> io::Result<Patch> {
        let memory = File::options().read(true).write(true).open(format!("/proc/{process}/mem"));
        let memory = memory.map_err(cannot("open its memory"))?;
        let Range { start: base, end } = vdso_addresses(process)?;
        let mut image = vec![0; usize::try_from(end - base).map_err(io::Error::other)?];
        memory.read_exact_at(&mut image, base).map_err(cannot("read the vDSO"))?;
        let vdso = Vdso::parse(&image).ok_or_else(|| io::Error::other("the vDSO is not for x86-64"))?;
        let stubs_offset = vdso
            .free_offset(stubs::SIZE)
            .ok_or_else(|| io::Error::other("this kernel's vDSO has no free space"))?;

        memory.write_all_at(&stubs::CODE, base + stubs_offset).map_err(cannot("write to the vDSO"))?;
        for (name, position) in CALLED {
            let symbol = vdso.symbols(name).next();
            let symbol = symbol.ok_or_else(|| io::Error::other(format!("the vDSO has no `{name}`")))?;
            memory.write_all_at(&(base + symbol.value).to_ne_bytes(), base + stubs_offset + position)?;
        }

        // Save the registers to restore later. Set `rax` to 0, because the kernel only stores the result of
        // `exec` after this stop.
        let start = user_regs_struct { rax: 0, ..ptrace::getregs(process)? };
        let path = [clock.as_os_str().as_bytes(), b"\0"].concat();
        let path_address = start.rsp - STUB_STACK - path.len() as u64;
        memory.write_all_at(&path, path_address).map_err(cannot("write to its stack"))?;
        let at_stub =
            user_regs_struct { rip: base + stubs_offset + stubs::MAP_CLOCK, rdi: path_address, ..start };
        ptrace::setregs(process, at_stub)?;
        Ok(Patch { process, memory, vdso, base, stubs_offset, start })
    }

    /// Points the vDSO's symbols at the stubs, once the process has mapped the clock file and trapped. When
    /// the process is resumed, its program starts.
    pub(super) fn finish(self) -> io::Result<()> {
        let Patch { process, memory, vdso, base, stubs_offset, start } = self;
        let mapped = ptrace::getregs(process)?.rax;
        ptrace::setregs(process, start)?;
        if let Ok(error @ 1..) = i32::try_from(mapped.wrapping_neg()) {
            return Err(cannot("map the file of the clock")(Errno::from_raw(error)));
        }

        memory.write_all_at(&mapped.to_ne_bytes(), base + stubs_offset + stubs::CLOCK_ADDRESS)?;
        for (name, position) in REPLACED {
            for symbol in vdso.symbols(name) {
                memory
                    .write_all_at(&(stubs_offset + position).to_ne_bytes(), base + symbol.value_position)?;
            }
        }
        Ok(())
    }
}

fn vdso_addresses(process: Pid) -> io::Result<Range<u64>> {
    let maps = fs::read(format!("/proc/{process}/maps"))?;
    let maps = String::from_utf8_lossy(&maps);
    let range = |line: &str| {
        let (start, end) = line.split_once(' ')?.0.split_once('-')?;
        Some(u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?)
    };
    let found = maps.lines().find(|line| line.ends_with(" [vdso]")).and_then(range);
    found.ok_or_else(|| io::Error::other("this kernel provides no vDSO"))
}
