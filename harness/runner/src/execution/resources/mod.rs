//! Makes sure that a run has the memory, disk space, file descriptors and time to reach a verdict.
//!
//! A history grows for as long as clients run, and checking it takes more memory still. A run that is killed
//! for lack of memory proves nothing. So we end the main phase while there is still room for the final reads,
//! the check and the report.

mod memory;
mod open_files;
pub(crate) mod reserve;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use checker::Budget;
use memory::Memory;
use nemesis_net::process::is_in_virtual_time;

use crate::capture::free_space;

const MIB: u64 = 1 << 20;
/// The interval between checks of the free resources.
const INTERVAL: Duration = Duration::from_millis(500);
/// The memory to reserve for the final check and the report, as a multiple of the harness's memory growth
/// during the main phase.
const FINAL_MEMORY_FACTOR: u64 = 3;
/// The fixed amount of memory to reserve for the final check and the report.
const MIN_FINAL_MEMORY: u64 = 32 * MIB;
/// The disk space that the logs and the report of a long run may need.
const MAX_REPORT_SIZE: u64 = 128 * MIB;
/// The history file size above which old ops are evicted from memory, if the workload's checker allows it.
const MAX_RESIDENT_HISTORY: u64 = 128 * MIB;
/// The final check's time limit grows by one minute per `OPS_PER_MINUTE` ops.
const OPS_PER_MINUTE: u64 = 250_000;
/// The number of bytes per op by which the final check's memory limit grows.
const SEARCH_BYTES_PER_OP: u64 = 2048;

/// Reads the memory usage. Returns `None` in virtual time, where a run must not depend on the state of the
/// machine.
fn memory() -> Option<Memory> {
    if is_in_virtual_time() { None } else { Memory::read(Path::new("/")) }
}

/// A lack of resources that ends the main phase, with an explanation for the user.
pub(crate) enum Shortage {
    /// Continuing would leave too little memory or disk space for the verdict. The run so far is unaffected.
    Space(String),
    /// The harness is out of file descriptors, so connections may already have failed for that reason.
    Descriptors(String),
}

/// Waits until the run must end for lack of resources.
pub(crate) async fn shortage(history: PathBuf) -> Shortage {
    let Some(start) = memory() else { return std::future::pending().await };
    loop {
        reserve::extend(&history);
        tokio::time::sleep(INTERVAL).await;
        if let Some(explanation) = open_files::shortage() {
            return Shortage::Descriptors(explanation);
        }
        let of_memory = memory().and_then(|now| memory_shortage(start.used, now));
        let of_disk = || disk_shortage(fs::metadata(&history).ok()?.len(), free_space(&history)?);
        if let Some(explanation) = of_memory.or_else(of_disk) {
            return Shortage::Space(explanation);
        }
    }
}

fn memory_shortage(used_at_start: u64, Memory { used, available, limit }: Memory) -> Option<String> {
    let needed = FINAL_MEMORY_FACTOR * used.saturating_sub(used_at_start) + MIN_FINAL_MEMORY;
    (available < needed).then(|| {
        format!(
            "only {} MiB of memory were left {limit}, and checking the history may need {} MiB; for a longer run, lower \
             --rate or provide more memory",
            available / MIB,
            needed.div_ceil(MIB)
        )
    })
}

fn disk_shortage(history_size: u64, free: u64) -> Option<String> {
    // Reserve 1/16 of the history's size for the final reads, plus room for the logs and the report.
    let needed = history_size / 16 + history_size.min(MAX_REPORT_SIZE);
    (free < needed).then(|| {
        format!(
            "only {} MiB of disk space were left, and history.jsonl had grown to {} MiB; for a longer run, lower --rate \
             or choose a larger disk with --out",
            free / MIB,
            history_size / MIB
        )
    })
}

/// Returns the size of `history.jsonl` beyond which old ops should be evicted from memory, if its workload
/// allows that.
///
/// The size is small enough for this to happen well before [`shortage`] would end the run.
pub(crate) fn max_resident_history() -> u64 {
    memory().map_or(u64::MAX, |memory| MAX_RESIDENT_HISTORY.min(memory.available / 16))
}

/// Returns the limits for checking a history of this many ops.
pub(crate) fn check_budget(ops: u64) -> Budget {
    scaled_budget(ops, memory().map(|memory| memory.available))
}

fn scaled_budget(ops: u64, available: Option<u64>) -> Budget {
    let base = Budget::default();
    let time = base.time + Duration::from_secs(ops.saturating_mul(60) / OPS_PER_MINUTE);
    let wanted = base.memory as u64 + ops.saturating_mul(SEARCH_BYTES_PER_OP);
    // Give the checker's search at most half of the free memory, because the budget doesn't cover other
    // allocations. If the search gives up there is still a report, but not if the process is killed.
    let memory = available.map_or(wanted, |available| wanted.min(available / 2));
    Budget { time, memory: usize::try_from(memory).unwrap_or(usize::MAX), ..base }
}

#[cfg(test)]
mod tests {
    use super::memory::Limit;
    use super::*;

    #[test]
    fn run_ends_while_there_is_room_for_the_check() {
        let with = |used: u64, available: u64| {
            memory_shortage(
                20 * MIB,
                Memory { used: used * MIB, available: available * MIB, limit: Limit::Cgroup },
            )
        };
        assert_eq!(with(20, 40), None);
        assert_eq!(with(220, 780), None);
        let explanation = with(270, 730).unwrap();
        assert!(
            explanation.starts_with("only 730 MiB of memory were left under the cgroup's"),
            "{explanation}"
        );

        assert_eq!(disk_shortage(MIB, 2 * MIB), None);
        assert_eq!(disk_shortage(1600 * MIB, 300 * MIB), None);
        assert!(disk_shortage(1600 * MIB, 200 * MIB).is_some());
    }

    #[test]
    fn budget_grows_with_the_history_and_fits_the_memory() {
        assert_eq!(scaled_budget(0, None), Budget::default());
        let long = scaled_budget(10_000_000, Some(1 << 40));
        assert_eq!(long.time, Duration::from_mins(41));
        assert!(long.memory > 10 * Budget::default().memory);
        assert_eq!(scaled_budget(10_000_000, Some(600 * MIB)).memory, 300 << 20);
    }
}
