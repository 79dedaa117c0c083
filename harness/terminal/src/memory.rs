//! Measures memory use and CPU time with the kernel's counters.
//!
//! The kernel records each process's peak memory. Resetting the peak before a task shows how much the task
//! adds. The kernel counts pages, so results below a few hundred kilobytes mean little. Reused memory isn't
//! counted either, so benchmarks measure each row in its own process, and keep its history in memory.

use std::fs;
use std::time::Duration;

/// The memory of this process when the work began.
#[derive(Debug)]
pub struct Mark {
    bytes: u64,
}

impl Mark {
    /// Records the current memory use. Returns `None` if the kernel doesn't report it.
    pub fn set() -> Option<Mark> {
        // 5 resets the peak. Where that is not allowed, the earlier peak counts, so the growth is too small,
        // not too large.
        let reset = fs::write("/proc/self/clear_refs", "5").is_ok();
        Some(Mark { bytes: status(if reset { "VmRSS:" } else { "VmHWM:" })? })
    }

    /// Returns the peak growth since the mark, in bytes.
    pub fn growth(&self) -> Option<u64> {
        Some(status("VmHWM:")?.saturating_sub(self.bytes))
    }
}

fn status(field: &str) -> Option<u64> {
    in_status(&fs::read_to_string("/proc/self/status").ok()?, field)
}

/// A field in bytes. A line reads `VmHWM:     1234 kB`.
fn in_status(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// The processor time of all threads of this process; 0 where the kernel does not report it.
pub fn processor_time() -> Duration {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let spent = threads.filter_map(|thread| {
        let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        text.split_whitespace().next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(spent.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_is_measured() {
        let mark = Mark::set().expect("this kernel says");
        let pages = vec![1_u8; 64 << 20];
        let grown = mark.growth().expect("this kernel says");
        assert!(grown >= 60 << 20, "{grown} of {}", pages.len());
    }

    #[test]
    fn status_fields_are_parsed() {
        let text = "Name:\tx\nVmHWM:\t   2048 kB\nVmRSS:\t  1024 kB\n";
        assert_eq!(in_status(text, "VmHWM:"), Some(2 << 20));
        assert_eq!(in_status(text, "VmSwap:"), None);
    }
}
