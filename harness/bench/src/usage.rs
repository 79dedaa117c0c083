//! CPU time and memory of processes, from `/proc`.

use std::fs;
use std::io;
use std::time::Duration;

/// CPU time and memory of several processes together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Usage {
    /// User and kernel CPU time of all threads.
    pub(crate) cpu: Duration,
    /// Anonymous resident memory (heaps and stacks) in bytes. File-backed pages are excluded because the
    /// kernel may evict and reload them.
    pub(crate) memory: u64,
}

/// The unit of CPU times in `/proc`. All common Linux builds use 100 ticks per second.
const TICK: Duration = Duration::from_millis(10);

impl Usage {
    /// Sums the current usage of the processes. Fails if any has exited, because the total would be too low.
    pub(crate) fn measure(pids: &[u32]) -> io::Result<Usage> {
        let mut sum = Usage::default();
        for pid in pids {
            sum.cpu += read(*pid, "stat", cpu)?;
            sum.memory += read(*pid, "status", memory)?;
        }
        Ok(sum)
    }
}

fn read<T>(pid: u32, file: &str, figure: impl Fn(&str) -> Option<T>) -> io::Result<T> {
    let path = format!("/proc/{pid}/{file}");
    let error = |source: io::Error| io::Error::new(source.kind(), format!("{path}: {source}"));
    let text = fs::read_to_string(&path).map_err(error)?;
    // Report a missing field as an error. This happens for a zombie process, whose file exists but has fewer
    // fields.
    figure(&text).ok_or_else(|| error(io::ErrorKind::UnexpectedEof.into()))
}

/// Sums `utime` and `stime` (fields 14 and 15). Parsing starts after the program name, which may contain
/// spaces and parentheses.
fn cpu(stat: &str) -> Option<Duration> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: u32 = fields.next()?.parse().ok()?;
    let kernel: u32 = fields.next()?.parse().ok()?;
    Some(TICK * (user + kernel))
}

fn memory(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_name_does_not_shift_the_fields() {
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 7 5 0 0 20 0 3 0 100 0 0";
        assert_eq!(cpu(stat), Some(12 * TICK));
        assert_eq!(cpu("no process"), None);
    }

    #[test]
    fn only_anonymous_memory_counts() {
        let status = "Name:\tx\nVmRSS:\t  900 kB\nRssAnon:\t  300 kB\nRssFile:\t  600 kB\n";
        assert_eq!(memory(status), Some(300 << 10));
        assert_eq!(memory("Name:\tx\nState:\tZ (zombie)\n"), None);
    }

    #[test]
    fn exited_process_is_an_error() {
        let this = std::process::id();
        assert!(Usage::measure(&[this]).unwrap().memory > 10_000);
        let error = Usage::measure(&[this, u32::MAX]).unwrap_err();
        assert!(error.to_string().contains(&u32::MAX.to_string()), "{error}");
    }
}
