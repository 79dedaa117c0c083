//! Transactions and scripts of the cache, in real runs.

use serde_json::Value;

const TRANSFERS: &str = "--workload cache-transactions --interval 1,1";

fn run(flags: &str) -> Value {
    let out = tempfile::tempdir().unwrap();
    let flags: Vec<&str> = ["--system", "cache"].into_iter().chain(flags.split(' ')).collect();
    let (_, report, said) = super::run(out.path(), &flags);
    assert!(report.is_object(), "{said}");
    report
}

#[test]
fn transfers_are_valid_under_faults() {
    let report = run(&format!("{TRANSFERS} --nemesis partition,kill,pause --time-limit 10 --seed 1"));
    assert_eq!(report["verdict"], "valid", "{report:#}");
    assert!(report["figures"]["by_f"]["transfer"]["ok"].as_u64() > Some(20), "{report:#}");
}

/// A transfer must be on its way when its primary ends. Slow links make that likely, not certain.
#[test]
fn split_transaction_is_detected() {
    let plan = "--nemesis kill --link-delay 15 --concurrency 24 --rate 600 --time-limit 10 --fail-fast";
    let mut reports =
        (1..=5).map(|seed| run(&format!("{TRANSFERS} {plan} --bug split-transaction --seed {seed}")));
    assert!(reports.any(|report| report["verdict"] == "invalid"));
}

#[test]
fn repeated_script_is_detected() {
    let report = run("--workload cache-transactions --nemesis none --time-limit 3 --bug repeat-script");
    assert_eq!(report["verdict"], "invalid", "{report:#}");
    assert!(report["reason"].as_str().unwrap().contains("hold different data"), "{report:#}");
}

#[test]
fn lock_with_fencing_is_valid() {
    let report = run("--workload lock --fencing --nemesis pause --interval 1,1 --time-limit 5 --seed 1");
    assert_eq!(report["verdict"], "valid", "{report:#}");
}
