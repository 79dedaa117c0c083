//! Measures memory use and CPU time with the kernel's counters.
//!
//! The kernel records each process's peak memory. Resetting the peak before a task shows how much the task
//! adds. The kernel counts pages, so results below a few hundred kilobytes mean little. Memory that was freed
//! earlier and is then reused doesn't count as growth. Benchmarks therefore use a new process for each
//! measurement, and don't free the input history.

use std::fs;
use std::time::Duration;

/// The memory use of this process at the start of a measurement.
#[derive(Debug)]
pub struct Mark {
    bytes: u64,
}

impl Mark {
    /// Records the current memory use. Returns `None` if the kernel doesn't report it.
    pub fn set() -> Option<Mark> {
        // Writing 5 to `clear_refs` resets the peak (`VmHWM`). If the write fails, use the old peak as the
        // baseline, which can only underestimate the growth.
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

/// Parses a field of `/proc/self/status`, such as `VmHWM: 1234 kB`, and returns its value in bytes.
fn in_status(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// The processor time of this process's threads, excluding threads that have exited. Returns 0 if the kernel
/// doesn't report it.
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
        let mark = Mark::set().expect("the kernel reports memory use");
        let pages = vec![1_u8; 64 << 20];
        let grown = mark.growth().expect("the kernel reports memory use");
        assert!(grown >= 60 << 20, "{grown} of {}", pages.len());
    }

    #[test]
    fn status_fields_are_parsed() {
        let text = "Name:\tx\nVmHWM:\t   2048 kB\nVmRSS:\t  1024 kB\n";
        assert_eq!(in_status(text, "VmHWM:"), Some(2 << 20));
        assert_eq!(in_status(text, "VmSwap:"), None);
    }
}
