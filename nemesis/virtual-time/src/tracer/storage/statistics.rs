//! Gives nodes fixed values for the statistics in `/proc`.
//!
//! Many servers sample their memory use or the machine's load, and then log it or send it to clients. One
//! different digit can change the size of an allocation or a message, and with it the rest of the run. So
//! when a node reads such a file, the tracer reads it instead, and replaces the counters. The file keeps the
//! running kernel's format.

use std::fs;
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc::{self, ino_t};
use nix::sys::stat::FileStat;
use nix::unistd::{Whence, lseek};

use crate::scheduler::Time;
use crate::tracer::Tracer;
use crate::tracer::call::{Call, CallResult, Reply, size};
use crate::tracer::clocks::{SECOND, TICK, origin};

/// Every process appears to use 16 MiB. Zero would be simpler, but programs divide by it.
const RESIDENT_PAGES: &str = "4096";
const RESIDENT_KB: &str = "16384";

/// A function that maps the real contents of a `/proc` file to deterministic contents.
type Rewrite = fn(&str) -> String;

/// Caches the inode and rewritten contents of the last `/proc` file that was read, because programs read a
/// long file in many small pieces.
#[derive(Default)]
pub(in crate::tracer) struct Statistics(Option<(ino_t, String)>);

impl Tracer {
    /// Handles a node's `read` of a file in `/proc`. Returns `None` for any other call.
    pub(in crate::tracer) fn read_statistics(
        &mut self,
        call: &Call,
        file: &OwnedFd,
        status: &FileStat,
    ) -> Option<CallResult> {
        let is_in_proc = status.st_dev == self.hosts.as_ref()?.proc_device;
        if !is_in_proc || call.number() != libc::SYS_read || !self.is_on_node(call.process) {
            return None;
        }
        let now = self.scheduler.now();
        Some(self.hosts().statistics.read(call, file, status.st_ino, now))
    }
}

impl Statistics {
    fn read(&mut self, call: &Call, file: &OwnedFd, inode: ino_t, now: Time) -> CallResult {
        // Get the program's file offset from our duplicate descriptor, which shares that offset.
        let Ok(position) = lseek(file, 0, Whence::SeekCur) else { return Ok(Reply::Kernel) };
        if position == 0 || self.0.as_ref().is_none_or(|(latest, _)| *latest != inode) {
            self.0 = fixed_contents(file, now).map(|contents| (inode, contents));
        }
        let Some((_, contents)) = &self.0 else { return Ok(Reply::Kernel) };

        let [_, buffer, capacity, ..] = call.arguments();
        let rest = contents.as_bytes().get(size(position.cast_unsigned())..).unwrap_or_default();
        let bytes = &rest[..rest.len().min(size(capacity))];
        call.write(buffer, bytes)?;
        let length = bytes.len() as u64;
        lseek(file, position + length.cast_signed(), Whence::SeekSet).map_err(|_| Errno::EINVAL)?;
        Ok(Reply::Value(length))
    }
}

fn fixed_contents(file: &OwnedFd, now: Time) -> Option<String> {
    let link = format!("/proc/self/fd/{}", file.as_raw_fd());
    let path = fs::read_link(&link).ok()?;
    if path == *"/proc/stat" {
        return Some(idle_cores(&fs::read_to_string(link).ok()?, now));
    }
    let rewrite = rewrite_for(path.to_str()?.strip_prefix("/proc/")?)?;
    Some(rewrite(&fs::read_to_string(link).ok()?))
}

fn rewrite_for(path: &str) -> Option<Rewrite> {
    let is_of_process = path.starts_with(|first: char| first.is_ascii_digit());
    let name = path.rsplit('/').next()?;
    Some(match (is_of_process, name) {
        (false, "meminfo") => free_memory,
        (false, "vmstat" | "loadavg") | (true, "io" | "schedstat" | "sockstat") => zero_counters,
        (false, _) if path.starts_with("pressure/") => zero_counters,
        (false, "diskstats") => |_| String::new(),
        (false, "file-nr") => |text| replace_fields(text, "\t", |field| (field <= 2).then_some("0")),
        (true, "stat") => process_stat,
        (true, "statm") => |text| {
            replace_fields(text, " ", |field| match field {
                2 => Some(RESIDENT_PAGES),
                3 => Some("0"),
                _ => None,
            })
        },
        (true, "status") => process_status,
        (true, "smaps" | "smaps_rollup") => mappings,
        _ => return None,
    })
}

/// Replaces every number by 0, unless it is part of a name such as `avg10`.
fn zero_counters(text: &str) -> String {
    const SEPARATORS: [char; 4] = [' ', '\n', '=', '/'];
    let mut zeroed = String::new();
    for piece in text.split_inclusive(SEPARATORS) {
        let word = piece.trim_end_matches(SEPARATORS);
        let is_number = word.parse::<f64>().is_ok();
        zeroed += if is_number { "0" } else { word };
        zeroed += &piece[word.len()..];
    }
    zeroed
}

