//! Measures how much of the CPU time that this process may use is still free.
//!
//! Two things can limit that time to less than the whole machine. The process may be pinned to some cores,
//! and its cgroup may have a quota, as in a container. A container can be starved while its host is idle, so
//! both count.

use std::fs;
use std::path::{Path, PathBuf};

/// The unit of `/proc/stat` is a hundredth of a second.
const MICROS_PER_TICK: u64 = 10_000;
/// The cores are saturated if they are idle for less than this share of the time.
const SATURATED_IDLE_PERCENT: u64 = 5;
/// The load average per core above which the machine counts as overloaded. Even a correct system may then
/// miss its deadlines.
const MAX_LOAD_PER_CORE: f64 = 5.0;

/// A snapshot of the kernel's CPU counters. Counters that the kernel doesn't provide are 0.
#[derive(Clone, Copy, Default)]
pub(super) struct Sample {
    /// The number of cores that this process may run on. `ticks` is their total CPU time since boot.
    cores: u64,
    ticks: Ticks,
    load_average: f64,
    /// The CPU time of this process's descendants that have exited.
    child_ticks: u64,
    quota: Option<Quota>,
}

/// An amount of CPU time, and the part of it that was not used.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct Ticks {
    pub(super) idle: u64,
    pub(super) all: u64,
}

/// The limit of a cgroup, and its usage so far.
#[derive(Clone, Copy)]
struct Quota {
    millicores: u64,
    used_ticks: u64,
    periods: u64,
    /// The number of periods in which the cgroup used up its quota.
    throttled_periods: u64,
}

impl Sample {
    pub(super) fn now() -> Sample {
        Sample::read(Path::new("/"))
    }

    fn read(root: &Path) -> Sample {
        let allowed = allowed_cores(&read(&root.join("proc/self/status")));
        let mut sample = Sample::default();
        for line in read(&root.join("proc/stat")).lines() {
            let mut words = line.split_whitespace();
            let core = words.next().and_then(|name| name.strip_prefix("cpu")?.parse::<u64>().ok());
            if !core.is_some_and(|core| allowed.is_empty() || allowed.contains(&core)) {
                continue;
            }
            // The columns are user, nice, system, idle, iowait, irq, softirq and steal.
            let counts: Vec<u64> = words.take(8).map_while(|word| word.parse().ok()).collect();
            sample.cores += 1;
            sample.ticks.idle += counts.get(3).copied().unwrap_or_default();
            sample.ticks.all += counts.iter().sum::<u64>();
        }
        let load = read(&root.join("proc/loadavg"));
        sample.load_average = load.split(' ').next().and_then(|load| load.parse().ok()).unwrap_or_default();
        sample.child_ticks = child_ticks(&read(&root.join("proc/self/stat")));
        sample.quota = strictest_quota(root).filter(|quota| quota.millicores < 1000 * sample.cores);
        sample
    }

    /// The number of cores that this process can keep busy, rounded up.
    pub(super) fn usable_cores(&self) -> u64 {
        self.quota.map_or(self.cores, |quota| quota.millicores.div_ceil(1000)).max(1)
    }

    /// The CPU time that was available since an earlier sample.
    pub(super) fn ticks_since(&self, earlier: &Sample) -> Ticks {
        let idle = self.ticks.idle.saturating_sub(earlier.ticks.idle);
        let all = self.ticks.all.saturating_sub(earlier.ticks.all);
        let Some((quota, before)) = self.quota.zip(earlier.quota) else { return Ticks { idle, all } };

        // The idle time is the smaller of the unused quota and the cores' actual idle time.
        let allowed = all * quota.millicores / (1000 * self.cores);
        let used = quota.used_ticks.saturating_sub(before.used_ticks);
        Ticks { idle: allowed.saturating_sub(used).min(idle), all: allowed }
    }

    pub(super) fn idle_percent_since(&self, earlier: &Sample) -> u64 {
        let ticks = self.ticks_since(earlier);
        (100 * ticks.idle).checked_div(ticks.all).unwrap_or_default()
    }

