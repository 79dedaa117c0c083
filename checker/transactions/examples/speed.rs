//! Compares the speed and memory of this checker with those of `adya`, for histories of a serializable store:
//! `cargo run --release -p transactions --features measure --example speed`.
//!
//! Each check runs in a separate process, so that its peak memory can be measured in isolation.
#![expect(clippy::print_stdout, reason = "an example shows its result")]

#[expect(dead_code, reason = "this store has no bugs")]
#[path = "../tests/store/mod.rs"]
mod store;

use std::env;
use std::error::Error;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use adya::{Opts, Workload};
use checker_core::Budget;
use store::{Load, Store, for_adya, history};
use transactions::{Check, Isolation};

const CHECKERS: [&str; 2] = ["transactions", "adya"];
const SIZES: [usize; 3] = [10_000, 100_000, 1_000_000];

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [checker, size] = &arguments[..] {
        return measure(checker, size.parse()?);
    }
    println!(
        "{:>12} {:>12} {:>9} {:>11} {:>11}",
        "transactions", "checker", "seconds", "check MiB", "history MiB"
    );
    for size in SIZES {
        for checker in CHECKERS {
            let status = Command::new(env::current_exe()?).args([checker, &size.to_string()]).status()?;
            if !status.success() {
                return Err(format!("{checker} has failed: {status}").into());
            }
        }
    }
    Ok(())
}

/// Checks a history of `size` transactions, and prints the time and memory used.
fn measure(checker: &str, size: usize) -> Result<(), Box<dyn Error>> {
    let isolation = Isolation::Serializable;
    let load = Load { transactions: size, clients: 10, keys: 10, appends: 32, isolation, bugs: &[], seed: 1 };
    let at_start = memory("VmRSS:")?;
    let (is_valid, seconds, before) = if checker == "adya" {
        let history = for_adya(Store::new(&load));
        let models = vec!["serializable".to_owned()];
        let options = Opts { models, timeout: Duration::from_hours(1), ..Opts::default() };
        let (before, begin) = (reset_peak()?, Instant::now());
        let report = adya::check(&history, Workload::ListAppend, &options);
        (report.anomalies.is_empty(), begin.elapsed().as_secs_f64(), before)
    } else {
        let history = history(&load);
        let (before, begin) = (reset_peak()?, Instant::now());
        let unlimited = Budget { time: Duration::MAX, memory: usize::MAX, steps: u64::MAX };
        let findings = Check::new(isolation).find(&history, &unlimited);
        (findings.anomalies.is_empty(), begin.elapsed().as_secs_f64(), before)
    };
    assert!(is_valid, "the store is serializable");
    let check = memory("VmHWM:")? - before;
    println!("{size:>12} {checker:>12} {seconds:>9.3} {check:>11.0} {:>11.0}", before - at_start);
    Ok(())
}

/// Resets the process's peak RSS, and returns the current RSS in MiB.
fn reset_peak() -> Result<f64, Box<dyn Error>> {
    fs::write("/proc/self/clear_refs", "5")?;
    memory("VmRSS:")
}

/// Reads a memory field of `/proc/self/status`, in MiB.
fn memory(field: &str) -> Result<f64, Box<dyn Error>> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).ok_or("no such status field")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
}