/// Rewrites `/proc/stat` so that all cores are idle. The idle time advances with the virtual clock, because
/// programs divide by the ticks between two samples.
fn idle_cores(text: &str, now: Time) -> String {
    let idle = (origin(libc::CLOCK_MONOTONIC) + now) / TICK;
    let booted = (origin(libc::CLOCK_REALTIME) - origin(libc::CLOCK_MONOTONIC)) / SECOND;
    let cores = text.matches("\ncpu").count() as u64;
    let rewrite = |line: &str| match line.split(' ').next() {
        Some("cpu") => format!("cpu  0 0 0 {} 0 0 0 0 0 0\n", cores * idle),
        Some(core) if core.starts_with("cpu") => format!("{core} 0 0 0 {idle} 0 0 0 0 0 0\n"),
        Some("btime") => format!("btime {booted}\n"),
        _ => zero_counters(line),
    };
    text.split_inclusive('\n').map(rewrite).collect()
}

/// Rewrites `/proc/meminfo` so that all memory is free, matching the emulated `sysinfo`.
fn free_memory(text: &str) -> String {
    let total = text.split_whitespace().nth(1).unwrap_or("0");
    replace_values(text, |key| match key {
        "MemFree" | "MemAvailable" => Some(total),
        "MemTotal" | "CommitLimit" | "VmallocTotal" | "Hugepagesize" => None,
        _ => Some("0"),
    })
}

fn process_status(text: &str) -> String {
    replace_values(text, |key| match key {
        "VmRSS" | "VmHWM" | "RssAnon" => Some(RESIDENT_KB),
        "RssFile" | "RssShmem" | "VmPTE" | "VmSwap" => Some("0"),
        "Cpus_allowed" => Some("f"),
        "Cpus_allowed_list" => Some("0-3"),
        _ => key.ends_with("ctxt_switches").then_some("0"),
    })
}

/// Rewrites `/proc/PID/smaps`. Keeps each mapping's address and size, and zeroes its page counters.
fn mappings(text: &str) -> String {
    const COUNTERS: [&str; 9] =
        ["Rss", "Pss", "Shared", "Private", "Referenced", "Anon", "File", "Lazy", "Swap"];
    replace_values(text, |key| COUNTERS.iter().any(|prefix| key.starts_with(prefix)).then_some("0"))
}

/// Replaces the varying counters in `/proc/PID/stat`. The field numbers are from `proc_pid_stat(5)`.
fn process_stat(text: &str) -> String {
    // Split after the second field, the program's name, which may contain spaces and parentheses.
    let Some((start, from_third)) = text.rsplit_once(") ") else { return text.to_owned() };
    let fields = replace_fields(from_third, " ", |field| match field + 2 {
        // Zero the page faults, CPU times, start time, last CPU and I/O delays.
        10..=17 | 22 | 39 | 42 => Some("0"),
        24 => Some(RESIDENT_PAGES),
        _ => None,
    });
    format!("{start}) {fields}")
}

/// Rewrites a line of fields. `replacement` maps a field's number, starting at 1, to its new value, or to
/// `None` to keep it.
fn replace_fields(line: &str, separator: &str, replacement: fn(usize) -> Option<&'static str>) -> String {
    let fields = line.split(separator).zip(1..).map(|(field, number)| replacement(number).unwrap_or(field));
    fields.collect::<Vec<_>>().join(separator)
}

/// Rewrites lines such as `MemFree: 100 kB`. `replacement` maps a key to its new value, or to `None` to keep
/// the line.
fn replace_values<'a>(text: &str, replacement: impl Fn(&str) -> Option<&'a str>) -> String {
    let replace = |line: &str| {
        let (key, rest) = line.split_once(':')?;
        let separator = rest.chars().next()?;
        let unit = if rest.ends_with(" kB") { " kB" } else { "" };
        Some(format!("{key}:{separator}{}{unit}\n", replacement(key)?))
    };
    text.lines().map(|line| replace(line).unwrap_or_else(|| format!("{line}\n"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_follows_the_clock() {
        let fixed = "cpu  0 0 0 10000200 0 0 0 0 0 0\ncpu0 0 0 0 10000200 0 0 0 0 0 0\nctxt 0\n";
        assert_eq!(idle_cores("cpu  7 1\ncpu0 7 1\nctxt 9\n", 2 * SECOND), fixed);
    }

    #[test]
    fn counters_are_fixed_and_the_rest_is_kept() {
        for (path, real, fixed) in [
            ("vmstat", "pgalloc_dma32 17\n", "pgalloc_dma32 0\n"),
            ("pressure/io", "some avg10=1.25 total=7\n", "some avg10=0 total=0\n"),
            ("sys/fs/file-nr", "96\t0\t5000\n", "0\t0\t5000\n"),
            (
                "meminfo",
                "MemTotal:  900 kB\nMemFree:    30 kB\nCached:   5 kB\n",
                "MemTotal:  900 kB\nMemFree: 900 kB\nCached: 0 kB\n",
            ),
            ("7/task/8/stat", "8 (a) b) t 1 2 3 4 5 6 77 88 99", "8 (a) b) t 1 2 3 4 5 6 0 0 0"),
            (
                "7/smaps",
                "a-b r--p 0 fe:00 9\nSize: 8 kB\nRss: 4 kB\n",
                "a-b r--p 0 fe:00 9\nSize: 8 kB\nRss: 0 kB\n",
            ),
            ("7/status", "Pid:\t7\nVmRSS:\t  12 kB\n", "Pid:\t7\nVmRSS:\t16384 kB\n"),
        ] {
            assert_eq!(rewrite_for(path).unwrap()(real), fixed);
        }
        assert!(rewrite_for("7/cmdline").is_none());
    }
}