    /// The CPU time of the descendants that have exited since an earlier sample.
    pub(super) fn child_ticks_since(&self, earlier: &Sample) -> u64 {
        self.child_ticks.saturating_sub(earlier.child_ticks)
    }

    /// True if the load average exceeds `MAX_LOAD_PER_CORE` per core.
    pub(super) fn has_long_queue(&self) -> bool {
        let cores = f64::from(u32::try_from(self.cores.max(1)).unwrap_or(u32::MAX));
        self.load_average > MAX_LOAD_PER_CORE * cores
    }

    /// True if CPU time has been so scarce since an earlier sample that a slow system proves nothing.
    /// Either the cores were saturated under a high load, or the cgroup exhausted its quota in more than
    /// half of the periods.
    pub(super) fn was_overloaded_since(&self, earlier: &Sample) -> bool {
        let was_throttled = self.quota.zip(earlier.quota).is_some_and(|(quota, before)| {
            let throttled = quota.throttled_periods.saturating_sub(before.throttled_periods);
            2 * throttled > quota.periods.saturating_sub(before.periods)
        });
        // The load average alone isn't enough. Threads that wake up together raise it, even if the cores are
        // often idle.
        was_throttled || (self.has_long_queue() && self.idle_percent_since(earlier) < SATURATED_IDLE_PERCENT)
    }
}

/// Reads a kernel file. Returns an empty string on an error, for example if the kernel lacks the feature.
fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Adds up `cutime` and `cstime`, which are the 16th and 17th fields of a process's `stat` file.
fn child_ticks(stat: &str) -> u64 {
    // The second field is the program's name in parentheses, which may contain spaces.
    let from_third_field = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    from_third_field.skip(13).take(2).filter_map(|field| field.parse::<u64>().ok()).sum()
}

/// Parses a line such as `Cpus_allowed_list: 0-3,8`.
fn allowed_cores(status: &str) -> Vec<u64> {
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap_or_default();
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse::<u64>().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').filter_map(range).flatten().collect()
}

/// Returns the lowest quota among this process's cgroup and its ancestors, in either version of cgroups.
fn strictest_quota(root: &Path) -> Option<Quota> {
    let mount = root.join("sys/fs/cgroup");
    let mut quotas = Vec::new();
    for line in read(&root.join("proc/self/cgroup")).lines() {
        let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        for group in PathBuf::from(path.trim_start_matches('/')).ancestors() {
            if controllers.is_empty() {
                quotas.extend(quota_v2(&mount.join(group)));
            } else if controllers.split(',').any(|name| name == "cpu") {
                quotas.extend(quota_v1(&mount, group));
            }
        }
    }
    quotas.into_iter().min_by_key(|quota| quota.millicores)
}

fn quota_v2(directory: &Path) -> Option<Quota> {
    // Without a limit, the quota is `max`, which fails to parse and so yields `None`.
    let limit = read(&directory.join("cpu.max"));
    let (quota, period) = limit.trim().split_once(' ')?;
    let stat = read(&directory.join("cpu.stat"));
    Quota::new(quota, period, counter(&stat, "usage_usec"), &stat)
}

fn quota_v1(mount: &Path, group: &Path) -> Option<Quota> {
    let file = |controller: &str, name: &str| read(&mount.join(controller).join(group).join(name));
    let used_nanos: u64 = file("cpuacct", "cpuacct.usage").trim().parse().unwrap_or_default();
    // Without a limit, the quota is -1, which fails to parse as `u64` and so yields `None`.
    let quota = file("cpu", "cpu.cfs_quota_us");
    Quota::new(&quota, &file("cpu", "cpu.cfs_period_us"), used_nanos / 1000, &file("cpu", "cpu.stat"))
}

impl Quota {
    fn new(quota: &str, period: &str, used_micros: u64, stat: &str) -> Option<Quota> {
        let quota: u64 = quota.trim().parse().ok()?;
        Some(Quota {
            millicores: quota.saturating_mul(1000).checked_div(period.trim().parse().ok()?)?,
            used_ticks: used_micros / MICROS_PER_TICK,
            periods: counter(stat, "nr_periods"),
            throttled_periods: counter(stat, "nr_throttled"),
        })
    }
}

/// The value in a line such as `nr_periods 20`, or 0.
fn counter(stat: &str, name: &str) -> u64 {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    stat.lines().find_map(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples a machine with four cores after `seconds`. Its first core is always busy, and the others are
    /// idle.
    fn sample(seconds: u64, files: &[(&str, String)]) -> Sample {
        let ticks = 100 * seconds;
        let idle =
            (1..4).map(|core| format!("cpu{core} 0 0 0 {ticks} 0 0 0 0\n")).collect::<Vec<_>>().concat();
        let stat =
            format!("cpu  {ticks} 0 0 {} 0 0 0 0\ncpu0 {ticks} 0 0 0 0 0 0 0\n{idle}intr 5\n", 3 * ticks);
        let root = tempfile::tempdir().unwrap();
        for (path, content) in
            [("proc/stat", stat), ("proc/loadavg", "8.0 1 1".to_owned())].iter().chain(files)
        {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        Sample::read(root.path())
    }

    /// Measures a ten-second interval. Returns the usable cores, the idle percentage, and whether the machine
    /// was overloaded.
    fn measure(files: impl Fn(u64) -> Vec<(&'static str, String)>) -> (u64, u64, bool) {
        let before = sample(10, &files(10));
        let after = sample(20, &files(20));
        (after.usable_cores(), after.idle_percent_since(&before), after.was_overloaded_since(&before))
    }

    #[test]
    fn time_of_children_excludes_the_process_itself() {
        assert_eq!(child_ticks("7 (a (b) c) S 1 7 7 0 -1 0 90 91 92 93 1000 2000 30 4 20 0 1"), 34);
    }

    #[test]
    fn only_allowed_cores_count() {
        let pinned =
            |list: &str| measure(|_| vec![("proc/self/status", format!("Cpus_allowed_list:\t{list}\n"))]);
        assert_eq!(pinned("0-3"), (4, 75, false));
        assert_eq!(pinned("0,2"), (2, 50, false));
        assert_eq!(pinned("0"), (1, 0, true));
    }

    #[test]
    fn throttled_container_is_overloaded_on_an_idle_host() {
        let stat = |seconds: u64| format!("nr_periods {0}\nnr_throttled {0}\n", 10 * seconds);
        let version_2 = measure(|seconds| {
            vec![
                ("proc/self/cgroup", "0::/pod/job\n".to_owned()),
                ("sys/fs/cgroup/pod/job/cpu.max", "max 100000\n".to_owned()),
                ("sys/fs/cgroup/pod/cpu.max", "100000 100000\n".to_owned()),
                ("sys/fs/cgroup/pod/cpu.stat", format!("usage_usec {seconds}000000\n{}", stat(seconds))),
            ]
        });
        let version_1 = measure(|seconds| {
            vec![
                ("proc/self/cgroup", "3:cpuset:/\n2:cpu,cpuacct:/docker/1f\n".to_owned()),
                ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "100000\n".to_owned()),
                ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n".to_owned()),
                ("sys/fs/cgroup/cpu/cpu.stat", stat(seconds)),
                ("sys/fs/cgroup/cpuacct/cpuacct.usage", format!("{seconds}000000000\n")),
            ]
        });
        assert_eq!([version_1, version_2], [(1, 0, true); 2]);
    }

    #[test]
    fn unused_quota_is_idle_time() {
        let half_used = measure(|seconds| {
            vec![
                ("proc/self/cgroup", "0::/\n".to_owned()),
                ("sys/fs/cgroup/cpu.max", "200000 100000\n".to_owned()),
                ("sys/fs/cgroup/cpu.stat", format!("usage_usec {seconds}000000\nnr_periods {seconds}0\n")),
            ]
        });
        assert_eq!(half_used, (2, 50, false));
    }
}
